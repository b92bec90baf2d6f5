"""Causes that are location constraints: bans, rules, preferences, who may run where at all."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.cib.query.values import INFINITY, format_score
from quorate.cib.why import changes
from quorate.cib.why.cause import Cause, Change
from quorate.cib.why.constraints import Preference, locations, preferences, together
from quorate.cib.why.situation import Resource, Situation


def banned(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """A constraint forbids the node."""
    for each in preferences(s.facts, r.id, node):
        if each.score > -INFINITY:
            continue
        left = each.id.startswith("cli-ban-")
        by = f"its rule {each.rule} holds there" if each.rule else "it names the node"
        kind = "ban" if left else "location rule" if each.rule else "location"
        what = "is banned from" if left else "must never run on"
        yield Cause(
            kind,
            f"{r.id} {what} {node}: {each.id} gives -INFINITY, {by}",
            (each.id, each.rule) if each.rule else (each.id,),
            node,
            (_away(each, r, node),),
        )


def _away(each: Preference, r: Resource, node: str) -> Change:
    if each.id.startswith(("cli-ban-", "cli-prefer-")):
        return changes.clear(each.id, r.owner, node)
    return changes.delete_constraint(each.id)


def opted_out(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """In an asymmetric cluster a resource runs only where a constraint lets it."""
    found = s.facts.option("symmetric-cluster")
    if found is None or found.true:
        return
    if not any(True for _ in preferences(s.facts, r.id, node)):
        yield Cause(
            "symmetric-cluster",
            f"symmetric-cluster=false ({found.id}), and no location constraint lets {r.id} run on {node}",
            (found.id,),
            node,
            (changes.allow(r.owner, node),),
        )


def undiscovered(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """Exclusive discovery names other nodes only."""
    exclusive = [each for each in locations(s.facts, r.id) if each.get("resource-discovery") == "exclusive"]
    if exclusive and not any(each.discovery == "exclusive" for each in preferences(s.facts, r.id, node)):
        ids = [each.get("id", "") for each in exclusive]
        yield Cause(
            "resource-discovery",
            f"{', '.join(ids)} {'has' if len(ids) == 1 else 'have'} resource-discovery=exclusive and "
            f"{'does' if len(ids) == 1 else 'do'} not name {node}: {r.id} is looked for and run elsewhere only",
            tuple(ids),
            node,
            tuple(changes.delete_constraint(id) for id in ids),
        )


def outscored(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """It may run there, and another node has the higher score."""
    scores = s.scores(r.id)
    where = [each for each in s.then.where(r.id) if each != node]
    if r.clone is not None or not where or node not in scores or scores[node] <= -INFINITY:
        return
    best = where[0]
    if best not in scores or node in s.then.where(r.id):
        return
    here, there = _points(s, r, node), _points(s, r, best)
    if scores[best] > scores[node]:
        text = (
            f"{best} has the higher score, {format_score(scores[best])} against {format_score(scores[node])} of {node}"
        )
    else:
        text = f"{best} and {node} have the same score ({format_score(scores[node])}), and {best} was chosen"
    details = [f"{name}: {', '.join(found)}" for name, found in ((best, there), (node, here)) if found]
    elements = [each.id for name in (best, node) for each in preferences(s.facts, r.id, name)]
    stuck = s.facts.meta(r.id, "resource-stickiness")
    if stuck and best in s.where(r.id):
        elements.append(stuck.id)
    yield Cause(
        "lower score",
        text + (f" ({'; '.join(details)})" if details else ""),
        tuple(dict.fromkeys(elements)) or (r.id,),
        node,
        (
            *(_away(each, r, best) for each in preferences(s.facts, r.id, best) if each.score > 0),
            changes.move(r.owner, node),
        ),
    )


def _points(s: Situation, r: Resource, node: str) -> list[str]:
    """What makes up the score of a node, as far as constraints and stickiness do."""
    found = [f"{each.id} {format_score(each.score)}" for each in preferences(s.facts, r.id, node) if each.score]
    stuck = s.facts.meta(r.id, "resource-stickiness")
    if node in s.where(r.id) and stuck and stuck.value != "0":
        found.append(f"stickiness {stuck.value} ({stuck.id})")
    names = set(s.facts.names(r.id))
    for each in together(s.facts):
        if each.rsc in names and node in s.where(each.other) and each.score and not each.group:
            found.append(f"{each.id} {format_score(each.score)}")
    return found
