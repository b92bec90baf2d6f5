"""The picture at the top of a report: the good, slow and bad requests of every scenario, on one time axis."""

from __future__ import annotations

import textwrap
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence

from quorate.lab.checkers.availability import Availability
from quorate.lab.checkers.base import VALID
from quorate.lab.checkers.failover import Grade, GradedRequest
from quorate.lab.history import FINAL, HEALING, History
from quorate.lab.report import formatting, summary, svg
from quorate.lab.report.axis import Axis
from quorate.lab.report.model import Entry
from quorate.lab.report.svg import SvgShape, num
from quorate.lab.report.timeline import WIDTH, Chart
from quorate.lab.report.track import action_track
from quorate.lab.workloads.rpc import STOCK_RPC

_LEFT = 270.0
_RIGHT = 1075.0
_TOP = 34.0
_STRIP_HEIGHT = 12.0
_STRIP_GAP = 2.0
_MIN_BAD_HEIGHT = 4.0
"""The minimum height of the bad requests' bar in pixels, so that one bad request among many is visible."""
_MIN_BAR_WIDTH = 3.0
_NAME_WIDTH = 32
"""The characters of a scenario's name that fit before the strips."""
_LEAD = 5.0
"""The seconds that are shown before the fault."""
_MIN_SPAN = 30.0
"""The seconds that are shown at least after the fault."""
_KINDS = {"sql": "SQL", "rpc": "RPC", "queue": "queues"}
"""The strip for each prefix of a workload's name. All other workloads are API clients."""
_ORDER = ("API", *_KINDS.values())


def overview(entries: Sequence[Entry], history_of: Callable[[Entry], History | None]) -> Chart | None:
    """Return the picture, or None if no scenario got as far as its fault. It reads one history at a time."""
    shown = [(entry, entry.fault_at) for entry in entries if entry.fault_at is not None]
    if not shown:
        return None
    span = max(_MIN_SPAN, *(entry.marks.get(FINAL, fault_at) - fault_at for entry, fault_at in shown))
    y = _TOP
    rows: list[SvgShape] = []
    for entry, fault_at in shown:
        axis = Axis(start=fault_at - _LEAD, end=fault_at + span, zero=fault_at, left=_LEFT, right=_RIGHT)
        shapes, height = _row(entry, history_of(entry), axis, y)
        rows += shapes
        y += height
    common = Axis(start=-_LEAD, end=span, zero=0.0, left=_LEFT, right=_RIGHT)
    return Chart(WIDTH, y + 22, [*rows, *_scale(common, y)])


def _scale(axis: Axis, bottom: float) -> Iterator[SvgShape]:
    yield svg.text("small", "seconds since the fault", _LEFT - 44, _TOP - 12)
    yield svg.path("grid", "".join(f"M{num(x)} {num(_TOP - 6)}V{num(bottom)}" for x, _ in axis.ticks()))
    for x, label in axis.ticks():
        yield svg.text("tick", label, x, _TOP - 12)
        yield svg.text("tick", label, x, bottom + 13)


def _row(entry: Entry, history: History | None, axis: Axis, top: float) -> tuple[list[SvgShape], float]:
    """Draw one scenario, starting *top* px from the top of the picture. Return its shapes and its height."""
    strips: list[SvgShape] = []
    y = top + 8
    for kind, requests in _requests_by_kind(entry, history).items():
        strips.append(svg.text("small", kind, _LEFT - 6, y + _STRIP_HEIGHT - 2))
        strips += _strip(requests, axis, y)
        y += _STRIP_HEIGHT + _STRIP_GAP
    actions, height = action_track(entry.events, axis, y)
    bottom = max(y + height, top + 56)
    # Draw the fault at least 2 px wide, because an instant fault, such as a kill, has no duration.
    fault_width = max(axis.x(entry.marks.get(HEALING, axis.zero)) - axis.x(axis.zero), 2.0)
    shapes = [
        svg.path("rail", f"M0 {num(top)}H{num(WIDTH)}"),
        svg.rect(
            "fault",
            x=axis.x(axis.zero),
            y=top + 1,
            width=fault_width,
            height=bottom - top - 1,
            tooltip=entry.description,
        ),
        *strips,
        svg.text("small", "cluster", _LEFT - 6, y + 14),
        *actions,
        *_labels(entry, top),
    ]
    if entry.limit is not None:
        line = f"M{num(axis.x(axis.zero + entry.limit))} {num(top + 1)}V{num(y + 3)}"
        shapes.append(svg.path("limit", line, f"the limit of {entry.limit:g} s"))
    return shapes, bottom - top


def _labels(entry: Entry, top: float) -> Iterator[SvgShape]:
    style = "side" if entry.value == VALID else "gap"
    lines = textwrap.wrap(entry.name, _NAME_WIDTH, max_lines=2, placeholder="\u2026")
    for number, line in enumerate(lines):
        yield svg.text("scenario", line, 0, top + 19 + 15 * number)
    yield svg.text(style, summary.verdict_of(entry), 0, top + 19 + 15 * len(lines))
    if entry.slowest_failover:
        yield svg.text("scenario", formatting.failover(entry.failover_time), _RIGHT + 10, top + 19)
        yield svg.text("side", f"return {formatting.duration(entry.return_time)}", _RIGHT + 10, top + 34)
        limit = "no limit" if entry.limit is None else f"limit {entry.limit:g} s"
        yield svg.text("side", limit, _RIGHT + 10, top + 48)


def _requests_by_kind(entry: Entry, history: History | None) -> dict[str, list[GradedRequest]]:
    """Return the requests that the verdict rests on, for each kind of client that the scenario has."""
    by_kind: dict[str, list[GradedRequest]] = defaultdict(list)
    for name in (stats.workload for stats in entry.workloads if stats.workload != STOCK_RPC):
        checker = Availability(
            name, deadline=entry.deadline, per_node=name in entry.per_node, everywhere=entry.everywhere
        )
        for requests in checker.requests(history).values() if history else ():
            by_kind[_KINDS.get(name.partition("-")[0], "API")] += requests
    return {kind: by_kind[kind] for kind in _ORDER if kind in by_kind}


def _strip(requests: Sequence[GradedRequest], axis: Axis, top: float) -> Iterator[SvgShape]:
    """Draw a bar for each interval, split by the grades of the requests that started in it.

    Bad requests are at the bottom.
    """
    step = max(1.0, axis.step(_MIN_BAR_WIDTH))
    intervals: dict[int, Counter[Grade]] = defaultdict(Counter)
    for request in requests:
        if axis.start <= request.start < axis.end:
            intervals[int((request.start - axis.zero) // step)][request.grade] += 1
    bars: dict[Grade, list[str]] = defaultdict(list)
    for number, counts in sorted(intervals.items()):
        left, right = (axis.x(axis.zero + edge * step) for edge in (number, number + 1))
        bad = max(_STRIP_HEIGHT * counts[Grade.BAD] / counts.total(), _MIN_BAD_HEIGHT) if counts[Grade.BAD] else 0.0
        slow = min(_STRIP_HEIGHT * counts[Grade.SLOW] / counts.total(), _STRIP_HEIGHT - bad)
        y = top
        for grade, height in ((Grade.GOOD, _STRIP_HEIGHT - bad - slow), (Grade.SLOW, slow), (Grade.BAD, bad)):
            if counts[grade]:
                bars[grade].append(svg.bar(left, y, right - left - 0.4, height))
            y += height
    for grade, parts in bars.items():
        yield svg.path(f"request-{grade}", "".join(parts))
