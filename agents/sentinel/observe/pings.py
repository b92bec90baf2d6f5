"""Send pings (RFC 792, RFC 4443) to a gateway without blocking."""

from __future__ import annotations

import os
import socket
import struct
from array import array
from contextlib import suppress

_SO_ATTACH_FILTER = 26
_MAX_PACKET = 1500
_MAX_BATCH = 256


class PingSocket:
    """A raw socket that receives only the answers to its own pings. Raises OSError if raw sockets are not allowed.

    Attributes:
        socket: The caller may bind it, and must close it.
    """

    def __init__(self, *, ipv6: bool = False) -> None:
        self._request_type = 128 if ipv6 else 8
        # These random bytes fill the identifier and the sequence number of each ICMP echo request.
        self._token = os.urandom(4)
        family, protocol = (socket.AF_INET6, socket.IPPROTO_ICMPV6) if ipv6 else (socket.AF_INET, socket.IPPROTO_ICMP)
        self.socket = socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, protocol)
        instructions = _reply_filter(self._token, ipv6=ipv6)
        program = array("B", b"".join(struct.pack("HBBI", *instruction) for instruction in instructions))
        description = struct.pack("HP", len(instructions), program.buffer_info()[0])
        self.socket.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, description)

    def send(self, address: str) -> None:
        """Send a ping. A failure to send shows as a missing answer."""
        header = bytes((self._request_type, 0))
        # The ICMP checksum needs the ones' complement sum of 16-bit words, which is the remainder of a division by
        # 0xFFFF (RFC 1071). For IPv6, the kernel replaces the checksum.
        checksum = -int.from_bytes(header + self._token) % 0xFFFF
        packet = header + checksum.to_bytes(2) + self._token
        with suppress(OSError):
            self.socket.sendto(packet, (address, 0))

    def has_answer(self) -> bool:
        """Return whether an answer has arrived since the last call."""
        has_answer = False
        with suppress(OSError):
            for _ in range(_MAX_BATCH):
                self.socket.recv(_MAX_PACKET)
                has_answer = True
        return has_answer


def _reply_filter(token: bytes, *, ipv6: bool) -> list[tuple[int, int, int, int]]:
    """Return a classic BPF program that passes the echo replies with *token*, as (code, jump, else jump, operand).

    A raw socket otherwise gets all of the host's ICMP packets, which could fill its buffer.
    See https://docs.kernel.org/networking/filter.html.
    """
    return [
        # Only a socket for IPv4 sees the IP header. Put its length in X.
        (0x01, 0, 0, 0) if ipv6 else (0xB1, 0, 0, 0),
        (0x50, 0, 0, 0),  # ldb [x + 0], the type
        (0x15, 0, 3, 129 if ipv6 else 0),  # jne "echo reply", drop
        (0x40, 0, 0, 4),  # ld [x + 4]
        (0x15, 0, 1, int.from_bytes(token)),  # jne token, drop
        (0x06, 0, 0, _MAX_PACKET),  # pass
        (0x06, 0, 0, 0),  # drop
    ]
