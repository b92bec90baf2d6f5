"""Explain why a resource is running on its current node."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.cib.query.values import INFINITY, format_score
from quorate.cib.why import changes
from quorate.cib.why.cause import Cause, Change
from quorate.cib.why.causes.clone_limits import clone_node_limit, multiply_active
from quorate.cib.why.causes.cluster import no_quorum
from quorate.cib.why.causes.failures import blocked
from quorate.cib.why.causes.location import unmet_colocations, without_stickiness
from quorate.cib.why.causes.registry import node_causes
from quorate.cib.why.situation import Resource, Situation


def placement_causes(situation: Situation, resource: Resource, node: str) -> tuple[Cause, ...]:
    """Return the causes, at least one, that keep *resource* on *node*."""
    found = [
        *no_quorum(situation, resource, node),
        *multiply_active(situation, resource, node),
        *blocked(situation, resource, node),
        *_banned_but_active(situation, resource, node),
        *_unmanaged(situation, resource, node),
        *_colocated(situation, resource, node),
        *_outweighed(situation, resource, node),
        *_preferred(situation, resource, node),
        *_only_eligible_node(situation, resource, node),
    ]
    found += [*_sticky(situation, resource, node), *clone_node_limit(situation, resource, "")]
    if not found:
        found += _default_placement(situation, resource, node)
    return tuple(found)


def relocation_changes(situation: Situation, resource: Resource, node: str) -> tuple[Change, ...]:
    """Return candidate changes that move *resource* off *node*, least invasive first."""
    if resource.is_cloned:
        return ()
    preferences = [each for each in situation.preferences(resource.id, node) if each.score > 0]
    found = [change for each in preferences for change in changes.clear(situation.cib, each.id)]
    if any(unmet_colocations(situation, resource, node)):
        # A move or ban would keep the resource from following its colocation after the next failover.
        return (*found, *without_stickiness(situation, resource, node))
    scores = situation.scores(resource.id)
    others = sorted(
        (name for name in situation.current.online if name != node and scores.get(name, -INFINITY) > -INFINITY),
        key=lambda name: (-scores[name], name),
    )
    found += [changes.move(resource.owner, other) for other in others[:1]]
    return (*found, changes.ban(resource.owner, node))


def _unmanaged(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The instance is unmanaged, so scores have no effect."""
    for each in situation.active(resource.id):
        if each.node == node and each.resource == resource.id and not each.managed:
            yield Cause("unmanaged", f"{resource.id} is unmanaged, so it stays on {node}", (resource.id,), node)
            return


def _banned_but_active(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The resource is banned from the node, but the scheduler does not stop it."""
    score = situation.scores(resource.id).get(node, 0)
    if not resource.is_cloned and score <= -INFINITY:
        text = f"{resource.id} has a score of -INFINITY on {node}, but the scheduler does not stop it"
        yield Cause(
            "banned but active", text, (resource.id,), node, underlying=tuple(node_causes(situation, resource, node))
        )


def _colocated(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    names = situation.cib.constraint_names(resource.id)
    for each in situation.colocations:
        if (
            each.dependent in names
            and each.primary not in resource.lineage
            and each.score > 0
            and node in situation.available_on(each.primary, each.primary_role)
        ):
            if each.group:
                yield Cause(
                    "group", f"{resource.id} follows {each.primary} in group {each.id}, which is on {node}", (each.id,)
                )
            else:
                strength = "must run" if each.score >= INFINITY else f"prefers (score {each.score}) to run"
                text = f"{resource.id} {strength} with {each.primary} ({each.id}), which is on {node}"
                yield Cause("colocation", text, (each.id,), node)


def _outweighed(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """An advisory colocation or a location preference favours another node, but the current one scores no less."""
    scores, (stickiness, description) = situation.scores(resource.id), situation.stickiness(resource.id)
    wishes = [
        (
            each.id,
            other,
            f"to run {'with' if each.score > 0 else 'apart from'} {each.primary}"
            f"{f':{each.primary_role}' if each.primary_role else ''} ({each.id}, score {each.score}), on {other}",
        )
        for each, other in unmet_colocations(situation, resource, node)
    ]
    own = sum(each.score for each in situation.preferences(resource.id, node))
    wishes += [
        (each.id, other, f"{other} ({each.id}, score {format_score(each.score)})")
        for other in (() if resource.is_cloned else scores)
        for each in situation.preferences(resource.id, other)
        if other != node and each.score > max(own, 0) and scores[other] > -INFINITY
    ]
    for constraint, other, wish in wishes:
        if (score := scores.get(node, -INFINITY)) >= scores[other]:
            winner = description if stickiness > 0 and score - stickiness < scores[other] else "its other constraints"
            totals = f"{node} scores {format_score(score)}, and {other} {format_score(scores[other])}"
            text = f"{resource.owner} prefers {wish}, but that loses to {winner}: {totals}"
            yield Cause("outweighed", text, (constraint,), node)


def _preferred(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    for each in situation.preferences(resource.id, node):
        if each.score > 0:
            score = format_score(each.score)
            via = f" through rule {each.rule}" if each.rule else ""
            yield Cause("preference", f"{each.id} prefers {node} with score {score}{via}", (each.id,), node)


def _only_eligible_node(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """All other nodes are excluded."""
    others = [each.name for each in situation.current.nodes if each.name != node and each.kind == "member"]
    if resource.is_cloned or not others:
        return
    causes = {
        other: [cause for cause in node_causes(situation, resource, other) if cause.kind != "lower score"]
        for other in others
    }
    if all(causes.values()):
        underlying = tuple(cause for each in causes.values() for cause in each)
        yield Cause(
            "only node", f"no other node can run {resource.id} now", (resource.id,), node, underlying=underlying
        )


def _sticky(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    found = situation.cib.meta(resource.id, "resource-stickiness")
    allowed = situation.scores(resource.id).get(node, 0) > -INFINITY
    if not resource.is_cloned and allowed and found and found.value not in ("0", ""):
        yield Cause(
            "stickiness", f"resource-stickiness={found.value} ({found.id}) favours the current node", (found.id,), node
        )


def _default_placement(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    if resource.is_cloned:
        clone = resource.owner
        yield Cause("clone", f"{clone} runs an instance on every eligible node, including {node}", (clone,), node)
        return
    scores = {
        name: score for name, score in situation.scores(resource.id).items() if name != node and score > -INFINITY
    }
    own_score = situation.scores(resource.id).get(node, 0)
    if scores:
        yield Cause(
            "balance",
            f"no constraint prefers a node, and the scheduler chose {node} (score {own_score}); other scores: "
            + ", ".join(f"{name} {score}" for name, score in sorted(scores.items())),
            (resource.id,),
            node,
        )
    else:
        yield Cause("only node", f"no other node is available to run {resource.id}", (resource.id,), node)
