"""Read location, order and colocation constraints, expanding resource sets into edges."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from itertools import pairwise

from lxml import etree

from quorate.cib.query.values import INFINITY, as_score, boolean, score

CLI_PREFIXES = ("cli-ban-", "cli-prefer-", "cli-standby-")
"""Id prefixes of the location constraints that move and ban commands create."""
DRBD_FENCE_PREFIX = "drbd-fence-by-"
"""Id prefix of the location constraints with which DRBD's crm-fence-peer.sh prevents the promotion of outdated data."""

JUNCTION = "\0"
"""Name prefix of a virtual vertex between two unordered resource sets. It reduces n * m edges to n + m."""


@dataclass(frozen=True)
class Edge:
    """A relation between two resources, defined by the constraint *element*.

    In an order, *first* acts before *then*, and the details are their actions. In a colocation, *first* is placed
    relative to *then*, and the details are their roles.
    """

    first: str
    then: str
    element: etree._Element
    score: int
    first_detail: str = ""
    then_detail: str = ""

    @property
    def id(self) -> str:
        """The id of the constraint."""
        return self.element.get("id", "")


@dataclass(frozen=True)
class LocationConstraint:
    """A location constraint. *node* and *score* are None if it uses *rules*."""

    element: etree._Element
    id: str
    resources: tuple[str, ...]
    pattern: str | None
    node: str | None
    score: int | None
    role: str
    rules: tuple[etree._Element, ...]

    @property
    def discovery(self) -> str:
        """The ``resource-discovery`` mode: always, never or exclusive."""
        return self.element.get("resource-discovery", "always")


def locations(configuration: etree._Element) -> Iterator[LocationConstraint]:
    """Yield the location constraints."""
    for element in configuration.iterfind("constraints/rsc_location"):
        rsc = element.get("rsc")
        named = (rsc,) if rsc is not None else tuple(_members(element))
        yield LocationConstraint(
            element=element,
            id=element.get("id", ""),
            resources=named,
            pattern=element.get("rsc-pattern"),
            node=element.get("node"),
            score=score(element.get("score")),
            role=element.get("role", ""),
            rules=tuple(element.iterfind("rule")),
        )


def orders(configuration: etree._Element) -> Iterator[Edge]:
    """Yield the edges of all order constraints. The score is 0 for Optional, otherwise INFINITY."""
    for element in configuration.iterfind("constraints/rsc_order"):
        kind = (element.get("kind") or "").lower()
        weight = score(element.get("score"))
        strength = 0 if kind == "optional" or (not kind and weight == 0) else INFINITY
        first = element.get("first")
        then = element.get("then")
        if first is not None and then is not None:
            before = element.get("first-action", "start")
            after = element.get("then-action")
            yield Edge(first, then, element, score=strength, first_detail=before, then_detail=after or before)
        yield from _ordered_sets(element, strength)


def colocations(configuration: etree._Element) -> Iterator[Edge]:
    """Yield the edges of all colocation constraints."""
    for element in configuration.iterfind("constraints/rsc_colocation"):
        strength = as_score(element.get("score"))
        first = element.get("rsc")
        then = element.get("with-rsc")
        if first is not None and then is not None:
            yield Edge(
                first,
                then,
                element,
                score=strength,
                first_detail=element.get("rsc-role", ""),
                then_detail=element.get("with-rsc-role", ""),
            )
        yield from _colocated_sets(element, strength)


def direct_edges(edges: Iterable[Edge]) -> Iterator[Edge]:
    """Yield *edges*, replacing each junction by edges from every resource before it to every resource after it."""
    before: dict[str, list[Edge]] = defaultdict(list)
    for edge in edges:
        if edge.then.startswith(JUNCTION):
            before[edge.then].append(edge)
        elif edge.first.startswith(JUNCTION):
            yield from (replace(edge, first=earlier.first) for earlier in before[edge.first])
        else:
            yield edge


def kind_of(order: etree._Element) -> str:
    """Return the kind of an order constraint: ``Mandatory``, ``Optional`` or ``Serialize``."""
    kind = order.get("kind")
    if kind is not None:
        return kind.capitalize()
    return "Optional" if score(order.get("score")) == 0 else "Mandatory"


def needs_any_instance(order: etree._Element) -> bool:
    """Return whether an order has ``require-all=false``, so that one instance or set member on any node meets it."""
    return any(boolean(element.get("require-all")) is False for element in (order, *order.iterfind("resource_set")))


def referenced_resources(constraint: etree._Element) -> Iterator[tuple[str, etree._Element]]:
    """Yield (resource id, referring element) for each resource that *constraint* names."""
    for name in ("rsc", "with-rsc", "first", "then"):
        identifier = constraint.get(name)
        if identifier is not None:
            yield identifier, constraint
    for reference in constraint.iter("resource_ref"):
        yield reference.get("id", ""), reference


def _members(element: etree._Element) -> Iterator[str]:
    for reference in element.iterfind("resource_set/resource_ref"):
        yield reference.get("id", "")


def _is_sequential(resource_set: etree._Element) -> bool:
    return boolean(resource_set.get("sequential")) is not False


def _ordered_sets(element: etree._Element, strength: int) -> Iterator[Edge]:
    previous: list[str] = []
    previous_action = ""
    for number, resource_set in enumerate(element.iterfind("resource_set")):
        names = [reference.get("id", "") for reference in resource_set.iterfind("resource_ref")]
        if not names:
            continue
        action = resource_set.get("action", "start")
        if _is_sequential(resource_set):
            for first, then in pairwise(names):
                yield Edge(first, then, element, score=strength, first_detail=action, then_detail=action)
        starts, ends = (names[:1], names[-1:]) if _is_sequential(resource_set) else (names, names)
        template = Edge("", "", element, score=strength, first_detail=previous_action, then_detail=action)
        yield from _connect_sets(previous, starts, template, number)
        previous = ends
        previous_action = action


def _colocated_sets(element: etree._Element, strength: int) -> Iterator[Edge]:
    previous: list[str] = []
    previous_role = ""
    for number, resource_set in enumerate(element.iterfind("resource_set")):
        names = [reference.get("id", "") for reference in resource_set.iterfind("resource_ref")]
        if not names:
            continue
        role = resource_set.get("role", "")
        if _is_sequential(resource_set):
            # Within a set, each resource is colocated with its predecessor, using the set's score.
            inner = as_score(resource_set.get("score"), strength)
            for leader, follower in pairwise(names):
                yield Edge(follower, leader, element, score=inner, first_detail=role, then_detail=role)
        others = names[-1:] if _is_sequential(resource_set) else names
        template = Edge("", "", element, score=strength, first_detail=previous_role, then_detail=role)
        yield from _connect_sets(previous, others, template, number)
        previous_role = role
        previous = names[:1] if _is_sequential(resource_set) else names


def _connect_sets(left: list[str], right: list[str], edge: Edge, number: int) -> Iterator[Edge]:
    """Yield a copy of *edge* from each of *left* to each of *right*, through a junction if both have several."""
    if len(left) <= 1 or len(right) <= 1:
        for first in left:
            for then in right:
                yield replace(edge, first=first, then=then)
        return
    junction = f"{JUNCTION}{edge.element.get('id')} {number}"
    for first in left:
        yield replace(edge, first=first, then=junction)
    for then in right:
        yield replace(edge, first=junction, then=then)
