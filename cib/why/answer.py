"""Combine causes and proposals into the answer of ``quorate cib why``."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from quorate.cib.document import Document
from quorate.cib.query.constraints import referenced_resources
from quorate.cib.query.resources import PROMOTED_ROLES
from quorate.cib.scheduler.result import Simulation
from quorate.cib.secret import Redactor
from quorate.cib.why import changes
from quorate.cib.why.cause import Cause, Dependency, flatten
from quorate.cib.why.causes import cluster, relations
from quorate.cib.why.causes.placement import placement_causes, relocation_changes
from quorate.cib.why.propose import Goal, Proposal, proposals
from quorate.cib.why.situation import (
    Resource,
    Situation,
    available_instances,
    find_node,
    find_resource,
    reachable_nodes,
    read_situation,
)
from quorate.cib.why.trace import trace

RUNNING, NOT_ON_NODE, NOT_RUNNING = "running", "not on node", "not running"
NOT_PROMOTED = "not promoted"
_MAX_EXPLAINED_NODES = 5
"""The maximum number of nodes for which a missing clone instance is explained."""


@dataclass(frozen=True)
class Answer:
    """The explanation for one resource and node.

    Attributes:
        question: What is explained: :data:`RUNNING`, :data:`NOT_ON_NODE`, :data:`NOT_RUNNING` or :data:`NOT_PROMOTED`.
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

    @property
    def root_causes(self) -> tuple[Cause, ...]:
        """The causes at the ends of the dependency chains. Empty for a running resource."""
        return tuple(cause for cause in flatten(self.causes) if cause.is_root)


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
    if resource.bundle and node and node not in situation.hosts:
        node = situation.current.host(node) if node in situation.current.online else ""
    # Treat an instance that is about to be stopped as not running, so that the stop is explained.
    active = situation.where(resource.id)
    planned = reachable_nodes(situation.planned).intersection(situation.planned.where(resource.id))
    nodes = [each for each in active if each in planned]
    unpromoted = situation.cib.is_promotable(resource.id) and not situation.available_on(resource.id, "Promoted")
    if nodes and unpromoted and node in ("", *nodes):
        return (_answer(situation, resource, node, NOT_PROMOTED, propose),)
    if node:
        question = RUNNING if node in nodes else NOT_ON_NODE
        return (_answer(situation, resource, node, question, propose),)
    if not nodes:
        source = active[0] if active and planned else ""
        return (_answer(situation, resource, source, NOT_ON_NODE if source else NOT_RUNNING, propose),)
    found = [_answer(situation, resource, nodes[0], RUNNING, propose)]
    if resource.is_cloned:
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
        causes = trace(situation, Dependency(resource.id, node, promoted=question == NOT_PROMOTED))
        pending_start = tuple(cluster.planned(situation, resource, node))
        if pending_start:
            causes = (*pending_start, *relations.pending_orders(situation, resource), *causes)
        goal = _started_on(resource, node, promoted=question == NOT_PROMOTED)
        found = ()
        if propose and not pending_start:
            candidates = [change for cause in flatten(causes) for change in cause.changes]
            movable = bool(node) and not resource.is_cloned and resource.primitive is not None
            found = proposals(situation, candidates, changes.move(resource.owner, node) if movable else None, goal)
            if not causes:
                causes = _find_by_elimination(situation, resource, goal)
    return Answer(
        resource.requested,
        node,
        question,
        _describe_placement(situation, resource, node, question),
        (*causes, *cluster.stalled(situation, resource, node)),
        situation.scores(resource.id),
        found,
    )


def _find_by_elimination(situation: Situation, resource: Resource, goal: Goal) -> tuple[Cause, ...]:
    """Find the responsible constraints by deleting them in a simulation. Used when no finder yields a cause."""
    related = situation.cib.constraint_names(resource.id)
    for colocation in situation.colocations:
        if related & {colocation.dependent, colocation.primary}:
            related |= {colocation.dependent, colocation.primary}
    ids = [
        constraint.get("id", "")
        for tag in ("rsc_location", "rsc_colocation", "rsc_order")
        for constraint in situation.cib.configuration.iterfind(f"constraints/{tag}")
        if any(name in related for name, _ in referenced_resources(constraint))
    ]
    deletions = {changes.without_constraint(id): id for id in ids}
    found = proposals(situation, deletions, None, goal)
    text = "constraint {} prevents the placement (found by simulating its removal)"
    removed = [deletions[change] for proposal in found for change in proposal.changes]
    return tuple(Cause("constraint", text.format(id), (id,), is_root=True) for id in removed)


def _started_on(resource: Resource, node: str, *, promoted: bool) -> Goal:
    def goal(result: Simulation) -> bool:
        return any(
            each.resource == resource.id
            and node in ("", each.node)
            and _is_started(each.role)
            and (not promoted or each.role in PROMOTED_ROLES)
            for each in available_instances(result)
        )

    return goal


def _moved_off(resource: Resource, node: str) -> Goal:
    def goal(result: Simulation) -> bool:
        nodes = {each.node for each in result.active if each.resource == resource.id and _is_started(each.role)}
        return node not in nodes and bool(nodes)

    return goal


def _is_started(role: str) -> bool:
    return role.lower() not in ("stopped", "starting", "unknown", "")


def _describe_placement(situation: Situation, resource: Resource, node: str, question: str) -> str:
    name = resource.requested if resource.requested == resource.id else f"{resource.requested} ({resource.id})"
    active = [each for each in situation.active(resource.id) if each.resource == resource.id]
    reachable = reachable_nodes(situation.current)
    lost = ", ".join(each.node for each in active if each.node not in reachable)
    active = [each for each in active if each.node in reachable]
    instances = [f"{each.node} ({each.role}{', failed' if each.failed else ''})" for each in active]
    note = " (simulated steady state: the CIB has no status section)" if situation.synthetic else ""
    if situation.planned.stalls:
        note = f"; Pacemaker cannot complete the pending transition{note}"
    if lost:
        note = f"; its state on {lost} is unknown{note}"
    if question == NOT_PROMOTED:
        return f"{name} is running on {', '.join(instances)}, and the scheduler selects no instance for promotion{note}"
    destinations = [each for each in situation.planned.where(resource.id) if each not in situation.where(resource.id)]
    if active and question != RUNNING and node in ("", *(each.node for each in active)):
        action = f"move it to {', '.join(destinations)}" if destinations else "stop it"
        return f"{name} is running on {', '.join(instances)}, but the scheduler is about to {action}{note}"
    if question == NOT_RUNNING:
        return f"{name} is not running on any {'available ' if lost else ''}node{note}"
    if question == NOT_ON_NODE:
        return f"{name} is not running on {node}" + (f", but on {', '.join(instances)}" if instances else "") + note
    return f"{name} is running on {', '.join(instances)}{note}"
