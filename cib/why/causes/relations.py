"""Causes that result from colocation or ordering with other resources.

None of them proposes a change: the constraint is doing its job, and the remedy lies with the other resource.
"""

from __future__ import annotations

from collections.abc import Iterator

from quorate.cib.query.constraints import Edge, needs_any_instance
from quorate.cib.query.nvpairs import value
from quorate.cib.query.placement import Colocation, is_paired, permitted_nodes
from quorate.cib.query.resources import PROMOTED_ROLES
from quorate.cib.query.values import INFINITY, boolean, number
from quorate.cib.why.cause import Cause, Dependency
from quorate.cib.why.situation import Resource, Situation


def colocated_with_stopped(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The resource must run with one that is stopped or not promoted."""
    for each in _mandatory_colocations(situation, resource):
        if unmet := _unmet(situation, each.primary, each.primary_role in PROMOTED_ROLES):
            yield Cause(
                "not promoted" if unmet.promoted else "group" if each.group else "colocation with stopped",
                f"{resource.subject} {_describe(each)}, {_state(each.primary, unmet)}",
                (each.id,),
                dependency=unmet,
            )


def colocated_elsewhere(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The resource must run with one that is placed on other nodes."""
    for each in _mandatory_colocations(situation, resource):
        promoted = each.primary_role in PROMOTED_ROLES
        nodes = situation.available_on(each.primary, each.primary_role)
        if not _unmet(situation, each.primary, promoted) and not _is_among(situation, node, nodes, each.attribute):
            place = node if each.attribute == "#uname" else f"a node with the same {each.attribute} as {node}"
            # Moving the other resource would not give the clone a second node, so the constraint is the root cause.
            confined = resource.is_cloned and not resource.promoting and not situation.cib.clone_of(each.primary)
            if confined and each.attribute == "#uname":
                place += f"; if {resource.owner} should run on several nodes, the colocation is reversed"
            yield Cause(
                "group elsewhere" if each.group else "colocation elsewhere",
                f"{resource.subject} {_describe(each)}, "
                f"which runs on {', '.join(nodes) or 'no node'} and not on {place}",
                (each.id,),
                node,
                dependency=None if confined else _unmet(situation, each.primary, promoted, node),
            )


def anti_colocated(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The resource must not run with one that is placed on the node."""
    for each in situation.colocations:
        if each.score > -INFINITY:
            continue
        ends = (each.dependent, each.dependent_role), (each.primary, each.primary_role)
        # The primary is placed first. It may avoid the dependent's node, but is never stopped for it.
        directions = (ends, ends[::-1]) if situation.available_on(resource.id) and not resource.is_cloned else (ends,)
        for own, (other, role) in directions:
            if _applies(resource, *own) and _is_among(
                situation, node, situation.available_on(other, role), each.attribute
            ):
                place = node if each.attribute == "#uname" else f"a node with the same {each.attribute} as {node}"
                text = f"{each.dependent} must not run with {each.primary} ({each.id}), and {other} is on {place}"
                yield Cause("anti-colocation", text, (each.id,), node)


def ordered_after_stopped(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """A mandatory order makes the resource wait for one that is stopped, not promoted, or below its clone-min."""
    for edge in _orders(situation, resource):
        if unmet := _unmet(situation, edge.first, edge.first_detail == "promote"):
            yield _waiting(resource, edge, unmet)
            continue
        setting, nodes = situation.cib.meta(edge.first, "clone-min"), situation.available_on(edge.first)
        if setting and len(nodes) < (minimum := number(setting.value) or 0):
            text = f"{resource.subject} waits for clone-min={setting.value} instances of {edge.first} ({edge.id})"
            hosts = permitted_nodes(situation.cib, edge.first)
            if len(hosts) < minimum:
                # The constraints that exclude the other nodes are then part of the cause.
                hosts = list(situation.hosts)
            missing = [host for host in hosts if host not in nodes]
            for host in missing:
                needed = _unmet(situation, edge.first, False, host)
                yield Cause("clone-min", f"{text}, and {host} has none", (edge.id, setting.id), dependency=needed)
            if not missing:
                yield Cause("clone-min", f"{text}, but there are only {len(nodes)} nodes", (edge.id, setting.id))


def ordered_after_local_instance(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """An interleaved clone waits for the instance of another clone on the same node."""
    clone = situation.cib.clone_of(resource.id)
    for edge in _orders(situation, resource) if clone and clone.interleave else ():
        if (
            is_paired(situation.cib, edge)
            and situation.available_on(edge.first)
            and (unmet := _unmet(situation, edge.first, False, node))
        ):
            yield _waiting(resource, edge, unmet)


def pending_orders(situation: Situation, resource: Resource) -> Iterator[Cause]:
    """The resource is about to start, but a mandatory order makes it wait for another start in the same transition."""
    for edge in situation.orders:
        if edge.then in resource.lineage and situation.available_on(edge.first) and not situation.where(edge.first):
            cloned = situation.cib.clone_of(edge.first) and needs_any_instance(edge.element)
            text = f"{resource.id} waits for {'any instance of ' if cloned else ''}{edge.first} to start ({edge.id})"
            yield Cause("order pending", text, (edge.id,))


def dependents(situation: Situation, resource: Resource) -> Iterator[tuple[Resource, str]]:
    """Yield (primitive, constraint or group id) for everything that must run with *resource*, also indirectly."""
    queue, seen = [resource], {resource.id}
    for primary in queue:
        for each in situation.colocations:
            if each.score >= INFINITY and each.primary in primary.lineage:
                for id in situation.parts(each.dependent):
                    if id not in seen:
                        seen.add(id)
                        queue.append(Resource.of(situation.cib, id, id))
                        yield queue[-1], each.id


def _orders(situation: Situation, resource: Resource) -> Iterator[Edge]:
    action = "promote" if resource.promoting else "start"
    for edge in situation.orders:
        if edge.then in resource.lineage and edge.then_detail == action and not _has_alternative(situation, edge):
            yield edge


def _has_alternative(situation: Situation, edge: Edge) -> bool:
    """Return whether another member of a set with require-all=false satisfies the order."""
    for resource_set in edge.element.iterfind("resource_set"):
        ids = [id for each in resource_set.iterfind("resource_ref") for id in situation.cib.expand(each.get("id", ""))]
        if boolean(resource_set.get("require-all")) is False and edge.first in ids and edge.then not in ids:
            return not all(_unmet(situation, id, edge.first_detail == "promote") for id in ids)
    return False


def _waiting(resource: Resource, edge: Edge, unmet: Dependency) -> Cause:
    first = f"the promotion of {edge.first}" if edge.first_detail == "promote" else edge.first
    return Cause(
        "not promoted" if unmet.promoted else "order after stopped",
        f"{resource.subject} must start after {first} ({edge.id}), {_state(edge.first, unmet)}",
        (edge.id,),
        unmet.node,
        dependency=unmet,
    )


def _unmet(situation: Situation, id: str, promoted: bool, node: str = "") -> Dependency | None:
    """Return the first primitive in *id* that will not be running, or else not *promoted*, on *node* or any node."""
    for role in ("", "Promoted") if promoted else ("",):
        for part in situation.parts(id):
            nodes = situation.available_on(part, role)
            if not nodes or node not in ("", *nodes):
                return Dependency(part, node, promoted=bool(role))
    return None


def _state(id: str, unmet: Dependency) -> str:
    if unmet.promoted:
        return f"but no instance of {id} is promoted"
    subject = "which" if id == unmet.resource else f"but {unmet.resource}"
    return f"{subject} is not running{f' on {unmet.node}' if unmet.node else ''}"


def _applies(resource: Resource, id: str, role: str) -> bool:
    return id in resource.lineage and (role in PROMOTED_ROLES) == resource.promoting


def _mandatory_colocations(situation: Situation, resource: Resource) -> Iterator[Colocation]:
    for each in situation.colocations:
        mandatory = each.score >= INFINITY and each.primary not in resource.lineage
        if mandatory and _applies(resource, each.dependent, each.dependent_role):
            yield each


def _is_among(situation: Situation, node: str, nodes: tuple[str, ...], attribute: str) -> bool:
    """Return whether one of *nodes* has the same value of a colocation's node-attribute as *node*."""
    if attribute == "#uname":
        return node in nodes
    own, *others = (value(situation.cib.node_attributes(each), attribute) for each in (node, *nodes))
    return own in others


def _describe(colocation: Colocation) -> str:
    if colocation.group:
        return f"follows {colocation.primary} (group {colocation.id})"
    role = "" if colocation.primary_role in ("", "Started") else f":{colocation.primary_role}"
    return f"must run with {colocation.primary}{role} ({colocation.id})"
