"""Compare two reports, or two series of rounds, scenario by scenario and metric by metric."""

from __future__ import annotations

import math
import statistics
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from quorate.lab.checkers.availability import Availability
from quorate.lab.checkers.base import worst
from quorate.lab.report import formatting
from quorate.lab.report.model import FILE, Entry, Header, Report, read_report

SECONDS = "s"
COUNT = "count"
LATENCY = "latency"
_NOISE = {SECONDS: 0.5, COUNT: 0.5, LATENCY: 0.01}
"""Absolute differences up to these values are normal variation between runs."""


@dataclass(frozen=True)
class Metric:
    """The values of one metric in reports A and B; None where it is missing. *unit* selects the format.

    A failover time is infinite if the requests did not become good again.
    """

    name: str
    a: float | None
    b: float | None
    unit: str

    @property
    def ratio(self) -> float | None:
        """B divided by A, or None if either is missing or infinite, or if A is zero."""
        if not self.a or self.b is None or math.inf in (self.a, self.b):
            return None
        return self.b / self.a

    @property
    def largest(self) -> float:
        """The larger of the two finite values, and at least 0.1. The bars in the report are scaled to this value."""
        return max([0.1, *(value for value in (self.a, self.b) if value is not None and math.isfinite(value))])

    @property
    def trend(self) -> int:
        """The direction of change: -1 if B is significantly lower (better), 1 if significantly higher, or else 0."""
        if self.a is None or self.b is None or self.a == self.b:
            return 0
        significant = abs(self.b - self.a) > max(_NOISE[self.unit], 0.15 * self.largest)
        if not significant:
            return 0
        return -1 if self.b < self.a else 1

    def format(self, value: float | None) -> str:
        """Format *value* in this metric's unit."""
        if value is not None and self.unit == COUNT:
            return f"{value:,.0f}"
        if value == math.inf:
            return formatting.duration(value)
        return formatting.latency(value) if self.unit == LATENCY else formatting.seconds(value)

    def format_ratio(self) -> str:
        """Format the ratio. If A is zero, return ``=`` or ``more`` instead."""
        if self.a == 0 and self.b is not None:
            return "more" if self.b else "="
        return formatting.ratio(self.ratio)


@dataclass(frozen=True)
class Pair:
    """A scenario that is in both reports. *a* and *b* are its worst verdicts."""

    name: str
    a: str
    b: str
    metrics: tuple[Metric, ...]

    def metric(self, name: str) -> Metric:
        """Return the metric called *name*, or one without values if there is none."""
        return next(
            (metric for metric in self.metrics if metric.name == name), Metric(name, a=None, b=None, unit=SECONDS)
        )

    @property
    def recovery_time(self) -> Metric:
        """The time until all instances had recovered."""
        return self.metric("all recovered")

    @property
    def failover_time(self) -> Metric:
        """The time until the requests of all workloads were good again."""
        return self.metric("failover time")

    @property
    def bad_requests(self) -> Metric:
        """How many of 1,000 requests failed or missed their deadline.

        This is a rate and not a count, because a busier lab gets fewer requests.
        """
        return self.metric("bad requests per 1,000")


@dataclass(frozen=True)
class Side:
    """One of the two reports. *only* names the scenarios that the other report lacks."""

    folder: str
    header: Header
    only: tuple[str, ...]
    rounds: int


@dataclass(frozen=True)
class Comparison:
    a: Side
    b: Side
    pairs: tuple[Pair, ...]

    @property
    def peer_note(self) -> str:
        return self.a.header.peer_note or self.b.header.peer_note

    @property
    def rounds_note(self) -> str:
        """A sentence that says how the rounds were combined, or an empty string if each side has only one round."""
        if self.a.rounds == self.b.rounds == 1:
            return ""
        return (
            f"A has {formatting.count(self.a.rounds, 'round')} and B has {self.b.rounds}. "
            "Verdicts are the worst, lost and duplicated items are totals, and all other figures are medians."
        )


