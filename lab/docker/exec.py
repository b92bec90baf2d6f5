"""Run a command in a container with a timeout that also works if the container is paused.

The Docker SDK buffers the response, which can lose the first bytes of a fast command, and it can block forever. This
module therefore reads the exec stream from its own socket.
"""

from __future__ import annotations

import json
import os
import socket
import time
from collections.abc import Sequence
from http import HTTPStatus
from urllib.parse import urlsplit

import docker
import docker.errors
import requests.exceptions

from quorate.lab.docker.engine import DEFAULT_HOST
from quorate.lib.cluster.remote import TimedOut, Unreachable
from quorate.lib.errors import Unavailable
from quorate.lib.system.host import Result

_HEADER_SIZE = 8
_STDOUT = 1
_STDERR = 2
_KILL_GRACE_PERIOD = 2.0
"""Extra seconds for timeout(1) in the container to kill the command before the connection is dropped."""


def run(
    client: docker.DockerClient,
    container: str,
    argv: Sequence[str],
    *,
    timeout: float,
    stdin: bytes | None = None,
    user: str = "root",
) -> Result:
    """Run *argv* in *container*. After *timeout* seconds, kill it and raise :class:`TimedOut`.

    Raises Unreachable if the container is missing, stopped or paused.
    """
    started = time.monotonic()
    # Closing the connection does not end the command, so run it under timeout(1).
    limited = ["timeout", "--signal=KILL", f"{timeout:.2f}", *argv]
    try:
        created = client.api.exec_create(container, limited, stdin=stdin is not None, user=user)
        out, err = attach(created["Id"], stdin, started + timeout + _KILL_GRACE_PERIOD)
        rc = client.api.exec_inspect(created["Id"])["ExitCode"]
    except TimeoutError:
        raise TimedOut(_timeout_message(container, argv, timeout)) from None
    except docker.errors.APIError as error:
        cause = "it is powered off or paused" if error.status_code == HTTPStatus.CONFLICT else error.explanation
        raise Unreachable(f"{container}: cannot run {argv[0]}: {cause or error}") from error
    except (OSError, requests.exceptions.RequestException) as error:
        raise Unreachable(f"{container}: lost the connection to Docker while running {argv[0]}: {error}") from error
    if rc == 137 and time.monotonic() - started >= timeout:
        raise TimedOut(f"{_timeout_message(container, argv, timeout)}{_output_tail(out, err)}")
    return Result(-1 if rc is None else rc, out.decode("utf-8", "replace"), err.decode("utf-8", "replace"))


def _timeout_message(container: str, argv: Sequence[str], timeout: float) -> str:
    return f"{container}: `{' '.join(argv)[:120]}` timed out after {timeout:g} s"


def _output_tail(out: bytes, err: bytes) -> str:
    output = (err or out).decode("utf-8", "replace").strip()
    return f"; last output: {output[-300:]}" if output else ""


def attach(exec_id: str, stdin: bytes | None, deadline: float) -> tuple[bytes, bytes]:
    """Start a created exec and return its stdout and stderr. Raises TimeoutError at the monotonic *deadline*."""
    sock = _connect(deadline)
    with sock:
        body = json.dumps({"Detach": False, "Tty": False}).encode()
        sock.sendall(
            f"POST /exec/{exec_id}/start HTTP/1.1\r\nHost: engine\r\nContent-Type: application/json\r\n"
            f"Connection: Upgrade\r\nUpgrade: tcp\r\nContent-Length: {len(body)}\r\n\r\n".encode()
            + body
        )
        pending = b""
        while b"\r\n\r\n" not in pending:
            pending += _receive(sock, deadline) or _raise_os_error("the engine closed the connection")
        head, _, pending = pending.partition(b"\r\n\r\n")
        status = head.split(b" ", 2)[1]
        if status not in (b"101", b"200"):
            raise OSError(pending.decode("utf-8", "replace").strip() or head.decode("latin-1"))
        if stdin is not None:
            sock.settimeout(max(0.01, deadline - time.monotonic()))
            sock.sendall(stdin)
            sock.shutdown(socket.SHUT_WR)
        return _demultiplex(sock, pending, deadline)


def _demultiplex(sock: socket.socket, pending: bytes, deadline: float) -> tuple[bytes, bytes]:
    streams = {_STDOUT: bytearray(), _STDERR: bytearray()}
    while True:
        while len(pending) >= _HEADER_SIZE:
            size = int.from_bytes(pending[4:_HEADER_SIZE], "big")
            if len(pending) < _HEADER_SIZE + size:
                break
            streams.get(pending[0], streams[_STDERR]).extend(pending[_HEADER_SIZE : _HEADER_SIZE + size])
            pending = pending[_HEADER_SIZE + size :]
        received = _receive(sock, deadline)
        if not received:
            return bytes(streams[_STDOUT]), bytes(streams[_STDERR])
        pending += received


def _receive(sock: socket.socket, deadline: float) -> bytes:
    remaining = deadline - time.monotonic()
    if remaining <= 0:
        raise TimeoutError
    sock.settimeout(remaining)
    return sock.recv(65536)


def _connect(deadline: float) -> socket.socket:
    host = urlsplit(os.environ.get("DOCKER_HOST") or DEFAULT_HOST)
    remaining = max(0.01, deadline - time.monotonic())
    if host.scheme == "unix":
        sock = socket.socket(socket.AF_UNIX)
        sock.settimeout(remaining)
        sock.connect(host.path)
        return sock
    if host.scheme in ("tcp", "http") and not os.environ.get("DOCKER_TLS_VERIFY"):
        return socket.create_connection((host.hostname or "localhost", host.port or 2375), remaining)
    raise Unavailable(f"unsupported DOCKER_HOST {host.geturl()}: use a Unix socket or TCP without TLS")


def _raise_os_error(reason: str) -> bytes:
    raise OSError(reason)
