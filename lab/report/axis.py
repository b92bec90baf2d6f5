"""The time axis of a timeline chart."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from math import ceil

from quorate.lab.history import FAULT, FINAL, History

_LEAD = 20.0
"""Maximum number of seconds shown before the fault, to omit a long warm-up."""
_STEPS = (0.1, 0.2, 0.25, 0.5, 1.0, 2.0, 5.0, 10.0, 20.0, 30.0, 60.0, 120.0, 300.0, 600.0, 1800.0, 3600.0)


@dataclass(frozen=True)
class Axis:
    """Maps run time from *start* to *end* (s) onto *left* to *right* (px). *zero* is the time of the fault."""

    start: float
    end: float
    zero: float
    left: float
    right: float

    def x(self, t: float) -> float:
        """Return the x coordinate of run time *t*, clamped to the chart."""
        fraction = (min(max(t, self.start), self.end) - self.start) / (self.end - self.start)
        return self.left + fraction * (self.right - self.left)

    def step(self, pixels: float) -> float:
        """Return the smallest round number of seconds that is at least *pixels* wide."""
        minimum = pixels * (self.end - self.start) / (self.right - self.left)
        return next((step for step in _STEPS if step >= minimum), _STEPS[-1] * ceil(minimum / _STEPS[-1]))

    def ticks(self) -> Iterator[tuple[float, str]]:
        """Yield ``(x, label)`` at least 60 px apart. Labels are seconds since the fault."""
        step = self.step(60)
        number = ceil((self.start - self.zero) / step)
        while self.zero + number * step <= self.end:
            value = number * step
            yield self.x(self.zero + value), f"{value:+g}" if value else "0"
            number += 1


def axis_for(history: History, left: float, right: float) -> Axis | None:
    """Return the axis for a run, or None if it has neither operations nor a fault."""
    ops = [op for op in history.ops if not op.final]
    fault = history.mark(FAULT)
    if not ops and fault is None:
        return None
    first = min((op.began for op in ops), default=fault.t if fault else 0.0)
    zero = fault.t if fault else first
    final = history.mark(FINAL)
    last = final.t if final else max([zero, *(op.ended for op in ops)])
    return Axis(start=max(first, zero - _LEAD), end=max(last, zero + 1.0), zero=zero, left=left, right=right)
