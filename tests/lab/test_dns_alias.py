"""ocf:quorate:dns-alias against BIND. Three nodes share one sandbox, with stand-ins for Pacemaker's commands."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate.admin.workstation.nodeconfig.render import render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.agents.network.nsupdate import parse_key
from quorate.cib.topology.reader import parse_topology
from quorate.lib.rc import DEGRADED, NOT_RUNNING, SUCCESS
from tests.support.lab.bind import NAME, ZONE, Bind, install
from tests.support.lab.pair import replace_pacemaker
from tests.support.lab.sandbox import AGENT_LOG, Outcome, Sandbox

pytestmark = pytest.mark.stage("agents")

NODES = ("n1", "n2", "n3")
ADDRESSES = {node: (f"127.0.1.{node[1]}", f"2001:db8::{node[1]}") for node in NODES}
KEY = "/etc/quorate/dns-alias.key"
PARAMETERS = {
    "name": NAME,
    "zone": ZONE,
    "server": "127.0.0.1",
    "addresses": " ".join(f"{node}={address}" for node in NODES for address in ADDRESSES[node]),
}
TOPOLOGY = f"""
nodes: [{{name: n1, address: 127.0.0.1}}]
fencing: none
services: {{}}
frontend: {{kind: local, dns: {{server: 127.0.0.1, zone: {ZONE}, aliases: {{api: haproxy}}}}}}
"""


class Node(Sandbox):
    """A view of the sandbox with its own host name and /run/quorate."""

    def __init__(self, sandbox: Sandbox, name: str) -> None:
        super().__init__(sandbox.container)
        self.name = name

    def run(self, *argv: str, user: str = "root") -> Outcome:
        enter = 'hostname $0; mkdir -p /run/$0 /run/quorate; mount --bind /run/$0 /run/quorate; exec "$@"'
        return super().run("unshare", "--uts", "--mount", "sh", "-ec", enter, self.name, *argv, user=user)

    def __call__(self, action: str, **options: object) -> Outcome:
        recurring = {"CRM_meta_interval": 10_000} if action == "monitor" and "depth" not in options else {}
        given = {**PARAMETERS, "CRM_meta_on_node": self.name, "check_timeout": 30, **recurring, **options}
        return self.agent("dns-alias", action, **given)


@pytest.fixture
def bind(systemd_sandbox: Sandbox) -> Bind:
    install(systemd_sandbox, render(parse_topology(TOPOLOGY), Secrets({})).files["n1"])
    replace_pacemaker(systemd_sandbox, NODES)
    return Bind(systemd_sandbox)


@pytest.fixture
def nodes(bind: Bind) -> list[Node]:
    """The nodes, with the alias started."""
    started = [Node(bind.sandbox, name) for name in NODES]
    assert [node("start").rc for node in started] == [SUCCESS] * 3
    assert bind.addresses() == of(*NODES), bind.sandbox.sh(f"cat {AGENT_LOG}")
    return started


def of(*names: str) -> set[str]:
    return {address for name in names for address in ADDRESSES[name]}


def test_ocf_tester_passes(bind: Bind) -> None:
    bind.sandbox.assert_ocf_tester_passes("dns-alias", **PARAMETERS)


def test_stops_keep_the_last_record_and_a_start_replaces_it(bind: Bind, nodes: list[Node]) -> None:
    for node, remaining in zip(nodes, (of("n2", "n3"), of("n3"), of("n3")), strict=True):
        assert node("monitor").rc == SUCCESS
        assert node("stop").rc == SUCCESS
        assert node("monitor").rc == NOT_RUNNING
        assert bind.addresses() == remaining
    nodes[0]("start")
    assert bind.addresses() == of("n1")


def test_simultaneous_stops_leave_one_record_of_each_type(bind: Bind, nodes: list[Node]) -> None:
    # Each node sees the others as usable, and no update is sent before all three have decided.
    bind.sandbox.sh("""sed -i '/^\\*-U)/d' /usr/sbin/attrd_updater; mv /usr/bin/nsupdate /tmp; mkdir /tmp/decided
        install /dev/stdin /usr/bin/nsupdate <<'END'
