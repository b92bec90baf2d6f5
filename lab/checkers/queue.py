"""Check that every confirmed message is delivered and that only published messages are."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from quorate.lab.checkers.base import Verdict
from quorate.lab.checkers.violations import LATE_EFFECT_WINDOW, Violations, conclude, index_by_value, low_traffic_reason
from quorate.lab.history import FAIL, INFO, OK, History, Op

# The operations in the history.
PUBLISH = "publish"
CONSUME = "consume"
DRAIN = "drain"


class _Consumer(NamedTuple):
    """A consume or drain whose result is unknown.

    It may have taken up to *max_unrecorded* of the messages published before the time *until*.
    """

    until: float
    max_unrecorded: float


@dataclass(frozen=True)
class QueueChecker:
    """Checks ``publish`` N (unique), ``consume`` (returns N or None) and the final ``drain`` (returns a list).

    An indeterminate consume without a result may have removed one message, and an indeterminate drain any number (at
    most its value, if it has one). Missing messages that these can explain make the verdict unknown.

    Violations:
        lost: Confirmed but never delivered, although the queue was drained.
        unexpected: Delivered although its publish failed or had not started.

    Only counted, because AMQP delivers at least once:
        recovered: Delivered without a publisher confirm.
        redelivered: Delivered again after an indeterminate acknowledgement.
        duplicated: Delivered again after a successful acknowledgement.
    """

    workload: str
    late_effect_window: float = LATE_EFFECT_WINDOW

    @property
    def name(self) -> str:
        return self.workload

    def check(self, history: History) -> Verdict:
        ops = history.of(self.workload)
        published: dict[int, Op] = index_by_value(op for op in ops if op.f == PUBLISH)
        receives = [op for op in ops if op.f in (CONSUME, DRAIN)]
        delivered: dict[int, list[Op]] = {}
        for op in receives:
            for n in _numbers(op):
                delivered.setdefault(n, []).append(op)
        violations = Violations(
            {"lost": "confirmed messages are lost", "unexpected": "delivered messages were never published"}
        )
        for n, deliveries in sorted(delivered.items()):
            if n not in published:
                violations.add("unexpected", f"{n} was never published", deliveries[0])
            elif published[n].outcome == FAIL:
                violations.add("unexpected", f"{n} was rejected", published[n], deliveries[0])
            elif early := [op for op in deliveries if op.ended < published[n].began]:
                violations.add("unexpected", f"{n} was delivered before it was published", early[0], published[n])
        confirmed = [op for op in published.values() if op.outcome == OK]
        missing = [op for op in confirmed if op.value not in delivered]
        drained = _drained(ops)
        lost = self._definitely_lost(missing, receives) if drained else []
        for op in lost:
            violations.add("lost", "confirmed but never delivered", op)
        repeats = [_count_repeats(deliveries) for deliveries in delivered.values() if len(deliveries) > 1]
        metrics = {
            "published": len(published),
            "confirmed": len(confirmed),
            "consumed": sum(op.f == CONSUME and bool(_numbers(op)) for op in receives),
            "drained": sum(len(_numbers(op)) for op in receives if op.f == DRAIN),
            "uncertain": len(missing) - len(lost),
            "recovered": sum(published[n].outcome == INFO for n in delivered if n in published),
            "redelivered": sum(redelivered for redelivered, _ in repeats),
            "duplicated": sum(duplicated for _, duplicated in repeats),
        }
        uncertain = len(missing) - len(lost)
        inconclusive = (
            low_traffic_reason(history, self.workload),
            "" if confirmed else "nothing was confirmed",
            "" if drained else "the queue was not drained completely",
            f"{uncertain} confirmed messages are missing, but indeterminate consumers may have received them"
            if drained and uncertain
            else "",
        )
        return conclude(
            self.name, violations, inconclusive, f"all {len(confirmed)} confirmed messages arrived", metrics
        )

    def _definitely_lost(self, missing: Sequence[Op], receives: Sequence[Op]) -> list[Op]:
        """Return the publishes in *missing* that no indeterminate consume or drain can explain.

        A consumer can explain any message published before its late-effect window closed.
        """
        consumers = sorted(
            (_Consumer(op.ended + self.late_effect_window, _max_unrecorded(op)) for op in receives), reverse=True
        )
        lost: list[Op] = []
        spare = 0.0
        position = 0
        # Match greedily, newest first: every candidate consumer of a message is also a candidate for older ones.
        for op in sorted(missing, key=lambda op: op.began, reverse=True):
            while position < len(consumers) and consumers[position].until >= op.began:
                spare += consumers[position].max_unrecorded
                position += 1
            if spare >= 1:
                spare -= 1
            else:
                lost.append(op)
        return lost[::-1]


def _numbers(op: Op) -> Sequence[int]:
    """Return the messages that *op* received, even if their acknowledgement is indeterminate."""
    if op.outcome == FAIL or op.result is None:
        return ()
    return op.result if op.f == DRAIN else (op.result,)


def _max_unrecorded(op: Op) -> float:
    """Return how many messages *op* may have removed without recording them."""
    if op.outcome != INFO or op.result is not None:
        return 0
    if op.f == CONSUME:
        return 1
    return op.value if isinstance(op.value, int) else math.inf


def _drained(ops: Sequence[Op]) -> bool:
    """Return whether the last drain came after all other operations and found the queue empty."""
    drains = [op for op in ops if op.f == DRAIN and op.outcome == OK]
    if not drains:
        return False
    last = max(drains, key=lambda op: op.began)
    confirmed = max((op.ended for op in ops if op.f == PUBLISH and op.outcome == OK), default=0.0)
    return last.result == [] and confirmed <= last.began and all(op.began <= last.began for op in ops)


def _count_repeats(deliveries: Sequence[Op]) -> tuple[int, int]:
    """Return ``(redelivered, duplicated)`` for the deliveries of one message."""
    acknowledged = min((op.ended for op in deliveries if op.outcome == OK), default=math.inf)
    duplicated = sum(op.began > acknowledged for op in deliveries)
    return len(deliveries) - 1 - duplicated, duplicated
