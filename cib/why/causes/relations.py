"""Causes that are other resources: what it must go with, keep away from, or start after."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.cib.query.values import INFINITY
from quorate.cib.why import changes
from quorate.cib.why.cause import Cause
from quorate.cib.why.constraints import together
from quorate.cib.why.situation import Resource, Situation
from quorate.cib.why.start_order import starts

_DEEP = 3


def with_idle(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """It must go with something that runs nowhere."""
    for each in together(s.facts):
        if each.rsc not in s.facts.names(r.id) or each.score < INFINITY or each.other in r.names:
            continue
        if _runs(s, each.other):
            continue
        link = (
            f"comes after {each.other} in the group {each.id}"
            if each.group
            else f"must be with {each.other} ({each.id})"
        )
        yield Cause(
            "group" if each.group else "colocation with stopped",
            f"{r.id} {link}, which does not run",
            (each.id,),
            "",
            () if each.group else (changes.delete_constraint(each.id),),
            why_idle(s, each.other, (*r.trail, r.id)),
        )


def with_elsewhere(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """It must go with something that runs on other nodes."""
    for each in together(s.facts):
        if each.rsc not in s.facts.names(r.id) or each.score < INFINITY or each.other in r.names:
            continue
        where = _where(s, each.other)
        if where and node not in where:
            link = (
                f"follows {each.other} in the group {each.id}"
                if each.group
                else f"must be with {each.other} ({each.id})"
            )
            other = s.facts.chain(each.other)
            moved = other[-1].get("id", each.other) if other else each.other
            yield Cause(
                "group elsewhere" if each.group else "colocation elsewhere",
                f"{r.id} {link}, which runs on {', '.join(where)} and not on {node}",
                (each.id,),
                node,
                (
                    changes.move(moved, node),
                    *(() if each.group else (changes.delete_constraint(each.id),)),
                ),
            )


def apart(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """It must not be where something else is."""
    for each in together(s.facts):
        if each.score > -INFINITY:
            continue
        names = s.facts.names(r.id)
        other = each.other if each.rsc in names else each.rsc if each.other in names else ""
        if other and node in _where(s, other):
            yield Cause(
                "anti-colocation",
                f"{each.rsc} must not be where {each.other} is ({each.id}), and {other} is on {node}",
                (each.id,),
                node,
                (changes.delete_constraint(each.id),),
            )


def after_idle(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """A mandatory order has it start after something that does not run."""
    for edge in starts(s.root).before(r.id):
        if not edge.mandatory or _runs(s, edge.first):
            continue
        grouped = s.facts.resources.get(edge.id) is not None
        if grouped:
            # with_idle says so already.
            continue
        yield Cause(
            "order after stopped",
            f"{edge.id} has {r.id} start after {edge.first}, which does not run",
            (edge.id,),
            "",
            (changes.delete_constraint(edge.id),),
            why_idle(s, edge.first, (*r.trail, r.id)),
        )


def why_idle(s: Situation, id: str, trail: tuple[str, ...]) -> tuple[Cause, ...]:
    """The causes for which the resource *id* runs nowhere; *trail* are those that led to it."""
    from quorate.cib.why.causes.registry import resource_causes

    members = [each for each in s.facts.primitives(id) if not s.where(each)]
    if not members or members[0] in trail or len(trail) >= _DEEP:
        return ()
    return resource_causes(s, Resource(id, members[0], s.facts.chain(members[0]), trail), "")


def _runs(s: Situation, id: str) -> bool:
    return bool(s.where(id)) or bool(_where(s, id))


def _where(s: Situation, id: str) -> tuple[str, ...]:
    """Where the resource *id* will be: what is planned counts."""
    wanted = s.facts.primitives(id) or (id,)
    return tuple(sorted({each.node for each in s.then.active if each.resource in wanted}))
