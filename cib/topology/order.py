"""The start order as a graph that maps each name to the names it starts after."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from graphlib import CycleError, TopologicalSorter

from quorate.agents.registry import SERVICE_AGENTS

Edges = Mapping[str, tuple[str, ...]]

DEFAULT: Edges = {agent.name: agent.starts_after for agent in SERVICE_AGENTS if agent.starts_after}
"""The start order declared by the agents, used for services without an ``after`` key."""


def nearest_predecessors(edges: Edges, name: str, present: Collection[str]) -> set[str]:
    """Return the nearest predecessors of *name* that are in *present*. *edges* must be acyclic.

    Absent names are skipped: without nova-api, the dashboard starts after keystone.
    """
    predecessors: set[str] = set()
    pending = list(edges.get(name, ()))
    while pending:
        other = pending.pop()
        if other in present:
            predecessors.add(other)
        else:
            pending.extend(edges.get(other, ()))
    return predecessors


def find_cycle(edges: Edges) -> tuple[str, ...]:
    """Return the names in one cycle, each followed by the name it starts after, or () if there is no cycle."""
    try:
        TopologicalSorter(edges).prepare()
    except CycleError as error:
        # graphlib lists predecessors first, and repeats the first name at the end.
        return tuple(reversed(error.args[1][1:]))
    return ()
