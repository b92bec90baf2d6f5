"""An interruptible HTTP client that opens one connection per request."""

from __future__ import annotations

import http.client
import json
import socket
import time
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from quorate.lab.cluster.clients import Endpoint
from quorate.lab.services import client_port
from quorate.lab.workloads.link import connect, shut_down, start_tls


class UnexpectedStatus(Exception):
    """The response has an HTTP status that the operation does not expect."""


@dataclass(frozen=True)
class HttpReply:
    """An HTTP response. *headers* are in their original order, and names may repeat."""

    status: int
    headers: tuple[tuple[str, str], ...]
    body: bytes

    def header(self, name: str) -> str:
        """The first value of the header *name*, or the empty string."""
        return next((value for key, value in self.headers if key.lower() == name.lower()), "")

    def json(self) -> Any:
        return json.loads(self.body)

    def expect(self, *statuses: int) -> HttpReply:
        """Return self, or raise :class:`UnexpectedStatus` if the status is not in *statuses*."""
        if self.status not in statuses:
            raise UnexpectedStatus(f"status {self.status}")
        return self


class Http:
    """A client for one *port*. Its exceptions never include headers or bodies, which may contain secrets."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._socket: socket.socket | None = None

    def request(
        self,
        endpoint: Endpoint,
        method: str,
        path: str,
        timeout: float,
        *,
        headers: Mapping[str, str] | None = None,
        body: str | bytes | None = None,
    ) -> HttpReply:
        """Send one request. Raises :class:`Refused` if the connection cannot be established.

        The endpoint's root, if it has one, replaces the first segment of *path*.
        """
        deadline = time.monotonic() + timeout
        port = endpoint.port or client_port(self._port, endpoint.ca_file)
        if endpoint.root is not None:
            path = f"{endpoint.root}/{path.split('/', 2)[2]}"
        sock = connect(endpoint, port, timeout)
        if endpoint.ca_file:
            sock = start_tls(sock, endpoint, timeout)
        self._socket = sock
        connection = http.client.HTTPConnection(endpoint.address, port)
        connection.default_port = client_port(80, endpoint.ca_file)
        connection.sock = sock
        try:
            sock.settimeout(max(0.05, deadline - time.monotonic()))
            connection.request(method, path, body, dict(headers or {}))
            response = connection.getresponse()
            sock.settimeout(max(0.05, deadline - time.monotonic()))
            return HttpReply(response.status, tuple(response.getheaders()), response.read())
        finally:
            self._socket = None
            connection.close()

    def interrupt(self) -> None:
        shut_down(self._socket)

    def close(self) -> None:
        """Do nothing, because each request closes its own connection."""
