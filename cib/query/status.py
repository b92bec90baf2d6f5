"""Read the operation history from the status section."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass

from lxml import etree

from quorate.cib.query.cluster import CibView
from quorate.cib.query.resources import base_id
from quorate.cib.query.values import number

FAILURE_ATTRIBUTE = re.compile(r"(?P<kind>fail-count|last-failure)-(?P<resource>[^#]+)(?:#.*)?")
"""Matches the names of the node attributes that record failures."""

_NOT_RUNNING = 7
_NON_FAILURE_CODES = (0, 8, 193)  # success, running promoted, pending
_FAILED_OP_STATUSES = ("2", "4", "5", "6")  # timeout, error, hard error, fatal error


@dataclass(frozen=True)
class FailedOperation:
    """A history entry (``lrm_rsc_op``) with an unexpected result."""

    rc: int
    exit_reason: str


def failed_operations(cib: CibView, resource: str, node: str) -> Iterator[FailedOperation]:
    """Yield the failed operations of a primitive on *node*, oldest first."""
    for entry in _history(cib, resource, node):
        name = entry.get("operation", "")
        interval = number(entry.get("interval")) or 0
        rc = number(entry.get("rc-code")) or 0
        if (name, interval, rc) == ("monitor", 0, _NOT_RUNNING):
            continue  # A probe that found the resource stopped.
        expected_rc = _expected_rc(entry.get("transition-key", ""))
        if rc not in (*_NON_FAILURE_CODES, expected_rc) or entry.get("op-status") in _FAILED_OP_STATUSES:
            yield FailedOperation(rc, entry.get("exit-reason", ""))


def count_last_failure_records(cib: CibView) -> Counter[str]:
    """Count the last-failure entries of each primitive on all nodes, except probes that found it active."""
    return Counter(
        base_id(history.get("id", ""))
        for history in cib.root.iterfind("status/node_state/lrm/lrm_resources/lrm_resource")
        for entry in history.iterfind("lrm_rsc_op")
        if "_last_failure_" in entry.get("id", "") and entry.get("rc-code") not in ("0", "8")
    )


def recorded_resources(cib: CibView) -> Iterator[tuple[str, str]]:
    """Yield (primitive id, node) for every operation history, including those of orphans."""
    for node, state in cib.node_states.items():
        for history in state.iterfind("lrm/lrm_resources/lrm_resource"):
            yield base_id(history.get("id", "")), node


def _expected_rc(transition_key: str) -> int | None:
    match transition_key.split(":"):
        case [_action, _transition, expected_rc, _controller, *_]:
            return number(expected_rc)
    return 0


def _history(cib: CibView, resource: str, node: str) -> list[etree._Element]:
    if node not in cib.node_states:
        return []
    entries = [
        entry
        for history in cib.node_states[node].iterfind("lrm/lrm_resources/lrm_resource")
        if base_id(history.get("id", "")) == resource
        for entry in history.iterfind("lrm_rsc_op")
    ]
    return sorted(entries, key=lambda entry: number(entry.get("call-id")) or 0)
