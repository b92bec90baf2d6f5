"""The door to a cluster: commands on one of its nodes. This machine's own cluster here; the lab has another one."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from quorate.lib.errors import Failed, Unavailable


@dataclass(frozen=True)
class CommandResult:
    """How a command ended."""

    rc: int
    out: str
    err: str

    @property
    def words(self) -> str:
        """What it said, in one line."""
        return " ".join((self.err.strip() or self.out.strip()).split())[-600:] or f"exit code {self.rc}"


class Cluster(Protocol):
    """A cluster that can be asked and told."""

    @property
    def name(self) -> str:
        """What to call it in sentences."""

    def run(self, argv: Sequence[str], *, timeout: float = 60.0, stdin: str = "") -> CommandResult:
        """Run *argv* on a node of the cluster, as root, within *timeout* seconds (seconds; else :class:`Failed`)."""


class LocalCluster:
    """The cluster that this machine is a node of."""

    name = "live"

    def run(self, argv: Sequence[str], *, timeout: float = 60.0, stdin: str = "") -> CommandResult:
        """Run *argv* here. Raises :class:`Unavailable` when it is not installed."""
        program = shutil.which(argv[0])
        if program is None:
            raise Unavailable(f"{argv[0]} is not installed: is this machine a node of a cluster?")
        try:
            done = subprocess.run(
                [program, *argv[1:]],
                capture_output=True,
                text=True,
                errors="replace",
                timeout=timeout,
                check=False,
                input=stdin,
            )
        except subprocess.TimeoutExpired:
            raise Failed(f"`{' '.join(argv)[:120]}` was not done within {timeout:g} s") from None
        return CommandResult(done.returncode, done.stdout, done.stderr)


def query(cluster: Cluster) -> str:
    """The CIB that *cluster* holds now, with its status. Raises :class:`Unavailable` when it does not answer."""
    ran = cluster.run(["cibadmin", "--query"], timeout=30)
    if ran.rc != 0:
        raise Unavailable(f"{cluster.name}: no running cluster gave its CIB: {ran.words}")
    return ran.out
