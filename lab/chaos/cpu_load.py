"""How fast clients may be on this machine: as fast as its processors bear beside the lab, and no faster.

Clients that keep every processor busy measure the queue for the processors, and no service: a broker's boot then takes
five times as long, and requests run into their deadlines without any fault. So the drill's clients are tried at rising
paces first, until the machine has no room left.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

_STAT = Path("/proc/stat")
ROOM = 0.5
"""The share of the processors that the lab at rest, its clients and everything else on the machine may take together:
a recovery needs the rest."""


@dataclass(frozen=True)
class Ticks:
    """What all processors did since the boot, in clock ticks."""

    busy: int
    total: int


def ticks() -> Ticks:
    """The first line of ``/proc/stat``. Raises :class:`OSError`."""
    return parse_ticks(_STAT.read_text(encoding="ascii"))


def parse_ticks(stat: str) -> Ticks:
    """Of the line ``cpu user nice system idle iowait irq softirq steal ...``: the guests' time is in user's already.

    What runs at a low priority (nice) gives way to everybody else: its time counts as free.
    """
    numbers = [int(word) for word in stat.splitlines()[0].split()[1:9]]
    free = numbers[1] + numbers[3] + numbers[4]
    return Ticks(sum(numbers) - free, sum(numbers))


def cpu_utilization(seconds: float) -> float:
    """The share (0 to 1) of all processors that was busy in the next *seconds*."""
    before = ticks()
    time.sleep(seconds)
    after = ticks()
    return (after.busy - before.busy) / max(after.total - before.total, 1)


def sustainable_rate(paces: Sequence[float], busy_at: Callable[[float], float]) -> float:
    """The highest of *paces* (operations/s, rising) at which the processors keep the room that a recovery needs.

    *busy_at* tries one and tells their share. The first pace is taken in any case, and none is tried beyond the first
    that is too high.
    """
    good = paces[0]
    for pace in paces:
        if busy_at(pace) > ROOM:
            break
        good = pace
    return good
