"""Lay out the timeline chart of a run: one lane per workload and one track per node, on a common time axis."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from quorate.lab.history import FAULT, HEALED, HEALING, INJECTED, RECOVERED, History
from quorate.lab.report import lanes, svg
from quorate.lab.report.axis import Axis, axis_for
from quorate.lab.report.formatting import seconds
from quorate.lab.report.model import Entry
from quorate.lab.report.svg import SvgShape, num
from quorate.lab.report.track import track, tracks

WIDTH = 1200.0
LEFT = 150.0
RIGHT = 1130.0
_TOP = 42.0
_PHASE_LABELS = {
    FAULT: "fault",
    INJECTED: "injected",
    HEALING: "healing",
    HEALED: "healed",
    RECOVERED: "recovered",
}


class Chart(NamedTuple):
    """An SVG image: its size in pixels, and its shapes from back to front."""

    width: float
    height: float
    shapes: list[SvgShape]


def timeline(entry: Entry, history: History) -> Chart | None:
    """Return the chart, or None if the run has neither operations nor a fault."""
    axis = axis_for(history, LEFT, RIGHT)
    if axis is None:
        return None
    y = _TOP
    body: list[SvgShape] = []
    for stats in entry.workloads:
        ops = [op for op in history.of(stats.workload) if not op.final]
        body.extend(lanes.lane(stats, ops, axis, y, fault_at=entry.fault_at or axis.zero))
        y += lanes.HEIGHT
    y += 8
    nodes = [str(node) for node in history.header.get("nodes", ())] or sorted({*entry.nodes})
    for node in tracks(entry.events, nodes):
        drawn, height = track(node, [event for event in entry.events if event.node == node], axis, y)
        body.extend(drawn)
        y += height
    bottom = y + 2
    background = [*_phase_shading(entry, axis, bottom), *_grid(axis, bottom), *_phase_marks(entry, axis, bottom)]
    return Chart(WIDTH, bottom + 34, background + body)


def _phase_shading(entry: Entry, axis: Axis, bottom: float) -> Iterator[SvgShape]:
    """Shade the duration of the fault and of the recovery."""
    fault, healed, recovered = (axis.x(entry.marks.get(name, axis.end)) for name in (FAULT, HEALED, RECOVERED))
    for style, left, right in (("fault", fault, healed), ("recovery", healed, recovered)):
        if right > left:
            yield svg.rect(style, x=left, y=_TOP - 8, width=right - left, height=bottom - _TOP + 8)


def _grid(axis: Axis, bottom: float) -> Iterator[SvgShape]:
    yield svg.path("grid", "".join(f"M{num(x)} {num(_TOP - 4)}V{num(bottom)}" for x, _ in axis.ticks()))
    for x, label in axis.ticks():
        yield svg.text("tick", label, x, bottom + 13)
    yield svg.text("tick", "seconds since the fault", (axis.left + axis.right) / 2, bottom + 28)


class _PhaseMark(NamedTuple):
    """A vertical line at *x*, with the *labels* of the phases that begin there."""

    x: float
    labels: list[str]


def _phase_marks(entry: Entry, axis: Axis, bottom: float) -> Iterator[SvgShape]:
    """Draw a labelled line at the start of each phase. Phases that are close together share one line."""
    groups: list[_PhaseMark] = []
    for name, phase in _PHASE_LABELS.items():
        if name not in entry.marks:
            continue
        x = axis.x(entry.marks[name])
        label = phase if name == FAULT else f"{phase} {seconds(entry.marks[name] - axis.zero)}"
        if groups and x - groups[-1].x < 12:
            groups[-1].labels.append(label)
        else:
            groups.append(_PhaseMark(x, [label]))
    ends = [-1000.0, -1000.0]
    for x, labels in groups:
        text = " · ".join(labels)
        width = 6.3 * len(text)
        left = min(x - 2, axis.right + 60 - width)
        row = 0 if left > ends[0] + 8 else 1
        ends[row] = left + width
        y = _TOP - 13 - 14 * row
        yield svg.text("phase", text, left, y)
        yield svg.path("mark", f"M{num(x)} {num(y + 3 if row else _TOP - 8)}V{num(bottom)}")
