"""A node's track in the timeline: cluster events drawn as symbols, with labels where they fit."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import groupby

from quorate.lab.report import svg
from quorate.lab.report.axis import Axis
from quorate.lab.report.formatting import since
from quorate.lab.report.model import ClusterEvent
from quorate.lab.report.svg import Shape, num

_CHARACTER_WIDTH = 5.6
_MAX_LABEL_LENGTH = 40
_ROW_HEIGHT = 12.0
_ROWS = 3
_MERGE_DISTANCE = 5.0
"""Events of the same kind within this many pixels share a symbol."""

# Event kind: (CSS class, SVG path centred on the origin, label priority with 0 as the highest).
_SYMBOLS: dict[str, tuple[str, str, int]] = {
    "fault": ("bad", "M1-6L-3 1h5L-1 6", 0),
    "fencing": ("bad", "M-5-5L5 5M5-5L-5 5", 0),
    "fenced": ("bad", "M-5-5h10v10h-10z", 0),
    "membership-lost": ("bad", "M-5-4h10L0 5z", 0),
    "failed": ("warn", "M-4-4L4 4M4-4L-4 4", 1),
    "degraded": ("warn", "M0-5L5 0L0 5L-5 0z", 1),
    "quorum": ("note", "M-4-4h8v8h-8z", 1),
    "dc": ("note", "M0-6L6 0L0 6L-6 0z", 1),
    "membership-joined": ("good", "M-5 4h10L0-5z", 1),
    "daemon": ("warn", "M0-5L5 4H-5z", 1),
    "maintenance": ("note", "M-4-4h8v8h-8z", 2),
    "promoted": ("good", "M0-5v10M-3-2L0-5L3-2", 3),
    "promote": ("plain", "M0-5v10M-3-2L0-5L3-2", 4),
    "demote": ("plain", "M0-5v10M-3 2L0 5L3 2", 4),
    "started": ("good", "M-3-4.5L4 0L-3 4.5z", 2),
    "start": ("plain", "M-3-4.5L4 0L-3 4.5z", 4),
    "stopped": ("stopped", "M-3.5-3.5h7v7h-7z", 3),
    "stop": ("plain", "M-3.5-3.5h7v7h-7z", 4),
}
_KIND_NOT_IN_TEXT = frozenset({"failed", "degraded", "started", "stopped", "promoted"})
_REASON = re.compile("[:,] ")
_OTHER = ("plain", "M-3 0a3 3 0 1 0 6 0a3 3 0 1 0-6 0", 4)
_TOOLTIP_ONLY = 4
"""Events of this priority get a tooltip but no label."""


def tracks(events: Sequence[ClusterEvent], nodes: Sequence[str]) -> list[str]:
    """Return the track names: *nodes*, other nodes with events, and an empty name for cluster-wide events."""
    others = sorted({event.node for event in events if event.node and event.node not in nodes})
    return [*nodes, *others, *([""] if any(not event.node for event in events) else [])]


def track(node: str, events: Sequence[ClusterEvent], axis: Axis, top: float) -> tuple[list[Shape], float]:
    """Draw the track of *node*, starting *top* px from the top of the chart. Return its shapes and its height."""
    y = top + 12
    shapes, height = _events(events, axis, y, rows=_ROWS)
    name = svg.text("name", node or "cluster", axis.left - 10, y + 4)
    return [name, svg.path("rail", f"M{num(axis.left)} {num(y)}H{num(axis.right)}"), *shapes], height


def action_track(events: Sequence[ClusterEvent], axis: Axis, top: float) -> tuple[list[Shape], float]:
    """Like :func:`track`, for what the cluster did on all nodes, with one row of labels."""
    actions = [
        replace(event, text=_with_node(event)) if event.kind in _KIND_NOT_IN_TEXT else event
        for event in events
        if _SYMBOLS.get(event.kind, _OTHER)[2] < _TOOLTIP_ONLY
    ]
    return _events(actions, axis, top + 10, rows=1)


def _with_node(event: ClusterEvent) -> str:
    """Name the node before the reason, which a label omits."""
    head = _REASON.split(event.text, maxsplit=1)[0]
    return f"{head} on {event.node}{event.text.removeprefix(head)}"


def _events(events: Sequence[ClusterEvent], axis: Axis, y: float, *, rows: int) -> tuple[list[Shape], float]:
    visible = [event for event in events if axis.start <= event.t <= axis.end]
    shapes = []
    for start, end in offline_periods(events, axis.end):
        shapes.append(svg.rect("offline", axis.x(start), y - 5, axis.x(end) - axis.x(start), 10, "node offline"))
    occupied: list[list[tuple[float, float]]] = [[] for _ in range(rows)]
    labels: list[tuple[int, float, str, str]] = []
    for kind, group in _merge_overlapping(visible, axis):
        style, path, priority = _SYMBOLS.get(kind, _OTHER)
        x = axis.x(group[0].t)
        title = "\n".join(f"{since(event.t - axis.zero)} {kind}: {event.text}" for event in group[:12])
        shapes.append(svg.path(f"sym {style}", path, title, transform=f"translate({num(x)} {num(y)})"))
        more = f" (+{len(group) - 1})" if len(group) > 1 else ""
        labels.append((priority, x, _label(kind, group[0].text) + more, style))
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
        if event.kind == "membership-lost" and lost is None:
            lost = event.t
        elif event.kind == "membership-joined" and lost is not None:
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
