"""Combine causes and proposals into the answer of ``quorate cib why``."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from quorate.cib.document import Document
from quorate.cib.query.constraints import referenced_resources
from quorate.cib.query.placement import all_colocations
from quorate.cib.scheduler.result import Simulation
from quorate.cib.secret import Redactor
from quorate.cib.why import changes
from quorate.cib.why.cause import Cause
from quorate.cib.why.causes import cluster
from quorate.cib.why.causes.placement import placement_causes, relocation_changes
from quorate.cib.why.causes.registry import resource_causes
from quorate.cib.why.propose import Goal, Proposal, proposals
from quorate.cib.why.situation import Resource, Situation, find_node, find_resource, read_situation

RUNNING, NOT_ON_NODE, NOT_RUNNING = "running", "not on node", "not running"
_MAX_EXPLAINED_NODES = 5
"""The maximum number of nodes for which a missing clone instance is explained."""


@dataclass(frozen=True)
class Answer:
    """The explanation for one resource and node.

    Attributes:
        question: What is explained: :data:`RUNNING`, :data:`NOT_ON_NODE` or :data:`NOT_RUNNING`.
        state: A sentence that describes the current placement.
        causes: The most decisive first.
        scores: The scheduler's allocation score per node.
        proposals: Changes that altered the placement in a simulation.
    """

    resource: str
    node: str
    question: str
    state: str
    causes: tuple[Cause, ...]
    scores: Mapping[str, int]
    proposals: tuple[Proposal, ...]


def why(
    document: Document, resource: str, node: str = "", *, at: str | None = None, propose: bool = True
) -> tuple[Answer, ...]:
    """Explain why *resource* is or is not running on *node*, or anywhere if no node is given.

    A clone gets additional answers for nodes without an instance. *at* is the time (ISO 8601) for rules and failure
    expiry. Secrets are redacted. Raises Problem for an unknown resource or node.
    """
    return Redactor([document.root]).redact(_answers(read_situation(document, at), resource, node, propose))


def _answers(situation: Situation, requested: str, node: str, propose: bool) -> tuple[Answer, ...]:
    if node:
        node = find_node(situation, node)
    resource = find_resource(situation, requested, node)
    # Treat an instance that is about to be stopped as not running, so that the stop is explained.
    active, planned = situation.where(resource.id), situation.planned.where(resource.id)
    nodes = [each for each in active if each in planned]
    if node:
        question = RUNNING if node in nodes else NOT_ON_NODE
        return (_answer(situation, resource, node, question, propose),)
    if not nodes:
        source = active[0] if active and planned else ""
        return (_answer(situation, resource, source, NOT_ON_NODE if source else NOT_RUNNING, propose),)
    found = [_answer(situation, resource, nodes[0], RUNNING, propose)]
    if resource.clone is not None:
        missing = [each.name for each in situation.current.nodes if each.kind == "member" and each.name not in nodes]
        found += [_answer(situation, resource, name, NOT_ON_NODE, propose) for name in missing[:_MAX_EXPLAINED_NODES]]
    return tuple(found)


def _answer(situation: Situation, resource: Resource, node: str, question: str, propose: bool) -> Answer:
    if question == RUNNING:
        causes = placement_causes(situation, resource, node)
        found = (
            proposals(situation, relocation_changes(situation, resource, node), None, _moved_off(resource, node))
            if propose
            else ()
        )
    else:
        causes = resource_causes(situation, resource, node)
        pending_start = tuple(cluster.planned(situation, resource, node))
        causes = (*pending_start, *causes)
        goal = _started_on(resource, node)
        found = ()
        if propose and not pending_start:
            candidates = [change for cause in causes for change in cause.all_changes()]
            movable = bool(node) and resource.clone is None and resource.primitive is not None
            found = proposals(situation, candidates, changes.move(resource.owner, node) if movable else None, goal)
            if not causes:
                causes, found = _find_by_elimination(situation, resource, goal)
    return Answer(
        resource.requested,
        node,
        question,
        _describe_placement(situation, resource, node, question),
        causes,
        situation.scores(resource.id),
        found,
    )


def _find_by_elimination(
    situation: Situation, resource: Resource, goal: Goal
) -> tuple[tuple[Cause, ...], tuple[Proposal, ...]]:
    """Find the responsible constraints by deleting them in a simulation. Used when no finder yields a cause."""
    related = situation.cib.constraint_names(resource.id)
    for colocation in all_colocations(situation.cib):
        if related & {colocation.dependent, colocation.primary}:
            related |= {colocation.dependent, colocation.primary}
    ids = [
        constraint.get("id", "")
        for tag in ("rsc_location", "rsc_colocation", "rsc_order")
        for constraint in situation.cib.configuration.iterfind(f"constraints/{tag}")
        if any(name in related for name, _ in referenced_resources(constraint))
    ]
    deletions = {changes.delete_constraint(id): id for id in ids}
    found = proposals(situation, deletions, None, goal)
    text = "constraint {} prevents the placement (found by simulating its removal)"
    removed = [deletions[change] for proposal in found for change in proposal.changes]
    return tuple(Cause("constraint", text.format(id), (id,)) for id in removed), found


def _started_on(resource: Resource, node: str) -> Goal:
    def goal(result: Simulation) -> bool:
        return any(
            each.resource == resource.id and node in ("", each.node) and _is_started(each.role)
            for each in result.active
        )

    return goal


def _moved_off(resource: Resource, node: str) -> Goal:
    def goal(result: Simulation) -> bool:
        nodes = {each.node for each in result.active if each.resource == resource.id and _is_started(each.role)}
        return node not in nodes and (bool(nodes) or resource.clone is not None)

    return goal


def _is_started(role: str) -> bool:
    return role.lower() not in ("stopped", "starting", "unknown", "")


def _describe_placement(situation: Situation, resource: Resource, node: str, question: str) -> str:
    name = resource.requested if resource.requested == resource.id else f"{resource.requested} ({resource.id})"
    active = [each for each in situation.active(resource.id) if each.resource == resource.id]
    instances = [f"{each.node} ({each.role}{', failed' if each.failed else ''})" for each in active]
    note = " (simulated steady state: the CIB has no status section)" if situation.synthetic else ""
    destinations = [each for each in situation.planned.where(resource.id) if each not in situation.where(resource.id)]
    if active and question != RUNNING and node in ("", *(each.node for each in active)):
        action = f"move it to {', '.join(destinations)}" if destinations else "stop it"
        return f"{name} is running on {', '.join(instances)}, but the scheduler is about to {action}{note}"
    if question == NOT_RUNNING:
        return f"{name} is not running on any node{note}"
    if question == NOT_ON_NODE:
        return f"{name} is not running on {node}" + (f", but on {', '.join(instances)}" if instances else "") + note
    return f"{name} is running on {', '.join(instances)}{note}"
