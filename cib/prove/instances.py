"""Select and count the instances in a simulated state."""

from __future__ import annotations

import re
from collections.abc import Iterable

from quorate.cib.query.cluster import CibView
from quorate.cib.scheduler.result import SimulatedInstance, Simulation

_RUNNING_ROLES = ("Started", "Promoted", "Unpromoted", "Master", "Slave")
_BUNDLE_CONTAINER = re.compile(r"(?P<bundle>.+)-(?:docker|podman|rkt)-\d+")


def with_remote_nodes(state: Simulation, nodes: frozenset[str]) -> frozenset[str]:
    """Return *nodes*, and the remote and guest nodes whose connection or container runs on one of them."""
    remotes = [node.name for node in state.nodes if node.kind == "remote"]
    return nodes | {name for name in remotes if nodes & {state.host(name), *state.where(name)}}


def healthy(state: Simulation, nodes: Iterable[str] | None = None) -> frozenset[SimulatedInstance]:
    """Return the instances that run without failure on online nodes.

    *nodes* restricts the result to these cluster nodes and the remote and guest nodes that they are connected to.
    """
    online = state.online if nodes is None else state.online & with_remote_nodes(state, frozenset(nodes))
    return frozenset(
        active
        for active in state.active
        if not active.failed and not active.orphaned and active.role in _RUNNING_ROLES and active.node in online
    )


def configured_id(cib: CibView, resource: str) -> str | None:
    """Return the configured resource that the scheduler's primitive *resource* is an instance of.

    The containers of a bundle without a primitive are instances of the bundle. Other implicit resources give None.
    """
    if resource in cib.by_id:
        return resource
    match = _BUNDLE_CONTAINER.fullmatch(resource)
    return match["bundle"] if match and not cib.primitive_ids(match["bundle"]) else None
