"""The sentinel's non-blocking server, driven by a poll loop in the test."""

from __future__ import annotations

import os
import select
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.agents.sentinel.server import (
    CLIENT_TIMEOUT,
    MAX_CLIENTS,
    MAX_REQUEST_SIZE,
    PolledServer,
    SocketInUseError,
    has_http_headers,
    has_line,
    http,
    listen_tcp,
    listen_unix,
)


class Harness:
    """A server and its poll loop."""

    def __init__(self, listener: socket.socket) -> None:
        self.poll = select.poll()
        self.requests: list[bytes] = []
        self.response = b"ok\n"
        self.server = PolledServer(self.poll, listener, has_line, self.respond)

    def respond(self, request: bytes) -> bytes:
        self.requests.append(request)
        return self.response

    def run_pending(self, now: float = 0.0) -> int:
        """Handle all pending events and return their number."""
        count = 0
        for _ in range(100):
            events = self.poll.poll(20)
            if not events:
                return count
            count += len(events)
            for fd, _ in events:
                assert fd in self.server
                self.server.handle(fd, now)
        raise AssertionError("the loop spins")


@pytest.fixture
def path(tmp_path: Path) -> str:
    return str(tmp_path / "sock")


@pytest.fixture
def harness(path: str) -> Iterator[Harness]:
    harness = Harness(listen_unix(path))
    yield harness
    harness.server.close()
    assert harness.poll.poll(0) == []


def client(path: str) -> socket.socket:
    connection = socket.socket(socket.AF_UNIX)
    connection.settimeout(2)
    connection.connect(path)
    return connection


def test_a_request_is_answered_and_the_connection_closed(harness: Harness, path: str) -> None:
    with client(path) as connection:
        connection.sendall(b"ping\n")
        harness.run_pending()
        assert connection.recv(100) == b"ok\n"
        assert connection.recv(100) == b""
    assert harness.requests == [b"ping\n"]
    assert not harness.server.busy
    assert os.stat(path).st_mode & 0o777 == 0o600


def test_a_request_may_come_in_pieces(harness: Harness, path: str) -> None:
    with client(path) as connection:
        for piece in (b"pi", b"ng", b"\n"):
            connection.sendall(piece)
            harness.run_pending()
        assert connection.recv(100) == b"ok\n"
    assert harness.requests == [b"ping\n"]


def test_a_long_answer_is_sent_as_the_client_reads(harness: Harness, path: str) -> None:
    harness.response = os.urandom(5_000_000)
    got = b""
    with client(path) as connection:
        connection.sendall(b"status\n")
        connection.setblocking(False)
        while True:
            for fd, _ in harness.poll.poll(0):
                harness.server.handle(fd, 0.0)
            try:
                chunk = connection.recv(1 << 20)
            except BlockingIOError:
                continue
            if not chunk:
                break
            got += chunk
    assert got == harness.response


def test_idle_client_times_out(harness: Harness, path: str) -> None:
    with client(path) as connection, client(path) as reader:
        reader.sendall(b"half")
        harness.run_pending(now=10.0)
        harness.server.expire(10.0 + CLIENT_TIMEOUT - 0.01)
        assert harness.server.busy
        harness.server.expire(10.0 + CLIENT_TIMEOUT)
        assert not harness.server.busy
        assert connection.recv(1) == b""
        with pytest.raises(BrokenPipeError):
            reader.sendall(b"\n")
    assert harness.requests == []


def test_disconnected_or_oversized_client_is_dropped(harness: Harness, path: str) -> None:
    client(path).close()
    with client(path) as connection:
        connection.sendall(b"x" * (2 * MAX_REQUEST_SIZE))
        harness.run_pending()
    with client(path) as gone:
        gone.sendall(b"status\n")
    harness.response = b"x" * 1_000_000
    harness.run_pending()
    assert not harness.server.busy


