"""Orders and colocations between top-level resources, with resource sets, tags and templates expanded."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import takewhile

from quorate.cib.lint.graph import reachable
from quorate.cib.query.cluster import CibView
from quorate.cib.query.constraints import Edge
from quorate.cib.query.placement import resource_edges, start_orders
from quorate.cib.query.resources import PROMOTED_ROLES

Action = tuple[str, str]
"""A top-level resource and one of its actions."""


class Relations:
    """Answers whether resources are ordered or colocated, directly or through other resources.

    Attributes:
        orders: Direct orders of starts and promotions. A symmetrical order of stops is given as its inverse.
        colocations: Direct colocations with a positive score.
    """

    def __init__(self, cib: CibView) -> None:
        self._cib = cib
        self._named_orders = list(start_orders(cib))
        self._named_colocations = list(resource_edges(cib, (edge for edge in cib.colocations if edge.score > 0)))
        self.orders = list(_top_level(cib, self._named_orders))
        self.colocations = list(_top_level(cib, self._named_colocations))
        self._later: dict[Action, list[Action]] = defaultdict(list)
        for edge in self.orders:
            self._later[edge.first, edge.first_detail].append((edge.then, edge.then_detail))
        for container in cib.containers:
            if container.promotable:
                self._later[container.id, "start"].append((container.id, "promote"))
        self._together: dict[tuple[str, bool], list[tuple[str, bool]]] = defaultdict(list)
        for edge in self.colocations:
            ends = (edge.first, edge.first_detail in PROMOTED_ROLES), (edge.then, edge.then_detail in PROMOTED_ROLES)
            # Two resources that are each colocated with the same clone can run on different nodes.
            for (name, promoted), other in (ends, ends[::-1]):
                if promoted or cib.clone_of(name) is None:
                    self._together[name, promoted].append(other)

    def is_ordered(self, first: Action, then: Action) -> bool:
        """Return whether a chain of orders puts *first* before *then*."""
        return then in reachable(self._later, first)

    def early_members(self, first: Action, colocation: Edge) -> list[str]:
        """Return the group members that *colocation* places, and that precede every member ordered after *first*."""
        cib = self._cib
        group = colocation.first
        members = cib.primitive_ids(group)
        if len(members) < 2:
            return []
        later = {first, *reachable(self._later, first)}
        waiting = {
            member
            for edge in self._named_orders
            if (earlier := cib.top_level_id(edge.first)) != group and (earlier, edge.first_detail) in later
            for member in cib.primitive_ids(edge.then)
        }
        placed = {
            member
            for edge in self._named_colocations
            if edge.element is colocation.element
            for member in cib.primitive_ids(edge.first)
        }
        return [member for member in takewhile(lambda member: member not in waiting, members) if member in placed]

    def companions(self, resource: str) -> set[tuple[str, bool]]:
        """Return (id, whether in the promoted role) for everything that shares a node with the uncloned *resource*."""
        return reachable(self._together, (resource, False)) - {(resource, False)}


def _top_level(cib: CibView, edges: Iterable[Edge]) -> Iterator[Edge]:
    for edge in edges:
        first = cib.top_level_id(edge.first)
        then = cib.top_level_id(edge.then)
        if first != then:
            yield replace(edge, first=first, then=then)
