"""What the constraints of a CIB say: preferences for nodes, what goes together, tickets. Sets are taken apart."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import pairwise

from lxml import etree

from quorate.cib.query.constraints import colocations, direct
from quorate.cib.query.values import INFINITY, as_score
from quorate.cib.why.facts import Facts
from quorate.cib.why.rules import dated, holds


@dataclass(frozen=True)
class Preference:
    """A location constraint *id* that gives a resource *score* on a node, by a rule or by naming it."""

    id: str
    score: int
    discovery: str
    rule: str = ""


@dataclass(frozen=True)
class Together:
    """*rsc* goes where *other* is (a negative *score*: not where it is); *id* is the constraint's or the group's."""

    id: str
    rsc: str
    other: str
    score: int
    group: bool = False
    role: str = ""


def constraints(facts: Facts, tag: str) -> Iterator[etree._Element]:
    yield from facts.root.iterfind(f"configuration/constraints//{tag}")


def locations(facts: Facts, id: str) -> Iterator[etree._Element]:
    """The location constraints that mean the resource *id*."""
    names = facts.names(id)
    for each in constraints(facts, "rsc_location"):
        pattern = each.get("rsc-pattern")
        if (
            each.get("rsc") in names
            or any(ref.get("id") in names for ref in each.iterfind("resource_set/resource_ref"))
            or (pattern is not None and any(_matches(pattern, name) for name in names))
        ):
            yield each


def preferences(facts: Facts, id: str, node: str) -> Iterator[Preference]:
    """What the location constraints give the resource *id* on *node*."""
    for each in locations(facts, id):
        name, discovery = each.get("id", ""), each.get("resource-discovery", "always")
        if each.get("node", "").lower() == node.lower():
            yield Preference(name, as_score(each.get("score")), discovery)
        for rule in rules(facts, each):
            if holds(rule, facts.told(node), facts.now):
                yield Preference(name, _rule_score(facts, rule, node), discovery, rule.get("id", ""))


def rules(facts: Facts, location: etree._Element) -> Iterator[etree._Element]:
    """The rules of a location constraint, with those that it refers to."""
    for rule in location.iterfind("rule"):
        wanted = rule.get("id-ref")
        found = rule if wanted is None else _rule(facts, wanted)
        if found is not None:
            yield found


def expired(facts: Facts, id: str) -> Iterator[tuple[str, str]]:
    """(constraint, rule) of location rules with a date, which hold on no node now."""
    for each in locations(facts, id):
        for rule in rules(facts, each):
            if dated(rule) and not any(holds(rule, facts.told(node), facts.now) for node in facts.nodes):
                yield each.get("id", ""), rule.get("id", "")


def _rule(facts: Facts, id: str) -> etree._Element | None:
    return next((rule for rule in facts.root.iter("rule") if rule.get("id") == id), None)


def _rule_score(facts: Facts, rule: etree._Element, node: str) -> int:
    by = rule.get("score-attribute")
    if by is not None:
        found = facts.attribute(node, by)
        return as_score(found.value if found else None)
    return as_score(rule.get("score"))


def together(facts: Facts) -> Iterator[Together]:
    """Every colocation, those of sets and groups among them."""
    for id, element in facts.resources.items():
        if element.tag == "group":
            members = [each.get("id", "") for each in element.iterchildren("primitive")]
            for first, then in pairwise(members):
                yield Together(id, then, first, INFINITY, group=True)
    for edge in direct(colocations, facts.root):
        yield Together(edge.element.get("id", ""), edge.first, edge.then, edge.score, role=edge.then_detail)


def tickets(facts: Facts, id: str) -> Iterator[tuple[str, str]]:
    """(constraint, ticket) of what the resource *id* depends on."""
    names = facts.names(id)
    for each in constraints(facts, "rsc_ticket"):
        refs = [ref.get("id") for ref in each.iterfind("resource_set/resource_ref")]
        if each.get("rsc") in names or any(ref in names for ref in refs):
            yield each.get("id", ""), each.get("ticket", "")


def ticket_state(facts: Facts, name: str) -> Mapping[str, str]:
    """The state of the ticket *name*; empty when none is known."""
    for each in facts.root.iterfind("status/tickets/ticket_state"):
        if each.get("id") == name:
            return {str(key): str(value) for key, value in each.attrib.items()}
    return {}


def _matches(pattern: str, name: str) -> bool:
    try:
        return re.search(pattern, name) is not None
    except re.error:
        return False
