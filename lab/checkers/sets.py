"""Check that every acknowledged element of a set is on every node, and that nothing else is."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass

from quorate.lab.checkers.base import Verdict
from quorate.lab.checkers.violations import (
    LATE_EFFECT_WINDOW,
    Violations,
    conclude,
    index_by_value,
    low_traffic_reason,
    nodes_to_read,
)
from quorate.lab.history import FAIL, FAULT, INFO, INJECTED, OK, SET_ASIDE, History, Op

DETECTION = 15.0
"""Seconds after the injection within which clients must have left a node that has diverged."""


@dataclass(frozen=True)
class SetChecker:
    """Checks a workload that adds unique integers to a set and finally reads them back from every node.

    *add* and *read* name the two operations. A read of (start, end) returns a node's elements with start <= n < end.
    An add is indeterminate (outcome ``INFO``) if the client cannot tell whether it took effect.

    The verdict is unknown unless the final reads cover every possible element on every node. The metric ``recovered``
    counts indeterminate adds that took effect.

    A node that has diverged acknowledges adds until the divergence is detected. These adds are not lost if they are in
    the copy of the data that the node's rebuild has kept. The metric ``only in the kept copy`` counts these adds, and
    the verdict's message mentions them.

    Violations:
        lost: Acknowledged, but missing from a final read.
        unexpected: Present although its add failed or was never attempted.
        duplicated: Appears twice in one read.
        diverged: Its add was indeterminate, and nodes disagree about it or it disappeared.
    """

    workload: str
    add: str
    read: str
    late_effect_window: float = LATE_EFFECT_WINDOW

    @property
    def name(self) -> str:
        return self.workload

    def check(self, history: History) -> Verdict:
        ops = history.of(self.workload)
        adds: dict[int, Op] = index_by_value(op for op in ops if op.f == self.add)
        order = sorted(adds)
        reads = [op for op in ops if op.f == self.read and op.final and op.outcome == OK]
        violations = Violations(
            {
                "lost": "acknowledged elements are missing",
                "unexpected": "elements are present but were never added",
                "duplicated": "elements are duplicated",
                "diverged": "elements differ between nodes or disappeared",
            }
        )
        lost: set[int] = set()
        kept = self._kept(history, adds)
        only_kept = set()
        present: dict[int, list[Op]] = {}
        absent: dict[int, list[Op]] = {}
        covered: dict[str, set[int]] = {}
        _check_extra_elements(adds, reads, violations)
        for read in reads:
            start, end = read.value
            elements = set(read.result)
            for n in order[bisect_left(order, start) : bisect_left(order, end)]:
                op = adds[n]
                if op.outcome == OK:
                    if op.ended >= read.began:
                        continue
                    if n not in elements and n in kept:
                        only_kept.add(n)
                    elif n not in elements and n not in lost:
                        lost.add(n)
                        violations.add("lost", f"missing on {read.node} in #{read.index}", op)
                elif op.outcome == INFO:
                    (present if n in elements else absent).setdefault(n, []).append(read)
                covered.setdefault(read.node, set()).add(n)
        late = self._check_disagreements(adds, present, absent, violations)
        nodes = nodes_to_read(history, reads)
        acknowledged = [n for n, op in adds.items() if op.outcome == OK]
        candidates = [n for n, op in adds.items() if op.outcome != FAIL]
        unread = (
            sum(any(n not in covered.get(node, ()) for node in nodes) for n in candidates) if nodes else len(candidates)
        )
        metrics = {
            "attempted": len(adds),
            "acknowledged": len(acknowledged),
            "recovered": len(present),
            "nodes read": len(covered),
        }
        inconclusive = (
            low_traffic_reason(history, self.workload),
            "" if acknowledged else "nothing was added",
            f"{unread} elements were not read on every node at the end" if unread else "",
            f"{len(late)} elements appeared between final reads, possibly because of a late write" if late else "",
        )
        success_message = f"all {len(acknowledged)} acknowledged elements are on each of {len(covered)} nodes"
        if only_kept:
            metrics["only in the kept copy"] = len(only_kept)
            success_message += f", except {len(only_kept)} that are only in the kept copy of the rebuilt node"
        return conclude(self.name, violations, inconclusive, success_message, metrics)

    def _kept(self, history: History, adds: dict[int, Op]) -> set[int]:
        """Return the elements that may be missing because a node diverged.

        These elements are in the node's kept copy, and were added around the time of the divergence.
        """
        fault = history.mark(FAULT)
        injected = history.mark(INJECTED)
        if fault is None or injected is None:
            return set()
        copies = (mark.detail for mark in history.all(SET_ASIDE) if mark.detail["workload"] == self.workload)
        elements = {n for copy in copies for n in copy["elements"]}
        return {n for n in elements if n in adds and fault.t < adds[n].ended < injected.t + DETECTION}

    def _check_disagreements(
        self, adds: dict[int, Op], present: dict[int, list[Op]], absent: dict[int, list[Op]], violations: Violations
    ) -> list[int]:
        """Check the elements that only some reads have.

        Return the elements that a late add explains, and record the other elements as violations.
        """
        late = []
        for element, reads in present.items():
            if element in absent:
                is_late = self._check_disagreement(adds[element], reads, absent[element], violations)
                if is_late:
                    late.append(element)
        return late

    def _check_disagreement(self, op: Op, present: Sequence[Op], absent: Sequence[Op], violations: Violations) -> bool:
        """Return True if a late add can explain why only some reads have the element. Else record divergence."""
        first = min(present, key=lambda op: op.ended)
        for read in absent:
            if read.began > first.ended:
                violations.add("diverged", f"{op.value} is on {first.node} and not on {read.node}", op)
                return False
        for read in absent:
            if read.began > op.ended + self.late_effect_window:
                violations.add("diverged", f"{op.value} is not on {read.node} but on {first.node}", op)
                return False
        return True


def _check_extra_elements(adds: dict[int, Op], reads: Sequence[Op], violations: Violations) -> None:
    """Record duplicated and unexpected elements."""
    unexpected: set[int] = set()
    for read in reads:
        for n, times in sorted(Counter(read.result).items()):
            if times > 1:
                violations.add("duplicated", f"{n} appears {times} times", read)
            if n not in unexpected and (n not in adds or adds[n].outcome == FAIL):
                unexpected.add(n)
                reason = "rejected" if n in adds else "never added"
                violations.add("unexpected", f"{n} was {reason}", *([adds[n]] if n in adds else []), read)
