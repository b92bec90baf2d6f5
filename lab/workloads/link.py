"""TCP helpers: connect with a short timeout, and shut a socket down from another thread."""

from __future__ import annotations

import socket

from quorate.lab.workloads.base import CONNECT_TIMEOUT, Endpoint, Refused

HANDSHAKE_TIMEOUT = 3.0
"""Seconds to wait for the protocol handshake after the TCP connection is established."""


def connect(endpoint: Endpoint, port: int, timeout: float) -> socket.socket:
    """Connect to *port* on *endpoint*. Raises :class:`Refused` if that fails."""
    try:
        sock = socket.create_connection((endpoint.address, port), max(0.05, min(CONNECT_TIMEOUT, timeout)))
    except OSError as error:
        raise Refused(str(error)) from None
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return sock


def shut_down(sock: socket.socket | None) -> None:
    """Shut down both directions, so that a blocked reader gets end-of-file. A closed socket is ignored."""
    if sock is not None:
        try:
            sock.shutdown(socket.SHUT_RDWR)
        except OSError:
            pass
