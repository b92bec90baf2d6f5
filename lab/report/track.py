"""A node's track in the timeline: cluster events drawn as symbols, with labels where they fit."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import groupby
from typing import NamedTuple

from quorate.lab.logs.events import JOINED, LOST
from quorate.lab.report import svg
from quorate.lab.report.axis import Axis
from quorate.lab.report.formatting import since
from quorate.lab.report.model import ClusterEvent
from quorate.lab.report.svg import SvgShape, num

_CHARACTER_WIDTH = 5.6
_MAX_LABEL_LENGTH = 40
_ROW_HEIGHT = 12.0
_ROWS = 3
_MERGE_DISTANCE = 5.0
"""Events of the same kind within this many pixels share a symbol."""


class _Symbol(NamedTuple):
    """The symbol of an event: a CSS class, an SVG path centred on the origin, and its label's priority (0 is first)."""

    style: str
    path: str
    priority: int


class _Label(NamedTuple):
    """The text below a symbol. Labels are placed in their sort order."""

    priority: int
    x: float
    text: str
    style: str


_SYMBOLS: dict[str, _Symbol] = {
    "fault": _Symbol("bad", "M1-6L-3 1h5L-1 6", priority=0),
    "fencing": _Symbol("bad", "M-5-5L5 5M5-5L-5 5", priority=0),
    "fenced": _Symbol("bad", "M-5-5h10v10h-10z", priority=0),
    "membership-lost": _Symbol("bad", "M-5-4h10L0 5z", priority=0),
    "failed": _Symbol("warn", "M-4-4L4 4M4-4L-4 4", priority=1),
    "degraded": _Symbol("warn", "M0-5L5 0L0 5L-5 0z", priority=1),
    "quorum": _Symbol("note", "M-4-4h8v8h-8z", priority=1),
    "dc": _Symbol("note", "M0-6L6 0L0 6L-6 0z", priority=1),
    "membership-joined": _Symbol("good", "M-5 4h10L0-5z", priority=1),
    "daemon": _Symbol("warn", "M0-5L5 4H-5z", priority=1),
    "maintenance": _Symbol("note", "M-4-4h8v8h-8z", priority=2),
    "promoted": _Symbol("good", "M0-5v10M-3-2L0-5L3-2", priority=3),
    "promote": _Symbol("plain", "M0-5v10M-3-2L0-5L3-2", priority=4),
    "demote": _Symbol("plain", "M0-5v10M-3 2L0 5L3 2", priority=4),
    "started": _Symbol("good", "M-3-4.5L4 0L-3 4.5z", priority=2),
    "start": _Symbol("plain", "M-3-4.5L4 0L-3 4.5z", priority=4),
    "stopped": _Symbol("stopped", "M-3.5-3.5h7v7h-7z", priority=3),
    "stop": _Symbol("plain", "M-3.5-3.5h7v7h-7z", priority=4),
}
_KIND_NOT_IN_TEXT = frozenset({"failed", "degraded", "started", "stopped", "promoted"})
_REASON = re.compile("[:,] ")
_OTHER = _Symbol("plain", "M-3 0a3 3 0 1 0 6 0a3 3 0 1 0-6 0", priority=4)
_TOOLTIP_ONLY = 4
"""Events of this priority get a tooltip but no label."""


def tracks(events: Sequence[ClusterEvent], nodes: Sequence[str]) -> list[str]:
    """Return the track names: *nodes*, other nodes with events, and an empty name for cluster-wide events."""
    others = sorted({event.node for event in events if event.node and event.node not in nodes})
    return [*nodes, *others, *([""] if any(not event.node for event in events) else [])]


def track(node: str, events: Sequence[ClusterEvent], axis: Axis, top: float) -> tuple[list[SvgShape], float]:
    """Draw the track of *node*, starting *top* px from the top of the chart. Return its shapes and its height."""
    y = top + 12
    shapes, height = _events(events, axis, y, rows=_ROWS)
    name = svg.text("name", node or "cluster", axis.left - 10, y + 4)
    return [name, svg.path("rail", f"M{num(axis.left)} {num(y)}H{num(axis.right)}"), *shapes], height


