"""The names of the fake brokers, the probe's login file, and their connections in /proc/net/tcp."""

from __future__ import annotations

import socket
import sys

LOGIN = "/etc/quorate/probe.login"
BROKERS = ["rabbit@n1", "rabbit@n2", "rabbit@n3"]
HEADER = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n"


def connections(*ends: tuple[str, str], state: str = "01") -> str:
    return HEADER + "".join(
        f"{n:4}: {local} {remote} {state} 00000000:00000000 00:00000000 00000000 106 0 {n} 1 0 20 4 0 10 -1\n"
        for n, (local, remote) in enumerate(ends)
    )


def at(address: str, port: int) -> str:
    """Format an endpoint as in /proc/net/tcp on this architecture."""
    return f"{int.from_bytes(socket.inet_aton(address), sys.byteorder):08X}:{port:04X}"


TO_N2 = (at("10.0.0.1", 41000), at("10.0.0.2", 25672))
FROM_N3 = (at("10.0.0.1", 25672), at("10.0.0.3", 41001))
