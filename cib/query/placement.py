"""Find the constraints that apply to a resource, directly or through its parents, tags and group."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from itertools import pairwise, product

from quorate.cib.query.cluster import CibView
from quorate.cib.query.constraints import (
    CLI_PREFIXES,
    Edge,
    LocationConstraint,
    direct_edges,
    kind_of,
    needs_any_instance,
)
from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import PROMOTED_ROLES, ResourceKind
from quorate.cib.query.rules import has_date_expression, rule_applies
from quorate.cib.query.values import INFINITY, as_score, boolean


@dataclass(frozen=True)
class Preference:
    """The score that the location constraint *id* gives to one node. *rule* is the id of the matching rule, if any."""

    id: str
    score: int
    discovery: str
    rule: str = ""


@dataclass(frozen=True)
class Colocation:
    """*dependent* is placed relative to *primary*."""

    dependent: str
    primary: str
    score: int


def locations_of(cib: CibView, resource: str) -> Iterator[LocationConstraint]:
    """Yield the location constraints that apply to *resource*."""
    names = cib.constraint_names(resource)
    candidates = {index for name in (*names, None) for index in cib.location_indexes.get(name, ())}
    for location in (cib.locations[index] for index in sorted(candidates)):
        if names.intersection(location.resources) or any(_matches(location.pattern, name) for name in names):
            yield location


def preferences(
    cib: CibView, resource: str, node: str, now: datetime, *, promoted: bool = False
) -> Iterator[Preference]:
    """Yield the scores that location constraints give *resource* on *node* at the time *now*.

    With *promoted*, yield the scores for its promotion instead of those for running there.
    """
    return _scores(cib, locations_of(cib, resource), node, now, promoted=promoted)


def _scores(
    cib: CibView, locations: Iterable[LocationConstraint], node: str, now: datetime, *, promoted: bool
) -> Iterator[Preference]:
    attributes = _testable_attributes(cib, node)
    for location in locations:
        if (location.node or "").lower() == node.lower() and (location.role in PROMOTED_ROLES) == promoted:
            yield Preference(location.id, location.score or 0, location.discovery)
        for rule in map(cib.resolver.follow, location.rules):
            if (rule.get("role", location.role) in PROMOTED_ROLES) == promoted and rule_applies(rule, attributes, now):
                attribute = rule.get("score-attribute")
                score = as_score(rule.get("score") if attribute is None else attributes.get(attribute))
                yield Preference(location.id, score, location.discovery, rule.get("id", ""))


def permitted_nodes(cib: CibView, resource: str) -> list[str]:
    """Return the cluster, remote and guest nodes on which the permanent location constraints let *resource* run.

    Moves, bans, and rules that read the date or a transient attribute neither exclude a node nor enable one.
    """
    permanent = {"#uname", "#id", "#kind", *(name for node in cib.nodes for name in node.attributes)}
    locations = list(locations_of(cib, resource))
    lasting = [
        location
        for location in locations
        if not location.id.startswith(CLI_PREFIXES)
        and not any(has_date_expression(cib.resolver.follow(rule)) for rule in location.rules)
        and rule_attributes(cib, location) <= permanent
    ]
    exclusive = any(location.discovery == "exclusive" for location in locations)
    symmetric = boolean(value(cib.properties, "symmetric-cluster")) is not False

    def permits(node: str) -> bool:
        scores = list(_scores(cib, lasting, node, datetime.now(UTC), promoted=False))
        enabled = (
            any(preference.discovery == "exclusive" for preference in scores)
            if exclusive
            else symmetric or bool(scores)
        )
        return (
            enabled
            and all(preference.score > -INFINITY for preference in scores)
            and sum(preference.score for preference in scores) >= 0
        )

    return list(filter(permits, cib.hosts))


def rule_attributes(cib: CibView, location: LocationConstraint) -> set[str]:
    """Return the names of the node attributes that the rules of *location* read."""
    return {
        name
        for rule in map(cib.resolver.follow, location.rules)
        for element in rule.iter("rule", "expression")
        if (name := element.get("attribute") or element.get("score-attribute"))
    }


def all_colocations(cib: CibView) -> Iterator[Colocation]:
    """Yield the colocations implied by groups, then those defined by constraints."""
    for container in cib.containers:
        if container.kind == ResourceKind.GROUP:
            for primary, dependent in pairwise(container.members):
                yield Colocation(dependent, primary, INFINITY)
    for edge in resource_edges(cib, cib.colocations):
        yield Colocation(edge.first, edge.then, edge.score)


def resource_edges(cib: CibView, edges: Iterable[Edge]) -> Iterator[Edge]:
    """Yield *edges* with sets, tags and templates expanded. Like Pacemaker, skip those with an unknown resource."""
    for edge in direct_edges(edges):
        for first, then in product(cib.expand(edge.first), cib.expand(edge.then)):
            if first in cib.resources and then in cib.resources:
                yield replace(edge, first=first, then=then)


def start_orders(cib: CibView) -> Iterator[Edge]:
    """Yield the orders that wait for a start or promotion.

    A symmetrical order of stops is given as its inverse, with the score 0: such an order delays the start but cannot
        prevent the start.
    """
    inverse = {"stop": "start", "demote": "promote"}
    for edge in resource_edges(cib, (order for order in cib.orders if kind_of(order.element) != "Serialize")):
        if edge.first_detail not in inverse:
            yield edge
        elif edge.then_detail in inverse and boolean(edge.element.get("symmetrical")) is not False:
            yield Edge(
                edge.then,
                edge.first,
                edge.element,
                score=0,
                first_detail=inverse[edge.then_detail],
                then_detail=inverse[edge.first_detail],
            )


def is_paired(cib: CibView, order: Edge) -> bool:
    """Return whether *order* makes an instance of an interleaved clone wait only for the instance on its own node."""
    any_node = needs_any_instance(order.element) or cib.meta(order.first, "clone-min")
    return cib.clone_of(order.first) is not None and not any_node


def _testable_attributes(cib: CibView, node: str) -> dict[str, str]:
    """Return the attributes of *node* that a rule can test, including the built-in ones."""
    entry = cib.node_by_name.get(node)
    if node in cib.members:
        kind = "cluster"
    elif node in cib.remotes and cib.remotes[node].id != node:
        kind = "container"
    else:
        kind = "remote"
    return {
        **{name: pair.value for name, pair in cib.node_attributes(node).items()},
        "#uname": node,
        "#id": entry.id if entry else node,
        "#kind": kind,
    }


def _matches(pattern: str | None, name: str) -> bool:
    try:
        return pattern is not None and re.search(pattern, name) is not None
    except re.error:
        return False
