"""What a sentinel reports about the judgement of the majority. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any

from quorate.lib.redact import redact


class Step(StrEnum):
    """What the majority does about a sick node or member, from the mildest to the most severe."""

    WITHDRAW = "withdraw"
    STOP = "stop"
    CUT_OFF = "cut off"
    EVICT = "evict"


@dataclass(frozen=True)
class Finding:
    """The *witnesses* find that *node* is sick now.

    Attributes:
        service: The name of a service, a link such as ``link eth1``, or "" for the whole node.
        obstacle: Why the *step* is only reported, or "".
    """

    node: str
    service: str = ""
    step: Step = Step.WITHDRAW
    evidence: str = ""
    witnesses: list[str] = field(default_factory=list)
    obstacle: str = ""

    @property
    def is_about_service(self) -> bool:
        """Whether it names one service. Unlike that of a link, the name of a service has no space."""
        return bool(self.service) and " " not in self.service

    @property
    def is_about_node(self) -> bool:
        """Whether nothing on the node can be relied on."""
        return not self.service or self.step is Step.EVICT


@dataclass(frozen=True)
class Decision:
    """A stop, a cut-off or an eviction at the Unix time *at*. It *is_open* until the node is fully back."""

    node: str
    service: str = ""
    step: Step = Step.STOP
    evidence: str = ""
    witnesses: list[str] = field(default_factory=list)
    undo: str = ""
    at: float = 0
    is_open: bool = False


@dataclass(frozen=True)
class Majority:
    """The key ``majority`` of a sentinel's status. *held_up* has the agents whose clients wait on all members."""

    held_up: list[str] = field(default_factory=list)
    findings: list[Finding] = field(default_factory=list)
    decisions: list[Decision] = field(default_factory=list)


_ENTRY = {"node": str, "service": str, "step": str, "evidence": str, "witnesses": [str]}
MAJORITY_SHAPE = {
    "held_up": [str],
    "findings": [{**_ENTRY, "obstacle": str}],
    "decisions": [{**_ENTRY, "undo": str, "at": (int, float), "is_open": bool}],
}


def parse_majority(fields: Mapping[str, Any]) -> Majority | None:
    """Convert JSON data that has MAJORITY_SHAPE, or return None if it is empty. Unknown steps are left out."""
    if not fields:
        return None

    def entries(key: str) -> list[dict[str, Any]]:
        return [
            {**entry, "step": Step(entry["step"]), "evidence": redact(entry.get("evidence", ""))}
            for entry in fields.get(key, ())
            if entry.get("node") and entry.get("step") in list(Step)
        ]

    return Majority(
        held_up=fields.get("held_up", []),
        findings=[Finding(**entry) for entry in entries("findings")],
        decisions=[Decision(**entry) for entry in entries("decisions")],
    )
