"""Causes that keep a running instance from being promoted."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.cib.query.resources import UNPROMOTED_ROLES, base_id
from quorate.cib.query.values import as_score
from quorate.cib.scheduler.agent_attributes import PROMOTION_PREFIX
from quorate.cib.why import changes
from quorate.cib.why.cause import Cause
from quorate.cib.why.situation import Resource, Situation


def promotion_disabled(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The configuration allows no promoted instance."""
    clone, owner = situation.cib.clone_of(resource.id), resource.owner
    if clone is None or not clone.promotable:
        yield Cause("not promotable", f"{owner} is not a promotable clone", (owner,))
    elif clone.promoted_max == 0:
        yield Cause("promoted-max", f"promoted-max=0 on {owner} allows no promoted instance", (owner,))
    setting = situation.cib.meta(resource.id, "target-role")
    if setting and setting.value.capitalize() in UNPROMOTED_ROLES:
        target = setting.owner if setting.owner in resource.lineage else owner
        yield Cause(
            "target-role",
            f"target-role={setting.value} on {setting.owner} ({setting.id}) prevents promotion",
            (setting.id,),
            changes=(changes.set_meta(target, "target-role", "Started", f"allow the promotion of {target}"),),
        )


def no_promotion_score(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The agent has not made the instance eligible. No change is proposed, as its data may be outdated."""
    if not situation.cib.is_promotable(resource.id):
        return
    if any(each.score > 0 for each in situation.preferences(resource.id, node, promoted=True)):
        return
    attribute = PROMOTION_PREFIX + resource.id
    pairs = [
        pair
        for holder in (node, *situation.guests_on(node))
        for name, pair in situation.cib.node_attributes(holder).items()
        if base_id(name) == attribute
    ]
    if all(as_score(pair.value) < 0 for pair in pairs):
        score = f"{attribute}={pairs[0].value}" if pairs else f"{attribute} is not set"
        yield Cause(
            "no promotion score",
            f"the agent has not made {resource.id} eligible for promotion on {node} ({score}); check its log",
            (pairs[0].id if pairs else resource.id,),
            node,
        )