def test_clients_over_the_limit_wait(harness: Harness, path: str) -> None:
    connections = [client(path) for _ in range(MAX_CLIENTS + 5)]
    harness.run_pending(now=1.0)
    for connection in connections:
        connection.sendall(b"ping\n")
    # Each finished client frees a slot for a waiting one.
    harness.run_pending(now=1.0)
    assert len(harness.requests) == MAX_CLIENTS + 5
    for connection in connections:
        assert connection.recv(10) == b"ok\n"
        connection.close()


def test_idle_clients_cannot_block_the_server(harness: Harness, path: str) -> None:
    idle = [client(path) for _ in range(MAX_CLIENTS)]
    harness.run_pending(now=1.0)
    late = client(path)
    late.sendall(b"ping\n")
    harness.run_pending(now=1.5)
    assert harness.requests == []
    harness.server.expire(1.0 + CLIENT_TIMEOUT)
    harness.run_pending(now=2.1)
    assert late.recv(10) == b"ok\n"
    for connection in (*idle, late):
        connection.close()


def test_event_for_an_unknown_descriptor_is_ignored(harness: Harness, path: str) -> None:
    with client(path):
        for fd, _ in harness.poll.poll(100):
            harness.server.handle(fd, 0.0)
        harness.server.expire(99.0)
        harness.server.handle(9999, 0.0)
    assert 9999 not in harness.server


def test_without_descriptors_the_loop_does_not_spin(
    harness: Harness, path: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with client(path) as connection:
        with monkeypatch.context() as patch:
            patch.setattr(
                socket.socket, "accept", lambda self: (_ for _ in ()).throw(OSError(24, "Too many open files"))
            )
            assert harness.run_pending() == 1
        harness.server.expire(1.0)
        connection.sendall(b"ping\n")
        harness.run_pending()
        assert connection.recv(10) == b"ok\n"


# --- listening sockets


def test_only_a_stale_socket_is_replaced(path: str) -> None:
    listen_unix(path).close()
    assert os.path.exists(path)
    with listen_unix(path), pytest.raises(SocketInUseError):
        listen_unix(path)
    assert os.path.exists(path)


def test_socket_of_a_hung_daemon_is_in_use(path: str) -> None:
    with socket.socket(socket.AF_UNIX) as hung:
        hung.bind(path)
        hung.listen(0)
        with client(path), pytest.raises(SocketInUseError):
            listen_unix(path)


def test_regular_file_at_the_socket_path_is_kept(path: str) -> None:
    Path(path).write_text("important")
    with pytest.raises(OSError, match="not a socket"):
        listen_unix(path)
    assert Path(path).read_text() == "important"


def test_the_metrics_are_on_the_loopback_only() -> None:
    with listen_tcp("127.0.0.1", 0) as listener:
        assert listener.getsockname()[0] == "127.0.0.1"


# --- HTTP


@pytest.mark.parametrize(
    ("request_", "status", "body"),
    [
        (b"GET /metrics HTTP/1.1\r\n\r\n", b"200 OK", b"page\n"),
        (b"GET /metrics?x=1 HTTP/1.0\r\n\r\n", b"200 OK", b"page\n"),
        (b"HEAD /metrics HTTP/1.0\r\n\r\n", b"200 OK", b""),
        (b"GET / HTTP/1.1\r\n\r\n", b"404 Not Found", b"only /metrics\n"),
        (b"POST /metrics HTTP/1.1\r\n\r\n", b"405 Method Not Allowed", b"only GET\n"),
        (b"\r\n\r\n", b"405 Method Not Allowed", b"only GET\n"),
    ],
)
def test_http(request_: bytes, status: bytes, body: bytes) -> None:
    assert has_http_headers(request_)
    head, _, received = http(request_, lambda: "page\n").partition(b"\r\n\r\n")
    assert head.splitlines()[0] == b"HTTP/1.0 " + status
    assert received == body


def test_request_completeness() -> None:
    assert not has_http_headers(b"GET / HTTP/1.1\r\nHost: x\r\n")
    assert has_http_headers(b"GET /metrics HTTP/1.0\n\n")
    assert not has_line(b"ping")
