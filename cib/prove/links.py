"""The constraints of a CIB as links between outermost resources, each with a sentence that says what it does."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass

from lxml import etree

from quorate.cib.prove.inventory import Inventory
from quorate.cib.query.constraints import Edge, colocations, direct, orders
from quorate.cib.query.values import INFINITY, format_score
from quorate.cib.scheduler.synthetic_status import is_true, meta


@dataclass(frozen=True)
class Link:
    """What happens to *cause* can happen to *effect*, because of the constraint *id*, as *words* say."""

    id: str
    cause: str
    effect: str
    words: str


def links(inventory: Inventory) -> tuple[Link, ...]:
    """Every mandatory order and colocation, from what is depended on to what depends on it."""
    return (
        *(link for edge in direct(orders, inventory.root) for link in _ordered(inventory, edge)),
        *(link for edge in direct(colocations, inventory.root) for link in _colocated(inventory, edge)),
    )


def chain(found: tuple[Link, ...], causes: frozenset[str], effect: str) -> tuple[Link, ...]:
    """The shortest way along *found* from one of *causes* to *effect*; empty when there is none."""
    waiting: deque[tuple[str, tuple[Link, ...]]] = deque((cause, ()) for cause in sorted(causes))
    seen = set(causes)
    while waiting:
        place, way = waiting.popleft()
        if place == effect and way:
            return way
        for link in found:
            if link.cause == place and link.effect not in seen:
                seen.add(link.effect)
                waiting.append((link.effect, (*way, link)))
    return ()


def followers(inventory: Inventory) -> frozenset[tuple[str, str]]:
    """(service, other) for each service of one instance that must run with another: an address with its server."""
    found = set()
    for edge in direct(colocations, inventory.root):
        follower, other = _owner(inventory, edge.first), _owner(inventory, edge.then)
        service = inventory.services.get(follower)
        if edge.score >= INFINITY and service and service.kind in ("primitive", "group"):
            found.add((follower, other))
    return frozenset(found)


def locations(inventory: Inventory, service: str) -> Iterator[str]:
    """A sentence for each location constraint of *service* (or a resource in it)."""
    for element in inventory.root.iterfind("configuration/constraints/rsc_location"):
        named = [element.get("rsc", ""), *(ref.get("id", "") for ref in element.iter("resource_ref"))]
        if service not in {_owner(inventory, name) for name in named}:
            continue
        identifier = element.get("id", "")
        node, score = element.get("node"), element.get("score", "0")
        if node is not None:
            left = ", left behind by a ban or move command" if identifier.startswith(("cli-ban", "cli-prefer")) else ""
            verb = "keeps" if score.startswith("-") else "draws"
            preposition = "off" if score.startswith("-") else "to"
            yield f"location {identifier} {verb} {service} {preposition} {node} ({score}){left}"
        else:
            yield f"location {identifier} decides by a rule where {service} may be"


def _ordered(inventory: Inventory, edge: Edge) -> Iterator[Link]:
    if edge.score == 0:
        return
    identifier = edge.element.get("id", "")
    cause, effect = _owner(inventory, edge.first), _owner(inventory, edge.then)
    words = f"order {identifier} is mandatory: {effect} waits for {cause}"
    if is_true(edge.element.get("symmetrical", "true")):
        words += f" and stops before it{_interleave(inventory, cause, effect)}"
    else:
        words += ", for its start alone"
    yield Link(identifier, cause, effect, words)


def _colocated(inventory: Inventory, edge: Edge) -> Iterator[Link]:
    identifier = edge.element.get("id", "")
    effect, cause = _owner(inventory, edge.first), _owner(inventory, edge.then)
    strength = "stays" if edge.score < 0 else "must run" if edge.score >= INFINITY else "prefers to run"
    preposition = "away from" if edge.score < 0 else "with"
    words = f"colocation {identifier}: {effect} {strength} {preposition} {cause} ({format_score(edge.score)})"
    yield Link(identifier, cause, effect, words + _interleave(inventory, cause, effect))
    yield Link(identifier, effect, cause, words)


def _interleave(inventory: Inventory, cause: str, effect: str) -> str:
    clones = ("clone", "promotable")
    kinds = [inventory.services[name].kind if name in inventory.services else "" for name in (cause, effect)]
    if not all(kind in clones for kind in kinds):
        return ""
    element = _element(inventory, effect)
    if element is not None and is_true(meta(element, "interleave")):
        return f" ({effect} is interleaved: on the same node only)"
    return f"; {effect} is not interleaved, so each of its instances depends on every one of {cause}, on all nodes"


def _element(inventory: Inventory, identifier: str) -> etree._Element | None:
    section = inventory.root.find("configuration/resources")
    if section is None:
        return None
    return next((item for item in section if item.get("id") == identifier), None)


def _owner(inventory: Inventory, name: str) -> str:
    if name in inventory.resources:
        return inventory.resources[name].owner
    if name in inventory.services:
        return name
    for group in inventory.root.iterfind("configuration/resources//group"):
        if group.get("id") == name:
            member = group.find("primitive")
            if member is not None and member.get("id") in inventory.resources:
                return inventory.resources[member.get("id", "")].owner
    return name
