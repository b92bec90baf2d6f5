"""List the cause finders in reporting order, and run them."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace

from quorate.cib.why.cause import Cause
from quorate.cib.why.causes import clone_limits, cluster, failures, location, node_state, relations
from quorate.cib.why.situation import Resource, Situation

Finder = Callable[[Situation, Resource, str], Iterator[Cause]]

_MAX_DEPENDENCY_DEPTH = 3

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
    clone_limits.bundled,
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
    node_state.standby,
    node_state.node_maintenance,
    failures.fail_count,
    failures.not_installed,
    failures.hard_error,
    failures.on_fail,
    location.banned,
    location.not_opted_in,
    location.exclusive_discovery,
    node_state.health,
    node_state.utilization,
    relations.colocated_elsewhere,
    relations.anti_colocated,
    location.outscored,
)
FINDERS: tuple[Finder, ...] = (*RESOURCE_FINDERS, *NODE_FINDERS, cluster.planned)
"""All finders. One finder may yield several kinds of cause, such as ``ban`` and ``location rule``."""


def resource_causes(situation: Situation, resource: Resource, node: str) -> tuple[Cause, ...]:
    """Return why *resource* is not running on *node*, or anywhere if *node* is empty.

    Without a node, node-specific causes are included only if they exclude every node.
    """
    found = _find(RESOURCE_FINDERS, situation, resource, node)
    if node:
        return _deduplicate([*found, *node_causes(situation, resource, node)])
    per_node = [
        node_causes(situation, resource, each.name)
        for each in situation.current.nodes
        if _can_host_resources(situation, each.name)
    ]
    if per_node and all(per_node):
        found += [cause for causes in per_node for cause in causes if cause.kind != "lower score"]
    return _deduplicate(found)


def node_causes(situation: Situation, resource: Resource, node: str) -> list[Cause]:
    """Return the causes that exclude *node* specifically."""
    return _find(NODE_FINDERS, situation, resource, node)


def _find(finders: tuple[Finder, ...], situation: Situation, resource: Resource, node: str) -> list[Cause]:
    return [
        _explain_dependency(situation, resource, cause)
        for finder in finders
        for cause in finder(situation, resource, node)
    ]


def _explain_dependency(situation: Situation, resource: Resource, cause: Cause) -> Cause:
    """If *cause* names a stopped dependency, attach the causes that keep the dependency stopped."""
    dependents = (*resource.dependents, resource.id)
    stopped = [each for each in situation.cib.primitive_ids(cause.dependency) if not situation.where(each)]
    if not stopped or stopped[0] in dependents or len(dependents) >= _MAX_DEPENDENCY_DEPTH:
        return cause
    dependency = Resource.of(situation.cib, cause.dependency, stopped[0], dependents)
    return replace(cause, underlying=resource_causes(situation, dependency, ""))


def _can_host_resources(situation: Situation, name: str) -> bool:
    node = situation.node(name)
    return node is not None and node.kind in ("member", "remote")


def _deduplicate(causes: list[Cause]) -> tuple[Cause, ...]:
    return tuple({(cause.kind, cause.message): cause for cause in causes}.values())
