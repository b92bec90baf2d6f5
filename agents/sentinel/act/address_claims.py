"""Keep new clients away from the copy of a floating address on a node that is lost or withdrawn, and not fenced.

That node's kernel answers ARP even if no process runs there. So each sentinel loads nftables rules in advance, and the
majority's holder of the address triggers them with a claim: a gratuitous ARP request, or an unsolicited neighbour
advertisement, with a marker that names the lost node. For CLAIM_LIFETIME, that node's kernel then does not advertise
the address on the interface where the claim arrived. To every other host, a claim is an ordinary announcement.

The rules for IPv4 are in the family ``netdev``, because IPaddr2's monitor announces the address through a raw socket.
"""

from __future__ import annotations

import hashlib
import socket
import struct
from collections.abc import Collection, Mapping
from ipaddress import ip_address

from quorate.agents.sentinel.background import LogOnce
from quorate.agents.sentinel.observe.floating_addresses import FloatingAddress, held_addresses
from quorate.agents.sentinel.observe.links import BROADCAST
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf import Log
from quorate.lib.system import nftables
from quorate.lib.system.addresses import is_ipv6

TABLE = "quorate_claims"
CLAIM_LIFETIME = 4
"""Seconds for which a node obeys a claim. This is long enough to bridge a 2 s stall of the sender."""

_FAMILIES = {"netdev": nftables.NFPROTO_NETDEV, "inet": nftables.NFPROTO_INET}
_ETHERTYPE_ARP = 0x0806
# RFC 826: Ethernet, IPv4, the lengths of their addresses, and "request".
_ARP_REQUEST = struct.pack("!HHBBH", 1, 0x0800, 6, 4, 1)
# RFC 4861, section 4.4, with the flag "override". The kernel fills in the checksum.
_ADVERTISEMENT = struct.pack("!BBHI", 136, 0, 0, 0x20000000)
_LINK_ADDRESS_OPTION = b"\x02\x01"
_NONCE_OPTION = b"\x0e\x01"


class AddressClaims:
    """Loads the rules with which *node* obeys its peers' claims to a floating address, and sends this node's claims.

    The methods raise OSError if a command fails.
    """

    def __init__(self, cluster: Cluster, log: Log, node: str) -> None:
        self._cluster = cluster
        self._warn = LogOnce(log.warning)
        self._node = node
        self._interfaces: dict[str, tuple[str, int]] = {}

    def prepare(self, addresses: Collection[FloatingAddress]) -> None:
        """Load the rules for *addresses*. This runs ``nft`` only if they have changed or the rules are missing."""
        # A chain of the family netdev needs its interface, and the kernel deletes the chain with the interface.
        indexes = {name: index for index, name in socket.if_nameindex()}
        names = {address.ip: address.interface() for address in addresses}
        interfaces = {ip: (name, indexes[name]) for ip, name in names.items() if name in indexes}
        is_loaded = all(nftables.snapshot(TABLE, _FAMILIES[_family(ip)]) for ip in interfaces)
        if interfaces != self._interfaces or not is_loaded:
            self._cluster.load_rules("\n".join(_commands({ip: names[ip] for ip in interfaces}, self._node)))
            self._interfaces = interfaces

    def announce(self, addresses: Collection[FloatingAddress], lost: Collection[str]) -> None:
        """Tell the *lost* nodes to stop advertising those of the floating *addresses* that this host now has.

        This runs ``ip``, unless either argument is empty. Call it every second, and only on a node that belongs to the
        majority. Otherwise both sides of a partition silence each other.
        """
        if not addresses or not lost:
            return
        for address in held_addresses(self._cluster, {address.ip for address in addresses}):
            for node in lost:
                self._claim(address.ip, address.interface, node)

    def announce_copy(self, address: FloatingAddress, holder: str) -> None:
        """Tell *holder* to stop advertising *address*, because a majority has chosen this node to answer for it."""
        self._claim(address.ip, address.interface(), holder)

    def _claim(self, ip: str, interface: str, node: str) -> None:
        try:
            with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as frames:
                frames.bind((interface, 0))
                mac = frames.getsockname()[4]
                if is_ipv6(ip):
                    _claim_ipv6(ip, interface, mac, _marker(node))
                else:
                    packed = ip_address(ip).packed
                    request = _ARP_REQUEST + mac + packed + _marker(node) + packed
                    frames.sendto(request, (interface, _ETHERTYPE_ARP, 0, 0, BROADCAST))
        except OSError as error:
            self._warn(f"Cannot claim {ip} on {interface}: {error}")

    def close(self) -> None:
        """Remove the nftables rules, unless this host may still have a floating address.

        An eviction can also end the sentinel, and the evicted node must still obey its peers' claims.
        """
        if self._interfaces and not held_addresses(self._cluster, self._interfaces):
            self.prepare(())


def _marker(node: str) -> bytes:
    """Return a locally administered MAC address that stands for *node*."""
    return b"\x02" + hashlib.sha256(node.encode()).digest()[:5]


def _commands(interfaces: Mapping[str, str], node: str) -> list[str]:
    """Return the nft commands that replace the tables, or remove them if *interfaces* has no address."""
    commands = []
    for family in _FAMILIES:
        commands += [f"add table {family} {TABLE}", f"delete table {family} {TABLE}"]
    for number, (ip, interface) in enumerate(sorted(interfaces.items())):
        commands += _address_rules(ip, interface, f"claimed_{number}", _marker(node))
    return commands


def _family(ip: str) -> str:
    return "inet" if is_ipv6(ip) else "netdev"


def _address_rules(ip: str, interface: str, name: str, marker: bytes) -> list[str]:
    """Return the nft commands for one floating address.

    The nftables set *name* holds the interfaces on which a peer has claimed the address.
    """
    if is_ipv6(ip):
        hooks = ("input", "output")
        # nft 1.0.6 has no names for the target and the options. No router forwards a packet with this hop limit.
        advertisement = f"icmpv6 type nd-neighbor-advert @th,64,128 0x{ip_address(ip).packed.hex()}"
        claim = f"ip6 hoplimit 255 {advertisement} @th,272,48 0x{marker.hex()}"
        silenced = [advertisement, f"icmpv6 type nd-neighbor-solicit ip6 saddr {ip}"]
    else:
        hooks = (f'ingress device "{interface}"', f'egress device "{interface}"')
        claim = f"arp daddr ether {marker.hex(':')} arp daddr ip {ip}"
        silenced = [f"arp saddr ip {ip}"]
    table = f"{_family(ip)} {TABLE}"
    return [
        f"add table {table}",
        f"add chain {table} {name}_in {{ type filter hook {hooks[0]} priority -10; }}",
        f"add chain {table} {name}_out {{ type filter hook {hooks[1]} priority -10; }}",
        f"add set {table} {name} {{ type iface_index; flags dynamic, timeout; timeout {CLAIM_LIFETIME}s; size 256; }}",
        f"add rule {table} {name}_in {claim} update @{name} {{ meta iif }} drop",
        *(f"add rule {table} {name}_out {match} meta oif @{name} drop" for match in silenced),
    ]


def _claim_ipv6(ip: str, interface: str, mac: bytes, marker: bytes) -> None:
    options = _LINK_ADDRESS_OPTION + mac + _NONCE_OPTION + marker
    all_nodes = ("ff02::1", 0, 0, socket.if_nametoindex(interface))
    with socket.socket(socket.AF_INET6, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_ICMPV6) as sock:
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_LOOP, 0)
        sock.sendto(_ADVERTISEMENT + ip_address(ip).packed + options, all_nodes)
