"""Describe constraints as dependency links between top-level resources."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass

from quorate.cib.query.cluster import CibView
from quorate.cib.query.constraints import Edge, direct_edges
from quorate.cib.query.placement import locations_of
from quorate.cib.query.values import INFINITY, boolean, format_score


@dataclass(frozen=True)
class DependencyLink:
    """A failure of the service *cause* can propagate to the service *effect* through the constraint *id*."""

    id: str
    cause: str
    effect: str
    message: str


def links(cib: CibView) -> tuple[DependencyLink, ...]:
    """Return a link for each mandatory order, and one in each direction for each colocation."""
    return (
        *(link for edge in direct_edges(cib.orders) for link in _order_links(cib, edge)),
        *(link for edge in direct_edges(cib.colocations) for link in _colocation_links(cib, edge)),
    )


def shortest_path(graph: tuple[DependencyLink, ...], causes: frozenset[str], effect: str) -> tuple[DependencyLink, ...]:
    """Return the shortest path in *graph* from any of *causes* to *effect*, or () if there is none."""
    queue: deque[tuple[str, tuple[DependencyLink, ...]]] = deque((cause, ()) for cause in sorted(causes))
    seen = set(causes)
    while queue:
        service, path = queue.popleft()
        if service == effect and path:
            return path
        for link in graph:
            if link.cause == service and link.effect not in seen:
                seen.add(link.effect)
                queue.append((link.effect, (*path, link)))
    return ()


def describe_locations(cib: CibView, service: str) -> Iterator[str]:
    """Describe each location constraint that applies to *service* or a resource in it."""
    members = (service, *cib.primitive_ids(service))
    for location in dict.fromkeys(constraint for member in members for constraint in locations_of(cib, member)):
        if location.node is None:
            yield f"location {location.id} places {service} by a rule"
            continue
        score = location.score or 0
        effect = f"keeps {service} off {location.node}" if score < 0 else f"prefers {location.node} for {service}"
        origin = ", created by a ban or move command" if location.id.startswith(("cli-ban", "cli-prefer")) else ""
        yield f"location {location.id} {effect} ({format_score(score)}){origin}"


def _order_links(cib: CibView, edge: Edge) -> Iterator[DependencyLink]:
    if edge.score == 0:
        return
    identifier = edge.element.get("id", "")
    cause = cib.top_level_id(edge.first)
    effect = cib.top_level_id(edge.then)
    message = f"order {identifier} is mandatory: {effect} waits for {cause}"
    if boolean(edge.element.get("symmetrical", "true")):
        message += f" and stops before it{_interleave_note(cib, cause, effect)}"
    else:
        message += ", on start only (symmetrical=false)"
    yield DependencyLink(identifier, cause, effect, message)


def _colocation_links(cib: CibView, edge: Edge) -> Iterator[DependencyLink]:
    identifier = edge.element.get("id", "")
    effect = cib.top_level_id(edge.first)
    cause = cib.top_level_id(edge.then)
    if edge.score < 0:
        relation = "stays away from"
    elif edge.score >= INFINITY:
        relation = "must run with"
    else:
        relation = "prefers to run with"
    message = f"colocation {identifier}: {effect} {relation} {cause} ({format_score(edge.score)})"
    yield DependencyLink(identifier, cause, effect, message + _interleave_note(cib, cause, effect))
    yield DependencyLink(identifier, effect, cause, message)


def _interleave_note(cib: CibView, cause: str, effect: str) -> str:
    if not all(name in cib.top_level and cib.top_level[name].is_clone for name in (cause, effect)):
        return ""
    if cib.container_by_id[effect].interleave:
        return f" ({effect} is interleaved: on the same node only)"
    return f"; {effect} is not interleaved, so each of its instances depends on all instances of {cause}"
