"""Aim a fault at the node that has a certain role. Roles move with every fault, so they are looked up each time."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from typing import TYPE_CHECKING

from quorate.lab.healing import healed_by
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest

_MOVE_TIMEOUT = 60.0


class Role(StrEnum):
    """With DNS aliases, no single node holds the clients' address. The holder is then the writer."""

    HOLDER = "holder"
    WRITER = "writer"
    DC = "dc"
    OTHER = "other"


TITLES = {
    Role.HOLDER: "the holder of the address",
    Role.WRITER: "the node of the active database server",
    Role.DC: "the DC",
    Role.OTHER: "a node that is not the holder, the writer or the DC",
}


def node_in_role(cluster: ClusterUnderTest, role: Role) -> str:
    """Return the node that has *role* now. Raises Failed.

    If every node has a role, OTHER is the DC: see :func:`vacate_one_node`.
    """
    if role == Role.WRITER:
        return cluster.writer()
    if role == Role.DC:
        return cluster.health().dc
    if role == Role.HOLDER:
        return _holder(cluster)
    taken = _taken_roles(cluster)
    return min(reversed(cluster.nodes), key=lambda node: [holder == node for holder in taken.values()])


def vacate_one_node(cluster: ClusterUnderTest) -> None:
    """Move the address to the writer if otherwise every node has a role. Raises Failed.

    This interrupts the clients for a moment, so it leaves a real cluster alone.
    """
    taken = _taken_roles(cluster)
    if not cluster.disposable or set(cluster.nodes) - set(taken.values()):
        return
    writer = taken[Role.WRITER]
    if taken[Role.HOLDER] == writer:
        return
    resource = next(
        resource.name
        for resource in cluster.topology.resources
        if any(("ip", cluster.client_address) in primitive.parameters for primitive in resource.primitives)
    )
    command = ["crm_resource", "--resource", resource]
    with healed_by(lambda: cluster.exec(writer, [*command, "--clear"])):
        cluster.exec(writer, [*command, "--move", "--node", writer])
        cluster.wait_for(lambda: () if _holders(cluster) == [writer] else (f"{resource} has not moved",), _MOVE_TIMEOUT)


def _taken_roles(cluster: ClusterUnderTest) -> Mapping[Role, str]:
    """Return the node of each role, beginning with the one that matters most."""
    return {role: node_in_role(cluster, role) for role in (Role.WRITER, Role.HOLDER, Role.DC)}


def _holder(cluster: ClusterUnderTest) -> str:
    if not cluster.client_address:
        return cluster.writer()
    holders = _holders(cluster)
    if len(holders) != 1:
        raise Failed(f"{len(holders)} nodes have the address {cluster.client_address}, instead of one")
    return holders[0]


def _holders(cluster: ClusterUnderTest) -> list[str]:
    argv = ["ip", "-oneline", "address", "show", "to", cluster.client_address]
    outputs = call_each(lambda node: cluster.exec(node, argv, timeout=20).out, cluster.nodes)
    return [node for node, output in outputs.items() if output.strip()]
