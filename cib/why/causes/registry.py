"""Every cause that is known, as two lists: those of a resource wherever it is, and those of one node."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from quorate.cib.why.cause import Cause
from quorate.cib.why.causes import clone_limits, cluster, failures, location, relations
from quorate.cib.why.causes import node as of_node
from quorate.cib.why.situation import Resource, Situation

Finds = Callable[[Situation, Resource, str], Iterator[Cause]]

OF_RESOURCE: tuple[Finds, ...] = (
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
    relations.with_idle,
    relations.after_idle,
    cluster.fencing_pending,
    cluster.expired_rule,
)
OF_NODE: tuple[Finds, ...] = (
    of_node.unclean,
    of_node.offline,
    of_node.standby,
    of_node.node_maintenance,
    failures.fail_count,
    failures.not_installed,
    failures.hard_error,
    failures.on_fail,
    location.banned,
    location.opted_out,
    location.undiscovered,
    of_node.health,
    of_node.utilization,
    relations.with_elsewhere,
    relations.apart,
    location.outscored,
)
CAUSES: tuple[Finds, ...] = (*OF_RESOURCE, *OF_NODE, cluster.planned)
"""All of them. A cause may be of several kinds (``ban``, ``location``, ``location rule``)."""


def resource_causes(s: Situation, r: Resource, node: str) -> tuple[Cause, ...]:
    """Why *r* does not run (on *node*, if one is given), its nodes' own causes included: of all nodes without one.

    A node's causes count only where every node has some: else *r* could run on the others.
    """
    found = [cause for finds in OF_RESOURCE for cause in finds(s, r, node)]
    if node:
        return _once([*found, *node_causes(s, r, node)])
    per_node = [node_causes(s, r, each.name) for each in s.now.nodes if _candidate(s, each.name)]
    if per_node and all(per_node):
        found += [cause for causes in per_node for cause in causes if cause.kind != "lower score"]
    return _once(found)


def node_causes(s: Situation, r: Resource, node: str) -> list[Cause]:
    """What keeps *r* from *node* in particular."""
    return [cause for finds in OF_NODE for cause in finds(s, r, node)]


def _candidate(s: Situation, name: str) -> bool:
    node = s.node(name)
    return node is not None and node.kind in ("member", "remote")


def _once(causes: list[Cause]) -> tuple[Cause, ...]:
    return tuple({(cause.kind, cause.sentence): cause for cause in causes}.values())
