"""The link probes, the address claims and the stand-ins, on real interfaces in network namespaces on one bridge."""

from __future__ import annotations

import socket
import time
from collections.abc import Iterator, Sequence
from unittest.mock import Mock
from xml.etree.ElementTree import fromstring

import pytest

from quorate.agents.sentinel.act import address_claims, stand_in
from quorate.agents.sentinel.act.address_claims import AddressClaims
from quorate.agents.sentinel.act.stand_in import Copies
from quorate.agents.sentinel.observe import links
from quorate.agents.sentinel.observe.floating_addresses import FloatingAddress, floating_addresses, held_addresses
from quorate.agents.sentinel.observe.links import Links
from quorate.agents.sentinel.pacemaker import Cluster
from tests.support.bridged_hosts import NODES, BridgedHosts
from tests.support.waiting import until

IPV4 = "192.0.2.10"
IPV6 = "2001:db8::10"
HEALTHY = {("link eth1", "n2"): True, ("link eth1", "n3"): True}
N3_FAILED = HEALTHY | {("link eth1", "n3"): False}
EVERYONE = ("eth1", links.ETHERTYPE, 0, 0, links.BROADCAST)


class Network(BridgedHosts):
    """Three nodes and a switch, with a simulated clock."""

    def __init__(self) -> None:
        super().__init__()
        self.now = 0.0
        self.addresses = [FloatingAddress(IPV4, "eth1")]
        self.links = {node: Links(Mock(), b"key", node) for node in NODES}
        self.views: dict[str, dict[tuple[str, str], bool]] = {}

    def run(self, seconds: int, nodes: Sequence[str] = NODES) -> dict[tuple[str, str], bool]:
        """Run one round a second on *nodes*, and return what n1 sees."""
        for _ in range(seconds):
            self.now += 1
            for node in nodes:
                with self.on(node):
                    self.views[node] = self.links[node].observe(self.addresses, NODES)
                time.sleep(0.002)
        return self.views["n1"]

    def resolve(self, ip: str) -> str:
        """Return the node that a new client on n2 finds at *ip*, or ""."""
        self.sh("n2", "ip neighbour flush dev eth1")
        with self.on("n2"), socket.socket(socket.AF_INET6 if ":" in ip else socket.AF_INET, socket.SOCK_DGRAM) as sock:
            sock.sendto(b"", (ip, 9))
        time.sleep(0.05)
        _, found, rest = self.sh("n2", f"ip neighbour show {ip}").partition("02:00:00:00:00:0")
        return f"n{rest[0]}" if found else ""


@pytest.fixture
def network(monkeypatch: pytest.MonkeyPatch) -> Iterator[Network]:
    network = Network()
    monkeypatch.setattr(links, "monotonic", lambda: network.now)
    yield network
    for probes in network.links.values():
        probes.close()
    network.close()


def test_only_valid_addresses_that_float_are_read() -> None:
    def primitive(**values: str) -> str:
        pairs = "".join(f'<nvpair name="{name}" value="{value}"/>' for name, value in values.items())
        return f'<primitive type="IPaddr2"><instance_attributes>{pairs}</instance_attributes></primitive>'

    cib = fromstring(f"""<cib><configuration><resources>
        {primitive(ip=IPV4, nic="eth1:0")} <group>{primitive(ip="2001:DB8:0::10%; flush ruleset")}</group>
        {primitive(ip="nonsense")} <clone>{primitive(ip="192.0.2.11")}</clone>
    </resources></configuration></cib>""")
    assert floating_addresses(cib) == (FloatingAddress(IPV4, "eth1"), FloatingAddress(IPV6))


@pytest.mark.root
@pytest.mark.parametrize("direction", ["iifname", "oifname"])
def test_a_port_that_drops_one_direction_fails_until_it_is_repaired(network: Network, direction: str) -> None:
    assert network.run(1) == {}
    assert network.run(2) == HEALTHY
    network.drop("switch", "bridge", "forward", f"{direction} n3")
    assert network.run(5) == N3_FAILED
    assert network.views["n2"] == {("link eth1", "n1"): True, ("link eth1", "n3"): False}
    network.sh("switch", "nft flush ruleset")
    assert network.run(2) == HEALTHY


@pytest.mark.root
def test_an_interface_that_is_created_again_is_used(network: Network) -> None:
    network.run(3)
    network.sh("n3", "ip link delete eth1")
    assert network.run(12) == N3_FAILED
    network.connect("n3")
    assert network.run(12) == HEALTHY


