"""Causes that are numbers of instances: too many, or no more allowed."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.cib.why import changes
from quorate.cib.why.cause import Cause, Change
from quorate.cib.why.situation import Resource, Situation


def multiply_active(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    if r.clone is not None or any(each.tag == "bundle" for each in r.chain):
        return
    where = s.where(r.id)
    if len(where) > 1:
        found = s.facts.meta(r.id, "multiple-active")
        word = found.value if found else "stop_start"
        yield Cause(
            "multiply active",
            f"{r.id} is active on {' and '.join(where)} at once, which it must not be: multiple-active={word}",
            (found.id if found else r.id,),
        )


def bundled(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """It runs inside the containers of a bundle, never on the node itself."""
    bundle = next((each.get("id", "") for each in r.chain if each.tag == "bundle"), "")
    state = s.node(node)
    if bundle and state is not None and not state.guest:
        where = ", ".join(s.where(r.id)) or "none runs"
        text = f"{r.id} is in the bundle {bundle}: it runs in its containers ({where}), not on {node} itself"
        yield Cause("bundle", text, (bundle,), node)


def clone_limit(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """All instances that the clone may have run already."""
    if r.clone is None:
        return
    clone = r.clone.get("id", "")
    found = s.facts.own_meta(clone, "clone-max")
    if found is None or not found.value.isdecimal():
        return
    most = int(found.value)
    running = [each for each in s.active(r.id) if not each.orphaned]
    if node in {each.node for each in running}:
        return
    if most == 0:
        sentence = f"clone-max=0 of {clone} ({found.id}) allows no instance at all"
    elif len(running) >= most or sum(s.then.where(r.id).count(each) for each in s.then.where(r.id)) >= most:
        where = ", ".join(sorted({each.node for each in running}) or s.then.where(r.id))
        sentence = f"clone-max={most} of {clone} ({found.id}): the {most} that it may have run on {where}"
    else:
        return
    yield Cause(
        "clone-max",
        sentence,
        (found.id,),
        changes=(set_max(clone, "clone-max", max(most + 1, len(s.now.online) if node else most + 1)),),
    )


def set_max(clone: str, name: str, value: int) -> Change:
    return changes.set_meta(clone, name, str(value), f"raise {name} of {clone} to {value}")


def clone_node_limit(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """More instances are wanted than the nodes may hold."""
    if r.clone is None:
        return
    clone = r.clone.get("id", "")
    most, each = s.facts.own_meta(clone, "clone-max"), s.facts.own_meta(clone, "clone-node-max")
    if most is None or not most.value.isdecimal():
        return
    per_node = int(each.value) if each and each.value.isdecimal() else 1
    online = [one.name for one in s.now.nodes if one.online]
    have = len([one for one in s.active(r.id) if one.node == node or not node])
    room = per_node * (1 if node else len(online))
    if int(most.value) > per_node * len(online) and have >= room:
        yield Cause(
            "clone-node-max",
            f"clone-node-max={per_node} of {clone}{f' ({each.id})' if each else ', by default'}: {len(online)} nodes "
            f"hold at most {per_node * len(online)} of the {most.value} instances that clone-max asks for",
            (each.id if each else clone,),
            changes=(set_max(clone, "clone-node-max", -(-int(most.value) // max(1, len(online)))),),
        )
