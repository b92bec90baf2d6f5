"""The answer to: why does RESOURCE run here, why not there, why does it not run?"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from quorate.cib.document import Document
from quorate.cib.scheduler.result import Simulation
from quorate.cib.secret import Redactor
from quorate.cib.why import changes
from quorate.cib.why.cause import Cause
from quorate.cib.why.causes import cluster
from quorate.cib.why.causes.placement import reasons, ways_out
from quorate.cib.why.causes.registry import resource_causes
from quorate.cib.why.constraints import constraints, together
from quorate.cib.why.propose import Proposal, Wanted, proposals
from quorate.cib.why.situation import Resource, Situation, find_node, find_resource, situation

HERE, NOT_THERE, NOT_RUNNING = "here", "not there", "not running"
_LOOKED_AT = 5
"""Nodes without an instance of a clone that are explained one by one."""


@dataclass(frozen=True)
class Answer:
    """*question* is :data:`HERE`, :data:`NOT_THERE` or :data:`NOT_RUNNING`; *state* says in a sentence what is so.

    *causes* stand in the order in which they decide. *scores* are the scheduler's, per node. *proposals* are changes
    that would alter it, each seen to do so in a simulation.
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
    """Why *resource* (any kind, by its id) runs or not on *node*, or at all: one answer, and one per node without an
    instance of a clone.

    *at* is the moment for rules and expiry (ISO 8601). Raises :class:`Problem` for names that do not exist.
    """
    return Redactor([document.root]).redact(_answers(situation(document, at), resource, node, propose))


def _answers(s: Situation, resource: str, node: str, propose: bool) -> tuple[Answer, ...]:
    if node:
        node = find_node(s, node)
    r = find_resource(s, resource, node)
    # What is about to be taken away is no longer there: why it goes is what is asked.
    active, stays = s.where(r.id), s.then.where(r.id)
    where = [each for each in active if each in stays]
    if node:
        question = HERE if node in where else NOT_THERE
        return (_answer(s, r, node, question, propose),)
    if not where:
        goes = active[0] if active and stays else ""
        return (_answer(s, r, goes, NOT_THERE if goes else NOT_RUNNING, propose),)
    found = [_answer(s, r, where[0], HERE, propose)]
    if r.clone is not None:
        missing = [each.name for each in s.now.nodes if each.kind == "member" and each.name not in where]
        found += [_answer(s, r, name, NOT_THERE, propose) for name in missing[:_LOOKED_AT]]
    return tuple(found)


def _answer(s: Situation, r: Resource, node: str, question: str, propose: bool) -> Answer:
    if question == HERE:
        causes = reasons(s, r, node)
        found = proposals(s, ways_out(s, r, node), None, _gone(r, node)) if propose else ()
    else:
        causes = resource_causes(s, r, node)
        coming = tuple(cluster.planned(s, r, node))
        causes = (*coming, *causes)
        wanted = _there(r, node)
        found = ()
        if propose and not coming:
            candidates = [change for cause in causes for change in cause.all_changes()]
            movable = bool(node) and r.clone is None and bool(r.chain)
            found = proposals(s, candidates, changes.move(r.owner, node) if movable else None, wanted)
            if not causes:
                causes, found = _by_leaving_out(s, r, wanted)
    return Answer(r.asked, node, question, _state(s, r, node, question), causes, s.scores(r.id), found)


def _by_leaving_out(s: Situation, r: Resource, wanted: Wanted) -> tuple[tuple[Cause, ...], tuple[Proposal, ...]]:
    """What no cause explains: the constraints around *r* without which it would be different."""
    related = {*s.facts.names(r.id)}
    for each in together(s.facts):
        related |= {each.rsc, each.other} if related & {each.rsc, each.other} else set()
    ids = [
        each.get("id", "")
        for tag in ("rsc_location", "rsc_colocation", "rsc_order")
        for each in constraints(s.facts, tag)
        if related & {*each.attrib.values(), *(ref.get("id", "") for ref in each.iter("resource_ref"))}
    ]
    found = proposals(s, [changes.delete_constraint(id) for id in ids], None, wanted)
    text = "without {} it would be otherwise: found by leaving it out of a simulation"
    removed = [change.crm.rpartition(" ")[2] for proposal in found for change in proposal.changes]
    return tuple(Cause("constraint", text.format(id), (id,)) for id in removed), found


def _there(r: Resource, node: str) -> Wanted:
    def wanted(done: Simulation) -> bool:
        return any(each.resource == r.id and node in ("", each.node) and _up(each.role) for each in done.active)

    return wanted


def _gone(r: Resource, node: str) -> Wanted:
    def wanted(done: Simulation) -> bool:
        there = {each.node for each in done.active if each.resource == r.id and _up(each.role)}
        return node not in there and (bool(there) or r.clone is not None)

    return wanted


def _up(role: str) -> bool:
    return role.lower() not in ("stopped", "starting", "unknown", "")


def _state(s: Situation, r: Resource, node: str, question: str) -> str:
    name = r.asked if r.asked == r.id else f"{r.asked} ({r.id})"
    active = [each for each in s.active(r.id) if each.resource == r.id]
    places = [f"{each.node} ({each.role}{', failed' if each.failed else ''})" for each in active]
    made = "; the CIB has no status, so this is its configuration at rest" if s.made_up else ""
    leaving = [each for each in s.then.where(r.id) if each not in s.where(r.id)]
    if active and question != HERE and node in ("", *(each.node for each in active)):
        to = f" to {', '.join(leaving)}" if leaving else ""
        return f"{name} is on {', '.join(places)}, and the scheduler is about to take it away{to}{made}"
    if question == NOT_RUNNING:
        return f"{name} does not run anywhere{made}"
    if question == NOT_THERE:
        return f"{name} does not run on {node}" + (f", but on {', '.join(places)}" if places else "") + made
    return f"{name} runs on {', '.join(places)}{made}"
