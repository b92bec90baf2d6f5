"""The result of a Galera or NDB election."""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple


class StartStep(StrEnum):
    """What a starting node does next."""

    JOIN = "join"
    # Start a cluster in which no node is running. NDB calls this a system restart or an initial start.
    BOOTSTRAP = "bootstrap"
    WAIT = "wait"
    # Fail the start, because only an operator can resolve the situation.
    REFUSE = "refuse"


class StartDecision(NamedTuple):
    """The next step, with the *reason* to show to the operator.

    *without* lists the peers that a bootstrap leaves out. *unproven* means that a missing peer may have newer data.
    With WAIT, the start then needs that peer or the operator's approval. With BOOTSTRAP, the start is a forced one.
    """

    action: StartStep
    reason: str
    without: tuple[str, ...] = ()
    unproven: bool = False

    def __str__(self) -> str:
        return f"{self.action}: {self.reason}"
