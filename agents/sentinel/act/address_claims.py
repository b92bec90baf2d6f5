"""Keep new clients away from the copy of a floating address on a lost node that has not been fenced.

That node's kernel answers ARP even if no process runs there. So each sentinel loads nftables rules in advance, and the
majority's holder of the address triggers them with a claim: a gratuitous ARP request, or an unsolicited neighbour
advertisement, with a marker that names the lost node. For CLAIM_LIFETIME, that node's kernel then does not advertise
the address on the interface where the claim arrived. To every other host, a claim is an ordinary announcement.
"""

from __future__ import annotations

import hashlib
import json
import socket
import struct
from collections.abc import Collection
from dataclasses import dataclass
from ipaddress import ip_address
from time import monotonic

from quorate.agents.sentinel.observe.links import BROADCAST, FloatingAddress
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf.log import Log
from quorate.lib.system import nftables
from quorate.lib.system.addresses import is_ipv6

TABLE = "quorate_claims"
CLAIM_LIFETIME = 4
"""Seconds. A claim outlasts a stall of 2 s of its sender."""
CHECK_INTERVAL = 30.0
"""Seconds until rules that failed to load, or that a firewall has flushed, are loaded again."""
COMMAND_TIMEOUT = 2.0

_COMMAND_NOT_FOUND = 127
_FAMILIES = {"arp": nftables.NFPROTO_ARP, "inet": nftables.NFPROTO_INET}
_ETHERTYPE_ARP = 0x0806
# RFC 826: Ethernet, IPv4, the lengths of their addresses, and "request".
_ARP_REQUEST = struct.pack("!HHBBH", 1, 0x0800, 6, 4, 1)
# RFC 4861, section 4.4, with the flag "override". The kernel fills in the checksum.
_ADVERTISEMENT = struct.pack("!BBHI", 136, 0, 0, 0x20000000)
_LINK_ADDRESS_OPTION = b"\x02\x01"
_NONCE_OPTION = b"\x0e\x01"


@dataclass(frozen=True)
class _HeldAddress:
    ip: str
    interface: str
    mac: bytes


class AddressClaims:
    """Makes *node* obey claims, and sends its own. No method raises, and a lasting error is logged once."""

    def __init__(self, cluster: Cluster, log: Log, node: str) -> None:
        self._cluster = cluster
        self._log = log
        self._node = node
        self._ips: set[str] = set()
        self._is_loaded = False
        self._check_at = 0.0
        self._warnings: set[str] = set()

    def prepare(self, addresses: Collection[FloatingAddress]) -> None:
        """Load the rules for *addresses*. This runs ``nft`` only if they have changed or the rules are missing."""
        ips = {address.ip for address in addresses}
        now = monotonic()
        if ips == self._ips and (not ips or now < self._check_at):
            return
        self._check_at = now + CHECK_INTERVAL
        if ips == self._ips and self._is_loaded and all(nftables.snapshot(TABLE, _FAMILIES[_family(ip)]) for ip in ips):
            return
        self._ips = ips
        result = self._cluster.run(["nft", "; ".join(_commands(ips, self._node))], COMMAND_TIMEOUT)
        self._is_loaded = result.rc == 0
        if result.rc == _COMMAND_NOT_FOUND:
            self._warn("nft is missing, so new clients can reach this node while it is lost: install nftables")
        elif result.rc:
            cause = result.err.partition("\n")[0] or result.last_line()
            self._warn(f"Cannot change the nftables tables {TABLE}: {cause}")

    def announce(self, addresses: Collection[FloatingAddress], lost: Collection[str]) -> None:
        """Claim those *addresses* that this host has from the *lost* nodes. Runs ``ip`` unless either is empty.

        Call it every second, and only with quorum. Otherwise both sides of a partition silence each other.
        """
        if not addresses or not lost:
            return
        for address in self._held({address.ip for address in addresses}) or ():
            send = _claim_ipv6 if is_ipv6(address.ip) else _claim_ipv4
            try:
                for node in lost:
                    send(address, _marker(node))
            except OSError as error:
                self._warn(f"Cannot claim {address.ip} on {address.interface}: {error}")

    def close(self) -> None:
        """Remove the rules, unless this host may still have an address: an eviction can end the sentinel too."""
        if self._is_loaded and self._held(self._ips) == []:
            self.prepare(())

    def _held(self, ips: Collection[str]) -> list[_HeldAddress] | None:
        """Return those of *ips* that are on an Ethernet interface, or None if that is unknown."""
        result = self._cluster.run(["ip", "-json", "address", "show"], COMMAND_TIMEOUT)
        try:
            return [
                _HeldAddress(entry["local"], link["ifname"], bytes.fromhex(link["address"].replace(":", "")))
                for link in json.loads(result.out)
                for entry in link.get("addr_info", ())
                if link.get("link_type") == "ether" and entry.get("local") in ips
            ]
        except (KeyError, ValueError):
            self._warn(f"Cannot list this node's addresses: ip exited with {result.rc}. {result.err.strip()}")
            return None

    def _warn(self, message: str) -> None:
        if message not in self._warnings:
            self._warnings.add(message)
            self._log.warning(message)


