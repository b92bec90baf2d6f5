"""Causes related to the number of instances, and to bundles."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.cib.query.cluster import replicas
from quorate.cib.why import changes
from quorate.cib.why.cause import Cause, Change
from quorate.cib.why.situation import Resource, Situation


def multiply_active(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """A resource that is not cloned is active on several nodes."""
    if resource.clone or resource.bundle:
        return
    nodes = situation.where(resource.id)
    if len(nodes) > 1:
        setting = situation.cib.meta(resource.id, "multiple-active")
        policy = setting.value if setting else "stop_start"
        yield Cause(
            "multiply active",
            f"{resource.id} is multiply active, on {' and '.join(nodes)} (multiple-active={policy})",
            (setting.id if setting else resource.id,),
        )


def replica_limit(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """All replicas of the bundle run on other nodes."""
    bundle, nodes = resource.bundle, situation.available_on(resource.id)
    if bundle and node not in ("", *nodes) and len(nodes) >= (count := replicas(situation.cib.container_by_id[bundle])):
        yield Cause("replicas", f"{bundle} has reached replicas={count}, on {', '.join(nodes)}", (bundle,), node)


def clone_limit(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The clone has reached clone-max."""
    if resource.clone is None:
        return
    clone = resource.clone
    setting = situation.cib.meta(clone, "clone-max")
    if setting is None or not setting.value.isdecimal():
        return
    clone_max = int(setting.value)
    running = [each for each in situation.active(resource.id) if not each.orphaned]
    if node in {each.node for each in running}:
        return
    if clone_max == 0:
        message = f"clone-max=0 on {clone} ({setting.id}) allows no instances"
    elif (
        situation.available_on(resource.id) and max(len(running), len(situation.available_on(resource.id))) >= clone_max
    ):
        nodes = ", ".join(sorted({each.node for each in running}) or situation.planned.where(resource.id))
        message = f"{clone} has reached clone-max={clone_max} ({setting.id}), with instances on {nodes}"
    else:
        return
    yield Cause(
        "clone-max",
        message,
        (setting.id,),
        changes=(
            _raise_limit(
                clone, "clone-max", max(clone_max + 1, len(situation.current.online) if node else clone_max + 1)
            ),
        ),
    )


def _raise_limit(clone: str, name: str, value: int) -> Change:
    return changes.set_meta(clone, name, str(value), f"raise {name} of {clone} to {value}")


def clone_node_limit(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The online nodes cannot host clone-max instances because of clone-node-max."""
    if resource.clone is None:
        return
    clone = resource.clone
    clone_max, node_max = situation.cib.meta(clone, "clone-max"), situation.cib.meta(clone, "clone-node-max")
    if clone_max is None or not clone_max.value.isdecimal():
        return
    per_node = int(node_max.value) if node_max and node_max.value.isdecimal() else 1
    online = [each.name for each in situation.current.nodes if each.online]
    active = len([each for each in situation.active(resource.id) if each.node == node or not node])
    capacity = per_node * (1 if node else len(online))
    if int(clone_max.value) > per_node * len(online) and active >= capacity:
        yield Cause(
            "clone-node-max",
            f"clone-node-max={per_node} on {clone} ({node_max.id if node_max else 'default'}): {len(online)} nodes "
            f"can host only {per_node * len(online)} of the {clone_max.value} instances allowed by clone-max",
            (node_max.id if node_max else clone,),
            changes=(_raise_limit(clone, "clone-node-max", -(-int(clone_max.value) // max(1, len(online)))),),
        )
