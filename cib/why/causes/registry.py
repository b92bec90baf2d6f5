"""List the cause finders in reporting order, and run them."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace

from quorate.cib.query.placement import locations_of, permitted_nodes
from quorate.cib.why.cause import Cause, Dependency
from quorate.cib.why.causes import clone_limits, cluster, failures, location, node_state, promotion, relations
from quorate.cib.why.situation import Resource, Situation

Finder = Callable[[Situation, Resource, str], Iterator[Cause]]

RESOURCE_FINDERS: tuple[Finder, ...] = (
    cluster.orphan,
    cluster.no_quorum,
    cluster.no_fencing_device,
    cluster.maintenance_mode,
    cluster.stop_all,
    cluster.target_role,
    cluster.unmanaged,
    cluster.maintenance,
    cluster.ticket,
    failures.blocked,
    failures.misconfigured,
    clone_limits.replica_limit,
    clone_limits.multiply_active,
    clone_limits.clone_limit,
    clone_limits.clone_node_limit,
    relations.colocated_with_stopped,
    relations.ordered_after_stopped,
    cluster.fencing_pending,
    cluster.expired_rule,
)
NODE_FINDERS: tuple[Finder, ...] = (
    node_state.unclean,
    node_state.offline,
    node_state.shutting_down,
    node_state.standby,
    node_state.node_maintenance,
    failures.fail_count,
    failures.not_installed,
    failures.hard_error,
    failures.on_fail,
    failures.replica_failures,
    location.banned,
    location.not_opted_in,
    location.exclusive_discovery,
    node_state.health,
    node_state.utilization,
    relations.colocated_elsewhere,
    relations.anti_colocated,
    relations.ordered_after_local_instance,
    location.outscored,
)
FINDERS: tuple[Finder, ...] = (*RESOURCE_FINDERS, *NODE_FINDERS, cluster.planned)
"""All finders. One finder may yield several kinds of cause, such as ``ban`` and ``location rule``."""

_PROMOTION_FINDERS: tuple[Finder, ...] = (
    cluster.no_quorum,
    cluster.maintenance_mode,
    cluster.unmanaged,
    cluster.maintenance,
    cluster.ticket,
    failures.blocked,
    promotion.promotion_disabled,
    relations.colocated_with_stopped,
    relations.ordered_after_stopped,
)
_PROMOTION_NODE_FINDERS: tuple[Finder, ...] = (
    node_state.node_maintenance,
    location.banned,
    relations.colocated_elsewhere,
    relations.anti_colocated,
    promotion.no_promotion_score,
)
_BAN_FINDERS: tuple[Finder, ...] = (failures.fail_count, failures.not_installed, failures.hard_error, location.banned)


def resource_causes(situation: Situation, resource: Resource, node: str) -> list[Cause]:
    """Return the direct causes of *resource* not running on *node*, or anywhere if *node* is empty.

    Without a node, node-specific causes are included only if they exclude every node or nothing else is found.
    """
    found = _find(RESOURCE_FINDERS, situation, resource, node)
    if node:
        return [*found, *node_causes(situation, resource, node)]
    # Fencing devices and remote connections run only on cluster nodes.
    primitive = resource.primitive
    members_only = primitive and (primitive.is_fence_device or primitive.agent == "ocf:pacemaker:remote")
    hosts = situation.cib.members if members_only else situation.hosts
    # The nodes that a rule or an opt-in leaves out were never meant to run the resource, unless there is no other.
    meant = {
        *permitted_nodes(situation.cib, resource.id),
        *(each.node for each in locations_of(situation.cib, resource.id)),
    }
    per_node = [node_causes(situation, resource, each) for each in [each for each in hosts if each in meant] or hosts]
    if all(per_node) or not (found or situation.available_on(resource.id)):
        found += [cause for causes in per_node for cause in causes if cause.kind != "lower score"]
    return found


def node_causes(situation: Situation, resource: Resource, node: str) -> list[Cause]:
    """Return the direct causes that exclude *node* specifically."""
    found = _find(NODE_FINDERS, situation, resource, node)
    # Scores matter only among the nodes that nothing excludes.
    found = [cause for cause in found if cause.kind != "lower score"] or found
    if found or resource.is_cloned or not situation.available_on(resource.id):
        return found
    # The scheduler keeps a resource off the nodes to which its dependents cannot follow.
    return [
        replace(cause, message=f"{dependent.id} must run with {resource.id} ({link}), and {cause.message}")
        for dependent, link in relations.dependents(situation, resource)
        for cause in _find(_BAN_FINDERS, situation, dependent, node)
    ]


def promotion_causes(situation: Situation, resource: Resource, node: str) -> list[Cause]:
    """Return the direct causes of the running *resource* not being promoted on *node*, or anywhere if that is empty."""
    promoting, running = replace(resource, promoting=True), situation.available_on(resource.id)
    found = _find(_PROMOTION_FINDERS, situation, promoting, node)
    per_node = [_find(_PROMOTION_NODE_FINDERS, situation, promoting, each) for each in ((node,) if node else running)]
    if found and not all(per_node):
        return found
    found += [cause for causes in per_node for cause in causes]
    # No running instance is eligible, but a missing one may be: it may have the newest data.
    for host in () if node else situation.cib.members:
        if host not in running and not any(location.banned(situation, promoting, host)):
            text = f"{resource.id} has no instance to promote on {host}"
            found.append(Cause("no instance", text, (resource.id,), host, dependency=Dependency(resource.id, host)))
    return found


def _find(finders: tuple[Finder, ...], situation: Situation, resource: Resource, node: str) -> list[Cause]:
    return [cause for finder in finders for cause in finder(situation, resource, node)]
