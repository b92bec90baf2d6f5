"""Listening TCP sockets with their owners, and established connections, from sock_diag(7).

Reading ``/proc/net/tcp`` instead would walk the whole connection table for each page of text. That is too slow for
every monitor, and costs a broker's node with a thousand clients a tenth of a second.
"""

from __future__ import annotations

import _socket
import sys

from quorate.lib.system.addresses import ANY_IPV4, ANY_IPV6, format_address

NETLINK_SOCK_DIAG = 4
SOCK_DIAG_BY_FAMILY = 20
DUMP_REQUEST = 0x301
TCP_ESTABLISHED = 1
TCP_LISTEN = 10
INET_DIAG_SKV6ONLY = 11
HEADER_SIZE = 16
REQUEST_SIZE = 56
REPLY_SIZE = 72


class ListeningSocket:
    """A listening socket: its numeric address, the user who created it, and its inode."""

    __slots__ = ("address", "inode", "uid")

    def __init__(self, address: str, uid: int, inode: int) -> None:
        self.address = address
        self.uid = uid
        self.inode = inode


class Connection:
    """An established connection: its *local* and *remote* end, each a numeric address and a port, and its inode."""

    __slots__ = ("inode", "local", "remote")

    def __init__(self, local: tuple[str, int], remote: tuple[str, int], inode: int = 0) -> None:
        self.local = local
        self.remote = remote
        self.inode = inode


def query(port: int) -> list[ListeningSocket]:
    """Return the listeners on *port*, or none if the kernel cannot tell. A dual-stack socket is listed per family."""
    listeners = []
    for family in (_socket.AF_INET, _socket.AF_INET6):
        try:
            replies = _dump(family, TCP_LISTEN, port)
        except OSError:
            continue
        for reply in replies:
            address = format_address(reply[8:12] if family == _socket.AF_INET else reply[8:24])
            uid = _number(reply[64:68])
            inode = _number(reply[68:72])
            listeners.append(ListeningSocket(address, uid, inode))
            if address == ANY_IPV6 and not _is_ipv6_only(reply[REPLY_SIZE:]):
                listeners.append(ListeningSocket(ANY_IPV4, uid, inode))
    return listeners


def connections() -> list[Connection]:
    """Return the established connections of this network namespace, or none if the kernel cannot tell."""
    found = []
    for family, size in ((_socket.AF_INET, 4), (_socket.AF_INET6, 16)):
        try:
            replies = _dump(family, TCP_ESTABLISHED)
        except OSError:
            continue
        for reply in replies:
            local = (format_address(reply[8 : 8 + size]), int.from_bytes(reply[4:6], "big"))
            remote = (format_address(reply[24 : 24 + size]), int.from_bytes(reply[6:8], "big"))
            found.append(Connection(local, remote, _number(reply[68:72])))
    return found


def _dump(family: int, state: int, port: int = 0) -> list[bytes]:
    """Return one ``struct inet_diag_msg`` with its attributes for each socket in *state* on *port*, or on any port."""
    fields = ((HEADER_SIZE + REQUEST_SIZE, 4), (SOCK_DIAG_BY_FAMILY, 2), (DUMP_REQUEST, 2), (0, 8))
    header = b"".join(value.to_bytes(size, sys.byteorder) for value, size in fields)
    states = (1 << state).to_bytes(4, sys.byteorder)
    request = bytes((family, _socket.IPPROTO_TCP, 0, 0)) + states + port.to_bytes(2, "big")
    replies: list[bytes] = []
    sock = _socket.socket(_socket.AF_NETLINK, _socket.SOCK_DGRAM, NETLINK_SOCK_DIAG)
    try:
        sock.settimeout(1.0)
        sock.send(header + request.ljust(REQUEST_SIZE, b"\0"))
        while True:
            data = sock.recv(65536)
            while data:
                if _number(data[4:6]) != SOCK_DIAG_BY_FAMILY:
                    return replies
                length = _number(data[:4])
                replies.append(data[HEADER_SIZE:length])
                data = data[(length + 3) & ~3 :]
    finally:
        sock.close()


def _is_ipv6_only(attributes: bytes) -> bool:
    while length := _number(attributes[:2]):
        if _number(attributes[2:4]) == INET_DIAG_SKV6ONLY:
            return bool(attributes[4])
        attributes = attributes[(length + 3) & ~3 :]
    return False


def _number(data: bytes) -> int:
    return int.from_bytes(data, sys.byteorder)