def _marker(node: str) -> bytes:
    """Return a locally administered MAC address that stands for *node*."""
    return b"\x02" + hashlib.sha256(node.encode()).digest()[:5]


def _commands(ips: Collection[str], node: str) -> list[str]:
    """Return the nft commands that replace the tables, or remove them if there are no *ips*."""
    commands = []
    for family in _FAMILIES:
        commands += [f"add table {family} {TABLE}", f"delete table {family} {TABLE}"]
    for family in sorted({_family(ip) for ip in ips}):
        commands.append(f"add table {family} {TABLE}")
        for hook in ("input", "output"):
            commands.append(f"add chain {family} {TABLE} {hook} {{ type filter hook {hook} priority -10; }}")
    for number, ip in enumerate(sorted(ips)):
        commands += _address_rules(ip, f"claimed_{number}", _marker(node))
    return commands


def _family(ip: str) -> str:
    return "inet" if is_ipv6(ip) else "arp"


def _address_rules(ip: str, name: str, marker: bytes) -> list[str]:
    """Return the commands for one address. The set *name* has the interfaces on which it is claimed."""
    if is_ipv6(ip):
        # nft 1.0.6 has no names for the target and the options. No router forwards a packet with this hop limit.
        advertisement = f"icmpv6 type nd-neighbor-advert @th,64,128 0x{ip_address(ip).packed.hex()}"
        claim = f"ip6 hoplimit 255 {advertisement} @th,272,48 0x{marker.hex()}"
        silenced = [advertisement, f"icmpv6 type nd-neighbor-solicit ip6 saddr {ip}"]
    else:
        claim = f"arp daddr ether {marker.hex(':')} arp daddr ip {ip}"
        silenced = [f"arp saddr ip {ip}"]
    table = f"{_family(ip)} {TABLE}"
    return [
        f"add set {table} {name} {{ type iface_index; flags dynamic, timeout; timeout {CLAIM_LIFETIME}s; size 256; }}",
        f"add rule {table} input {claim} update @{name} {{ meta iif }} drop",
        *(f"add rule {table} output {match} meta oif @{name} drop" for match in silenced),
    ]


def _claim_ipv4(address: _HeldAddress, marker: bytes) -> None:
    ip = ip_address(address.ip).packed
    packet = _ARP_REQUEST + address.mac + ip + marker + ip
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as sock:
        sock.sendto(packet, (address.interface, _ETHERTYPE_ARP, 0, 0, BROADCAST))


def _claim_ipv6(address: _HeldAddress, marker: bytes) -> None:
    options = _LINK_ADDRESS_OPTION + address.mac + _NONCE_OPTION + marker
    all_nodes = ("ff02::1", 0, 0, socket.if_nametoindex(address.interface))
    with socket.socket(socket.AF_INET6, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_ICMPV6) as sock:
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_LOOP, 0)
        sock.sendto(_ADVERTISEMENT + ip_address(address.ip).packed + options, all_nodes)
