"""The rules of Galera's packet filter in a real kernel, for both address families, without a database."""

from __future__ import annotations

import pytest

from quorate.lib.rc import SUCCESS
from quorate.lib.system.addresses import bracketed, is_ipv6
from tests.support.lab.pair import enable_ipv6, replace_pacemaker
from tests.support.lab.recovery import wait_until
from tests.support.lab.sandbox import Sandbox

PORTS = (4444, 4567, 4568)
REMOTE = "nsenter --net=/run/netns/remote"
NOVA = "runuser -u nova --"
MYSQL = "runuser -u mysql --"


class Network:
    """The node n1 at *own*, and a network namespace with the addresses of a *peer* and of an *outsider*."""

    def __init__(self, node: Sandbox, prefix: str) -> None:
        self.node = node
        self.own, self.peer, self.outsider = (f"{prefix}{number}" for number in (1, 2, 3))
        suffix = "/64 nodad" if is_ipv6(prefix) else "/24"
        enable_ipv6(node)
        replace_pacemaker(node, ("n1",))
        node.sh("ip netns add remote; ip link add near type veth peer name far netns remote")
        node.sh(f"ip link set near up; ip address add {self.own}{suffix} dev near; {REMOTE} ip link set far up")
        for address in (self.peer, self.outsider):
            node.sh(f"{REMOTE} ip address add {address}{suffix} dev far")
        self.reload()

    def reload(self, more_peers: str = "", packet_filter: str = "true") -> None:
        peers = f"n1={self.own} n2={self.peer} {more_peers}"
        assert self.node.agent("galera", "reload-agent", peers=peers, packet_filter=packet_filter).rc == SUCCESS

    def listen(self, runner: str) -> None:
        for port in PORTS:
            self.node.sh(f"setsid {runner} socat TCP6-LISTEN:{port},ipv6only=0,fork PIPE </dev/null &>/dev/null &")
        wait_until("all ports listen", lambda: all(f":{port}" in self.node.sh(f"{runner} ss -ltn") for port in PORTS))

    def open_ports(self, runner: str, target: str, source: str = "") -> tuple[int, ...]:
        options = f",bind={bracketed(source)}" if source else ""
        command = f"{runner} socat -u /dev/null TCP:{bracketed(target)}:$0,connect-timeout=3{options}"
        return tuple(port for port in PORTS if self.node.run("sh", "-c", command, str(port)).rc == 0)


@pytest.fixture(params=["192.0.2.", "fd00::"], ids=["ipv4", "ipv6"])
def network(systemd_sandbox: Sandbox, request: pytest.FixtureRequest) -> Network:
    return Network(systemd_sandbox, request.param)


def test_only_the_current_peers_and_the_servers_account_connect(network: Network) -> None:
    network.listen(MYSQL)
    network.listen(REMOTE)
    for target in (network.own, network.peer, "127.0.0.1", "::1"):
        assert [network.open_ports(runner, target) for runner in ("", MYSQL, NOVA)] == [PORTS, PORTS, ()]
    assert network.open_ports(NOVA, network.outsider) == PORTS
    assert network.open_ports(REMOTE, network.own, network.peer) == PORTS

    network.reload(f"n3={network.outsider}")
    assert network.open_ports(REMOTE, network.own, network.outsider) == PORTS
    network.reload()
    assert network.open_ports(REMOTE, network.own, network.outsider) == ()


def test_another_account_cannot_pose_as_a_stopped_server(network: Network) -> None:
    assert network.node.agent("galera", "stop", packet_filter="true").rc == SUCCESS
    network.listen(NOVA)
    assert network.open_ports(REMOTE, network.own, network.peer) == ()
    network.reload(packet_filter="false")
    assert network.open_ports(REMOTE, network.own, network.peer) == PORTS
