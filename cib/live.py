"""The interface for running commands on a cluster node, and its implementation for the local machine."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from quorate.lib.errors import Failed, Unavailable


@dataclass(frozen=True)
class CommandResult:
    """The exit code, stdout and stderr of a command."""

    rc: int
    out: str
    err: str

    @property
    def summary(self) -> str:
        """The last 600 characters of stderr (or else stdout) on one line, or the exit code if both are empty."""
        return " ".join((self.err.strip() or self.out.strip()).split())[-600:] or f"exit code {self.rc}"


class Cluster(Protocol):
    """A running cluster on which commands can be run."""

    @property
    def name(self) -> str:
        """The name to use in messages."""

    def run(self, argv: Sequence[str], *, timeout: float = 60.0, stdin: str = "") -> CommandResult:
        """Run *argv* as root on any cluster node. Raises Failed after *timeout* seconds."""


class LocalCluster:
    """The cluster that this machine is a node of."""

    name = "live"

    def run(self, argv: Sequence[str], *, timeout: float = 60.0, stdin: str = "") -> CommandResult:
        """Run *argv* locally. Raises Unavailable if the program is not installed."""
        program = shutil.which(argv[0])
        if program is None:
            raise Unavailable(f"{argv[0]} is not installed; run this command on a cluster node")
        try:
            process = subprocess.run(
                [program, *argv[1:]],
                capture_output=True,
                text=True,
                errors="replace",
                timeout=timeout,
                check=False,
                input=stdin,
            )
        except subprocess.TimeoutExpired:
            raise Failed(f"`{' '.join(argv)[:120]}` timed out after {timeout:g} s") from None
        return CommandResult(process.returncode, process.stdout, process.stderr)


def query(cluster: Cluster) -> str:
    """Return the live CIB as XML, including its status section. Raises Unavailable if the query fails."""
    result = cluster.run(["cibadmin", "--query"], timeout=30)
    if result.rc != 0:
        raise Unavailable(f"{cluster.name}: cannot query the CIB: {result.summary}; check that Pacemaker is running")
    return result.out
