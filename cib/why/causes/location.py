"""Causes that result from location constraints and allocation scores."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.cib.query.constraints import CLI_PREFIXES, DRBD_FENCE_PREFIX
from quorate.cib.query.placement import Colocation, Preference, locations_of
from quorate.cib.query.values import INFINITY, format_score
from quorate.cib.scheduler.agent_attributes import agent_attributes
from quorate.cib.why import changes
from quorate.cib.why.cause import Cause, Change, Dependency
from quorate.cib.why.situation import Resource, Situation


def banned(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """A location constraint gives the node a score of -INFINITY."""
    for each in situation.preferences(resource.id, node, promoted=resource.promoting):
        if each.score > -INFINITY:
            continue
        tested, attributes = _tested_attributes(situation, each), situation.cib.node_attributes(node)
        values = [f"{name}={attributes[name].value}" if name in attributes else f"{name} is not set" for name in tested]
        detail = (f" through rule {each.rule}" if each.rule else "") + (f" ({', '.join(values)})" if values else "")
        if each.id.startswith(DRBD_FENCE_PREFIX):
            detail += "; DRBD set it because the data on this node may be outdated"
        stopped_agents = (
            Dependency(attribute.resource, node)
            for attribute in agent_attributes(situation.cib)
            if attribute.name in tested and node not in situation.available_on(attribute.resource)
        )
        yield Cause(
            "ban" if each.id.startswith(CLI_PREFIXES) else "location rule" if each.rule else "location",
            f"{resource.subject} is banned from {node}: {each.id} assigns -INFINITY{detail}",
            (each.id, each.rule) if each.rule else (each.id,),
            node,
            changes.clear(situation.cib, each.id),
            dependency=next(stopped_agents, None),
        )


def _tested_attributes(situation: Situation, preference: Preference) -> list[str]:
    """Return the node attributes that the preference's rule tests, except the built-in ones."""
    if not preference.rule:
        return []
    names = situation.cib.configuration.xpath("constraints//rule[@id=$id]//expression/@attribute", id=preference.rule)
    return sorted({str(name) for name in names} - {"#uname", "#id", "#kind"})


def not_opted_in(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """In an opt-in cluster, no location constraint enables the node."""
    found = situation.cib.properties.get("symmetric-cluster")
    if found is None or found.is_true:
        return
    if not any(True for _ in situation.preferences(resource.id, node)):
        yield Cause(
            "symmetric-cluster",
            f"symmetric-cluster=false ({found.id}), and no location constraint lets {resource.id} run on {node}",
            (found.id,),
            node,
            (changes.allow(resource.owner, node),),
        )


def exclusive_discovery(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """resource-discovery=exclusive restricts the resource to other nodes."""
    exclusive = [each for each in locations_of(situation.cib, resource.id) if each.discovery == "exclusive"]
    if exclusive and not any(each.discovery == "exclusive" for each in situation.preferences(resource.id, node)):
        ids = [each.id for each in exclusive]
        yield Cause(
            "resource-discovery",
            f"resource-discovery=exclusive ({', '.join(ids)}) restricts {resource.id} to nodes other than {node}",
            tuple(ids),
            node,
        )


def outscored(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The node is allowed, but the scheduler prefers another one."""
    scores = situation.scores(resource.id)
    nodes = [each for each in situation.planned.where(resource.id) if each != node]
    if resource.is_cloned or not nodes or node not in scores or scores[node] <= -INFINITY:
        return
    best = nodes[0]
    if best not in scores or node in situation.planned.where(resource.id):
        return
    node_parts, best_parts = _score_parts(situation, resource, node), _score_parts(situation, resource, best)
    if scores[best] > scores[node]:
        text = f"{best} has a higher score ({format_score(scores[best])}) than {node} ({format_score(scores[node])})"
    else:
        text = f"{best} and {node} have the same score ({format_score(scores[node])}), and {best} was chosen"
    details = [f"{name}: {', '.join(found)}" for name, found in ((best, best_parts), (node, node_parts)) if found]
    elements = [each.id for name in (best, node) for each in situation.preferences(resource.id, name)]
    stickiness = situation.cib.meta(resource.id, "resource-stickiness")
    if stickiness and best in situation.where(resource.id):
        elements.append(stickiness.id)
    yield Cause(
        "lower score",
        f"for {resource.id}, {text}" + (f" ({'; '.join(details)})" if details else ""),
        tuple(dict.fromkeys(elements)) or (resource.id,),
        node,
        (
            *(
                change
                for each in situation.preferences(resource.id, best)
                if each.score > 0
                for change in changes.clear(situation.cib, each.id)
            ),
            *without_stickiness(situation, resource, best),
            changes.move(resource.owner, node),
        ),
    )


def unmet_colocations(situation: Situation, resource: Resource, node: str) -> Iterator[tuple[Colocation, str]]:
    """Yield each advisory colocation that *resource* does not meet on *node*, with a node on which it would."""
    names, scores = situation.cib.constraint_names(resource.id), situation.scores(resource.id)
    for each in () if resource.is_cloned else situation.colocations:
        if each.dependent in names and 0 < abs(each.score) < INFINITY and each.attribute == "#uname":
            near = situation.available_on(each.primary, each.primary_role)
            wanted = [host for host in scores if (host in near) == (each.score > 0) and scores[host] > -INFINITY]
            if wanted and node not in wanted:
                yield each, max(wanted, key=scores.__getitem__)


def without_stickiness(situation: Situation, resource: Resource, node: str) -> tuple[Change, ...]:
    """Return the change that lets *resource* leave *node* to follow a colocation, now and after later failovers."""
    if situation.stickiness(resource.id)[0] <= 0 or not any(unmet_colocations(situation, resource, node)):
        return ()
    text = f"set resource-stickiness=0 on {resource.owner}, so that its colocation decides"
    return (changes.set_meta(resource.owner, "resource-stickiness", "0", text),)


def _score_parts(situation: Situation, resource: Resource, node: str) -> list[str]:
    """Describe how constraints and stickiness contribute to the score of *node*."""
    found = [f"{each.id} {format_score(each.score)}" for each in situation.preferences(resource.id, node) if each.score]
    stickiness, description = situation.stickiness(resource.id)
    if node in situation.where(resource.id) and stickiness:
        found.append(description)
    names = situation.cib.constraint_names(resource.id)
    for each in situation.colocations:
        there = each.dependent in names and node in situation.available_on(each.primary, each.primary_role)
        if there and each.score and not each.group:
            found.append(f"{each.id} {format_score(each.score)}")
    return found
