"""The capacity warnings, such as a disk that is nearly full. See :mod:`quorate.agents.capacity`. No I/O.

A capacity warning is not a row of the report, so it does not delay a command that waits for a usable cluster.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from quorate.admin.node.status.rows import CLUSTER, Row, Verdict
from quorate.agents.capacity import RULES, Kind, code_of_warning
from quorate.lib.cluster.status_codes import Code


@dataclass(frozen=True)
class CapacityWarning:
    """A reading whose *value* is past its threshold, as *cause* says. In a report, it lists its *nodes*."""

    kind: Kind
    subject: str
    cause: str
    nodes: list[str] = field(default_factory=list)
    value: float = 0

    @property
    def code(self) -> Code:
        return code_of_warning(self.kind, self.value)

    @property
    def next_step(self) -> str:
        """What the operator should do."""
        return RULES[self.kind].advice

    def as_rows(self) -> list[Row]:
        """Return a warning for each of the nodes, or a single one if the kind applies to the whole cluster."""
        nodes = self.nodes if self.kind in (Kind.DISK, Kind.CERTIFICATE, Kind.PURGE) else [""]
        return [
            Row(CLUSTER, node, "").failing(Verdict.WARNING, self.code, self.cause, self.next_step) for node in nodes
        ]


def merge_warnings(by_node: Mapping[str, Iterable[CapacityWarning]]) -> tuple[CapacityWarning, ...]:
    """Return each capacity warning once with its nodes, in the order of the kinds."""
    merged: dict[tuple[Kind, str], CapacityWarning] = {}
    for node, warnings in sorted(by_node.items()):
        for warning in warnings:
            # Identify a queue's warning by the queue and not by its text, because the nodes count the messages at
            # different times.
            identity = warning.subject if warning.kind is Kind.QUEUE else warning.cause
            entry = merged.setdefault((warning.kind, identity), replace(warning, nodes=[]))
            if node not in entry.nodes:
                entry.nodes.append(node)
    return tuple(sorted(merged.values(), key=lambda warning: list(Kind).index(warning.kind)))
