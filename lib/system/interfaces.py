"""Read the state of network interfaces from /proc and /sys. This is cheap enough for a depth-0 monitor."""

from __future__ import annotations

import _socket
import sys

from quorate.lib.system.addresses import family, is_ipv6

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from quorate.lib.system.host import Host

# From <linux/route.h>.
_RTF_GATEWAY = 0x0002
_RTF_REJECT = 0x0200


def has_carrier(host: Host, interface: str) -> bool:
    """Return whether *interface* exists, is up and has a carrier."""
    try:
        return host.files.read(f"/sys/class/net/{interface}/carrier").strip() == b"1"
    except OSError:
        # Reading fails with EINVAL while the interface is down.
        return False


def interface_for(host: Host, address: str) -> str:
    """Return the interface that is directly connected to the smallest subnet with the numeric *address*, or ""."""
    packed = _socket.inet_pton(family(address), address)
    wanted = int.from_bytes(packed, "big")
    best = ""
    longest = 0
    for interface, network, prefix, flags, _ in _ipv6_routes(host) if is_ipv6(address) else _ipv4_routes(host):
        host_bits = 8 * len(packed) - prefix
        # A sentinel that stands in for an IPv6 address has a copy of it on the loopback interface.
        is_direct = not flags & (_RTF_GATEWAY | _RTF_REJECT) and interface not in ("lo", "*")
        if is_direct and prefix > longest and wanted >> host_bits == network >> host_bits:
            best = interface
            longest = prefix
    return best


def default_gateways(host: Host, interface: str, *, ipv6: bool) -> list[str]:
    """Return the gateways of the default routes through *interface*."""
    return [
        _socket.inet_ntop(_socket.AF_INET6 if ipv6 else _socket.AF_INET, gateway)
        for name, _, prefix, flags, gateway in (_ipv6_routes(host) if ipv6 else _ipv4_routes(host))
        if name == interface and not prefix and flags & _RTF_GATEWAY
    ]


def _ipv4_routes(host: Host) -> Iterator[tuple[str, int, int, int, bytes]]:
    """Yield (interface, network, prefix length, flags, gateway)."""
    for interface, destination, gateway, flags, _, _, _, mask, *_ in _rows(host, "route")[1:]:
        network = int.from_bytes(bytes.fromhex(destination), sys.byteorder)
        yield interface, network, int(mask, 16).bit_count(), int(flags, 16), int(gateway, 16).to_bytes(4, sys.byteorder)


def _ipv6_routes(host: Host) -> Iterator[tuple[str, int, int, int, bytes]]:
    """Yield (interface, network, prefix length, flags, gateway). A route can lack an interface."""
    for destination, prefix, _, _, gateway, _, _, _, flags, *interface in _rows(host, "ipv6_route"):
        yield "".join(interface), int(destination, 16), int(prefix, 16), int(flags, 16), bytes.fromhex(gateway)


def _rows(host: Host, table: str) -> list[list[str]]:
    try:
        text = host.files.read(f"/proc/thread-self/net/{table}").decode(errors="replace")
    except FileNotFoundError:
        return []
    return [line.split() for line in text.splitlines()]
