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
    for interface, network, prefix, flags in _ipv6_routes(host) if is_ipv6(address) else _ipv4_routes(host):
        host_bits = 8 * len(packed) - prefix
        is_direct = not flags & (_RTF_GATEWAY | _RTF_REJECT)
        if is_direct and prefix > longest and wanted >> host_bits == network >> host_bits:
            best = interface
            longest = prefix
    return best


def _ipv4_routes(host: Host) -> Iterator[tuple[str, int, int, int]]:
    """Yield (interface, network, prefix length, flags)."""
    for interface, destination, _, flags, _, _, _, mask, *_ in _rows(host, "/proc/net/route")[1:]:
        network = int.from_bytes(bytes.fromhex(destination), sys.byteorder)
        yield interface, network, int(mask, 16).bit_count(), int(flags, 16)


def _ipv6_routes(host: Host) -> Iterator[tuple[str, int, int, int]]:
    """Yield (interface, network, prefix length, flags). A route can lack an interface."""
    for destination, prefix, _, _, _, _, _, _, flags, *interface in _rows(host, "/proc/net/ipv6_route"):
        yield "".join(interface), int(destination, 16), int(prefix, 16), int(flags, 16)


def _rows(host: Host, path: str) -> list[list[str]]:
    try:
        return [line.split() for line in host.files.read(path).decode(errors="replace").splitlines()]
    except FileNotFoundError:
        return []
