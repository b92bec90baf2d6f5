"""Who starts after whom: order constraints, their sets and groups, as edges between primitives."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import pairwise

from lxml import etree

from quorate.cib.query.constraints import direct, orders

_STARTING = ("start", "promote")


@dataclass(frozen=True)
class Edge:
    """*then* starts after *first*; *id* is the constraint's or the group's.

    Mandatory: *then* is also stopped before *first* is. An optional one counts only when both start together.
    """

    id: str
    first: str
    then: str
    mandatory: bool


@dataclass(frozen=True)
class Starts:
    """All edges between the primitives of a CIB."""

    edges: tuple[Edge, ...]

    def before(self, id: str) -> tuple[Edge, ...]:
        """What *id* starts after."""
        return tuple(edge for edge in self.edges if edge.then == id)

    def dependent(self, id: str) -> tuple[Edge, ...]:
        """What is stopped before *id* is."""
        return tuple(edge for edge in self.edges if edge.first == id and edge.mandatory)


def starts(cib: etree._Element) -> Starts:
    """The start orders of *cib*. Orders of other actions than start and promote are left out."""
    resources = {each.get("id", ""): each for each in cib.iterfind("configuration/resources//*[@id]")}
    found: dict[tuple[str, str], Edge] = {}
    for edge in (*_groups(resources), *_constraints(cib, resources)):
        known = found.get((edge.first, edge.then))
        # The stricter of two orders decides.
        if edge.first != edge.then and (known is None or edge.mandatory > known.mandatory):
            found[edge.first, edge.then] = edge
    return Starts(tuple(found.values()))


def _groups(resources: Mapping[str, etree._Element]) -> Iterator[Edge]:
    for id, element in resources.items():
        if element.tag == "group":
            members = [each.get("id", "") for each in element.iterchildren("primitive")]
            for first, then in pairwise(members):
                yield Edge(id, first, then, True)


def _constraints(cib: etree._Element, resources: Mapping[str, etree._Element]) -> Iterator[Edge]:
    for order in direct(orders, cib):
        if order.first_detail not in _STARTING or order.then_detail not in _STARTING:
            continue
        yield from (
            Edge(order.element.get("id", ""), a, b, order.score != 0)
            for a in _ends(order.first, resources)
            for b in _heads(order.then, resources)
        )


def _ends(id: str, resources: Mapping[str, etree._Element]) -> list[str]:
    return _members(id, resources)[-1:]


def _heads(id: str, resources: Mapping[str, etree._Element]) -> list[str]:
    return _members(id, resources)[:1]


def _members(id: str, resources: Mapping[str, etree._Element]) -> list[str]:
    """The primitives of the resource *id* in the order in which they start; none when it does not exist."""
    element = resources.get(id)
    if element is None:
        return []
    return [each.get("id", "") for each in element.iter("primitive")]
