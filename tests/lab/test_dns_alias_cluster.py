"""A DNS alias with floating addresses under Corosync and Pacemaker, in three containers. BIND runs on n1.

HAProxy is the service, and answers by itself. Run with ``-s`` to see how long each withdrawal takes.
"""

from __future__ import annotations

import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.render import render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.cib.generate.xml import render_cib
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from quorate.lab.docker import engine
from tests.support.lab.bind import NAME, ZONE, Bind, install
from tests.support.lab.sandbox import Sandbox, open_sandbox

pytestmark = pytest.mark.stage("agents")

NODES = ("n1", "n2", "n3")
TOPOLOGY = """
cluster: {{options: {{dc-deadtime: 5s, load-threshold: 900%}}}}
nodes: [{{name: n1, address: {0}}}, {{name: n2, address: {1}}}, {{name: n3, address: {2}}}]
fencing: [{{name: power, agent: fence_test}}]
services: {{sentinel: {{parameters: {{watch: haproxy=/run/haproxy.pid}}}}}}
frontend:
  kind: round-robin
  addresses: {{n1: {3}, n2: {4}, n3: {5}}}
  haproxy: {{agent: "lsb:haproxy"}}
  dns: {{server: {0}, zone: {zone}, aliases: {{api: {{service: haproxy, port: 8080}}}}}}
"""
# The only node that is fenced has been killed by the test.
FENCE_AGENT = b"""#!/bin/sh
! grep -q metadata || echo '<resource-agent name="fence_test"><parameters/>
<actions><action name="reboot"/><action name="off"/><action name="monitor"/></actions></resource-agent>'
"""
PROXY = b"""frontend api
    mode http
    bind :8080
    timeout client 5s
    http-request return status 200
"""
STATUS = "crm_mon -1 --failcounts"


