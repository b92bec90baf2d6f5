"""The door to the cluster of a lab, for `quorate cib plan` and its like."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.cib.plan.cluster import CommandResult
from quorate.lab.cluster.lab import Lab
from quorate.lib.errors import Failed


class LabCluster:
    """The cluster in a lab's containers; it is asked at the first node whose power is on."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab

    @property
    def name(self) -> str:
        """``lab quorate``."""
        return f"lab {self.lab.name}"

    def run(self, argv: Sequence[str], *, timeout: float = 60.0, stdin: str = "") -> CommandResult:
        """Run *argv* on that node, as root. Raises :class:`Failed` when no node runs, or it is not done in time."""
        node = next(iter(self.lab.running()), None)
        if node is None:
            raise Failed(f"no node of the lab {self.lab.name!r} is running")
        result = self.lab.exec(node, argv, timeout=timeout, check=False, stdin=stdin)
        return CommandResult(result.rc, result.out, result.err)