def compare(a: Path, b: Path) -> Comparison:
    """Compare the directories *a* and *b*. Each is a report, or has one report for each round in its subdirectories.

    Lost and duplicated items are added over the rounds, so that a rare loss shows. Other metrics are medians.
    Raises :class:`Problem` if a report cannot be read.
    """
    left = _read_rounds(a)
    right = _read_rounds(b)
    if peers := [report for report in (*left, *right) if report.header.peer]:
        apis = {workload for report in peers for workload in report.workloads}
        left, right = ([_restricted(report, apis) for report in rounds] for rounds in (left, right))
    in_a = _by_name(left)
    in_b = _by_name(right)
    return Comparison(
        Side(str(a), left[0].header, tuple(name for name in in_a if name not in in_b), len(left)),
        Side(str(b), right[0].header, tuple(name for name in in_b if name not in in_a), len(right)),
        tuple(_pair(entries, in_b[name]) for name, entries in in_a.items() if name in in_b),
    )


def _read_rounds(folder: Path) -> list[Report]:
    files = sorted(folder.glob(FILE)) or sorted(folder.glob(f"*/{FILE}"))
    return [read_report(file.parent) for file in files] or [read_report(folder)]


def _restricted(report: Report, workloads: Collection[str]) -> Report:
    """Return *report* with only the results for *workloads*.

    Omit the recovery times, because Pacemaker recovers a lab that runs an alternative such as keepalived.
    """
    checkers = {*workloads, *(Availability(workload).name for workload in workloads)}
    entries = []
    for entry in report.entries:
        verdicts = tuple(verdict for verdict in entry.verdicts if verdict.checker in checkers)
        entries.append(
            replace(
                entry,
                value=worst([verdict.value for verdict in verdicts]),
                verdicts=verdicts,
                workloads=tuple(stats for stats in entry.workloads if stats.workload in workloads),
                detected_s=None,
                first_recovered_s=None,
                all_recovered_s=None,
            )
        )
    return replace(report, entries=tuple(entries))


def _by_name(reports: Sequence[Report]) -> dict[str, list[Entry]]:
    by_name: dict[str, list[Entry]] = {}
    for report in reports:
        for entry in report.entries:
            by_name.setdefault(entry.name, []).append(entry)
    return by_name


def _pair(a: Sequence[Entry], b: Sequence[Entry]) -> Pair:
    in_a = _over_rounds(a)
    in_b = _over_rounds(b)
    metrics = (Metric(name, in_a.get((name, unit)), in_b.get((name, unit)), unit) for name, unit in in_a | in_b)
    return Pair(a[0].name, worst([entry.value for entry in a]), worst([entry.value for entry in b]), tuple(metrics))


def _over_rounds(entries: Sequence[Entry]) -> dict[tuple[str, str], float | None]:
    series: dict[tuple[str, str], list[float | None]] = {}
    for entry in entries:
        for name, unit, value in _measurements(entry):
            series.setdefault((name, unit), []).append(value)
    return {
        (name, unit): (_total if name in ("lost", "duplicated") else _median)(values)
        for (name, unit), values in series.items()
    }


def _total(values: Sequence[float | None]) -> float | None:
    known = [value for value in values if value is not None]
    return sum(known) if known else None


def _median(values: Sequence[float | None]) -> float | None:
    """Return the median of *values*.

    A missing value counts as the worst value, because a round that never recovered must not improve the result.
    """
    median = statistics.median(math.inf if value is None else value for value in values)
    return median if math.isfinite(median) or math.inf in values else None


def _measurements(entry: Entry) -> Iterator[tuple[str, str, float | None]]:
    """Yield the name, the unit and the value of each metric."""
    yield "failover time", SECONDS, entry.failover_time
    yield "return time", SECONDS, entry.return_time
    bad = sum(stats.bad for stats in entry.judged)
    judged = sum(stats.judged for stats in entry.judged)
    yield "bad requests per 1,000", COUNT, math.ceil(1000 * bad / judged) if judged else None
    yield "lost", COUNT, entry.lost
    yield "duplicated", COUNT, entry.duplicated
    yield "rebooted nodes", COUNT, entry.reboots
    yield "detected", SECONDS, entry.detected_s
    yield "first recovered", SECONDS, entry.first_recovered_s
    yield "all recovered", SECONDS, entry.all_recovered_s
    for stats in entry.workloads:
        yield f"{stats.workload}: failover time", SECONDS, stats.failover_time if stats.judged else None
        yield f"{stats.workload}: return time", SECONDS, stats.return_time if stats.judged else None
        yield f"{stats.workload}: bad requests", COUNT, None if stats.outage else stats.bad
        yield f"{stats.workload}: p95 before", LATENCY, stats.before.p95
        yield f"{stats.workload}: p95 during", LATENCY, stats.during.p95
        yield f"{stats.workload}: p99 during", LATENCY, stats.during.p99
