"""Helpers that checkers use to collect violations and reach a verdict."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from quorate.lab.checkers.base import INVALID, MAX_QUOTED, UNKNOWN, VALID, Verdict, quote
from quorate.lab.history import FAULT, OK, History, Op

MIN_SUCCESSES = 20
"""Successes required before the fault for a conclusive run.

``min_successes`` in the history header overrides this per workload.
"""
LATE_EFFECT_WINDOW = 10.0
"""Seconds after its end during which an indeterminate operation may still take effect on a server that hung.

Later disagreement between nodes counts as divergence.
"""


class Violations:
    """Collects violations. *kinds* maps each kind to the phrase that follows its count in the message."""

    def __init__(self, kinds: Mapping[str, str]) -> None:
        self._kinds = kinds
        self._counts = dict.fromkeys(kinds, 0)
        self._quotes: dict[str, list[str]] = {kind: [] for kind in kinds}

    def add(self, kind: str, reason: str, *ops: Op) -> None:
        """Record one violation, with the operations that prove it."""
        self._counts[kind] += 1
        if len(self._quotes[kind]) < MAX_QUOTED:
            self._quotes[kind].append(f"{kind}: {reason}: {'; '.join(quote(ops))}")

    def __len__(self) -> int:
        return sum(self._counts.values())

    @property
    def counts(self) -> dict[str, int]:
        """The count of each kind, including zeros."""
        return dict(self._counts)

    @property
    def message(self) -> str:
        return "; ".join(f"{count} {self._kinds[kind]}" for kind, count in self._counts.items() if count)

    @property
    def quotes(self) -> tuple[str, ...]:
        """Examples, taken round-robin so that a frequent kind does not hide the others."""
        turns = (quotes[turn] for turn in range(MAX_QUOTED) for quotes in self._quotes.values() if turn < len(quotes))
        return tuple(turns)[:MAX_QUOTED]


def conclude(
    name: str,
    violations: Violations,
    inconclusive: Sequence[str],
    success_message: str,
    metrics: Mapping[str, Any],
) -> Verdict:
    """Return invalid if there are violations, unknown if any *inconclusive* reason is non-empty, else valid."""
    metrics = {**metrics, **violations.counts}
    inconclusive = [reason for reason in inconclusive if reason]
    if len(violations):
        return Verdict(
            name, INVALID, "; ".join([violations.message, *inconclusive]), metrics=metrics, offending=violations.quotes
        )
    if inconclusive:
        return Verdict(name, UNKNOWN, "; ".join(inconclusive), metrics)
    return Verdict(name, VALID, success_message, metrics)


def low_traffic_reason(history: History, workload: str) -> str:
    """Return a reason if *workload* had too few successes before the fault, otherwise an empty string."""
    fault = history.mark(FAULT)
    if fault is None:
        return "there was no fault"
    before = sum(op.outcome == OK and not op.final and op.ended < fault.t for op in history.of(workload))
    required = history.header.get("min_successes", {}).get(workload, MIN_SUCCESSES)
    return "" if before >= required else f"only {before} operations succeeded before the fault, {required} required"


def no_success_reason(history: History, ops: Iterable[Op], label: str) -> str:
    """Return a reason, naming *label*, if none of *ops* succeeded after the fault, otherwise an empty string."""
    fault = history.mark(FAULT)
    succeeded = fault is not None and any(op.outcome == OK and op.began > fault.t for op in ops)
    return "" if succeeded else f"no {label} succeeded after the fault"


def index_by_value(ops: Iterable[Op]) -> dict[Any, Op]:
    """Map each operation's value to the operation. Raises :class:`ValueError` if values are not unique."""
    by_value: dict[Any, Op] = {}
    for op in ops:
        first = by_value.setdefault(op.value, op)
        if first is not op:
            raise ValueError(f"{op.f} {op.value!r} was tried twice: #{first.index} and #{op.index}")
    return by_value


def nodes_to_read(history: History, reads: Iterable[Op]) -> tuple[str, ...]:
    """Return the nodes that need final reads: those in the history header and any others in *reads*."""
    return tuple(dict.fromkeys([*history.header.get("nodes", ()), *(read.node for read in reads)]))