class Cluster:
    def __init__(self, nodes: list[Sandbox]) -> None:
        self.nodes = nodes
        self.sh = nodes[0].sh
        own = [node.sh("ip -4 -o address show eth0").split()[3].partition("/")[0] for node in nodes]
        self.floating = [f"{own[0].rpartition('.')[0]}.{number}" for number in (201, 202, 203)]
        topology = parse_topology(TOPOLOGY.format(*own, *self.floating, zone=ZONE))
        files = render(topology, Secrets({})).files
        common = [
            ConfigFile("/usr/sbin/fence_test", FENCE_AGENT, mode=0o755),
            ConfigFile("/etc/haproxy/haproxy.cfg", PROXY),
            ConfigFile("/root/cib.xml", render_cib(build(topology)).encode()),
        ]
        for name, node in zip(NODES, nodes, strict=True):
            install(node, [*files[name], *common])
        self.bind = Bind(nodes[0])
        for node in nodes:
            node.sh("setsid -w corosync; setsid -f pacemakerd >/dev/null 2>&1")
        self.wait(lambda: "Online: [ n1 n2 n3 ]" in nodes[0].run(*STATUS.split()).output)
        self.sh("""xmllint --xpath /cib/configuration /root/cib.xml |
            cibadmin --replace --scope configuration --xml-pipe""")

    def wait(self, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + 180
        while not condition():
            assert time.monotonic() < deadline, self.sh(f"{STATUS}; grep dns-alias /var/log/pacemaker/pacemaker.log")
            time.sleep(0.3)

    def wait_for_records(self, *indexes: int) -> None:
        self.wait(lambda: self.bind.addresses() == {self.floating[index] for index in indexes})

    def settle(self) -> None:
        self.sh("crm_resource --wait --timeout=120s")

    def withdrawal_delay(self, since: float) -> float:
        """Wait until BIND logs a withdrawal, and return the seconds from Unix time *since*."""

        def delays() -> list[float]:
            script = "grep 'deleting an RR' /tmp/named.log | cut -d' ' -f1,2 | date -f- +%s.%N"
            return [float(stamp) - since for stamp in self.sh(script).split() if float(stamp) > since]

        self.wait(delays)
        return delays()[0]

    def proxy_pids(self) -> list[str]:
        return [node.sh("cat /run/haproxy.pid") for node in self.nodes]


@pytest.fixture(scope="module")
def running(node_image: str) -> Iterator[Cluster]:
    client = engine.connect()
    with ExitStack() as stack:
        network = client.networks.create(f"quorate-dns-{uuid.uuid4().hex[:8]}", internal=True)
        stack.callback(network.remove)
        nodes = [open_sandbox(client, node_image, name=name, network=network.name) for name in NODES]
        sandboxes = []
        for node in nodes:
            sandboxes.append(stack.enter_context(node))
        yield Cluster(sandboxes)


@pytest.fixture
def cluster(running: Cluster) -> Cluster:
    running.wait_for_records(0, 1, 2)
    running.settle()
    return running


def test_planned_stop_withdraws_before_the_service_stops(cluster: Cluster) -> None:
    # The init script sources this file, so it records what DNS held when each action began.
    server = cluster.sh("hostname -I").split()[0]
    cluster.nodes[2].sh(f"echo 'dig +short @{server} {NAME} >/tmp/before-$1' >>/etc/default/haproxy")
    cluster.sh("crm_standby --node n3 --update on")
    cluster.wait_for_records(0, 1)
    cluster.settle()
    cluster.sh("crm_standby --node n3 --delete")
    cluster.wait_for_records(0, 1, 2)
    for action in ("stop", "start"):
        assert set(cluster.nodes[2].sh(f"cat /tmp/before-{action}").split()) == set(cluster.floating[:2])
    cluster.nodes[2].sh("sed -i /^dig/d /etc/default/haproxy")


@pytest.mark.parametrize("index", [0, 1, 2])
def test_killed_service_is_withdrawn_until_it_is_back(cluster: Cluster, index: int) -> None:
    node = cluster.nodes[index]
    cluster.wait(lambda: "alive" in node.run("quorate-sentinel", "status").output)
    killed = float(node.sh("date +%s.%N; pkill -KILL -x haproxy"))
    print(f"withdrawn {cluster.withdrawal_delay(killed):.2f} s after the process died")
    cluster.wait_for_records(0, 1, 2)


def test_drift_is_repaired_except_in_maintenance(cluster: Cluster) -> None:
    cluster.sh("crm_attribute --name maintenance-mode --update true")
    cluster.settle()
    cluster.bind.update(f"delete {NAME} A {cluster.floating[0]}")
    outcome = cluster.nodes[0].run("crm_resource", "--force-check", "--resource", "dns-api")
    assert "in maintenance" in outcome.output
    assert cluster.bind.addresses() == set(cluster.floating[1:])
    cluster.sh("crm_attribute --name maintenance-mode --delete")
    cluster.wait_for_records(0, 1, 2)
    cluster.settle()
    cluster.bind.update(f"delete {NAME} A")
    cluster.wait_for_records(0, 1, 2)


def test_node_in_maintenance_keeps_its_record_without_pacemaker(cluster: Cluster) -> None:
    serial = cluster.bind.serial()
    node = cluster.nodes[2]
    cluster.sh("crm_attribute --node n3 --name maintenance --update true")
    cluster.settle()
    node.sh("pkill -x pacemakerd; timeout 60 sh -c 'while pidof pacemakerd; do sleep 0.3; done'")
    cluster.wait(lambda: '"n3"' not in cluster.sh("attrd_updater --query --all --name quorate-dns-api"))
    cluster.sh("crm_resource --force-check=10 --resource dns-api")
    node.sh("setsid -f pacemakerd >/dev/null 2>&1")
    cluster.wait(lambda: cluster.floating[2] in cluster.sh("attrd_updater --query --all --name quorate-dns-api"))
    cluster.sh("crm_attribute --node n3 --name maintenance --delete")
    cluster.settle()
    assert cluster.bind.serial() == serial


@pytest.mark.parametrize(
    ("cause", "fault", "repair"),
    [
        ("(DNS server", "pkill -STOP -x named", "pkill -CONT -x named"),
        ("BADSIG", "tsig-keygen quorate-dns-alias >$key", "cat /root/key >$key"),
    ],
    ids=["server-down", "bad-key"],
)
def test_dns_problem_is_reported_and_blocks_nothing(cluster: Cluster, cause: str, fault: str, repair: str) -> None:
    def on_all(script: str) -> None:
        for node in cluster.nodes:
            node.run("sh", "-c", f"key=/etc/quorate/dns-alias.key; cp -n $key /root/key; {script}")

    pids = cluster.proxy_pids()
    on_all(fault)
    try:
        cluster.wait(lambda: cause in cluster.sh(STATUS))
        cluster.sh("crm_resource --restart --resource haproxy-clone --node n3 --timeout 120s")
        cluster.settle()
        assert [old == new for old, new in zip(pids, cluster.proxy_pids(), strict=True)] == [True, True, False]
        assert "fail-count-dns-api" not in cluster.sh("cibadmin --query")
    finally:
        on_all(repair)
    cluster.sh("crm_resource --force-check=10 --resource dns-api; crm_resource --cleanup")


def test_partitions_without_quorum_change_nothing(cluster: Cluster) -> None:
    serial = cluster.bind.serial()
    # Fencing is off meanwhile, because our device cannot stop a live node.
    cluster.sh("crm_attribute --name stonith-enabled --update false")
    cluster.settle()
    moment = time.time() + 5
    for node in cluster.nodes:
        node.sh(f"""(sleep $(awk "BEGIN {{print {moment} - $(date +%s.%N)}}") || true
            iptables -I INPUT ! -i lo -p udp --dport 5405 -j DROP) >/dev/null 2>&1 &""")
    cluster.wait(lambda: all(node.run("pidof", "haproxy").rc for node in cluster.nodes))
    assert cluster.bind.serial() == serial
    for node in cluster.nodes:
        node.sh("iptables -F INPUT")
    cluster.wait(lambda: all(node.run("pidof", "haproxy").rc == 0 for node in cluster.nodes))
    cluster.sh("crm_attribute --name stonith-enabled --update true")


def test_survivors_withdraw_a_dead_node_and_serve_its_address(cluster: Cluster) -> None:
    """This must be the last test, because n3 does not return."""
    # Only the notification can cause the withdrawal then.
    for interval in ("10s", "120s"):
        cluster.sh(f"""cibadmin --modify --xml-text '<op id="dns-api-monitor-{interval}" enabled="false"/>'""")
    cluster.settle()
    killed = time.time()
    cluster.nodes[2].container.kill()
    print(f"withdrawn {cluster.withdrawal_delay(killed):.2f} s after the node died")
    cluster.wait_for_records(0, 1)
    cluster.wait(lambda: cluster.nodes[0].run("curl", "-sfm2", f"http://{cluster.floating[2]}:8080").rc == 0)
