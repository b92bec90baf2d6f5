"""The warnings about what will run out. See :mod:`quorate.agents.capacity`. No I/O.

They are not rows of the report, so nothing that waits for a usable cluster waits for them.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from quorate.admin.node.status.rows import CLUSTER, Row, Verdict
from quorate.agents.capacity import RULES, Kind, code_of_shortage
from quorate.lib.cluster.status_codes import Code


@dataclass(frozen=True)
class Shortage:
    """A reading whose *value* is past its threshold, as *cause* says. In a report, it lists its *nodes*."""

    kind: Kind
    subject: str
    cause: str
    nodes: list[str] = field(default_factory=list)
    value: float = 0

    @property
    def code(self) -> Code:
        return code_of_shortage(self.kind, self.value)

    @property
    def next_step(self) -> str:
        """What the operator should do."""
        return RULES[self.kind].advice

    def as_rows(self) -> list[Row]:
        """Return a warning for each of the nodes, or one for the cluster if the shortage is not a node's."""
        nodes = self.nodes if self.kind in (Kind.DISK, Kind.CERTIFICATE, Kind.PURGE) else [""]
        return [
            Row(CLUSTER, node, "").failing(Verdict.WARNING, self.code, self.cause, self.next_step) for node in nodes
        ]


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
