"""Check that an API lists the objects that were created, and not those that were deleted."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass

from quorate.lab.checkers.base import Verdict
from quorate.lab.checkers.violations import Violations, conclude, index_by_value, low_traffic_reason, no_success_reason
from quorate.lab.history import FAIL, INFO, OK, History, Op

# The operations in the history.
CREATE = "create"
DELETE = "delete"
LIST = "list"
NOT_FOUND = "not found"
"""The result of a delete whose object did not exist."""


@dataclass(frozen=True)
class CatalogueChecker:
    """Checks ``create-KIND`` NAME, ``delete-KIND`` NAME and ``list-KINDs``, which returns names.

    Each name is created once, and a delete succeeds only if the object existed. Names without *prefix* are ignored. The
    verdict is unknown unless a list follows every acknowledged change.

    A list may be up to *lag* seconds out of date, because API servers can read different database replicas. Deleted
    objects listed within that time are only counted, as ``stale``.

    Violations:
        lost: Missing from a list after it was created or listed, although no delete was attempted.
        resurrected: Listed after it was deleted or observed to be absent.
        unexpected: Listed although its create failed or had not started.
        duplicated: Appears twice in one list.
        repeated: Not found by a delete, although only existing objects are deleted. This shows that the delete has run
            twice.
    """

    workload: str
    prefix: str = ""
    kinds: tuple[str, ...] = ("keypair", "flavor")
    lag: float = 0.0

    @property
    def name(self) -> str:
        return self.workload

    def check(self, history: History) -> Verdict:
        ops = history.of(self.workload)
        violations = Violations(
            {
                "lost": "objects are missing from a list",
                "resurrected": "deleted objects reappeared",
                "unexpected": "listed objects were never created",
                "duplicated": "objects are listed twice",
                "repeated": "deletes did not find their object",
            }
        )
        for op in ops:
            if op.result == NOT_FOUND:
                violations.add("repeated", f"{op.value} was not found", op)
        created = deleted = recovered = unread = stale = 0
        lists: list[Op] = []
        for kind in self.kinds:
            of_kind = [op for op in ops if op.f == f"{LIST}-{kind}s" and op.outcome == OK]
            counts = self._check_kind(kind, ops, sorted(of_kind, key=lambda op: op.began), violations)
            created += counts.created
            deleted += counts.deleted
            recovered += counts.recovered
            unread += counts.unread
            stale += counts.stale
            lists += of_kind
        metrics = {
            "created": created,
            "deleted": deleted,
            "lists": len(lists),
            "recovered": recovered,
            "stale": stale,
        }
        inconclusive = (
            low_traffic_reason(history, self.workload),
            "" if created else "nothing was created",
            no_success_reason(history, lists, "list"),
            f"{unread} objects had no list request after their last change" if unread else "",
        )
        success_message = f"{len(lists)} lists are consistent with {created} creates and {deleted} deletes"
        return conclude(self.name, violations, inconclusive, success_message, metrics)

    def _check_kind(self, kind: str, ops: Sequence[Op], lists: Sequence[Op], violations: Violations) -> _Counts:
        creates: dict[str, Op] = index_by_value(op for op in ops if op.f == f"{CREATE}-{kind}")
        delete_started: dict[str, float] = {}
        absent_since: dict[str, float] = {}
        for op in ops:
            if op.f == f"{DELETE}-{kind}" and op.outcome != FAIL:
                delete_started[op.value] = min(op.began, delete_started.get(op.value, math.inf))
                if op.outcome == OK:
                    absent_since[op.value] = min(op.ended, absent_since.get(op.value, math.inf))
        acknowledged = {name: op.ended for name, op in creates.items() if op.outcome == OK}
        deleted = dict(absent_since)
        present_since = self._first_confirmed(creates, lists, violations)
        order = sorted(present_since, key=present_since.__getitem__)
        expected: set[str] = set()
        resurrected: set[str] = set()
        position = stale = 0
        for listed in lists:
            while position < len(order) and present_since[order[position]] + self.lag < listed.began:
                expected.add(order[position])
                position += 1
            names = set(listed.result)
            # Each object is removed from `expected` once, which keeps this linear in the size of the lists.
            for name in sorted(expected - names):
                expected.remove(name)
                if delete_started.get(name, math.inf) <= listed.ended:
                    absent_since[name] = min(listed.ended, absent_since.get(name, math.inf))
                else:
                    violations.add("lost", f"{name} is not listed", creates[name], listed)
            for name in names - resurrected:
                since = listed.began - absent_since.get(name, math.inf)
                if 0 < since <= self.lag:
                    stale += 1
                elif since > 0:
                    resurrected.add(name)
                    violations.add("resurrected", f"{name} was gone at {absent_since[name]:.3f} s", listed)
        last = max((listed.began for listed in lists), default=-math.inf)
        kept = {name: at for name, at in acknowledged.items() if name not in delete_started}
        return _Counts(
            created=len(acknowledged),
            deleted=len(deleted),
            recovered=sum(creates[name].outcome == INFO for name in present_since),
            unread=sum(at >= last for at in (*kept.values(), *deleted.values())),
            stale=stale,
        )

    def _first_confirmed(self, creates: dict[str, Op], lists: Sequence[Op], violations: Violations) -> dict[str, float]:
        """Return when each object was first known to exist. Record duplicated and unexpected objects."""
        confirmed = {name: op.ended for name, op in creates.items() if op.outcome == OK}
        unexpected: set[str] = set()
        for listed in lists:
            for name, times in Counter(n for n in listed.result if n.startswith(self.prefix)).items():
                if times > 1:
                    violations.add("duplicated", f"{name} is listed {times} times", listed)
                create = creates.get(name)
                if create is not None and create.outcome != FAIL and create.began <= listed.ended:
                    confirmed[name] = min(listed.ended, confirmed.get(name, math.inf))
                elif name not in unexpected:
                    unexpected.add(name)
                    if create is None:
                        violations.add("unexpected", f"{name} was never created", listed)
                    else:
                        reason = "rejected" if create.outcome == FAIL else "not created yet"
                        violations.add("unexpected", f"{name} was {reason}", listed, create)
        return confirmed


@dataclass(frozen=True)
class _Counts:
    """Metrics for one kind of object."""

    created: int
    deleted: int
    recovered: int
    unread: int
    stale: int
