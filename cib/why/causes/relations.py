"""Causes that result from colocation or ordering with other resources."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.cib.query.placement import Colocation, all_colocations, start_prerequisites
from quorate.cib.query.values import INFINITY
from quorate.cib.why import changes
from quorate.cib.why.cause import Cause
from quorate.cib.why.situation import Resource, Situation


def colocated_with_stopped(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The resource must run with one that is stopped."""
    for each in _mandatory_colocations(situation, resource):
        if not _is_running_or_starting(situation, each.primary):
            yield Cause(
                "group" if each.group else "colocation with stopped",
                f"{resource.id} {_describe(each)}, which is not running",
                (each.id,),
                changes=() if each.group else (changes.delete_constraint(each.id),),
                dependency=each.primary,
            )


def colocated_elsewhere(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The resource must run with one that is placed on other nodes."""
    for each in _mandatory_colocations(situation, resource):
        nodes = _planned_nodes(situation, each.primary)
        if nodes and node not in nodes:
            yield Cause(
                "group elsewhere" if each.group else "colocation elsewhere",
                f"{resource.id} {_describe(each)}, which runs on {', '.join(nodes)} and not on {node}",
                (each.id,),
                node,
                (
                    changes.move(situation.cib.top_level_id(each.primary), node),
                    *(() if each.group else (changes.delete_constraint(each.id),)),
                ),
            )


def anti_colocated(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The resource must not run with one that is placed on the node."""
    for each in all_colocations(situation.cib):
        if each.score > -INFINITY:
            continue
        names = situation.cib.constraint_names(resource.id)
        other = each.primary if each.dependent in names else each.dependent if each.primary in names else ""
        if other and node in _planned_nodes(situation, other):
            yield Cause(
                "anti-colocation",
                f"{each.dependent} must not run with {each.primary} ({each.id}), and {other} is on {node}",
                (each.id,),
                node,
                (changes.delete_constraint(each.id),),
            )


def ordered_after_stopped(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """A mandatory order makes the resource wait for one that is stopped."""
    for first, constraint in start_prerequisites(situation.cib, resource.id).items():
        if not _is_running_or_starting(situation, first):
            yield Cause(
                "order after stopped",
                f"{resource.id} must start after {first} ({constraint}), which is not running",
                (constraint,),
                changes=(changes.delete_constraint(constraint),),
                dependency=first,
            )


def _mandatory_colocations(situation: Situation, resource: Resource) -> Iterator[Colocation]:
    names = situation.cib.constraint_names(resource.id)
    for each in all_colocations(situation.cib):
        if each.dependent in names and each.score >= INFINITY and each.primary not in resource.lineage:
            yield each


def _describe(colocation: Colocation) -> str:
    if colocation.group:
        return f"follows {colocation.primary} (group {colocation.id})"
    return f"must run with {colocation.primary} ({colocation.id})"


def _is_running_or_starting(situation: Situation, id: str) -> bool:
    return bool(situation.where(id)) or bool(_planned_nodes(situation, id))


def _planned_nodes(situation: Situation, id: str) -> tuple[str, ...]:
    """Return the nodes on which the resource *id* is active after the pending transition."""
    primitives = situation.cib.primitive_ids(id) or (id,)
    return tuple(sorted({each.node for each in situation.planned.active if each.resource in primitives}))
