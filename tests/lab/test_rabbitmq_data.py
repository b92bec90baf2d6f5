"""Mistakes, forged log text and a second cluster do not cost a broker its data, and a rebuild keeps the old data.

Three brokers run under Corosync and Pacemaker in containers of their own. No queue of the name ``orders`` has a
replica, so its messages are lost whenever n3's data is replaced. Run with ``-s`` to see the exit reasons.
"""

from __future__ import annotations

import json
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.render import render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.cib.topology.reader import parse_topology
from quorate.lab.docker import engine
from tests.support.lab.bind import install
from tests.support.lab.release import needs_mirrors
from tests.support.lab.sandbox import Sandbox, open_sandbox

pytestmark = [pytest.mark.stage("matrices"), pytest.mark.timeout(1800)]

NODES = ("n1", "n2", "n3")
TOPOLOGY = """
nodes: [{{name: n1, address: {0}}}, {{name: n2, address: {1}}}, {{name: n3, address: {2}}}]
fencing: none
services: {{sentinel: {{}}}}
"""
HOME = "/var/lib/rabbitmq"
BASE = "/var/lib/rabbitmq/mnesia"
ENV = "/etc/rabbitmq/rabbitmq-env.conf"
CONF = "/etc/rabbitmq/rabbitmq.conf"
CONFIGURE = f"""
rm -f /etc/rabbitmq/{{advanced.config,enabled_plugins}} {CONF}
echo -n cookie | install -o rabbitmq -m 400 /dev/stdin {HOME}/.erlang.cookie
printf '%s="+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none"\\n' SERVER_ADDITIONAL_ERL_ARGS CTL_ERL_ARGS >{ENV}
"""
# After OCF_ERR_ARGS, Pacemaker retries only when the failure expires.
# Only a start that waits for the whole boot reports a broken store, and this cluster has no deeper monitor.
RESOURCE = """
property stonith-enabled=false start-failure-is-fatal=false load-threshold=9000%
primitive rabbitmq ocf:quorate:rabbitmq params peers="n1={0} n2={1} n3={2}" transfer_wait=120 \\
    meta migration-threshold=1000 failure-timeout=60s \\
    op start timeout=240 op stop timeout=120 op monitor interval=5 timeout=60
clone rabbitmq-clone rabbitmq
"""
REBUILD = "quorate-recover rabbitmq --rebuild n3"
MESSAGES = 20
FILL = f"""
import pika
channel = pika.BlockingConnection().channel()
channel.confirm_delivery()
for name, kind in (("orders", "classic"), ("replicated", "quorum")):
    channel.queue_declare(name, durable=True, arguments={{"x-queue-type": kind}})
    channel.queue_purge(name)
    for _ in range({MESSAGES}):
        channel.basic_publish("", name, b"x", pika.BasicProperties(delivery_mode=2))
"""
COUNT = """
import pika, sys
print(pika.BlockingConnection().channel().basic_get(sys.argv[1])[0].message_count + 1)
"""
# A client without an account chooses a user name that looks like a stack frame. RabbitMQ logs it as an error.
FORGE = """
import os, pika, time
while not os.path.exists("/tmp/done"):
    try:
        login = pika.PlainCredentials("rabbit_msg_store:x/1" + " " * 3500, "no")
        pika.BlockingConnection(pika.ConnectionParameters("n3", credentials=login))
    except Exception:
        time.sleep(0.02)
"""
# Each mistake, and what undoes it apart from CONFIGURE.
MISTAKES = {
    "unknown-option": (f"echo 'heartbeet = 30' >{CONF}", ""),
    "invalid-value": (f"echo 'vm_memory_high_watermark.relative = much' >{CONF}", ""),
    "missing-certificate": (f"printf 'listeners.ssl.1 = 5671\\nssl_options.certfile = /none\\n' >{CONF}", ""),
    "foreign-address": (f"printf 'listeners.tcp.1 = 5672\\nlisteners.tcp.2 = 192.0.2.1:5673\\n' >{CONF}", ""),
    "missing-definitions": (f"echo 'load_definitions = /none.json' >{CONF}", ""),
    "erlang-syntax": ("echo '[{rabbit, [}].' >/etc/rabbitmq/advanced.config", ""),
    "wrong-index-module": (
        "echo '[{rabbit, [{msg_store_index_module, typo}]}].' >/etc/rabbitmq/advanced.config",
        "",
    ),
    "shell-syntax": (f"echo 'NODENAME=\"rabbit' >>{ENV}", ""),
    "wrong-name": (f"echo NODENAME=rabit >>{ENV}", ""),
    "wrong-name-same-directory": (f"printf 'NODENAME=rabit\\nMNESIA_DIR={BASE}/rabbit@n3\\n' >>{ENV}", ""),
    "wrong-directory": (f"echo MNESIA_BASE=/tmp/mnesia >>{ENV}", ""),
    "wrong-quorum-directory": (f"echo QUORUM_DIR=/proc/none >>{ENV}", ""),
    "wrong-cookie": (f"echo -n other >{HOME}/.erlang.cookie", ""),
    "wrong-owner": (f"chown -R root: {BASE}/rabbit@n3/quorum", f"chown -R rabbitmq: {BASE}"),
    "unmounted-volume": (f"mv {BASE} /volume", f"rm -rf {BASE}; mv /volume {BASE}"),
}


