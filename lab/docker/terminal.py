"""Attach the local terminal to an interactive command on a node."""

from __future__ import annotations

import os
import select
import signal
import socket
import sys
import termios
import tty
from collections.abc import Sequence
from types import FrameType
from typing import cast

import docker.errors

from quorate.lab.docker.lab import Lab
from quorate.lib.errors import Failed, Problem


def interactive(lab: Lab, node: str, argv: Sequence[str]) -> int:
    """Run *argv* on *node* in a pseudo-terminal and return its exit code. Raises Problem if stdin is not a TTY."""
    if not sys.stdin.isatty():
        raise Problem("a shell needs a terminal: use `quorate lab exec` instead")
    name = str(lab.container(node).name)
    api = lab.client.api
    try:
        created = api.exec_create(
            name, list(argv), stdin=True, tty=True, environment={"TERM": os.environ.get("TERM", "xterm")}
        )
        stream = api.exec_start(created["Id"], tty=True, socket=True)
    except docker.errors.APIError as error:
        raise Failed(f"node {node}: cannot open a shell: {error.explanation}") from error
    sock = cast(socket.socket, getattr(stream, "_sock", None) or stream)

    def resize(_signal: int = 0, _frame: FrameType | None = None) -> None:
        size = os.get_terminal_size(sys.stdin.fileno())
        api.exec_resize(created["Id"], height=size.lines, width=size.columns)

    stdin_fd = sys.stdin.fileno()
    saved_attributes = termios.tcgetattr(stdin_fd)
    previous = signal.signal(signal.SIGWINCH, resize)
    try:
        tty.setraw(stdin_fd)
        resize()
        _relay(stdin_fd, sock)
    finally:
        termios.tcsetattr(stdin_fd, termios.TCSADRAIN, saved_attributes)
        signal.signal(signal.SIGWINCH, previous)
    return int(api.exec_inspect(created["Id"])["ExitCode"] or 0)


def _relay(stdin_fd: int, sock: socket.socket) -> None:
    while True:
        ready, _, _ = select.select([stdin_fd, sock.fileno()], [], [])
        if sock.fileno() in ready:
            received = sock.recv(65536)
            if not received:
                return
            os.write(sys.stdout.fileno(), received)
        if stdin_fd in ready:
            sock.sendall(os.read(stdin_fd, 65536))