#!/bin/sh
touch /tmp/decided/$(uname -n); until [ $(ls /tmp/decided | wc -l) = 3 ]; do sleep 0.05; done; exec /tmp/nsupdate "$@"
END""")
    with ThreadPoolExecutor() as pool:
        assert list(pool.map(lambda node: node("stop").rc, nodes)) == [SUCCESS] * 3
    assert bind.addresses() in [of(name) for name in NODES]


def test_drift_is_repaired_and_foreign_records_stay(bind: Bind, nodes: list[Node]) -> None:
    foreign = {"198.51.100.1", "::ffff:127.0.1.3"}
    nodes[2]("stop")
    assert [node("monitor").rc for node in nodes[:2]] == [SUCCESS] * 2
    bind.update(
        f"delete {NAME} A 127.0.1.1",
        f"add {NAME} 900 A 127.0.1.3",
        f"add {NAME} 900 A 198.51.100.1",
        f"add {NAME} 900 AAAA ::ffff:127.0.1.3",
    )
    assert nodes[0]("monitor").rc == SUCCESS
    assert bind.addresses() == of("n1", "n2") | foreign
    assert "900" not in bind.sandbox.sh(f"dig +noall +answer @127.0.0.1 {NAME} A {NAME} AAAA")
    serial = bind.serial()
    assert [node("monitor", depth=10).rc for node in nodes[:2]] == [SUCCESS] * 2
    assert bind.serial() == serial
    assert [node("stop").rc for node in nodes] == [SUCCESS] * 3
    assert bind.addresses() == foreign


def test_address_is_published_only_while_it_accepts_connections(bind: Bind, nodes: list[Node]) -> None:
    outcome = nodes[0]("monitor", service_port=8080)
    assert outcome.rc == DEGRADED
    assert "127.0.1.1:8080" in outcome.output
    assert bind.addresses() == of("n2", "n3")
    bind.sandbox.sh("""setsid -f python3 -m http.server --bind 127.0.1.1 8080 >/dev/null 2>&1
        timeout 60 sh -c 'until ss -Hltn | grep -q :8080; do sleep 0.1; done'""")
    assert nodes[0]("monitor", service_port=8080).rc == DEGRADED
    assert nodes[1]("monitor", depth=10).rc == SUCCESS
    assert bind.addresses() == of("n2", "n3") | {"127.0.1.1"}


def test_problems_degrade_the_monitor_and_fail_nothing(bind: Bind, nodes: list[Node]) -> None:
    sandbox = bind.sandbox
    node = nodes[0]
    secret = parse_key(sandbox.sh(f"cat {KEY}").encode()).secret
    sandbox.sh(f"""cd /root; umask 077
        tsig-keygen quorate-dns-alias >wrong; tsig-keygen other >unknown
        tr -d '"' <{KEY} >malformed; install -m 660 {KEY} writable""")
    outputs = []
    for cause, options in {
        "BADSIG": {"key_file": "/root/wrong"},
        "BADKEY": {"key_file": "/root/unknown"},
        "tsig-keygen": {"key_file": "/root/malformed"},
        "mode is 0660": {"key_file": "/root/writable"},
        "no such file": {"key_file": "/root/missing"},
        "REFUSED from": {"name": f"forbidden.{ZONE}"},
        "REFUSED for": {"name": "api.other.test", "zone": "other.test"},
        "NOTAUTH": {"zone": "test"},
        "connection refused": {"port": 54},
    }.items():
        outcomes = [node(action, **options) for action in ("start", "monitor", "stop")]
        assert [outcome.rc for outcome in outcomes] == [SUCCESS, DEGRADED, SUCCESS], outcomes
        assert cause in outcomes[1].output
        outputs += [outcome.output for outcome in outcomes]
    assert bind.addresses() == of(*NODES)
    assert secret not in "".join(outputs) + sandbox.sh(f"cat {AGENT_LOG}")

    bind.signal("STOP")
    outcomes = [nodes[1](action, check_timeout=1) for action in ("monitor", "stop")]
    assert [outcome.rc for outcome in outcomes] == [DEGRADED, SUCCESS]
    bind.signal("CONT")
    assert nodes[2]("monitor", server="::1").rc == SUCCESS
    assert bind.addresses() == of("n3")
