"""Why a resource runs where it runs."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.cib.query.values import INFINITY, format_score
from quorate.cib.why import changes
from quorate.cib.why.cause import Cause, Change
from quorate.cib.why.causes.clone_limits import clone_node_limit, multiply_active
from quorate.cib.why.causes.failures import blocked
from quorate.cib.why.causes.registry import node_causes
from quorate.cib.why.constraints import preferences, together
from quorate.cib.why.situation import Resource, Situation


def reasons(s: Situation, r: Resource, node: str) -> tuple[Cause, ...]:
    """What keeps *r*, which is active on *node*, there: never empty."""
    found = [
        *multiply_active(s, r, node),
        *blocked(s, r, node),
        *_unwanted(s, r, node),
        *_hands_off(s, r, node),
        *_pulled(s, r, node),
        *_preferred(s, r, node),
        *_only(s, r, node),
    ]
    found += [*_stuck(s, r, node), *clone_node_limit(s, r, "")]
    if not found:
        found += _chosen(s, r, node)
    return tuple(found)


def ways_out(s: Situation, r: Resource, node: str) -> tuple[Change, ...]:
    """What would take *r* away from *node*, the smallest first."""
    found: list[Change] = []
    for each in preferences(s.facts, r.id, node):
        if each.score > 0:
            left = each.id.startswith("cli-prefer-")
            found.append(changes.clear(each.id, r.owner, "") if left else changes.delete_constraint(each.id))
    if r.clone is None:
        scores = s.scores(r.id)
        others = sorted(
            (name for name in s.now.online if name != node and scores.get(name, -INFINITY) > -INFINITY),
            key=lambda name: (-scores[name], name),
        )
        found += [changes.move(r.owner, other) for other in others[:1]]
    return (*found, changes.ban(r.owner, node))


def _hands_off(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """Pacemaker leaves it alone, whatever the scores say."""
    for each in s.active(r.id):
        if each.node == node and each.resource == r.id and not each.managed:
            yield Cause("unmanaged", f"Pacemaker does not manage {r.id} on {node}: it stays where it is", (r.id,), node)
            return


def _unwanted(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """Its score forbids it to be here, and yet it is not taken away."""
    points = s.scores(r.id).get(node, 0)
    if r.clone is None and points <= -INFINITY:
        text = f"{r.id} should not be on {node}, its score there is -INFINITY, and the scheduler leaves it"
        yield Cause("left", text, (r.id,), node, because=tuple(node_causes(s, r, node)))


def _pulled(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    names = s.facts.names(r.id)
    for each in together(s.facts):
        if each.rsc in names and each.other not in r.names and each.score > 0 and node in s.where(each.other):
            if each.group:
                yield Cause(
                    "group", f"{r.id} is in the group {each.id} after {each.other}, which is on {node}", (each.id,)
                )
            else:
                must = "must be" if each.score >= INFINITY else f"prefers (by {each.score}) to be"
                text = f"{r.id} {must} with {each.other} ({each.id}), which is on {node}"
                yield Cause("colocation", text, (each.id,), node)


def _preferred(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    for each in preferences(s.facts, r.id, node):
        if each.score > 0:
            points = format_score(each.score)
            by = f" by its rule {each.rule}" if each.rule else ""
            yield Cause("preference", f"{each.id} prefers {node} with {points}{by}", (each.id,), node)


def _only(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """Every other node is out of the question."""
    others = [each.name for each in s.now.nodes if each.name != node and each.kind == "member"]
    if r.clone is not None or not others:
        return
    causes = {other: [c for c in node_causes(s, r, other) if c.kind != "lower score"] for other in others}
    if all(causes.values()):
        because = tuple(cause for each in causes.values() for cause in each)
        yield Cause("only node", f"no other node can run {r.id} now", (r.id,), node, because=because)


def _stuck(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    found = s.facts.meta(r.id, "resource-stickiness")
    kept = s.scores(r.id).get(node, 0) > -INFINITY
    if r.clone is None and kept and found and found.value not in ("0", ""):
        yield Cause(
            "stickiness", f"it stays where it is: resource-stickiness={found.value} ({found.id})", (found.id,), node
        )


def _chosen(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    if r.clone is not None:
        clone = r.clone.get("id", "")
        yield Cause("clone", f"{clone} runs an instance on every node that can, and {node} can", (clone,), node)
        return
    scores = {name: points for name, points in s.scores(r.id).items() if name != node and points > -INFINITY}
    mine = s.scores(r.id).get(node, 0)
    if scores:
        yield Cause(
            "balance",
            f"no constraint prefers a node: {node} ({mine}) was chosen among the best, the others have "
            + ", ".join(f"{name} {points}" for name, points in sorted(scores.items())),
            (r.id,),
            node,
        )
    else:
        yield Cause("only node", f"no other node is there to run {r.id}", (r.id,), node)
