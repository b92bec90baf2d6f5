"""Follow dependencies from a symptom to its root causes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from graphlib import CycleError, TopologicalSorter

from quorate.cib.why.cause import Cause, Dependency
from quorate.cib.why.causes.registry import promotion_causes, resource_causes
from quorate.cib.why.situation import Resource, Situation

MAX_NESTING = 12
"""Deeper causes are listed one after another instead of nested, which keeps long chains printable."""


def trace(situation: Situation, start: Dependency) -> tuple[Cause, ...]:
    """Return why *start* is not met, with the causes of each unmet dependency attached, to any depth.

    Each dependency is explained once and each cause appears once, at the smallest depth. The work is therefore linear
    in the number of constraints, even if they form cycles or many parallel paths.
    """
    found: dict[Dependency, Sequence[Cause]] = {}
    first_seen: dict[Dependency, list[Cause]] = {}
    explained_under: dict[Dependency, Cause] = {}
    depth, queue, messages = {start: 0}, [start], set()
    for current in queue:
        resource = Resource.of(situation.cib, current.resource, current.resource)
        find = promotion_causes if current.promoted else resource_causes
        found[current], first_seen[current] = find(situation, resource, current.node), []
        for cause in found[current]:
            if cause.message in messages:
                continue
            messages.add(cause.message)
            first_seen[current].append(cause)
            if cause.dependency and cause.dependency not in depth:
                depth[cause.dependency], explained_under[cause.dependency] = depth[current] + 1, cause
                queue.append(cause.dependency)
    trees: dict[Dependency, list[Cause]] = {}
    for current in reversed(queue):
        trees[current] = []
        for cause in first_seen[current]:
            needed = cause.dependency
            below = trees.pop(needed) if needed and explained_under.get(needed) is cause else []
            marked = replace(cause, is_root=not (needed and found[needed]) and cause.kind != "rule not in effect")
            nested = depth[current] < MAX_NESTING
            trees[current] += [replace(marked, underlying=tuple(below))] if nested else [marked, *below]
    return (*trees[start], *_order_cycle(found))


def _order_cycle(found: Mapping[Dependency, Iterable[Cause]]) -> tuple[Cause, ...]:
    waits_for = {
        each: [
            cause.dependency for cause in causes if cause.dependency and cause.kind in ("order after stopped", "group")
        ]
        for each, causes in found.items()
    }
    try:
        TopologicalSorter(waits_for).prepare()
    except CycleError as error:
        ids = tuple(each.resource for each in error.args[1])
        return (Cause("order cycle", f"the start order forms a cycle: {' -> '.join(ids)}", ids[1:], is_root=True),)
    return ()
