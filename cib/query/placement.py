"""Find the constraints that apply to a resource, directly or through its parents, tags and group."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from itertools import pairwise

from quorate.cib.query.cluster import CibView
from quorate.cib.query.constraints import Location, direct_edges, referenced_resources
from quorate.cib.query.rules import has_date_expression, rule_applies
from quorate.cib.query.values import INFINITY, as_score


@dataclass(frozen=True)
class Preference:
    """The score that the location constraint *id* gives to one node. *rule* is the id of the matching rule, if any."""

    id: str
    score: int
    discovery: str
    rule: str = ""


@dataclass(frozen=True)
class Colocation:
    """*dependent* is placed relative to *primary*. *id* names the constraint, or the group if *group* is true."""

    id: str
    dependent: str
    primary: str
    score: int
    group: bool = False


def locations_of(cib: CibView, resource: str) -> Iterator[Location]:
    """Yield the location constraints that apply to *resource*."""
    names = cib.constraint_names(resource)
    for location in cib.locations:
        if names.intersection(location.resources) or any(_matches(location.pattern, name) for name in names):
            yield location


def preferences(cib: CibView, resource: str, node: str, now: datetime) -> Iterator[Preference]:
    """Yield the scores that location constraints give *resource* on *node* at the time *now*."""
    attributes = _rule_attributes(cib, node)
    for location in locations_of(cib, resource):
        if (location.node or "").lower() == node.lower():
            yield Preference(location.id, location.score or 0, location.discovery)
        for rule in map(cib.resolver.follow, location.rules):
            if rule_applies(rule, attributes, now):
                attribute = rule.get("score-attribute")
                score = as_score(rule.get("score") if attribute is None else attributes.get(attribute))
                yield Preference(location.id, score, location.discovery, rule.get("id", ""))


def inactive_date_rules(cib: CibView, resource: str, now: datetime) -> Iterator[tuple[str, str]]:
    """Yield (constraint id, rule id) for each date-based location rule of *resource* that matches no node *now*."""
    nodes = [_rule_attributes(cib, node.name) for node in cib.nodes]
    for location in locations_of(cib, resource):
        for rule in map(cib.resolver.follow, location.rules):
            if has_date_expression(rule) and not any(rule_applies(rule, attributes, now) for attributes in nodes):
                yield location.id, rule.get("id", "")


def all_colocations(cib: CibView) -> Iterator[Colocation]:
    """Yield the colocations implied by groups, then those defined by constraints."""
    for container in cib.containers:
        if container.kind == "group":
            for primary, dependent in pairwise(container.members):
                yield Colocation(container.id, dependent, primary, INFINITY, group=True)
    for edge in direct_edges(cib.colocations):
        yield Colocation(edge.element.get("id", ""), edge.first, edge.then, edge.score)


def start_prerequisites(cib: CibView, primitive: str) -> dict[str, str]:
    """Return {primitive id: order constraint id} for what must be started or promoted directly before *primitive*.

    An order between groups links the last member of one to the first member of the other. The implicit order
    within a group is not included.
    """
    prerequisites: dict[str, str] = {}
    for edge in direct_edges(cib.orders):
        if edge.score and {edge.first_detail, edge.then_detail} <= {"start", "promote"}:
            first, then = cib.primitive_ids(edge.first), cib.primitive_ids(edge.then)
            if first and first[-1] != primitive and then[:1] == (primitive,):
                prerequisites.setdefault(first[-1], edge.element.get("id", ""))
    return prerequisites


def required_tickets(cib: CibView, resource: str) -> Iterator[tuple[str, str]]:
    """Yield (constraint id, ticket) for each ticket that *resource* depends on."""
    names = cib.constraint_names(resource)
    for constraint in cib.configuration.iterfind("constraints/rsc_ticket"):
        if any(name in names for name, _ in referenced_resources(constraint)):
            yield constraint.get("id", ""), constraint.get("ticket", "")


def _rule_attributes(cib: CibView, node: str) -> dict[str, str]:
    """Return the attributes of *node* that a rule can test, including the built-in ones."""
    entry = cib.node_by_name.get(node)
    return {
        **{name: pair.value for name, pair in cib.node_attributes(node).items()},
        "#uname": node,
        "#id": entry.id if entry else node,
        "#kind": "cluster" if node in cib.members else "remote",
    }


def _matches(pattern: str | None, name: str) -> bool:
    try:
        return pattern is not None and re.search(pattern, name) is not None
    except re.error:
        return False
