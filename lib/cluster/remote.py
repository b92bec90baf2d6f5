"""The one way to run a command on a cluster's nodes.

There are three implementations of :class:`Remote`: :class:`LocalRemote`, OpenSSH (:mod:`quorate.lib.cluster.ssh`), and
Docker for the lab. The design follows ``control/core.clj`` in Jepsen.
"""

from __future__ import annotations

import os
import time
from collections.abc import Sequence
from typing import Protocol

from quorate.lib.errors import Failed
from quorate.lib.system.host import TIMED_OUT, RealHost, Result


class Unreachable(Failed):
    """A command has no exit code, because the node or the connection failed. The command may have run."""


class TimedOut(Unreachable):
    """A command did not finish within its timeout, and was killed."""


class Remote(Protocol):
    """Runs commands on nodes. Their output is untrusted: validate it before use, and never print it unfiltered."""

    @property
    def nodes(self) -> tuple[str, ...]:
        """The names that :meth:`run` is known to accept."""

    def run(
        self, node: str, argv: Sequence[str], *, timeout: float, stdin: bytes | None = None, user: str = "root"
    ) -> Result:
        """Run *argv* on *node* as *user*, without a shell. A missing program gives exit code 127.

        Raises:
            Unreachable: The node cannot be reached, or *timeout* seconds have passed (TimedOut).
        """


def run_checked(
    remote: Remote, node: str, argv: Sequence[str], *, timeout: float, stdin: bytes | None = None, user: str = "root"
) -> Result:
    """Like :meth:`Remote.run`, but a non-zero exit code raises Failed with the end of the command's output."""
    result = remote.run(node, argv, timeout=timeout, stdin=stdin, user=user)
    if result.rc:
        raise Failed(f"node {node}: `{' '.join(argv)[:160]}` exited with code {result.rc}: {result.summary()}")
    return result


class LocalRemote:
    """Runs commands on the local machine only."""

    def __init__(self) -> None:
        self.nodes: tuple[str, ...] = (os.uname().nodename,)

    def run(
        self, node: str, argv: Sequence[str], *, timeout: float, stdin: bytes | None = None, user: str = "root"
    ) -> Result:
        """See :meth:`Remote.run`. Commands for root run as the caller, whom Pacemaker's ACLs may allow to read."""
        if node not in self.nodes:
            raise Unreachable(f"{node} is not this machine")
        began = time.monotonic()
        result = RealHost().run(argv, timeout=timeout, stdin=stdin or b"", user="" if user == "root" else user)
        # Check the elapsed time too, because a command such as timeout(1) can return the exit code TIMED_OUT by itself.
        if result.rc == TIMED_OUT and time.monotonic() - began >= timeout:
            raise TimedOut(f"{node}: `{' '.join(argv)[:120]}` timed out after {timeout:g} s")
        return result
