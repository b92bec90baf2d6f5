"""Measure the CPU utilization of the lab host.

If the clients saturate the CPUs, a run measures CPU contention instead of the services: a broker takes five times as
long to boot, and requests time out without any fault.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from quorate.lib.errors import Problem

_STAT = Path("/proc/stat")
SATURATED = 0.9
"""The share of all CPU time that a saturated host uses."""
_MUCH_OTHER_WORK = 0.2
"""The share of all CPU time that work outside the lab must use, for the host to count as saturated.

A recovery alone can use all CPUs, and that load does not invalidate the timings.
"""
_WINDOW = 15.0
"""Seconds of saturation that can make requests miss their deadline, however idle the rest of a run is."""


@dataclass(frozen=True)
class Ticks:
    """CPU time since boot, summed over all CPUs, in clock ticks.

    *busy* includes the *stolen* time, in which a hypervisor ran other machines instead of this one.
    """

    busy: int
    total: int
    stolen: int = 0


def ticks() -> Ticks:
    """Read the CPU counters from ``/proc/stat``. Raises :class:`OSError`."""
    return parse_ticks(_STAT.read_text(encoding="ascii"))


def parse_ticks(stat: str) -> Ticks:
    """Parse the line ``cpu user nice system idle iowait irq softirq steal ...``.

    Guest time is already included in user time. Nice time is busy, because nice has no effect between cgroups.
    """
    numbers = [int(column) for column in stat.splitlines()[0].split()[1:9]]
    _user, _nice, _system, idle, iowait, _irq, _softirq, stolen = numbers
    return Ticks(sum(numbers) - idle - iowait, sum(numbers), stolen)


class Meter:
    """Measures the host's CPU utilization, from the moment at which the meter is created."""

    def __init__(self) -> None:
        self._began = time.monotonic()
        self._before = ticks()

    def utilization(self, min_seconds: float) -> float:
        """Wait until the meter has run for *min_seconds*, and return the utilization of all CPUs (0 to 1)."""
        time.sleep(max(0.0, self._began + min_seconds - time.monotonic()))
        after = ticks()
        return (after.busy - self._before.busy) / max(after.total - self._before.total, 1)


def saturation(before: Ticks, after: Ticks, other_work: int) -> str:
    """Return why the host was too busy for valid timings between two samples, or an empty string.

    *other_work* is in clock ticks. The work of other virtual machines is added to it.
    """
    other_work += after.stolen - before.stolen
    total = max(after.total - before.total, 1)
    if (after.busy - before.busy) / total < SATURATED or other_work / total < _MUCH_OTHER_WORK:
        return ""
    return f"the host's CPUs were saturated, and other work than the lab used {min(other_work / total, 1):.0%} of them"


@contextmanager
def watching(
    other_ticks: Callable[[], int], report: Callable[[str], object], window: float = _WINDOW
) -> Iterator[None]:
    """Call *report* with the reason if the host is saturated for the whole block, or for one *window* (s) of it.

    *other_ticks* returns a counter of the clock ticks spent on other work. A sample for which it fails is skipped.
    """
    samples = [(ticks(), other_ticks())]
    ended = threading.Event()

    def compare_with(index: int) -> None:
        before, other_before = samples[index]
        with suppress(Problem):
            samples.append((ticks(), other_ticks()))
            after, other_after = samples[-1]
            if reason := saturation(before, after, other_after - other_before):
                report(reason)

    def watch() -> None:
        while not ended.wait(window):
            compare_with(-1)

    watcher = threading.Thread(target=watch, name="host-load", daemon=True)
    watcher.start()
    try:
        yield
    finally:
        ended.set()
        watcher.join(window)
        compare_with(0)
