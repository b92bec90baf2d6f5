"""The servers of the control socket and of the metrics, which answer one request per connection in the event loop.

The HTTP server of prometheus_client is not used, because it starts a thread for every client and has no timeout.
"""

from __future__ import annotations

import asyncio
import errno
import os
import socket
import stat
from collections.abc import Callable
from contextlib import suppress
from typing import cast

from quorate.lib.system.addresses import family

# Seconds until a client is disconnected.
CLIENT_TIMEOUT = 1.0
# The maximum size of a request, in bytes.
MAX_REQUEST_SIZE = 4096
# Any host may reach the metrics, and must not use up the sentinel's file descriptors. Further clients are disconnected.
MAX_TCP_CLIENTS = 16


class SocketInUseError(Exception):
    """Another process is listening on the socket."""


async def serve(
    listener: socket.socket, is_complete: Callable[[bytes], bool], respond: Callable[[bytes], bytes]
) -> None:
    """Answer the clients of *listener* until the task is cancelled, and then close *listener*.

    *is_complete* returns whether a request has been fully received, and *respond* returns its response.
    """
    loop = asyncio.get_running_loop()
    is_tcp = listener.family != socket.AF_UNIX
    clients: set[asyncio.Protocol] = set()

    # A protocol's callbacks run before the timers that are due. So unlike a stream with asyncio.timeout(), a request
    # that arrived while the sentinel was stalled is still answered.
    class Client(asyncio.Protocol):
        def connection_made(self, transport: asyncio.BaseTransport) -> None:
            self._transport = cast("asyncio.Transport", transport)
            self._request = b""
            self._timeout = loop.call_later(CLIENT_TIMEOUT, self._transport.abort)
            if is_tcp and len(clients) >= MAX_TCP_CLIENTS:
                self._transport.abort()
            else:
                clients.add(self)

        def data_received(self, data: bytes) -> None:
            self._request += data
            if len(self._request) > MAX_REQUEST_SIZE:
                self._transport.abort()
            elif is_complete(self._request):
                self._transport.write(respond(self._request))
                self._transport.close()

        def connection_lost(self, _: Exception | None) -> None:
            self._timeout.cancel()
            clients.discard(self)

    server = await loop.create_server(Client, sock=listener, backlog=MAX_TCP_CLIENTS if is_tcp else 64)
    await server.serve_forever()


def listen_unix(path: str) -> socket.socket:
    """Listen on *path* with mode 0600, replacing a stale socket. Raises OSError or SocketInUseError."""
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        _remove_stale_socket(path)
        # Set the mode through the umask. A chmod after bind would leave a moment in which any user could connect.
        umask = os.umask(0o177)
        try:
            listener.bind(path)
        finally:
            os.umask(umask)
        listener.listen(64)
    except BaseException:
        listener.close()
        raise
    return listener


def _remove_stale_socket(path: str) -> None:
    """Remove the socket of a dead daemon. Raises SocketInUseError if a process still listens on it."""
    try:
        if not stat.S_ISSOCK(os.lstat(path).st_mode):
            raise OSError(errno.EEXIST, "file exists and is not a socket", path)
    except FileNotFoundError:
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as connection:
        # Any other error means that the socket's backlog is full, so its owner is hung but alive.
        if connection.connect_ex(path) not in (errno.ECONNREFUSED, errno.ENOENT):
            raise SocketInUseError(path)
    with suppress(FileNotFoundError):
        os.unlink(path)


def listen_tcp(address: str, port: int) -> socket.socket:
    """Listen at *port* of the numeric *address*. "::" includes IPv4. Raises OSError."""
    is_dual_stack = address == "::" and socket.has_dualstack_ipv6()
    return socket.create_server((address, port), family=family(address), dualstack_ipv6=is_dual_stack)


def has_line(request: bytes) -> bool:
    return b"\n" in request


def has_http_headers(request: bytes) -> bool:
    return b"\r\n\r\n" in request or b"\n\n" in request


def http(request: bytes, page: Callable[[], str]) -> bytes:
    """Return the HTTP response to *request*. The only path served is /metrics, whose body comes from *page*."""
    fields = request.split(b"\n", 1)[0].split()
    if len(fields) < 2 or fields[0] not in (b"GET", b"HEAD"):
        status = "405 Method Not Allowed"
        body = b"only GET\n"
    elif fields[1].partition(b"?")[0] != b"/metrics":
        status = "404 Not Found"
        body = b"only /metrics\n"
    else:
        status = "200 OK"
        body = page().encode()
    head = (
        f"HTTP/1.0 {status}\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\n"
        f"Content-Length: {len(body)}\r\nConnection: close\r\n\r\n"
    ).encode()
    return head if fields[:1] == [b"HEAD"] else head + body
