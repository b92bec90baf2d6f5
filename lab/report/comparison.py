"""Compare two reports, scenario by scenario and metric by metric."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from quorate.lab.report import formatting
from quorate.lab.report.model import Entry, Header, Report, WorkloadStats, read_report

SECONDS, COUNT, LATENCY = "s", "count", "latency"
_NOISE = {SECONDS: 0.5, COUNT: 0.5, LATENCY: 0.01}
"""Absolute differences up to these values are normal variation between runs."""


@dataclass(frozen=True)
class Metric:
    """The values of one metric in reports A and B; None where it is missing. *unit* selects the format."""

    name: str
    a: float | None
    b: float | None
    unit: str

    @property
    def ratio(self) -> float | None:
        """B divided by A, or None if either is missing or A is zero."""
        return self.b / self.a if self.a and self.b is not None else None

    @property
    def trend(self) -> int:
        """-1 if B is significantly lower (better), 1 if it is significantly higher, otherwise 0."""
        if self.a is None or self.b is None:
            return 0
        significant = abs(self.b - self.a) > max(_NOISE[self.unit], 0.15 * max(self.a, self.b))
        return 0 if not significant else -1 if self.b < self.a else 1

    def format(self, value: float | None) -> str:
        """Format *value* in this metric's unit."""
        if value is not None and self.unit == COUNT:
            return f"{value:,.0f}"
        return formatting.latency(value) if self.unit == LATENCY else formatting.seconds(value)

    def format_ratio(self) -> str:
        """Format the ratio. If A is zero, return ``=`` or ``more`` instead."""
        if self.a == 0 and self.b is not None:
            return "more" if self.b else "="
        return formatting.ratio(self.ratio)


@dataclass(frozen=True)
class Pair:
    """A scenario that is in both reports. *a* and *b* are its verdicts."""

    name: str
    a: str
    b: str
    metrics: tuple[Metric, ...]

    def metric(self, name: str) -> Metric:
        """Return the metric called *name*, or one without values if there is none."""
        return next((metric for metric in self.metrics if metric.name == name), Metric(name, None, None, SECONDS))

    @property
    def recovery_time(self) -> Metric:
        """The time until all instances had recovered."""
        return self.metric("all recovered")

    @property
    def longest_gap(self) -> Metric:
        """The longest time without a success in any workload."""
        return self._aggregate("longest gap", max, SECONDS)

    @property
    def total_errors(self) -> Metric:
        """The failed and indeterminate requests of all workloads."""
        return self._aggregate("errors", sum, COUNT)

    def _aggregate(self, name: str, combine: Callable[[list[float]], float], unit: str) -> Metric:
        per_workload = [metric for metric in self.metrics if metric.name.endswith(f": {name}")]
        a = [metric.a for metric in per_workload if metric.a is not None]
        b = [metric.b for metric in per_workload if metric.b is not None]
        return Metric(name, combine(a) if a else None, combine(b) if b else None, unit)


@dataclass(frozen=True)
class Side:
    """One of the two reports. *only* names the scenarios that the other one lacks."""

    folder: str
    header: Header
    only: tuple[str, ...]


@dataclass(frozen=True)
class Comparison:
    a: Side
    b: Side
    pairs: tuple[Pair, ...]


def compare(a: Path, b: Path) -> Comparison:
    """Compare the reports in the directories *a* and *b*. Raises :class:`Problem` if one cannot be read."""
    left, right = read_report(a), read_report(b)
    in_a, in_b = _by_name(left), _by_name(right)
    return Comparison(
        Side(str(a), left.header, tuple(name for name in in_a if name not in in_b)),
        Side(str(b), right.header, tuple(name for name in in_b if name not in in_a)),
        tuple(_pair(entry, in_b[name]) for name, entry in in_a.items() if name in in_b),
    )


def _by_name(report: Report) -> dict[str, Entry]:
    return {entry.name: entry for entry in report.entries}


def _pair(a: Entry, b: Entry) -> Pair:
    return Pair(a.name, a.value, b.value, tuple(_metrics(a, b)))


def _metrics(a: Entry, b: Entry) -> Iterator[Metric]:
    yield Metric("detected", a.detected_s, b.detected_s, SECONDS)
    yield Metric("first recovered", a.first_recovered_s, b.first_recovered_s, SECONDS)
    yield Metric("all recovered", a.all_recovered_s, b.all_recovered_s, SECONDS)
    yield Metric("lost", a.lost, b.lost, COUNT)
    yield Metric("duplicated", a.duplicated, b.duplicated, COUNT)
    in_a, in_b = ({stats.workload: stats for stats in entry.workloads} for entry in (a, b))
    for workload in dict.fromkeys([*in_a, *in_b]):
        yield from _workload_metrics(workload, in_a.get(workload), in_b.get(workload))


def _workload_metrics(workload: str, a: WorkloadStats | None, b: WorkloadStats | None) -> Iterator[Metric]:
    def both(name: str, unit: str, x: float | None, y: float | None) -> Metric:
        return Metric(f"{workload}: {name}", x, y, unit)

    yield both("errors", COUNT, a.errors if a else None, b.errors if b else None)
    yield both("first to last error", SECONDS, a.downtime if a else None, b.downtime if b else None)
    yield both("longest gap", SECONDS, a.gap if a else None, b.gap if b else None)
    yield both("p95 before", LATENCY, a.before.p95 if a else None, b.before.p95 if b else None)
    yield both("p95 during", LATENCY, a.during.p95 if a else None, b.during.p95 if b else None)
    yield both("p99 during", LATENCY, a.during.p99 if a else None, b.during.p99 if b else None)
