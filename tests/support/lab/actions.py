"""Derive recovery timings from Pacemaker's log, with millisecond precision and without querying the cluster."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.logs import events, files
from quorate.lab.logs.events import FAILED, FENCED, PACEMAKER, Event

RECOVERING = ("stop", "demote", "start", "promote")
"""Actions that can begin a recovery. Notifications do not count."""
_UP = ("started", "promoted")
_ASYNC_FAILURE = "asyncmon"
"""The operation under which Pacemaker logs a failure reported with ``crm_resource --fail``."""
_PRECISION = 0.001
"""The resolution of the log's timestamps in seconds. They are truncated, not rounded."""


@dataclass(frozen=True)
class RecoveryTimes:
    """The Unix times of a recovery's stages, or None for those not reached.

    *reported* is when the failure was reported to Pacemaker, and *begun* when the first recovery action began.
    *starting* is when the last start began, and *up* when the last start or promote completed.
    """

    reported: float | None = None
    begun: float | None = None
    up: float | None = None
    starting: float | None = None


def recovery_times(log: Sequence[Event], resource: str, node: str, since: float) -> RecoveryTimes:
    """Return the recovery times of *resource* on *node*, from the events at or after Unix time *since*."""
    reported = first_action = up = starting = None
    for event in log:
        if event.node != node or _resource(event) != resource or event.wall < since - _PRECISION:
            continue
        if reported is None and _is_reported_failure(event):
            reported = event.wall
        elif event.kind in RECOVERING:
            first_action = event.wall if first_action is None else first_action
            # A further action means that the recovery was not complete yet.
            up = None
            starting = event.wall if event.kind == "start" else starting
        elif event.kind in _UP and first_action is not None:
            up = event.wall
    return RecoveryTimes(reported, first_action, up, starting)


def reported_failures(log: Sequence[Event]) -> list[Event]:
    """Return the failures that were reported to Pacemaker asynchronously, for example by the sentinel."""
    return [event for event in log if _is_reported_failure(event)]


def other_failures(log: Sequence[Event], ignored: Sequence[str] = ()) -> list[Event]:
    """Return the fencing events and all other failed operations, except those of the *ignored* resources."""
    return [
        event
        for event in log
        if event.kind == FENCED
        or (event.kind == FAILED and not _is_reported_failure(event) and _resource(event) not in ignored)
    ]


def _is_reported_failure(event: Event) -> bool:
    return event.kind == FAILED and event.operation == _ASYNC_FAILURE


def _resource(event: Event) -> str:
    """Return the event's resource id without the clone instance number."""
    return event.subject.partition(":")[0]


def log_position(cluster: ClusterUnderTest, node: str) -> Mapping[str, int]:
    """Return the current size of Pacemaker's log on *node*, for :func:`events_since`."""
    return files.sizes(cluster, node, (PACEMAKER,))


def events_since(cluster: ClusterUnderTest, node: str, offsets: Mapping[str, int], since: float) -> list[Event]:
    """Return the events logged on *node* after *offsets* and Unix time *since*. Raises Failed on a read error."""
    return events.read_events([files.read(cluster, node, (PACEMAKER,), offsets)], cluster.nodes, since)
