"""Timelines: detect a database node whose data diverged while the cluster ran without it.

A cluster that starts without some of its nodes reuses positions (Galera seqnos, NDB global checkpoints) that those
nodes may already have used for other transactions. Neither database notices. As in PostgreSQL, every such start is
therefore recorded as a *fork*, and a node's *timeline* is the list of forks that its data follows.

Invariants:
    * Two timelines share their transactions up to the earliest fork that only one of them contains.
    * A node switches to another timeline only if its data ends within that shared part, or was discarded.
    * A forced start (one without a node that may have newer data) is recorded on the disk of every participating
      node before the database accepts writes.

Everything here is pure. :mod:`quorate.agents.common.recovery` stores and publishes timelines.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple


class Fork(NamedTuple):
    """The *number*-th start without some nodes. It continued from *position* without the nodes in *excluded*."""

    number: int
    position: int
    excluded: tuple[str, ...]


Timeline = tuple[Fork, ...]

DAMAGED: Timeline = (Fork(0, 0, ("unknown",)),)
"""Replaces a timeline that cannot be read. It shares no data with any intact timeline."""


def encode(timeline: Timeline) -> str:
    """Return e.g. ``[1@42@n3,2@97@n2+n3]``. The brackets make truncation detectable."""
    return "[" + ",".join(f"{fork.number}@{fork.position}@{'+'.join(fork.excluded)}" for fork in timeline) + "]"


def decode(text: str) -> Timeline:
    """Parse the output of :func:`encode`. Anything else is :data:`DAMAGED`."""
    try:
        fields = [entry.split("@") for entry in text[1:-1].split(",") if entry]
        timeline = tuple(Fork(int(number), int(at), tuple(names.split("+"))) for number, at, names in fields)
    except ValueError:
        return DAMAGED
    return timeline if encode(timeline) == text and text.isprintable() else DAMAGED


def newest(timelines: Iterable[Timeline]) -> Timeline:
    """Return the timeline with the latest fork."""
    return max(timelines, key=lambda timeline: timeline[-1:], default=())


def branch_point(one: Timeline, other: Timeline) -> int | None:
    """Return the last position that two timelines share, or None if they are the same."""
    return min((fork.position for fork in set(one) ^ set(other)), default=None)


def can_follow(own: Timeline, position: int | None, target: Timeline) -> bool:
    """Return whether data at *position* (None: unknown) on timeline *own* is entirely contained in *target*."""
    shared = branch_point(own, target)
    return shared is None or (position is not None and position <= shared)


class Survey:
    """What the published timelines mean for a cluster in which no node is running.

    Args:
        peer_count: Number of configured nodes.
        timelines: Timeline of every node that has ever joined and has published one, whether or not it is starting.
        positions: Position of every node that is starting and has usable data.
        erased: Nodes that have joined before, but whose datadir is now empty.

    Attributes:
        timeline: The timeline to continue: the latest one on which any of these nodes has written.
        position: The highest position on that timeline, or -1 if no node has data.
        diverged: Nodes with transactions that this timeline does not contain.
        ineligible: Diverged and erased nodes. In an election they count as absent.
        is_current: True if no later forced start can have happened. Only then can the databases' own records, such
            as ``safe_to_bootstrap``, prove that an absent node has nothing newer.
    """

    def __init__(
        self,
        peer_count: int,
        timelines: Mapping[str, Timeline],
        positions: Mapping[str, int],
        erased: Iterable[str] = (),
    ) -> None:
        def rank(node: str) -> tuple[Timeline, int, Timeline]:
            own = timelines.get(node, ())
            written_on = tuple(fork for fork in own if positions[node] > fork.position)
            return written_on[-1:], positions[node], own[-1:]

        leader = max(sorted(positions), key=rank, default="")
        self.timeline = timelines.get(leader, ())
        self.position = positions.get(leader, -1)
        self.diverged = frozenset(
            node for node, at in positions.items() if not can_follow(timelines.get(node, ()), at, self.timeline)
        )
        self.ineligible = self.diverged.union(erased if positions else ())
        self._other_forks = {fork for timeline in timelines.values() for fork in timeline} - set(self.timeline)
        self._number = self.timeline[-1].number if self.timeline else 0
        # A fork is recorded by a majority. So if at least half of the nodes have reported, one of them knows each fork.
        enough_nodes = 2 * len(timelines.keys() | positions.keys()) >= peer_count
        self.is_current = enough_nodes and all(fork.number < self._number for fork in self._other_forks)

    def fork(self, excluded: Iterable[str]) -> Timeline:
        """Return the timeline of a start without *excluded*. Every node computes the same one, also on a retry."""
        names = tuple(sorted(excluded))
        number = max([self._number, *(fork.number for fork in self._other_forks)])
        planned = Fork(number, self.position, names)
        if planned in self.timeline:
            return self.timeline
        if planned not in self._other_forks or number == self._number:
            planned = Fork(number + 1, self.position, names)
        return (*self.timeline, planned)
