"""TCP helpers: connect with a short timeout, and shut a socket down from another thread."""

from __future__ import annotations

import socket

from quorate.lab.cluster.clients import Endpoint
from quorate.lab.services import tls_context
from quorate.lab.workloads.base import CONNECT_TIMEOUT, NoConnection, Refused

HANDSHAKE_TIMEOUT = 3.0
"""Seconds to wait for the protocol handshake after the TCP connection is established."""


def connect(endpoint: Endpoint, port: int, timeout: float) -> socket.socket:
    """Connect to *endpoint*, by default to *port*. Raises :class:`NoConnection` if that fails."""
    try:
        sock = socket.create_connection(endpoint.target(port), max(0.05, min(CONNECT_TIMEOUT, timeout)))
    except OSError as error:
        raise NoConnection(str(error)) from None
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return sock


def start_tls(sock: socket.socket, endpoint: Endpoint, timeout: float) -> socket.socket:
    """Return *sock* after a verified handshake. If that fails, close it and raise :class:`Refused`."""
    with sock:
        try:
            # A server's worker does the TLS handshake, so the handshake can take as long as a response.
            sock.settimeout(max(0.05, timeout))
            return tls_context(endpoint.ca_file).wrap_socket(sock, server_hostname=endpoint.address)
        except OSError as error:
            raise Refused(str(error)) from None


def shut_down(sock: socket.socket | None) -> None:
    """Shut down both directions, so that a blocked reader gets end-of-file. A closed socket is ignored."""
    if sock is not None:
        try:
            # SSLSocket's own method would also discard the TLS state that another thread is using.
            socket.socket.shutdown(sock, socket.SHUT_RDWR)
        except OSError:
            pass
