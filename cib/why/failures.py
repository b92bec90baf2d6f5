"""What the status of a CIB says of failures: how often, the last result of every operation."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from lxml import etree

from quorate.cib.query.values import INFINITY, as_score
from quorate.cib.scheduler.result import base_id
from quorate.cib.why.facts import Facts


@dataclass(frozen=True)
class Failure:
    """The last result of an operation of a resource on a node: not what was expected of it."""

    operation: str
    interval: int
    rc: int
    reason: str
    id: str
    at: int


def count_failures(facts: Facts, id: str, node: str) -> int:
    """How often the primitive *id* has failed on *node*, all operations together; INFINITY is 1,000,000."""
    total = 0
    for name, value in facts.attributes(node).items():
        if name.startswith("fail-count-") and base_id(name[11:].partition("#")[0]) == id:
            total += as_score(value.value)
    return min(INFINITY, total)


def last_failure(facts: Facts, id: str, node: str) -> int:
    """When it failed last (s since 1970); 0 when nothing says."""
    found = [
        int(value.value)
        for name, value in facts.attributes(node).items()
        if name.startswith("last-failure-") and base_id(name[13:].partition("#")[0]) == id and value.value.isdecimal()
    ]
    return max(found, default=0)


def failures(facts: Facts, id: str, node: str) -> Iterator[Failure]:
    """The failed operations of the primitive *id* that the status of *node* holds."""
    for op in history(facts, id, node):
        rc = int(op.get("rc-code", "0") or 0)
        wanted = op.get("transition-key", "").split(":")
        expected = int(wanted[2]) if len(wanted) > 3 and wanted[2].isdecimal() else 0
        if rc not in (0, 8, 193, expected) or op.get("op-status") in ("2", "4", "5", "6"):
            if op.get("operation") == "monitor" and op.get("interval") == "0" and rc == 7:
                continue
            yield Failure(
                op.get("operation", ""),
                int(op.get("interval", "0") or 0),
                rc,
                op.get("exit-reason", ""),
                op.get("id", ""),
                int(op.get("last-rc-change", "0") or 0),
            )


def history(facts: Facts, id: str, node: str) -> list[etree._Element]:
    """Every recorded operation of the primitive *id* on *node*, in the order of the calls."""
    state = facts.states.get(node)
    if state is None:
        return []
    found = [
        op
        for resource in state.iterfind("lrm/lrm_resources/lrm_resource")
        if base_id(resource.get("id", "")) == id
        for op in resource.iterfind("lrm_rsc_op")
    ]
    return sorted(found, key=lambda op: int(op.get("call-id", "0") or 0))


def recorded(facts: Facts) -> Iterator[tuple[str, str]]:
    """(resource, node) of every history that is in the status."""
    for node, state in facts.states.items():
        for each in state.iterfind("lrm/lrm_resources/lrm_resource"):
            yield base_id(each.get("id", "")), node
