"""IPv4 and IPv6 addresses as text. ``ipaddress`` and ``socket`` are too slow to import in a depth-0 monitor.

A *host* is a numeric address or a host name, without brackets. Brackets are accepted on input, and written only by
:func:`bracketed` and :func:`with_port`. Zones (``fe80::1%eth0``) are not supported, because they differ between nodes.
"""

from __future__ import annotations

import _socket
import errno

ANY_IPV4 = "0.0.0.0"
ANY_IPV6 = "::"
HOST_NAME_CHARACTERS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789.-"
_IPV4_MAPPED = bytes(10) + b"\xff\xff"
_LOOPBACK_FOR = {"*": "127.0.0.1", ANY_IPV4: "127.0.0.1", ANY_IPV6: "::1"}


def is_ipv6(host: str) -> bool:
    """Return whether the valid *host* is an IPv6 address."""
    return ":" in host


def family(host: str) -> int:
    """Return AF_INET6 for an IPv6 address, and otherwise AF_INET."""
    return _socket.AF_INET6 if is_ipv6(host) else _socket.AF_INET


def format_address(packed: bytes) -> str:
    """Format an address of 4 or 16 bytes. An IPv4-mapped address is returned as IPv4."""
    packed = packed.removeprefix(_IPV4_MAPPED)
    return _socket.inet_ntop(_socket.AF_INET if len(packed) == 4 else _socket.AF_INET6, packed)


def numeric(text: str) -> str:
    """Return the canonical form (RFC 5952) of an IP address, or "" if *text* is not one."""
    if is_ipv6(text) and text[:1] + text[-1:] == "[]":
        text = text[1:-1]
    try:
        return format_address(_socket.inet_pton(family(text), text))
    except (OSError, ValueError):
        return ""


def parse_host(text: str) -> str:
    """Return the canonical form of an IP address, or a host name unchanged. Raises ValueError with the reason."""
    address = numeric(text)
    link_local = address[:3] in ("fe8", "fe9", "fea", "feb") and address.find(":") == 4
    if link_local or (is_ipv6(text) and "%" in text):
        raise ValueError(f"'{text}' is link-local or has a zone: use a global or unique local IPv6 address")
    if not address and (text.strip(HOST_NAME_CHARACTERS) or not text.strip("0123456789.") or text[0] in ".-"):
        raise ValueError(f"'{text}' is neither an IP address nor a host name")
    return address or text


def bracketed(host: str) -> str:
    """Return *host* as it is written in a URL: ``[fd00::1]``, ``10.0.0.1`` or ``n1``."""
    return f"[{host}]" if is_ipv6(host) and not host.startswith("[") else host


def with_port(host: str, port: int) -> str:
    """Return ``[fd00::1]:80`` or ``10.0.0.1:80``."""
    return f"{bracketed(host)}:{port}"


def split_port(text: str) -> tuple[str, str]:
    """Reverse :func:`with_port`, without validation. The port is "" if there is none, as in a bare IPv6 address."""
    if text.startswith("["):
        host, _, port = text[1:].partition("]")
        return host, port.removeprefix(":")
    host, _, port = text.partition(":")
    return (text, "") if ":" in port else (host, port)


def connectable(bound: str) -> str:
    """Return the host at which a local client reaches a socket bound to *bound*: loopback for a wildcard or ``*``."""
    bound = numeric(bound) or bound
    return _LOOPBACK_FOR.get(bound, bound)


def covers(bound: str, address: str) -> bool:
    """Return whether a socket bound to *bound* can receive connections to *address*. Both must be canonical."""
    return bound in (address, ANY_IPV6 if is_ipv6(address) else ANY_IPV4)


def excludes(listener: str, address: str, port: int) -> bool:
    """Return whether a configured *listener* (``HOST[:PORT]``) certainly receives nothing sent to *address* and *port*.

    Host names and missing parts may match anything. So may ``::``, which usually includes IPv4.
    """
    bound, bound_port = split_port(listener)
    if bound_port.isdecimal() and bound_port.lstrip("0") != str(port):
        return True
    bound, address = numeric(bound), numeric(address)
    return bool(bound and address) and bound != ANY_IPV6 and not covers(bound, address)


def lookup(host: str) -> list[str]:
    """Return the addresses of *host*, IPv4 first. A name is resolved without a timeout. Raises OSError."""
    if address := numeric(host):
        return [address]
    if not host.isascii() or "\0" in host:
        raise OSError(errno.EINVAL, "invalid address")
    # Pass the name as bytes, so that getaddrinfo does not import the IDNA codec.
    results = _socket.getaddrinfo(host.encode(), None, 0, _socket.SOCK_STREAM)
    return sorted(dict.fromkeys(str(result[4][0]) for result in results), key=is_ipv6)