@pytest.mark.root
def test_a_stall_and_a_restart_with_an_earlier_clock_fail_nothing(
    network: Network, monkeypatch: pytest.MonkeyPatch
) -> None:
    network.run(3)
    assert network.run(2, ["n1", "n2"]) == HEALTHY
    for _ in range(3):
        assert network.run(1) == HEALTHY
        assert all(network.views["n3"].values())
    network.links["n3"].close()
    monkeypatch.setattr(links, "time_ns", lambda: 1000)
    network.links["n3"] = Links(Mock(), b"key", "n3")
    for _ in range(8):
        assert network.run(1) == HEALTHY
        assert all(network.views["n3"].values())


@pytest.mark.root
def test_frames_with_another_key_are_ignored(network: Network) -> None:
    network.links["n3"] = Links(Mock(), b"other", "n3")
    assert network.run(7) == N3_FAILED


@pytest.mark.root
def test_a_replay_proves_nothing_and_a_flood_accuses_no_peer(network: Network) -> None:
    network.run(3)
    with network.on("n2"):
        attacker = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(links.ETHERTYPE))
    with attacker:
        attacker.settimeout(5)
        network.run(1, ["n3"])
        recorded = attacker.recv(1500)
        network.sh("switch", "ip link set n3 down")
        for _ in range(5):
            attacker.sendto(recorded, EVERYONE)
            network.run(1)
        assert network.views["n1"] == N3_FAILED
        for _ in range(6):
            for _ in range(2000):
                attacker.sendto(bytes(100), EVERYONE)
            assert all(network.run(1, ["n2", "n1"]).values())


@pytest.mark.root
@pytest.mark.parametrize("ip", [IPV4, IPV6])
def test_the_route_gives_the_interface_and_lost_pings_fail_no_link(network: Network, ip: str) -> None:
    network.add_own_addresses()
    network.addresses = [FloatingAddress(ip)]
    frames = {(f"link {ip}", "n2"): True, (f"link {ip}", "n3"): True}
    assert network.run(4) == frames
    network.drop("n3", "inet", "input", "icmp type echo-request")
    assert network.run(5) == frames


@pytest.mark.root
@pytest.mark.parametrize("ip", [IPV4, IPV6])
@pytest.mark.parametrize("fault", ["firewall", "route"])
def test_a_gateway_counts_once_it_has_answered(network: Network, ip: str, fault: str) -> None:
    network.add_own_addresses()
    network.addresses = [FloatingAddress(ip, "eth1")]
    gateway = ip.removesuffix("10") + "3"
    subject = f"{'IPv6 ' if ip == IPV6 else ''}gateway of link eth1"
    network.sh("n1", f"ip route add default via {gateway}")
    network.sh("n2", f"ip route add default via {ip.removesuffix('10')}99")
    network.run(4)
    assert network.links["n1"].gateways == {subject: True}
    assert network.links["n2"].gateways == network.links["n3"].gateways == {}
    if fault == "firewall":
        network.drop("n1", "inet", "input", "iifname eth1")
    else:
        network.sh("n1", f"ip route delete default via {gateway}")
    network.run(5)
    assert network.links["n1"].gateways == {subject: False}


@pytest.mark.root
def test_a_copy_answers_is_not_taken_for_the_real_address_and_leaves_that_in_place(network: Network) -> None:
    network.add_own_addresses()
    copies = Copies(Cluster())
    with network.on("n1"):
        copies.renew(network.addresses)
        assert [held.expires for held in held_addresses(Cluster(), [IPV4])] == [True]
    assert network.resolve(IPV4) == "n1"
    network.sh("n1", f"ip address add {IPV4}/24 dev eth1")
    with network.on("n1"):
        copies.renew(network.addresses)
        copies.renew([])
        assert [held.expires for held in held_addresses(Cluster(), [IPV4])] == [False]
    assert network.resolve(IPV4) == "n1"


