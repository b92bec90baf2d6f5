"""The syntax of the compute agents' parameters, shared with the topology reader.

Each function returns the canonical form of one value, or raises ValueError with the reason. The values become part of
nftables and OpenFlow commands and of sysfs paths, so nothing else may pass.
"""

from __future__ import annotations

import _socket

from quorate.lib.system import addresses

NAME_CHARACTERS = addresses.HOST_NAME_CHARACTERS + "_"
_HEX = "0123456789abcdef"


def interface(text: str) -> str:
    """Accept the name of a bridge or port."""
    if not 0 < len(text) <= 15 or text.strip(NAME_CHARACTERS) or text[0] in ".-":
        raise ValueError(f"'{text}' is not an interface name: use up to 15 letters, digits, '_', '-' and '.'")
    return text


def mac_address(text: str) -> str:
    """Accept the Ethernet address of a single host."""
    if not _is_hex(text, "xx:xx:xx:xx:xx:xx") or int(text[:2], 16) & 1 or not text.strip("0:"):
        raise ValueError(f"'{text}' is not a unicast MAC address such as 52:54:00:12:34:56")
    return text.lower()


def pci_address(text: str) -> str:
    """Accept ``DOMAIN:BUS:SLOT.FUNCTION``, or the same without the domain, as ``lspci`` prints it."""
    full = f"0000:{text}" if text.count(":") == 1 else text
    if not _is_hex(full, "xxxx:xx:xx.x") or full[8] not in "01" or full[11] > "7":
        raise ValueError(f"'{text}' is not a PCI address such as 0000:03:00.0")
    return full.lower()


def ipv4_address(text: str) -> str:
    """Accept an IPv4 address at which another host can be reached."""
    address = addresses.numeric(text)
    if not address or addresses.is_ipv6(address) or not 0 < _first_octet(address) < 224 or _first_octet(address) == 127:
        raise ValueError(f"'{text}' is not a unicast IPv4 address outside 127.0.0.0/8")
    return address


def prefix(text: str) -> str:
    """Accept an IPv4 or IPv6 address or network, and return ``ADDRESS/LENGTH``."""
    host, slash, digits = text.partition("/")
    address = addresses.numeric(host)
    if not address or addresses.is_ipv6(address) != addresses.is_ipv6(host):
        raise ValueError(f"'{text}' is not an address or a prefix such as 198.51.100.0/24")
    packed = _socket.inet_pton(addresses.family(address), address)
    bits = len(packed) * 8
    digits = digits if slash else str(bits)
    if not (digits.isascii() and digits.isdecimal() and len(digits) <= 3 and 0 < int(digits) <= bits):
        raise ValueError(f"'{text}' must have a prefix length between 1 and {bits}")
    if int.from_bytes(packed, "big") % (1 << (bits - int(digits))):
        raise ValueError(f"'{text}' has host bits set: give the address of the network")
    return f"{address}/{int(digits)}"


def _first_octet(address: str) -> int:
    return int(address.partition(".")[0])


def _is_hex(text: str, layout: str) -> bool:
    """Return whether *text* equals *layout*, with a hexadecimal digit for each ``x``."""
    text = text.lower()
    return len(text) == len(layout) and all(
        character in (_HEX if expected == "x" else expected) for character, expected in zip(text, layout, strict=True)
    )
