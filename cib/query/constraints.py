"""The constraints of a CIB, their sets of resources taken apart into what relates to what."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from itertools import pairwise

from lxml import etree

from quorate.cib.query.values import INFINITY, as_score, boolean, score

JOINT = "\0"
"""Starts the name of a joint: it stands for 'all of this set', so that n + m edges say what n * m would."""


@dataclass(frozen=True)
class Edge:
    """*first* before *then* (an order), or *first* with *then* (a colocation), by the constraint *element*."""

    first: str
    then: str
    element: etree._Element
    score: int
    first_detail: str = ""
    then_detail: str = ""


@dataclass(frozen=True)
class Location:
    """One preference. *score* is None where a rule or an attribute gives it; *rules* are the rules' elements."""

    element: etree._Element
    id: str
    resources: tuple[str, ...]
    pattern: str | None
    node: str | None
    score: int | None
    role: str
    rules: tuple[etree._Element, ...]


def locations(configuration: etree._Element) -> Iterator[Location]:
    """The location constraints."""
    for element in configuration.iterfind("constraints/rsc_location"):
        rsc = element.get("rsc")
        named = (rsc,) if rsc is not None else tuple(_members(element))
        yield Location(
            element,
            element.get("id", ""),
            named,
            element.get("rsc-pattern"),
            element.get("node"),
            score(element.get("score")),
            element.get("role", ""),
            tuple(element.iterfind("rule")),
        )


def orders(configuration: etree._Element) -> Iterator[Edge]:
    """What starts before what; the score is 0 for Optional, and INFINITY for Mandatory and Serialize."""
    for element in configuration.iterfind("constraints/rsc_order"):
        kind = (element.get("kind") or "").lower()
        weight = score(element.get("score"))
        strength = 0 if kind == "optional" or (not kind and weight == 0) else INFINITY
        first, then = element.get("first"), element.get("then")
        if first is not None and then is not None:
            before, after = element.get("first-action", "start"), element.get("then-action")
            yield Edge(first, then, element, strength, before, after or before)
        yield from _chain(element, strength, "action")


def colocations(configuration: etree._Element) -> Iterator[Edge]:
    """What runs where what else runs."""
    for element in configuration.iterfind("constraints/rsc_colocation"):
        strength = as_score(element.get("score"))
        first, then = element.get("rsc"), element.get("with-rsc")
        if first is not None and then is not None:
            yield Edge(first, then, element, strength, element.get("rsc-role", ""), element.get("with-rsc-role", ""))
        yield from _colocated_sets(element, strength)


def direct(read: Callable[[etree._Element], Iterable[Edge]], cib: etree._Element) -> Iterator[Edge]:
    """What *read* (:func:`orders`, :func:`colocations`) finds in the whole *cib*, without joints: each resource of one
    set to each of the next."""
    before: dict[str, list[Edge]] = defaultdict(list)
    for edge in (edge for configuration in cib.iterfind("configuration") for edge in read(configuration)):
        if edge.then.startswith(JOINT):
            before[edge.then].append(edge)
        elif edge.first.startswith(JOINT):
            yield from (replace(edge, first=each.first) for each in before[edge.first])
        else:
            yield edge


def kind_of(order: etree._Element) -> str:
    """``Mandatory``, ``Optional`` or ``Serialize``."""
    kind = order.get("kind")
    if kind is not None:
        return kind.capitalize()
    return "Optional" if score(order.get("score")) == 0 else "Mandatory"


def referenced_resources(constraint: etree._Element) -> Iterator[tuple[str, etree._Element]]:
    """Every resource that a constraint names, and the element that does."""
    for name in ("rsc", "with-rsc", "first", "then"):
        identifier = constraint.get(name)
        if identifier is not None:
            yield identifier, constraint
    for reference in constraint.iter("resource_ref"):
        yield reference.get("id", ""), reference


def _members(element: etree._Element) -> Iterator[str]:
    for reference in element.iterfind("resource_set/resource_ref"):
        yield reference.get("id", "")


def _sequential(holder: etree._Element) -> bool:
    return boolean(holder.get("sequential")) is not False


def _chain(element: etree._Element, strength: int, kind: str) -> Iterator[Edge]:
    previous: list[str] = []
    details = ("", "")
    for number, holder in enumerate(element.iterfind("resource_set")):
        names = [each.get("id", "") for each in holder.iterfind("resource_ref")]
        if not names:
            continue
        detail = holder.get(kind, "start")
        details = (details[1], detail)
        if _sequential(holder):
            for first, then in pairwise(names):
                yield Edge(first, then, element, strength, detail, detail)
        starts, ends = (names[:1], names[-1:]) if _sequential(holder) else (names, names)
        yield from _joined(previous, starts, Edge("", "", element, strength, *details), number)
        previous = ends


def _colocated_sets(element: etree._Element, strength: int) -> Iterator[Edge]:
    previous: list[str] = []
    roles = ("", "")
    for number, holder in enumerate(element.iterfind("resource_set")):
        names = [each.get("id", "") for each in holder.iterfind("resource_ref")]
        if not names:
            continue
        role = holder.get("role", "")
        roles = (roles[1], role)
        if _sequential(holder):
            # Within a set, each follows the one before it, as strongly as the set says.
            inner = as_score(holder.get("score"), strength)
            for leader, follower in pairwise(names):
                yield Edge(follower, leader, element, inner, role, role)
        others = names[-1:] if _sequential(holder) else names
        yield from _joined(previous, others, Edge("", "", element, strength, *roles), number)
        previous = names[:1] if _sequential(holder) else names


def _joined(left: list[str], right: list[str], edge: Edge, number: int) -> Iterator[Edge]:
    """*edge* from each of *left* to each of *right*, through a joint where both are several."""
    if len(left) <= 1 or len(right) <= 1:
        for first in left:
            for then in right:
                yield replace(edge, first=first, then=then)
        return
    joint = f"{JOINT}{edge.element.get('id')} {number}"
    for first in left:
        yield replace(edge, first=first, then=joint)
    for then in right:
        yield replace(edge, first=joint, then=then)
