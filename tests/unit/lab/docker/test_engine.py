"""Docker connection errors, and demultiplexing of the exec stream."""

from __future__ import annotations

import socket
import time

import docker.errors
import pytest

from quorate.lab.docker import engine, exec
from quorate.lib.errors import Unavailable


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


@pytest.mark.parametrize("size", [1, 3, 8, 1000])
def test_stream_is_demultiplexed_for_any_chunk_size(size: int) -> None:
    sent = frame(1, b"out one ") + frame(2, b"err") + frame(1, b"") + frame(1, b"out two")
    client, server = socket.socketpair()
    with client, server:
        for start in range(5, len(sent), size):
            server.sendall(sent[start : start + size])
        server.close()
        assert exec._demultiplex(client, sent[:5], time.monotonic() + 5) == (b"out one out two", b"err")


def test_read_times_out_at_the_deadline() -> None:
    client, server = socket.socketpair()
    with client, server, pytest.raises(TimeoutError):
        exec._demultiplex(client, b"", time.monotonic() + 0.05)
