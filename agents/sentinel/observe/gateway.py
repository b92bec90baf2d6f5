"""Ping (RFC 792, RFC 4443) the default gateway of an interface, through which most clients come. Nothing blocks."""

from __future__ import annotations

import math
import os
import socket
import struct
from array import array
from contextlib import suppress

from quorate.lib.system.host import RealHost
from quorate.lib.system.interfaces import default_gateways

TIMEOUT = 1.25
_SO_ATTACH_FILTER = 26
_MAX_PACKET = 1500
_MAX_BATCH = 256


class Gateway:
    """A raw socket that receives only the answers to its own pings. Raises OSError if raw sockets are not allowed.

    Attributes:
        socket: The caller must close it.
    """

    def __init__(self, *, ipv6: bool) -> None:
        self._ipv6 = ipv6
        self._answered_at = -math.inf
        # These random bytes fill the identifier and the sequence number of each ICMP echo request.
        self._token = os.urandom(4)
        family, protocol = (socket.AF_INET6, socket.IPPROTO_ICMPV6) if ipv6 else (socket.AF_INET, socket.IPPROTO_ICMP)
        self.socket = socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, protocol)
        instructions = _reply_filter(self._token, ipv6=ipv6)
        program = array("B", b"".join(struct.pack("HBBI", *instruction) for instruction in instructions))
        description = struct.pack("HP", len(instructions), program.buffer_info()[0])
        self.socket.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, description)

    def ping(self, interface: str, now: float) -> bool | None:
        """Send the next ping through *interface*, and return whether the gateway has answered within TIMEOUT.

        Return None if it has never answered, because that says nothing about the clients' traffic.
        """
        with suppress(OSError):
            for _ in range(_MAX_BATCH):
                self.socket.recv(_MAX_PACKET)
                self._answered_at = now
        header = bytes((128 if self._ipv6 else 8, 0))
        # The ICMP checksum needs the ones' complement sum of 16-bit words, which is the remainder of a division by
        # 0xFFFF (RFC 1071). For IPv6, the kernel replaces the checksum.
        checksum = -int.from_bytes(header + self._token) % 0xFFFF
        # A failure to send shows as a missing answer.
        with suppress(OSError, ValueError):
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.encode())
            for address in default_gateways(RealHost(), interface, ipv6=self._ipv6):
                with suppress(OSError):
                    self.socket.sendto(header + checksum.to_bytes(2) + self._token, (address, 0))
        return None if self._answered_at == -math.inf else now - self._answered_at <= TIMEOUT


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
