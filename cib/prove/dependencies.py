"""The dependencies between primitives that constraints, groups and node attributes create."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import combinations, product

from quorate.cib.query.cluster import CibView
from quorate.cib.query.constraints import direct_edges, kind_of
from quorate.cib.query.placement import locations_of, rule_attributes
from quorate.cib.query.resources import ResourceKind
from quorate.cib.query.values import INFINITY
from quorate.cib.scheduler.agent_attributes import PROMOTION_PREFIX, agent_attributes


def members(cib: CibView, name: str) -> tuple[str, ...]:
    """Return the primitives in the resource, tag or template *name*. A bundle without one stands for itself."""
    return (
        cib.primitive_ids(name)
        or tuple(primitive.id for primitive in cib.primitives if primitive.template == name)
        or (name,)
    )


class Dependencies:
    """Sets of (dependent, primary) pairs of :func:`members`.

    Attributes:
        colocated: The dependent must or prefers to run with the primary.
        required: The dependent cannot run without the primary.
        apart: The two avoid each other. Contains both directions.
        ordered: A mandatory order restarts the dependent with the primary.
        after_promotion: The pairs in *ordered* whose dependent waits for the primary's promotion.
    """

    def __init__(self, cib: CibView) -> None:
        self.colocated = set(_implicit_colocations(cib))
        self.required = set(self.colocated)
        self.apart: set[tuple[str, str]] = set()
        self.ordered: set[tuple[str, str]] = set()
        self.after_promotion: set[tuple[str, str]] = set()
        for edge in direct_edges(cib.colocations):
            pairs = set(product(members(cib, edge.first), members(cib, edge.then)))
            if edge.score > 0:
                self.colocated |= pairs
            elif edge.score < 0:
                self.apart |= pairs | {(second, first) for first, second in pairs}
            if edge.score >= INFINITY:
                self.required |= pairs
        for edge in direct_edges(cib.orders):
            if kind_of(edge.element) == "Mandatory":
                pairs = set(product(members(cib, edge.then), members(cib, edge.first)))
                if edge.first_detail in ("stop", "demote") and edge.then_detail in ("stop", "demote"):
                    # "Stop A, then stop B" is another way to write "start B, then start A".
                    pairs = {(second, first) for first, second in pairs}
                self.ordered |= pairs
                if edge.first_detail == "promote" or edge.then_detail == "demote":
                    self.after_promotion |= pairs
        self.required |= self.ordered

    def prerequisites(self, names: tuple[str, ...]) -> set[str]:
        """Return *names* and everything that they require, directly or not."""
        needed = set(names)
        while new := {primary for dependent, primary in self.required if dependent in needed} - needed:
            needed |= new
        return needed


def _implicit_colocations(cib: CibView) -> Iterator[tuple[str, str]]:
    for container in cib.containers:
        if container.kind == ResourceKind.GROUP:
            yield from ((later, earlier) for earlier, later in combinations(container.members, 2))
    providers = [(attribute.name, attribute.resource) for attribute in agent_attributes(cib)]
    providers += [(PROMOTION_PREFIX + name, name) for name in cib.by_id]
    for name in (name for service in cib.top_level for name in members(cib, service)):
        if read := {attribute for location in locations_of(cib, name) for attribute in rule_attributes(cib, location)}:
            yield from ((name, provider) for attribute, provider in providers if attribute in read)
