"""Docker connection errors, and demultiplexing of the exec stream."""

from __future__ import annotations

import socket
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import docker.errors
import pytest

from quorate.lab.docker import engine, exec
from quorate.lib.errors import Unavailable

UPGRADED = b"HTTP/1.1 101 UPGRADED\r\n\r\n"


def test_missing_socket_suggests_make_engine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_HOST", "unix:///nonexistent/docker.sock")
    with pytest.raises(Unavailable, match=r"no Docker engine answers at unix:///nonexistent.*`quorate lab setup`"):
        engine.connect()


def test_refused_connection_is_reported_as_no_engine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_HOST", "tcp://127.0.0.1:1")
    with pytest.raises(Unavailable, match=r"no Docker engine answers at tcp://127\.0\.0\.1:1"):
        engine.connect()


def test_invalid_docker_host_is_named_in_the_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_HOST", "nonsense://x")
    with pytest.raises(Unavailable, match="nonsense://x"):
        engine.connect()


def test_permission_error_has_its_own_message() -> None:
    cause = PermissionError(13, "Permission denied")
    error = docker.errors.DockerException("Error while fetching server API version", cause)
    assert "no permission to use the Docker engine at X" in engine.describe_error("X", error)


def frame(stream: int, data: bytes) -> bytes:
    return bytes([stream, 0, 0, 0]) + len(data).to_bytes(4, "big") + data


@pytest.fixture
def listener(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[socket.socket]:
    """The socket of a fake Docker engine. Its path is relative, because a socket's path has at most 108 bytes."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("DOCKER_HOST", "unix:engine.sock")
    with socket.socket(socket.AF_UNIX) as server:
        server.settimeout(60)
        server.bind("engine.sock")
        server.listen()
        yield server


@pytest.mark.parametrize("size", [1, 3, 8, 1000])
def test_stream_is_demultiplexed_for_any_chunk_size(size: int, listener: socket.socket) -> None:
    sent = UPGRADED + frame(1, b"out one ") + frame(2, b"err") + frame(1, b"") + frame(1, b"out two")
    with ThreadPoolExecutor(1) as pool:
        output = pool.submit(exec.attach, "id", None, time.monotonic() + 60)
        connection, _ = listener.accept()
        with connection:
            assert connection.recv(4096).startswith(b"POST /exec/id/start ")
            for start in range(0, len(sent), size):
                connection.sendall(sent[start : start + size])
    assert output.result() == (b"out one out two", b"err")


def test_read_times_out_at_the_deadline(listener: socket.socket) -> None:
    with ThreadPoolExecutor(1) as pool:
        output = pool.submit(exec.attach, "id", None, time.monotonic() + 0.2)
        connection, _ = listener.accept()
        with connection:
            with suppress(BrokenPipeError):  # On a busy host, the deadline has already passed.
                connection.sendall(UPGRADED)
            assert isinstance(output.exception(60), TimeoutError)
