"""The networks that a lab creates for Corosync's second link and for floating addresses."""

from __future__ import annotations

import pytest

from quorate.cib.topology.model import Topology
from quorate.cib.topology.reader import parse_topology
from quorate.lab import layout, paths
from quorate.lab.cluster import catalog
from quorate.lab.networks import Network, client_addresses
from quorate.lab.workloads.endpoints import resolver
from quorate.lib.errors import Problem

VIP = paths.LAB / "topologies" / "vip.yaml"
EXAMPLE = paths.LAB.parent / "examples" / "vip-haproxy.yaml"
PUBLIC = "public: {address: 172.29.77.250/24, interface: eth1}"


def changed(old: str, new: str) -> Topology:
    """Return the topology of vip.yaml with *new* in place of *old*."""
    text = VIP.read_text()
    assert old in text
    return parse_topology(text.replace(old, new), "vip.yaml")


def networks(topology: Topology) -> dict[str, Network]:
    return {network.interface: network for network in layout.layout_of("alpha", topology).further_networks}


def subnets(topology: Topology) -> dict[str, str]:
    return {interface: network.subnet for interface, network in networks(topology).items()}


def test_the_default_lab_has_only_the_service_network() -> None:
    topology = layout.read_topology(paths.DEFAULT_TOPOLOGY)
    assert networks(topology) == {}
    assert client_addresses(topology) == {}


def test_the_lab_with_a_virtual_ip_has_three_networks() -> None:
    planned = layout.layout_of("alpha", layout.read_topology(VIP))
    assert planned.subnet == "172.30.77.0/24"
    assert {planned.network_name(network): network.subnet for network in planned.further_networks} == {
        "alpha-net-eth1": "172.29.77.0/24",
        "alpha-net-eth2": "172.28.77.0/24",
    }


def test_the_example_gets_the_networks_that_it_describes() -> None:
    found = networks(layout.read_topology(EXAMPLE))
    assert found.keys() == {"eth1", "eth2"}
    assert found["eth1"] == Network(
        interface="eth1",
        subnet="203.0.113.0/28",
        bridge="203.0.113.1",
        addresses={"n1": "203.0.113.2", "n2": "203.0.113.3", "n3": "203.0.113.4"},
    )
    assert found["eth2"].addresses == {"n1": "198.51.100.11", "n2": "198.51.100.12", "n3": "198.51.100.13"}


def test_neither_the_host_nor_a_node_gets_a_floating_address() -> None:
    public = networks(changed("172.29.77.250", "172.29.77.1"))["eth1"]
    assert public.bridge == "172.29.77.2"
    assert list(public.addresses.values()) == ["172.29.77.3", "172.29.77.4", "172.29.77.5"]


def test_a_floating_address_can_share_the_network_of_the_second_link() -> None:
    assert subnets(changed("172.29.77.250", "172.28.77.250")) == {"eth1": "172.28.77.0/24"}


def test_an_interface_without_a_name_gets_the_first_free_one() -> None:
    assert subnets(changed(", interface: eth1", "")) == {"eth1": "172.28.77.0/24", "eth2": "172.29.77.0/24"}


def test_another_subnet_moves_all_networks() -> None:
    moved = layout.read_topology(VIP, "172.30.80.0/24")
    assert subnets(moved) == {"eth1": "172.29.80.0/24", "eth2": "172.28.80.0/24"}
    assert moved.nodes[0].ring1_address == "172.28.80.11"
    assert dict(moved.frontend.addresses) == {"internal": "172.30.80.250", "public": "172.29.80.250"}


def test_no_network_is_moved_onto_public_addresses() -> None:
    moved = layout.read_topology(VIP, "192.168.9.0/24")
    assert moved.nodes[0].address == "192.168.9.11"
    assert subnets(moved) == {"eth1": "172.29.77.0/24", "eth2": "172.28.77.0/24"}


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("172.28.77.12", "172.27.77.12", "node 'n2': in a lab, every ring1-address must be in one /24"),
        ("172.28.77.12", "172.28.77.255", "node 'n2': in a lab, every ring1-address must be in one /24"),
        ("172.28.77.1", "172.30.77.2", "node 'n1': .* that is not 172.30.77.0/24"),
        ("172.28.77.1", "fd00::1", "node 'n1': a lab needs an IPv4 address"),
        ("172.29.77.250/24", "fd00::250/64", "addresses.public: a lab needs an IPv4 address"),
        ("172.29.77.250/24", "172.29.77.250/30", "172.29.77.248/30 is too small for a lab"),
        ("172.29.77.250/24", "172.30.1.250/16", "addresses.public: its network 172.30.0.0/16 overlaps 172.30.77.0/24"),
        ("interface: eth0", "interface: bond0", "addresses.internal: .* is on the interface eth0, not bond0"),
        ("interface: eth1", "interface: eth0", "addresses.public: .* eth0 has the network 172.30.77.0/24"),
    ],
)
def test_networks_that_a_lab_cannot_have_are_refused(old: str, new: str, message: str) -> None:
    topology = changed(old, new)
    with pytest.raises(Problem, match=message):
        networks(topology)


@pytest.mark.parametrize("service", ["keystone", "nova-api", "dashboard"])
def test_api_clients_use_only_the_public_address(service: str) -> None:
    resolve = resolver(layout.read_topology(VIP), service)
    assert resolve is not None
    assert [endpoint.address for endpoint in resolve()] == ["172.29.77.250"]


def test_the_dashboards_url_has_the_public_address() -> None:
    assert catalog.dashboard_url(layout.read_topology(VIP)).startswith("http://172.29.77.250")


def test_without_the_name_public_clients_use_the_address_outside_the_service_network() -> None:
    assert client_addresses(changed("public: {", "outside: {")) == {"outside": "172.29.77.250"}


def test_clients_use_the_service_network_if_there_is_no_other() -> None:
    assert client_addresses(changed(PUBLIC, "")) == {"internal": "172.30.77.250"}
