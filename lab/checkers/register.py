"""Check that reads of a register never return an outdated value, on any node."""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from quorate.lab.checkers.base import Verdict
from quorate.lab.checkers.violations import (
    LATE_EFFECT_WINDOW,
    Violations,
    conclude,
    low_traffic_reason,
    no_success_reason,
    nodes_to_read,
)
from quorate.lab.history import FAIL, INFO, OK, History, Op

# The operations in the history.
READ = "read"
WRITE = "write"

_UNWRITTEN = float("-inf")
"""The value of a key before its first write."""


@dataclass(frozen=True)
class RegisterChecker:
    """Checks ``write`` [key, N] and ``read`` KEY, which returns N or None.

    N increases with each write of a key, and the register keeps the maximum. An indeterminate write may take effect at
    any time after it starts. A read concurrent with a write may return either value. Final reads must cover every key
    on every node.

    Violations:
        stale: A read returned less than a previously acknowledged write.
        backwards: A read returned less than a previously completed read.
        lost: Either of the above in a final read.
        diverged: Final reads disagree about an indeterminate write.
        unexpected: A read returned a value whose write failed or had not started.
    """

    workload: str
    late_effect_window: float = LATE_EFFECT_WINDOW

    @property
    def name(self) -> str:
        return self.workload

    def check(self, history: History) -> Verdict:
        ops = history.of(self.workload)
        writes: dict[Any, list[Op]] = defaultdict(list)
        reads: dict[Any, list[Op]] = defaultdict(list)
        for op in ops:
            if op.f == WRITE:
                writes[op.value[0]].append(op)
            elif op.f == READ and op.outcome == OK:
                reads[op.value].append(op)
        violations = Violations(
            {
                "stale": "reads returned an older value than an acknowledged write",
                "backwards": "reads returned an older value than an earlier read",
                "lost": "final reads lack the last acknowledged value",
                "diverged": "keys differ between nodes at the end",
                "unexpected": "reads returned a value that was never written",
            }
        )
        late = 0
        for key in sorted({*writes, *reads}, key=str):
            late += self._check_key(writes[key], reads[key], violations)
        final = [op for key in reads for op in reads[key] if op.final]
        acknowledged = [key for key in writes if any(op.outcome == OK for op in writes[key])]
        covered = {(op.node, op.value) for op in final}
        nodes = nodes_to_read(history, final)
        unread = sum(any((node, key) not in covered for node in nodes) for key in acknowledged)
        unread = unread if nodes else len(acknowledged)
        succeeded = sum(op.outcome == OK for attempts in writes.values() for op in attempts)
        all_reads = [op for key in reads for op in reads[key]]
        metrics = {
            "keys": len(writes),
            "writes": succeeded,
            "indeterminate writes": sum(op.outcome == INFO for attempts in writes.values() for op in attempts),
            "reads": len(all_reads),
            "nodes read": len({op.node for op in final}),
        }
        inconclusive = (
            low_traffic_reason(history, self.workload),
            "" if succeeded else "no write succeeded",
            no_success_reason(history, all_reads, "read"),
            f"{unread} keys were not read on every node at the end" if unread else "",
            f"{late} keys changed between two nodes' final reads, possibly because of a late write" if late else "",
        )
        success_message = f"{len(all_reads)} reads of {len(writes)} keys are consistent with {succeeded} writes"
        return conclude(self.name, violations, inconclusive, success_message, metrics)

    def _check_key(self, writes: Sequence[Op], reads: Sequence[Op], violations: Violations) -> bool:
        """Record the violations of one key. Return whether its final reads differ, possibly due to a late write."""
        by_number = {_written_number(op): op for op in writes}
        if len(by_number) != len(writes):
            raise ValueError(f"a number was written twice to {writes[0].value[0]!r}")
        plausible = []
        for op in reads:
            has_origin = _check_origin(op, by_number, violations)
            if has_origin:
                plausible.append(op)
        written = _HighWaterMark((op for op in writes if op.outcome == OK), _written_number)
        read = _HighWaterMark(plausible, _value)
        for op in plausible:
            least, cause = written.before(op.began)
            if cause is not None and _value(op) < least:
                violations.add(
                    "lost" if op.final else "stale", f"{op.result} after {_written_number(cause)}", cause, op
                )
                continue
            least, cause = read.before(op.began)
            if cause is not None and _value(op) < least:
                violations.add("lost" if op.final else "backwards", f"{op.result} after {cause.result}", cause, op)
        final = [op for op in plausible if op.final]
        if len({op.result for op in final}) < 2:
            return False
        high = max(final, key=_value)
        write = by_number[high.result]
        for op in final:
            # A read that started after `high` ended has already been counted as lost.
            if _value(op) < _value(high) and op.began <= high.ended and write.outcome == INFO:
                if write.ended + self.late_effect_window >= op.began:
                    return True
                violations.add("diverged", f"{op.result} on {op.node}, {high.result} on {high.node}", op, high)
        return False


class _HighWaterMark:
    """Finds the highest value observed before a given time, and the operation that observed it."""

    def __init__(self, ops: Iterable[Op], value_of: Callable[[Op], float]) -> None:
        self._ended: list[float] = []
        self._best: list[tuple[float, Op]] = []
        highest: Op | None = None
        for op in sorted(ops, key=lambda op: op.ended):
            if highest is None or value_of(op) > value_of(highest):
                highest = op
            self._ended.append(op.ended)
            self._best.append((value_of(highest), highest))

    def before(self, moment: float) -> tuple[float, Op | None]:
        count = bisect_left(self._ended, moment)
        return self._best[count - 1] if count else (_UNWRITTEN, None)


def _check_origin(read: Op, writes: Mapping[Any, Op], violations: Violations) -> bool:
    """Return whether the value of *read* may have been written. Record a violation if not."""
    if read.result is None:
        return True
    write = writes.get(read.result)
    if write is None:
        violations.add("unexpected", f"{read.result} was never written", read)
    elif write.outcome == FAIL:
        violations.add("unexpected", f"{read.result} was rejected", write, read)
    elif read.ended < write.began:
        violations.add("unexpected", f"{read.result} was not written yet", read, write)
    else:
        return True
    return False


def _written_number(write: Op) -> int:
    _key, number = write.value
    return int(number)


def _value(read: Op) -> float:
    return _UNWRITTEN if read.result is None else float(read.result)