@pytest.mark.root
def test_new_client_finds_the_copy_of_an_ipv6_address_by_the_next_claim(network: Network) -> None:
    network.add_own_addresses()
    address = FloatingAddress(IPV6, "eth1")
    network.sh("n1", "ip link set lo up")
    with network.on("n1"):
        Copies(Cluster()).renew([address])
        server = socket.create_server((IPV6, 5000), family=socket.AF_INET6)
    with network.on("n2"):
        client = socket.socket(socket.AF_INET6)
    with server, client:
        client.setblocking(False)
        client.connect_ex((IPV6, 5000))
        with network.on("n1"):
            AddressClaims(Cluster(), Mock(), "n1").announce_copy(address, "n3")
        server.settimeout(3)
        server.accept()[0].close()
    network.sh("n1", f"ip address add {IPV6}/64 dev eth1 nodad")
    with network.on("n1"):
        assert [held.expires for held in held_addresses(Cluster(), [IPV6])] == [False]


@pytest.mark.root
def test_a_copy_ends_by_itself(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stand_in, "LIFETIME", 1)
    with network.on("n1"):
        Copies(Cluster()).renew(network.addresses)
    assert IPV4 in network.sh("n1", "ip address")
    until(lambda: IPV4 not in network.sh("n1", "ip address"), 10)


@pytest.mark.root
def test_a_claim_also_silences_a_raw_socket(network: Network) -> None:
    """IPaddr2's monitor announces the address in that way, and would take the clients back."""
    network.add_own_addresses()
    holder = AddressClaims(Cluster(), Mock(), "n3")
    for node in ("n1", "n3"):
        network.sh(node, f"ip address add {IPV4} dev eth1")
    network.resolve(IPV4)
    with network.on("n3"):
        holder.prepare(network.addresses)
    with network.on("n1"):
        AddressClaims(Cluster(), Mock(), "n1").announce(network.addresses, ["n3"])
    with network.on("n3"):
        holder.announce(network.addresses, ["n2"])
    assert "02:00:00:00:00:01" in network.sh("n2", f"ip neighbour show {IPV4}")


@pytest.mark.root
@pytest.mark.parametrize("ip", [IPV4, IPV6])
def test_a_claim_silences_the_named_node_for_a_while(
    network: Network, ip: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(address_claims, "CLAIM_LIFETIME", 2)
    network.add_own_addresses()
    addresses = [FloatingAddress(IPV4), FloatingAddress(IPV6)]
    log = Mock()
    claims = {node: AddressClaims(Cluster(), log, node) for node in NODES}
    add = f"ip address add {ip} dev eth1 nodad"
    remove = f"ip address flush to {ip}"
    network.sh("n3", add)
    with network.on("n3"):
        claims["n3"].prepare(addresses)
        claims["n3"].close()
    with network.on("n1"):
        claims["n1"].prepare(addresses)
        claims["n1"].announce(addresses, ["n3"])
    network.sh("n1", add)
    with network.on("n1"):
        claims["n1"].announce(addresses, ["n4"])
    network.sh("n1", remove)
    log.warning.assert_not_called()
    assert network.resolve(ip) == "n3"

    network.sh("n1", add)
    with network.on("n1"):
        claims["n1"].announce(addresses, ["n3"])
    assert "02:00:00:00:00:01" in network.sh("n2", f"ip neighbour show {ip}")
    assert network.resolve(ip) == "n1"
    network.sh("n1", remove)
    assert network.resolve(ip) == ""
    assert network.resolve(ip.removesuffix("10") + "3") == "n3"
    time.sleep(2)
    assert network.resolve(ip) == "n3"


@pytest.mark.root
def test_the_rules_are_loaded_once_restored_when_they_are_lost_and_removed(network: Network) -> None:
    cluster = Cluster()
    cluster.run = Mock(wraps=cluster.run)
    claims = AddressClaims(cluster, Mock(), "n1")
    for script, runs in (("true", 1), ("true", 1), ("nft flush ruleset", 2)):
        network.sh("n1", script)
        with network.on("n1"):
            claims.prepare(network.addresses)
            claims.announce(network.addresses, [])
        assert cluster.run.call_count == runs
        assert IPV4 in network.sh("n1", "nft list ruleset")
    network.sh("n1", "ip link delete eth1")
    network.connect("n1")
    with network.on("n1"):
        claims.prepare(network.addresses)
    assert cluster.run.call_count == 3
    with network.on("n1"):
        claims.close()
    assert network.sh("n1", "nft list ruleset") == ""


def test_a_missing_nft_is_named() -> None:
    claims = AddressClaims(Cluster(path="/nonexistent"), Mock(), "n1")
    with pytest.raises(OSError, match="install nftables"):
        claims.prepare([FloatingAddress(IPV4, "lo")])
