"""The warnings about what will run out. See :mod:`quorate.agents.capacity`. No I/O.

They are not rows of the report, so nothing that waits for a usable cluster waits for them.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from quorate.agents.capacity import RULES, Kind

SHORTAGE_SHAPE = {"kind": str, "subject": str, "cause": str}


@dataclass(frozen=True)
class Shortage:
    """A reading that has passed its threshold, as *cause* says. In a report, it has the *nodes* that say so."""

    kind: Kind
    subject: str
    cause: str
    nodes: list[str] = field(default_factory=list)

    @property
    def next_step(self) -> str:
        """What the operator should do."""
        return RULES[self.kind].advice

    def describe(self) -> str:
        """Return the cause, after the nodes unless it concerns the whole cluster."""
        if self.kind in (Kind.DISK, Kind.CERTIFICATE, Kind.PURGE):
            return f"{', '.join(self.nodes)}: {self.cause}"
        return self.cause


def parse_shortages(entries: Iterable[Mapping[str, str]]) -> list[Shortage]:
    """Convert JSON data that has SHORTAGE_SHAPE. Unknown kinds are left out. Raises KeyError."""
    known = (entry for entry in entries if entry["kind"] in list(Kind))
    return [Shortage(Kind(entry["kind"]), entry["subject"], entry["cause"]) for entry in known]


def merge_shortages(by_node: Mapping[str, Iterable[Shortage]]) -> tuple[Shortage, ...]:
    """Return each shortage once with its nodes, in the order of the kinds."""
    merged: dict[tuple[Kind, str], Shortage] = {}
    for node, shortages in sorted(by_node.items()):
        for shortage in shortages:
            # The nodes count the messages of one queue at different times.
            identity = shortage.subject if shortage.kind is Kind.QUEUE else shortage.cause
            entry = merged.setdefault((shortage.kind, identity), replace(shortage, nodes=[]))
            if node not in entry.nodes:
                entry.nodes.append(node)
    return tuple(sorted(merged.values(), key=lambda shortage: list(Kind).index(shortage.kind)))
