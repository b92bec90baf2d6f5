"""The checker protocol and its verdicts: valid, invalid or unknown, as in Jepsen."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

from quorate.lab.history import SATURATED, History, Op

VALID = "valid"
INVALID = "invalid"
UNKNOWN = "unknown"
_SEVERITY = (VALID, UNKNOWN, INVALID)
MAX_QUOTED = 20
"""Maximum number of offending operations quoted in a verdict."""


@dataclass(frozen=True)
class Verdict:
    """A checker's result. *value* is valid, invalid or unknown; *offending* quotes operations as evidence."""

    checker: str
    value: str
    message: str
    metrics: Mapping[str, Any] = field(default_factory=dict)
    offending: tuple[str, ...] = ()


class Checker(Protocol):
    """Verifies one invariant from the history alone."""

    @property
    def name(self) -> str: ...

    def check(self, history: History) -> Verdict: ...


def worst(values: Sequence[str]) -> str:
    """Return the most severe verdict (invalid, then unknown, then valid), or unknown if there are none."""
    return max(values, key=_SEVERITY.index, default=UNKNOWN)


def too_slow(history: History, message: str) -> tuple[str, str]:
    """Return the value and the message of a verdict about time or failed requests, which a saturated host can cause.

    A saturated host does not explain lost data, so a checker of data must never use this function.
    """
    if saturated := history.mark(SATURATED):
        return UNKNOWN, f"{saturated.detail['message']}, so repeat this on an idle host. What was seen: {message}"
    return INVALID, message


def run_checker(checker: Checker, history: History) -> Verdict:
    """Run *checker*. If it raises an exception, the verdict is unknown."""
    try:
        return checker.check(history)
    except Exception as error:
        return Verdict(checker.name, UNKNOWN, f"the checker crashed: {type(error).__name__}: {error}")


def quote(ops: Sequence[Op]) -> tuple[str, ...]:
    """Format the first :data:`MAX_QUOTED` operations, one line each."""
    return tuple(
        f"#{op.index} {op.workload} {op.f} {op.value!r} at {op.node or 'no node'}, {op.began:.3f}-{op.ended:.3f} s: "
        f"{op.outcome}{f' {op.result!r}' if op.result is not None else ''}{f' ({op.error})' if op.error else ''}"[:300]
        for op in ops[:MAX_QUOTED]
    )
