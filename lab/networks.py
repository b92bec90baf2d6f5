"""The networks that a lab needs beside the service network: Corosync's second link, and those of floating addresses."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from typing import NamedTuple

from quorate.cib.topology.model import Topology
from quorate.lib.errors import Problem

SERVICE_INTERFACE = "eth0"
"""The interface with a node's own address, over which the services reach each other."""
PREFIX = 24
"""The prefix length of a network for which the topology states none."""
_PUBLIC = "public"
"""The name of the address that ``quorate deploy`` puts into the catalog's public endpoints."""


@dataclass(frozen=True)
class Network:
    """A further network of the nodes.

    Attributes:
        interface: The name of the network's interface on every node.
        subnet: In CIDR notation.
        bridge: The host's address in this network.
        addresses: Each node's own address in this network, by the node's name.
    """

    interface: str
    subnet: str
    bridge: str
    addresses: Mapping[str, str]

    def contains(self, address: str) -> bool:
        """Return whether the IPv4 *address* is in this network."""
        return IPv4Address(address) in IPv4Network(self.subnet)


class _FloatingAddress(NamedTuple):
    """A floating address. *interface* is empty if the topology lets IPaddr2 choose the interface."""

    name: str
    address: IPv4Interface
    interface: str


def further_networks(topology: Topology, service_subnet: str) -> tuple[Network, ...]:
    """Return a network for the nodes' ``ring1-address``, and for each floating address outside *service_subnet*.

    A network for which the topology names no ``interface`` gets the first free name of eth1, eth2 and so on.
    Raises Problem if the addresses and interfaces do not fit such networks.
    """
    service = IPv4Network(service_subnet)
    ring1 = {
        node.name: _ipv4(node.ring1_address, f"node {node.name!r}") for node in topology.nodes if node.ring1_address
    }
    interfaces = {service: SERVICE_INTERFACE}
    if ring1:
        interfaces[_ring1_subnet(ring1, service)] = ""
    floating = list(_floating_addresses(topology))
    for item in floating:
        _place(item, interfaces)
    del interfaces[service]
    unused_names = (f"eth{number}" for number in itertools.count(1) if f"eth{number}" not in interfaces.values())
    taken = {item.address.ip for item in floating}
    return tuple(
        _network(topology, interface or next(unused_names), subnet, ring1, taken)
        for subnet, interface in interfaces.items()
    )


def client_addresses(topology: Topology) -> dict[str, str]:
    """Return, by name, the floating addresses that users of the APIs connect to.

    Prefer the address called ``public``, then the addresses outside the service network, and then all addresses.
    """
    addresses = dict(topology.frontend.addresses)
    if _PUBLIC in addresses:
        return {_PUBLIC: addresses[_PUBLIC]}
    elsewhere = [item.name for item in _floating_addresses(topology) if item.interface not in ("", SERVICE_INTERFACE)]
    return {name: addresses[name] for name in elsewhere} or addresses


def _ring1_subnet(ring1: Mapping[str, IPv4Address], service: IPv4Network) -> IPv4Network:
    subnet = IPv4Network((next(iter(ring1.values())), PREFIX), strict=False)
    for node, address in ring1.items():
        if address in service or address not in list(subnet.hosts()):
            raise Problem(
                f"node {node!r}: in a lab, every ring1-address must be in one /{PREFIX} that is not {service}, "
                f"but {address} is not"
            )
    return subnet


def _floating_addresses(topology: Topology) -> Iterator[_FloatingAddress]:
    names = {address: name for name, address in topology.frontend.addresses}
    for resource in topology.resources:
        for primitive in resource.primitives:
            parameters = dict(primitive.parameters)
            if primitive.type == "IPaddr2" and (name := names.get(parameters.get("ip", ""))):
                address = _ipv4(parameters["ip"], f"frontend.addresses.{name}")
                prefix = parameters.get("cidr_netmask", PREFIX)
                yield _FloatingAddress(name, IPv4Interface(f"{address}/{prefix}"), parameters.get("nic", ""))


def _place(item: _FloatingAddress, interfaces: dict[IPv4Network, str]) -> None:
    """Add the subnet of *item* to *interfaces*, which maps each subnet to its interface once the interface is known."""
    place = f"frontend.addresses.{item.name}"
    subnet = next((known for known in interfaces if item.address.ip in known), item.address.network)
    for other, interface in interfaces.items():
        if other == subnet:
            if item.interface and interface not in ("", item.interface):
                raise Problem(f"{place}: in this lab, {subnet} is on the interface {interface}, not {item.interface}")
        elif other.overlaps(subnet):
            raise Problem(f"{place}: its network {subnet} overlaps {other}")
        elif item.interface and interface == item.interface:
            raise Problem(f"{place}: in this lab, the interface {interface} has the network {other}, not {subnet}")
    interfaces[subnet] = item.interface or interfaces.get(subnet, "")


def _network(
    topology: Topology,
    interface: str,
    subnet: IPv4Network,
    ring1: Mapping[str, IPv4Address],
    floating: set[IPv4Address],
) -> Network:
    """Give the host the first free address, and each node its ``ring1-address`` or else the next free address."""
    taken = floating | set(ring1.values())
    free = (host for host in subnet.hosts() if host not in taken)
    try:
        bridge = next(free)
        addresses = {}
        for node in topology.nodes:
            own = ring1.get(node.name)
            addresses[node.name] = str(own if own and own in subnet else next(free))
    except StopIteration:
        raise Problem(
            f"frontend.addresses: {subnet} is too small for a lab, in which the host and each node need an address too"
        ) from None
    return Network(interface=interface, subnet=str(subnet), bridge=str(bridge), addresses=addresses)


def _ipv4(address: str, place: str) -> IPv4Address:
    try:
        return IPv4Address(address)
    except ValueError:
        raise Problem(f"{place}: a lab needs an IPv4 address, not {address!r}") from None
