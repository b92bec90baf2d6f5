"""The packet filter of Galera and of the other services, on a running cluster and under systemd.

``tests/unit/agents/common/test_packet_filter.py`` has the single rules, for both address families.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from quorate.admin.node.status.command import collect as collect_status
from quorate.agents.common.filter_record import TABLE
from quorate.lab.docker.lab import Lab
from quorate.lab.docker.systemd import wait_booted
from quorate.lib.rc import NOT_RUNNING, SUCCESS
from tests.support.lab.pair import replace_pacemaker
from tests.support.lab.recovery import wait_until
from tests.support.lab.sandbox import Sandbox, open_sandbox

pytestmark = pytest.mark.stage("incidents")

PORTS = {"galera": (4567,), "rabbitmq": (4369, 25672), "ndb-mgmd": (1186, 2202)}
CACHE_PORT = 11211
SENTINEL_PORT = 5404
# The sentinel does not answer a datagram, but the filter does.
IS_UDP_REFUSED = """
import socket, sys
sock = socket.socket(type=socket.SOCK_DGRAM)
sock.settimeout(2)
sock.connect((sys.argv[1], int(sys.argv[2])))
sock.send(b"report")
try:
    sock.recv(1)
except OSError as error:
    print(isinstance(error, ConnectionRefusedError))
"""
# Listens as an ordinary user, and prints whether a client's connection is established.
POSE = """
import os, socket, sys
address = ("127.0.0.1", int(sys.argv[1]))
os.seteuid(65534)
server = socket.create_server(address)
os.seteuid(0)
client = socket.socket()
client.settimeout(2)
print(client.connect_ex(address) == 0)
"""


def open_ports(machine: Sandbox, address: str, ports: list[int]) -> list[int]:
    return [
        port for port in ports if machine.run("timeout", "5", "bash", "-c", f": </dev/tcp/{address}/{port}").rc == 0
    ]


def handle(node: Sandbox) -> int:
    """Return the kernel's number of the filter's table. A table that is loaded again gets a new one."""
    (table,) = (entry["table"] for entry in json.loads(node.sh("nft -j list tables"))["nftables"] if "table" in entry)
    assert table["name"] == TABLE
    return int(table["handle"])


@contextmanager
def flushed(lab: Lab, node: str) -> Iterator[None]:
    """Reload Debian's firewall on *node*, which flushes all rules. Docker's rules for DNS are restored afterwards."""
    dockers_rules = lab.exec(node, ["iptables-save"]).out
    try:
        lab.exec(node, ["nft", "--file", "/etc/nftables.conf"])
        yield
    finally:
        lab.exec(node, ["nft", "delete", "table", "inet", "filter"], check=False)
        lab.exec(node, ["iptables-restore"], stdin=dockers_rules)


def test_an_outsider_is_refused_just_after_a_flush_in_maintenance(maintenance: Lab) -> None:
    lab = maintenance
    ports = [CACHE_PORT, *(port for service in lab.topology.services for port in PORTS.get(service.name, ()))]
    peer = Sandbox(lab.container("n1"))
    address = lab.address("n2")
    (network,) = peer.container.attrs["NetworkSettings"]["Networks"]
    with (
        open_sandbox(lab.client, peer.container.attrs["Image"], name="outsider", network=network) as outsider,
        flushed(lab, "n2"),
    ):
        assert open_ports(outsider, address, [*ports, 5000]) == [5000]
        assert open_ports(peer, address, ports) == ports
        for machine, is_refused in ((outsider, True), (peer, False)):
            assert machine.run("python3", "-c", IS_UDP_REFUSED, address, str(SENTINEL_PORT)).output == f"{is_refused}\n"


@pytest.mark.parametrize(("resource", "port"), [("haproxy", 3307), ("haproxy", 5001), ("memcached", CACHE_PORT)])
def test_a_local_account_cannot_serve_the_port_of_a_stopped_service(lab: Lab, resource: str, port: int) -> None:
    node = Sandbox(lab.container("n3"))
    node.sh(f"crm_resource --ban --resource {resource}-clone --node n3")
    try:
        wait_until(f"{resource} has stopped", lambda: node.run("pgrep", "-x", resource).rc)
        assert node.run("python3", "-c", POSE, str(port)) == (0, "False\n")
        assert node.run("python3", "-c", POSE, "20000") == (0, "True\n")
    finally:
        node.sh(f"crm_resource --clear --resource {resource}-clone")
    wait_until(f"{resource} has started", lambda: not node.run("pgrep", "-x", resource).rc)


def test_a_filter_that_was_stopped_in_maintenance_is_reported(maintenance: Lab) -> None:
    node = Sandbox(maintenance.container("n2"))
    if node.run("systemctl", "stop", "quorate-filter").rc:
        pytest.skip("needs a lab with systemd")
    try:
        rows = collect_status(maintenance.remote).rows
        assert {row.node for row in rows if "packet filter" in row.cause} == {"n2"}
    finally:
        node.sh("systemctl start quorate-filter")


def test_systemd_keeps_the_filter(systemd_sandbox: Sandbox) -> None:
    node = systemd_sandbox
    replace_pacemaker(node, ("n1",))
    assert node.agent("galera", "reload-agent", packet_filter="true").rc == SUCCESS
    node.sh("systemctl restart nftables; systemctl stop nftables")
    loaded = handle(node)
    holder = node.sh("systemctl show -P MainPID quorate-filter")
    node.sh(f"kill -KILL {holder}; while [ -e /proc/{holder} ]; do sleep 0.1; done")
    wait_until("systemd has restarted the filter", lambda: not node.run("systemctl", "is-active", "quorate-filter").rc)
    node.sh("systemctl restart quorate-filter")
    node.sh("(echo flush ruleset; nft list ruleset) > /etc/nftables.conf; systemctl start nftables")
    assert handle(node) == loaded

    rules = node.sh("nft list ruleset")
    node.container.restart(timeout=0)
    assert node.container.client
    wait_booted(node.container.client, node.container)
    assert node.sh("nft list ruleset") == rules
    # The first resource that changes the rules after a boot keeps those of the others.
    assert node.agent("sentinel", "monitor", packet_filter="true", CRM_meta_interval=0).rc == NOT_RUNNING
    assert {"4567", str(SENTINEL_PORT)} <= set(node.sh("nft list ruleset").split())
    node.agent("sentinel", "reload-agent", packet_filter="false")

    assert node.agent("galera", "reload-agent", packet_filter="false").rc == SUCCESS
    assert node.sh("nft list tables; ls /var/lib/quorate/packet-filter") == ""
