"""Derive a lab's container names, addresses and state directory from its name and topology."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from quorate.cib.topology import reader
from quorate.cib.topology.model import Node, Topology
from quorate.lab import paths, profiles
from quorate.lab.networks import PREFIX, Network, further_networks
from quorate.lab.paths import DEFAULT_RELEASE
from quorate.lib.errors import Problem

DEFAULT_NAME = "quorate"
GATEWAY = "gateway"
DNS = "dns"
HYPERVISOR = "compute1"
_HYPERVISOR_HOST = 100
_NAME = re.compile(r"[a-z][a-z0-9-]{0,30}")
_PROFILE_NODE = Node("n1", "172.30.77.11")
"""A node in the subnet for which the profiles are written."""


@dataclass(frozen=True)
class Layout:
    """The names and addresses of a lab. *subnet* is in CIDR notation; *gateway* is the fencing gateway's address.

    *servers* has the addresses of the DNS server and the hypervisor, if the topology needs them. All of these are on
    the service network. Only the nodes and the host are also on the *further_networks*.
    """

    name: str
    nodes: tuple[Node, ...]
    subnet: str
    bridge: str
    gateway: str
    servers: Mapping[str, str] = field(default_factory=dict)
    further_networks: tuple[Network, ...] = ()

    @property
    def network(self) -> str:
        """Docker's name for the service network."""
        return f"{self.name}-net"

    def network_name(self, network: Network) -> str:
        """Return Docker's name for one of the further networks."""
        return f"{self.network}-{network.interface}"

    @property
    def gateway_container(self) -> str:
        """The name of the fencing gateway's container."""
        return self.container(GATEWAY)

    def container(self, node: str) -> str:
        """Return the container name of *node*."""
        return f"{self.name}-{node}"

    def address(self, node: str) -> str:
        """Return the address of *node*, or of one of the other servers. Raises Problem for an unknown name."""
        if node in self.servers:
            return self.servers[node]
        for known in self.nodes:
            if known.name == node:
                return known.address
        names = ", ".join(known.name for known in self.nodes)
        raise Problem(f"the lab {self.name!r} has no node {node!r} (it has {names})")

    @property
    def hosts(self) -> dict[str, str]:
        """The ``/etc/hosts`` entries of every container, as a mapping of name to address."""
        return {node.name: node.address for node in self.nodes} | {GATEWAY: self.gateway, **self.servers}


def check_name(name: str) -> None:
    """Raise Problem unless *name* is safe to use in container and directory names."""
    if not _NAME.fullmatch(name):
        raise Problem(
            f"invalid lab name {name!r}: use up to 31 lower-case letters, digits and dashes, starting with a letter"
        )


def make_layout(name: str, nodes: Sequence[Node]) -> Layout:
    """Return the layout of lab *name*. Raises Problem unless all *nodes* have usable addresses in one /24.

    Address .1 is the Docker bridge, and the fencing gateway gets the first free address.
    """
    check_name(name)
    addresses = [_address(node) for node in nodes]
    subnet = ipaddress.IPv4Network((addresses[0], PREFIX), strict=False)
    for node, address in zip(nodes, addresses, strict=True):
        if address not in subnet:
            raise Problem(f"node {node.name!r}: all nodes must share one /{PREFIX}, but {address} is not in {subnet}")
        if address == subnet[1] or address in (subnet[0], subnet[-1]):
            raise Problem(f"node {node.name!r}: {address} is reserved in {subnet} (network, bridge or broadcast)")
        if node.name == GATEWAY:
            raise Problem(f"a node of a lab cannot be called {GATEWAY!r}: that is the fencing gateway's name")
    free = next(host for host in list(subnet.hosts())[1:] if host not in addresses)
    return Layout(name=name, nodes=tuple(nodes), subnet=str(subnet), bridge=str(subnet[1]), gateway=str(free))


def layout_of(name: str, topology: Topology) -> Layout:
    """Like :func:`make_layout`, with the other servers and the further networks that *topology* needs.

    The lab runs the DNS server of the aliases itself, so the DNS server must have an address in the nodes' subnet.
    """
    layout = make_layout(name, topology.nodes)
    subnet = ipaddress.IPv4Network(layout.subnet)
    servers = {DNS: topology.frontend.dns.server} if topology.frontend.dns else {}
    if has_hypervisor(topology):
        servers[HYPERVISOR] = str(subnet[_HYPERVISOR_HOST])
    taken = {layout.bridge, *layout.hosts.values(), *dict(topology.frontend.addresses).values()}
    for server, address in servers.items():
        if address in taken or server in layout.hosts or ipaddress.ip_address(address) not in subnet:
            raise Problem(f"the lab's server {server!r} needs that name and a free address in {subnet}, not {address}")
        taken.add(address)
    return replace(layout, servers=servers, further_networks=further_networks(topology, layout.subnet))


