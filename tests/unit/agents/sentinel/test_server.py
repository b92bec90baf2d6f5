"""The sentinel's servers, in an event loop that the test runs step by step."""

from __future__ import annotations

import asyncio
import os
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest

from quorate.agents.sentinel import server
from quorate.agents.sentinel.server import (
    MAX_REQUEST_SIZE,
    MAX_TCP_CLIENTS,
    SocketInUseError,
    has_http_headers,
    has_line,
    http,
    listen_tcp,
    listen_unix,
)


class Harness:
    """A server and its event loop."""

    def __init__(self, listener: socket.socket) -> None:
        self.loop = asyncio.new_event_loop()
        self.errors: list[dict[str, object]] = []
        self.loop.set_exception_handler(lambda _, context: self.errors.append(context))
        self.requests: list[bytes] = []
        self.response = b"ok\n"
        self.task = self.loop.create_task(server.serve(listener, has_line, self.respond))
        self.run_pending()

    def respond(self, request: bytes) -> bytes:
        self.requests.append(request)
        return self.response

    def run_pending(self) -> None:
        for _ in range(10):
            self.loop.run_until_complete(asyncio.sleep(0))

    def close(self) -> None:
        self.run_pending()
        self.task.cancel()
        with suppress(asyncio.CancelledError):
            self.loop.run_until_complete(self.task)
        self.loop.close()
        assert self.errors == []


@pytest.fixture
def path(tmp_path: Path) -> str:
    return str(tmp_path / "sock")


@pytest.fixture(autouse=True)
def _patient_server(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "CLIENT_TIMEOUT", 60.0)


@pytest.fixture
def harness(path: str) -> Iterator[Harness]:
    with closing(Harness(listen_unix(path))) as harness:
        yield harness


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
        harness.run_pending()
        while chunk := connection.recv(1 << 20):
            got += chunk
            harness.run_pending()
    assert got == harness.response


def test_idle_client_times_out(harness: Harness, path: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "CLIENT_TIMEOUT", 0.05)
    with client(path) as connection, client(path) as reader:
        reader.sendall(b"half")
        harness.run_pending()
        time.sleep(0.1)
        harness.run_pending()
        assert connection.recv(1) == b""
        with pytest.raises(BrokenPipeError):
            reader.sendall(b"\n")
    assert harness.requests == []


def test_request_that_arrives_during_a_stall_is_answered(
    harness: Harness, path: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise the sentinel's monitor would fail on an overloaded node."""
    with client(path) as connection:
        harness.run_pending()
        connection.sendall(b"ping\n")
        monkeypatch.setattr(harness.loop, "time", lambda: time.monotonic() + 2 * server.CLIENT_TIMEOUT)
        harness.run_pending()
        assert connection.recv(10) == b"ok\n"


def test_disconnected_or_oversized_client_is_dropped(harness: Harness, path: str) -> None:
    before = len(os.listdir("/proc/self/fd"))
    client(path).close()
    with client(path) as connection:
        connection.sendall(b"x" * (2 * MAX_REQUEST_SIZE))
        harness.run_pending()
        assert connection.recv(1) == b""
    with client(path) as gone:
        gone.sendall(b"status\n")
    harness.response = b"x" * 1_000_000
    harness.run_pending()
    assert len(os.listdir("/proc/self/fd")) <= before


def test_idle_clients_cannot_block_the_control_socket(harness: Harness, path: str) -> None:
    with ExitStack() as stack:
        *_, last = [stack.enter_context(client(path)) for _ in range(MAX_TCP_CLIENTS + 5)]
        harness.run_pending()
        last.sendall(b"ping\n")
        harness.run_pending()
        assert last.recv(10) == b"ok\n"


def test_tcp_clients_over_the_limit_are_disconnected() -> None:
    listener = listen_tcp("127.0.0.1", 0)
    with closing(Harness(listener)) as harness, ExitStack() as stack:

        def connect() -> socket.socket:
            connection = stack.enter_context(socket.create_connection(listener.getsockname(), 10))
            harness.run_pending()
            return connection

        first, *_, last = [connect() for _ in range(MAX_TCP_CLIENTS + 1)]
        assert last.recv(1) == b""
        first.close()
        harness.run_pending()
        later = connect()
        later.sendall(b"ping\n")
        harness.run_pending()
        assert later.recv(10) == b"ok\n"


def test_cancelled_server_closes_its_socket(harness: Harness, path: str) -> None:
    harness.task.cancel()
    harness.run_pending()
    listen_unix(path).close()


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