class Brokers:
    def __init__(self, nodes: list[Sandbox]) -> None:
        self.nodes = nodes
        self.n1 = nodes[0]
        self.n3 = nodes[2]
        addresses = [node.sh("ip -4 -o address show eth0").split()[3].partition("/")[0] for node in nodes]
        files = render(parse_topology(TOPOLOGY.format(*addresses)), Secrets({})).files
        for name, node in zip(NODES, nodes, strict=True):
            install(node, [*files[name], ConfigFile("/root/resource", RESOURCE.format(*addresses).encode())])
            node.sh(f"{CONFIGURE}setsid -w corosync; setsid -f pacemakerd >/dev/null 2>&1")
        self.wait(lambda: "Online: [ n1 n2 n3 ]" in self.crm_mon())
        self.n1.sh("crm --force configure load update /root/resource")
        self.wait_started()
        self.n1.sh("""rabbitmqctl set_policy unreplicated '^orders$' '{"max-length": 1000}'""")

    def crm_mon(self) -> str:
        return self.n1.run("crm_mon", "-1", "--pending", "--inactive").output

    def wait(self, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + 400
        while not condition():
            assert time.monotonic() < deadline, self.crm_mon()
            time.sleep(1)

    def wait_started(self) -> None:
        self.wait(lambda: "Started: [ n1 n2 n3 ]" in self.crm_mon() and self.serves())

    def serves(self) -> bool:
        return bool(self.n3.sh("ss -Hltn sport = :5672"))

    def restart_after(self, script: str) -> None:
        """Run *script* on n3 while its broker is stopped, and let Pacemaker start it again."""
        self.n1.sh("crm_standby -N n3 -v on")
        self.wait(lambda: "Started: [ n1 n2 ]" in self.crm_mon() and "Stopped: [ n3 ]" in self.crm_mon())
        self.n3.sh(script)
        self.n1.sh("crm_resource --cleanup >/dev/null; crm_standby -N n3 -D")

    def failed_start(self) -> str:
        """Wait until a start has failed, and return the line of ``crm_mon`` with its exit reason."""

        def lines() -> list[str]:
            return [line for line in self.crm_mon().splitlines() if "rabbitmq start on n3" in line]

        found: list[str] = []
        self.wait(lambda: found.extend(lines()) or found)  # type: ignore[func-returns-value]
        print(found[0])
        return found[0]

    def count(self, queue: str) -> int:
        return int(self.n3.sh(f"timeout 60 python3 -c '{COUNT}' {queue}"))

    def copies(self) -> list[str]:
        return self.n3.sh(f"find {BASE} -maxdepth 1 -name '*.set-aside-*'").split()

    def status(self) -> dict[str, str]:
        """Return the verdict and the summary of ``quorate-status`` for n3."""
        report = json.loads(self.n3.run("quorate-status", "--local", "--full", "--json", "--timeout=60").output)
        return {key: report[key] for key in ("verdict", "summary")}

    def assert_intact(self) -> None:
        self.wait_started()
        assert self.count("orders") == MESSAGES
        assert self.count("replicated") == MESSAGES
        assert self.copies() == []

    def assert_joined_as_new(self) -> None:
        self.wait_started()
        assert self.count("replicated") == MESSAGES
        (row,) = json.loads(self.n1.sh("rabbitmqctl -q list_queues name online --formatter json"))
        assert row["name"] == "replicated"
        assert len(row["online"]) == len(NODES)

    def rebuild(self) -> None:
        print(self.n3.sh(f"{REBUILD} --yes"))
        self.assert_joined_as_new()
        (copy,) = self.copies()
        self.n3.sh(f"find {copy}/msg_stores -name .queue_name | xargs grep -q orders; rm -r {copy}")


@pytest.fixture(scope="module")
def running(node_image: str) -> Iterator[Brokers]:
    client = engine.connect()
    with ExitStack() as stack:
        network = client.networks.create(f"quorate-brokers-{uuid.uuid4().hex[:8]}", internal=True)
        stack.callback(network.remove)
        nodes = [open_sandbox(client, node_image, name=name, network=network.name) for name in NODES]
        sandboxes = []
        for node in nodes:
            sandboxes.append(stack.enter_context(node))
        yield Brokers(sandboxes)


@pytest.fixture
def brokers(running: Brokers) -> Brokers:
    running.wait_started()
    outcome = running.n3.run("python3", "-c", FILL)
    assert outcome.rc == 0, outcome.output
    return running


def test_broker_that_cannot_boot_is_rebuilt(brokers: Brokers) -> None:
    brokers.restart_after(f"for file in {BASE}/*/quorum/*/*.wal; do head -c 4096 /dev/zero >$file; done")
    assert REBUILD in brokers.failed_start()
    assert not brokers.copies()
    brokers.rebuild()


def test_new_disk_joins_although_it_hosted_an_unreplicated_queue(brokers: Brokers) -> None:
    brokers.restart_after(f"rm -r {BASE}/* {HOME}/quorate-*")
    brokers.assert_joined_as_new()


@pytest.mark.stage("data")
def test_second_cluster_is_stopped_and_keeps_its_messages(brokers: Brokers) -> None:
    # Without the arguments of an earlier join, with which the broker would join again by itself.
    brokers.restart_after("true")
    brokers.wait_started()
    brokers.n1.sh("crm_resource -r rabbitmq-clone --meta -p maintenance -v true; crm_resource --wait")
    brokers.n3.sh("rabbitmqctl stop_app; rabbitmqctl reset; rabbitmqctl start_app")
    assert brokers.n3.run("python3", "-c", FILL).rc == 0
    brokers.n1.sh("crm_resource -r rabbitmq-clone --meta -d maintenance")
    assert REBUILD in brokers.failed_start()
    assert brokers.serves() is False
    assert brokers.copies() == []
    assert brokers.status()["verdict"] == "CRITICAL"
    brokers.rebuild()


@needs_mirrors
def test_status_reports_a_missing_minority_guard(brokers: Brokers) -> None:
    # Without a sentinel, n3 cannot verify the other brokers.
    assert brokers.status()["verdict"] in ("OK", "UNKNOWN")
    brokers.restart_after(f"echo ERL_AFLAGS= >>{ENV}")
    brokers.wait_started()
    assert "minority guard" in brokers.status()["summary"]
    brokers.restart_after(CONFIGURE)


def test_interrupted_replacement_of_a_member_is_finished(brokers: Brokers) -> None:
    def monitor() -> int:
        """Run a depth-20 monitor on n3, and return the number of the queue's online members."""
        print(brokers.n3.run("crm_resource", "--resource", "rabbitmq", "--force-check=20", "--timeout=60s").output)
        rows = json.loads(brokers.n1.sh("rabbitmqctl -q list_queues name online --formatter json"))
        return next(len(row["online"]) for row in rows if row["name"] == "replicated")

    brokers.n1.sh("rabbitmq-queues delete_member replicated rabbit@n3")
    brokers.wait(lambda: brokers.n1.run("python3", "-c", COUNT, "replicated").rc == 0)
    assert monitor() == 2, "the monitor has undone an operator's change"
    assert "only two members: replicated" in brokers.n3.run("quorate-doctor", "--check", "queues").output
    # What a monitor leaves if it is killed between delete_member and add_member.
    marker = f"{HOME}/quorate-rabbitmq.replacing"
    brokers.n3.sh(f"""echo '[["/", "replicated"]]' | install -o rabbitmq -m 600 /dev/stdin {marker}""")
    brokers.wait(lambda: monitor() == len(NODES))
    brokers.n3.sh(f"test ! -e {marker}")
    brokers.assert_intact()


@pytest.mark.stage("data")
def test_forged_log_text_changes_nothing(brokers: Brokers) -> None:
    install(brokers.n1, [ConfigFile("/tmp/forge.py", FORGE.encode())])
    brokers.n1.sh("for _ in 1 2 3 4; do setsid -f python3 /tmp/forge.py >/dev/null 2>&1; done")
    try:
        brokers.restart_after("true")
        brokers.assert_intact()
        brokers.n3.sh("grep -q rabbit_msg_store:x/1 /var/log/rabbitmq/rabbit@n3.log")
    finally:
        brokers.n1.sh("touch /tmp/done")


@pytest.mark.parametrize("name", MISTAKES)
def test_broker_returns_with_its_queues_once_a_mistake_is_corrected(brokers: Brokers, name: str) -> None:
    mistake, correction = MISTAKES[name]
    brokers.restart_after(mistake)
    try:
        brokers.failed_start()
    finally:
        brokers.n3.sh(CONFIGURE + correction)
    brokers.assert_intact()
