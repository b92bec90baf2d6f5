"""Adapter that lets `quorate cib plan` and related commands work on a lab."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.cib.plan.cluster import CommandResult
from quorate.lab.cluster.lab import Lab
from quorate.lib.errors import Failed


class LabCluster:
    """Runs cluster commands on the lab's first running node."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab

    @property
    def name(self) -> str:
        """The name used in messages, such as ``lab quorate``."""
        return f"lab {self.lab.name}"

    def run(self, argv: Sequence[str], *, timeout: float = 60.0, stdin: str = "") -> CommandResult:
        """Run *argv* as root. Raises Failed if no node is running or the command times out."""
        node = next(iter(self.lab.running()), None)
        if node is None:
            raise Failed(f"no node of the lab {self.lab.name!r} is running")
        result = self.lab.exec(node, argv, timeout=timeout, check=False, stdin=stdin)
        return CommandResult(result.rc, result.out, result.err)
