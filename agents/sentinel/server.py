"""A non-blocking server for the control socket and the metrics endpoint, with one request per connection.

The HTTP server of prometheus_client is not used, because it starts a thread for every client and has no timeout.
"""

from __future__ import annotations

import errno
import os
import select
import socket
import stat
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from quorate.lib.system.addresses import family

# Seconds until a client is disconnected.
CLIENT_TIMEOUT = 1.0
# Further clients wait in the listen backlog.
MAX_CLIENTS = 16
# The maximum size of a request, in bytes.
MAX_REQUEST_SIZE = 4096


class SocketInUseError(Exception):
    """Another process is listening on the socket."""


@dataclass
class Client:
    """A connection with its expiry time, the request received so far and the part of the response not yet sent."""

    connection: socket.socket
    expires_at: float
    request: bytes = b""
    response: bytes = b""


class PolledServer:
    """A listening socket that is driven by the caller's poll loop.

    *is_complete* returns whether a request has been fully received, and *respond* returns its response. The loop must
    call :meth:`handle` for each ready descriptor that is ``in`` the server, and :meth:`expire` periodically.
    """

    def __init__(
        self,
        poll: select.poll,
        listener: socket.socket,
        is_complete: Callable[[bytes], bool],
        respond: Callable[[bytes], bytes],
    ) -> None:
        self._poll = poll
        self._listener = listener
        self._is_complete = is_complete
        self._respond = respond
        self._clients: dict[int, Client] = {}
        self._accepting = False
        listener.setblocking(False)
        self._resume_accepting()

    def __contains__(self, fd: int) -> bool:
        return fd == self._listener.fileno() or fd in self._clients

    @property
    def busy(self) -> bool:
        return bool(self._clients)

    def handle(self, fd: int, now: float) -> None:
        """Handle an event on *fd*. A descriptor that has since been closed is ignored."""
        if fd == self._listener.fileno():
            self._accept(now)
        elif fd in self._clients:
            client = self._clients[fd]
            try:
                self._serve(fd, client)
            except BlockingIOError:
                pass
            except OSError:
                self._disconnect(fd)

    def expire(self, now: float) -> None:
        """Disconnect clients that have timed out, and resume accepting if below the limit."""
        for fd, client in list(self._clients.items()):
            if client.expires_at <= now:
                self._disconnect(fd)
        if len(self._clients) < MAX_CLIENTS:
            self._resume_accepting()

    def close(self) -> None:
        for fd in list(self._clients):
            self._disconnect(fd)
        if self._accepting:
            self._poll.unregister(self._listener.fileno())
            self._accepting = False
        self._listener.close()

    def _resume_accepting(self) -> None:
        if not self._accepting:
            self._poll.register(self._listener.fileno(), select.POLLIN)
            self._accepting = True

    def _accept(self, now: float) -> None:
        while len(self._clients) < MAX_CLIENTS:
            try:
                connection, _ = self._listener.accept()
            except (BlockingIOError, ConnectionAbortedError):
                return
            except OSError:
                # This process is out of file descriptors, so stop accepting connections until the next expire().
                break
            connection.setblocking(False)
            fd = connection.fileno()
            self._clients[fd] = Client(connection, now + CLIENT_TIMEOUT)
            self._poll.register(fd, select.POLLIN)
        self._poll.unregister(self._listener.fileno())
        self._accepting = False

    def _serve(self, fd: int, client: Client) -> None:
        if not client.response:
            data = client.connection.recv(MAX_REQUEST_SIZE)
            client.request += data
            if not data or len(client.request) > MAX_REQUEST_SIZE:
                self._disconnect(fd)
                return
            if not self._is_complete(client.request):
                return
            client.response = self._respond(client.request)
            self._poll.modify(fd, select.POLLOUT)
        sent = client.connection.send(client.response)
        client.response = client.response[sent:]
        if not client.response:
            self._disconnect(fd)

    def _disconnect(self, fd: int) -> None:
        client = self._clients.pop(fd)
        self._poll.unregister(fd)
        client.connection.close()
        self._resume_accepting()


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
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        connection.settimeout(1.0)
        connection.connect(path)
    except (ConnectionRefusedError, FileNotFoundError):
        with suppress(FileNotFoundError):
            os.unlink(path)
        return
    except OSError:
        # The socket's backlog is full, so the process that owns the socket is hung but alive.
        pass
    finally:
        connection.close()
    raise SocketInUseError(path)


def listen_tcp(address: str, port: int) -> socket.socket:
    """Listen at *port* of the numeric *address*. Raises OSError."""
    listener = socket.socket(family(address), socket.SOCK_STREAM)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind((address, port))
        listener.listen(64)
    except BaseException:
        listener.close()
        raise
    return listener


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