def action_track(events: Sequence[ClusterEvent], axis: Axis, top: float) -> tuple[list[SvgShape], float]:
    """Like :func:`track`, for what the cluster did on all nodes, with one row of labels."""
    actions = [
        replace(event, text=_with_node(event)) if event.kind in _KIND_NOT_IN_TEXT else event
        for event in events
        if _SYMBOLS.get(event.kind, _OTHER).priority < _TOOLTIP_ONLY
    ]
    return _events(actions, axis, top + 10, rows=1)


def _with_node(event: ClusterEvent) -> str:
    """Insert the node's name before the event's reason, because a label omits the reason."""
    head = _REASON.split(event.text, maxsplit=1)[0]
    return f"{head} on {event.node}{event.text.removeprefix(head)}"


def _events(events: Sequence[ClusterEvent], axis: Axis, y: float, *, rows: int) -> tuple[list[SvgShape], float]:
    visible = [event for event in events if axis.start <= event.t <= axis.end]
    shapes = []
    for start, end in offline_periods(events, axis.end):
        shapes.append(
            svg.rect(
                "offline",
                x=axis.x(start),
                y=y - 5,
                width=axis.x(end) - axis.x(start),
                height=10,
                tooltip="node offline",
            )
        )
    occupied: list[list[tuple[float, float]]] = [[] for _ in range(rows)]
    labels: list[_Label] = []
    for kind, group in _merge_overlapping(visible, axis):
        style, path, priority = _SYMBOLS.get(kind, _OTHER)
        x = axis.x(group[0].t)
        title = "\n".join(f"{since(event.t - axis.zero)} {kind}: {event.text}" for event in group[:12])
        shapes.append(svg.path(f"sym {style}", path, title, transform=f"translate({num(x)} {num(y)})"))
        more = f" (+{len(group) - 1})" if len(group) > 1 else ""
        labels.append(_Label(priority, x, _label(kind, group[0].text) + more, style))
    used = 0
    for priority, x, text, style in sorted(labels):
        row = _place_label(occupied, x, len(text) * _CHARACTER_WIDTH, axis) if priority < _TOOLTIP_ONLY else None
        if row is not None:
            number, left = row
            used = max(used, number + 1)
            shapes.append(svg.text(f"label {style}", text, left, y + 17 + number * _ROW_HEIGHT))
    return shapes, 24 + used * _ROW_HEIGHT + (4 if used else 0)


def offline_periods(events: Sequence[ClusterEvent], end: float) -> Iterator[tuple[float, float]]:
    """Yield the periods in which a node was not a cluster member. An open period lasts until *end*."""
    lost: float | None = None
    for event in events:
        if event.kind == LOST and lost is None:
            lost = event.t
        elif event.kind == JOINED and lost is not None:
            yield lost, event.t
            lost = None
    if lost is not None:
        yield lost, max(end, lost)


def _merge_overlapping(events: Sequence[ClusterEvent], axis: Axis) -> Iterator[tuple[str, list[ClusterEvent]]]:
    """Group events of the same kind whose symbols would overlap."""
    for kind, same_kind in groupby(
        sorted(events, key=lambda event: (event.kind, event.t)), key=lambda event: event.kind
    ):
        group: list[ClusterEvent] = []
        for event in same_kind:
            if group and axis.x(event.t) - axis.x(group[0].t) > _MERGE_DISTANCE:
                yield kind, group
                group = []
            group.append(event)
        yield kind, group


def _place_label(
    occupied: list[list[tuple[float, float]]], x: float, width: float, axis: Axis
) -> tuple[int, float] | None:
    """Reserve space for a label in the first free row. Return ``(row, left)``, or None if all are occupied."""
    left = min(max(x - 4, axis.left), axis.right + 50 - width)
    for number, taken in enumerate(occupied):
        if all(left > b + 6 or left + width + 6 < a for a, b in taken):
            taken.append((left, left + width))
            return number, left
    return None


def _label(kind: str, text: str) -> str:
    """Shorten an event's text by dropping the reason, and prefix the kind if the text does not state it."""
    head = _REASON.split(text, maxsplit=1)[0]
    label = f"{kind}: {head}" if kind in _KIND_NOT_IN_TEXT and head else head or kind
    return label if len(label) <= _MAX_LABEL_LENGTH else label[: _MAX_LABEL_LENGTH - 1] + "\u2026"
