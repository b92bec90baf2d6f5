"""Read the routes of the calling thread's network namespace."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address
from pathlib import Path

from quorate.lib.system.addresses import is_ipv6

_RTF_GATEWAY = 0x2


def default_gateways(interface: str, *, ipv6: bool) -> list[str]:
    """Return the gateways of the default routes through *interface*. Raises OSError."""
    routes = _ipv6_routes() if ipv6 else _ipv4_routes()
    return [
        each.gateway for each in routes if each.interface == interface and not each.prefix and each.flags & _RTF_GATEWAY
    ]


def routed_interface(ip: str) -> str:
    """Return the interface with the most specific direct route to *ip*, as IPaddr2 chooses it, or ""."""
    address = ip_address(ip)
    try:
        routes = list(_ipv6_routes() if is_ipv6(ip) else _ipv4_routes())
    except (OSError, ValueError):
        return ""
    for route in sorted(routes, key=lambda route: -route.prefix):
        host_bits = address.max_prefixlen - route.prefix
        is_direct = route.prefix > 0 and not route.flags & _RTF_GATEWAY and route.interface not in ("lo", "*")
        if is_direct and route.network >> host_bits == int(address) >> host_bits:
            return route.interface
    return ""


@dataclass(frozen=True)
class _Route:
    interface: str
    network: int
    prefix: int
    flags: int
    gateway: str


def _ipv4_routes() -> Iterator[_Route]:
    for line in Path("/proc/thread-self/net/route").read_text().splitlines()[1:]:
        interface, network, gateway, flags, _, _, _, mask, *_ = line.split()
        next_hop = str(IPv4Address(socket.ntohl(int(gateway, 16))))
        yield _Route(interface, socket.ntohl(int(network, 16)), int(mask, 16).bit_count(), int(flags, 16), next_hop)


def _ipv6_routes() -> Iterator[_Route]:
    for line in Path("/proc/thread-self/net/ipv6_route").read_text().splitlines():
        network, prefix, _, _, gateway, *_, flags, interface = line.split()
        yield _Route(interface, int(network, 16), int(prefix, 16), int(flags, 16), str(IPv6Address(int(gateway, 16))))