def has_hypervisor(topology: Topology) -> bool:
    """Return whether *topology* has the services that boot servers. Its lab then gets a hypervisor."""
    needed = {"nova-conductor", "nova-scheduler", "glance-api", "neutron-rpc-server"}
    return needed <= {service.name for service in topology.services}


def subnet_of(nodes: Sequence[Node]) -> str:
    """Return the /24 of the first of *nodes* in CIDR notation. Raises Problem unless it has an IPv4 address."""
    return str(ipaddress.IPv4Network((_address(nodes[0]), PREFIX), strict=False))


def topology_text(
    path: Path, subnet: str | None = None, profile: str = "default", release: int = DEFAULT_RELEASE
) -> str:
    """Return the text of the topology file with the additions of *profile*, moved to *subnet* (a /24) if given.

    The replacement is textual, so that addresses in parameters are moved too. The further networks move by the same
    distance, so that the networks of two labs do not collide either.
    """
    topology = reader.read_topology(path)
    nodes = topology.nodes
    text = path.read_text(encoding="utf-8")
    additions = [
        readdress(overlay, [_PROFILE_NODE], subnet_of(nodes)) for overlay in profiles.overlays(profile, release)
    ]
    text = profiles.merged(text, additions)
    if subnet is None:
        return text
    return readdress(text, nodes, subnet, further_networks(topology, subnet_of(nodes)))


def read_topology(
    path: Path, subnet: str | None = None, profile: str = "default", release: int = DEFAULT_RELEASE
) -> Topology:
    """Parse the result of :func:`topology_text`."""
    source = str(path) if profile == "default" else f"{path} with the profile {profile}"
    return reader.parse_topology(topology_text(path, subnet, profile, release), source)


def readdress(text: str, nodes: Sequence[Node], subnet: str, further: Sequence[Network] = ()) -> str:
    """Replace each address of the nodes' /24 in *text* with the address that has the same host part in *subnet*.

    The addresses of the *further* networks move by the same distance, unless that would hide public addresses from
    the host. Raises Problem unless *subnet* is a /24.
    """
    try:
        target = ipaddress.IPv4Network(subnet if "/" in subnet else f"{subnet}/{PREFIX}")
    except ValueError as error:
        raise Problem(f"--subnet {subnet}: {error}") from None
    if target.prefixlen != PREFIX:
        raise Problem(f"--subnet {subnet}: the subnet must be a /{PREFIX}")
    source = ipaddress.IPv4Network(subnet_of(nodes))
    distance = int(target.network_address) - int(source.network_address)
    others = (ipaddress.IPv4Network(network.subnet) for network in further)
    moving = [source, *(network for network in others if _is_private(int(network.network_address) + distance))]

    def moved(match: re.Match[str]) -> str:
        try:
            address = ipaddress.IPv4Address(match[0])
        except ValueError:
            return match[0]
        return str(address + distance) if any(address in network for network in moving) else match[0]

    return re.sub(r"(?<![\d.])\d{1,3}(?:\.\d{1,3}){3}(?![\d.])", moved, text)


def _is_private(address: int) -> bool:
    return 0 <= address < 2**32 and ipaddress.IPv4Address(address).is_private


def overlapping(subnet: str, taken: Sequence[tuple[str, str]]) -> str | None:
    """Describe the first (owner, CIDR) entry in *taken* that overlaps *subnet*, or return None."""
    wanted = ipaddress.ip_network(subnet)
    for owner, cidr in taken:
        try:
            other = ipaddress.ip_network(cidr, strict=False)
        except ValueError:
            continue
        if other.version == 4 and other.prefixlen and wanted.overlaps(other):
            return f"{owner} ({cidr})"
    return None


def kernel_routes(text: str) -> list[tuple[str, str]]:
    """Parse the contents of ``/proc/net/route`` into (interface, CIDR) pairs."""
    routes = []
    for line in text.splitlines()[1:]:
        columns = line.split()
        if len(columns) >= 8:
            target, mask = (int.from_bytes(bytes.fromhex(columns[i]), "little") for i in (1, 7))
            routes.append((f"interface {columns[0]}", f"{ipaddress.ip_address(target)}/{ipaddress.ip_address(mask)}"))
    return routes


def _address(node: Node) -> ipaddress.IPv4Address:
    try:
        return ipaddress.IPv4Address(node.address)
    except ValueError:
        raise Problem(f"node {node.name!r}: a lab needs an IPv4 address, not {node.address!r}") from None


def state_dir(name: str) -> Path:
    """Return the directory with the secrets, record and disks of lab *name*. Raises Problem for an invalid name.

    The name is validated because this directory is deleted with the lab: an empty name would select every lab.
    """
    check_name(name)
    return paths.state() / "labs" / name
