"""What Pacemaker knows about the nodes and their RabbitMQ resources."""

from __future__ import annotations

from dataclasses import dataclass

from quorate.lib.cluster import crm_mon
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.errors import Failed, Unavailable

TIMEOUT = 15.0
_AGENT_SUBSTRING = "rabbitmq"
"""Matches Quorate's RabbitMQ agent and the two in resource-agents."""
_QUORATE_AGENT = "quorate:rabbitmq"
_COMMAND_NOT_FOUND = 127


@dataclass(frozen=True)
class ActiveInstance:
    """An instance of the RabbitMQ primitive *resource*. *role* is Pacemaker's, such as ``Started``."""

    resource: str
    node: str
    role: str


@dataclass(frozen=True)
class PacemakerStatus:
    """Pacemaker's view of the cluster. *unclean* nodes are lost and not yet fenced.

    *resources* are the active RabbitMQ instances. *quorate_resources* are the ids of those that
    use ``ocf:quorate:rabbitmq``.
    """

    has_dc: bool
    quorate: bool
    nodes: tuple[str, ...]
    unclean: frozenset[str]
    resources: tuple[ActiveInstance, ...]
    quorate_resources: tuple[str, ...] = ()


def read_status(cluster: Gateway) -> PacemakerStatus:
    """Run crm_mon. Raises Unavailable if it is not installed, and Failed if it fails."""
    result = cluster.run(crm_mon.COMMAND, timeout=TIMEOUT)
    if result.rc == _COMMAND_NOT_FOUND:
        raise Unavailable(f"cannot run crm_mon on {cluster.node}: it must confirm that the node is down")
    if result.rc:
        raise Failed(f"cannot confirm that the node is down: {result.last_line()}")
    view = crm_mon.parse(result.out)
    active = [
        instance
        for instance in view.instances
        if _AGENT_SUBSTRING in instance.agent and instance.node and instance.role != "Stopped"
    ]
    return PacemakerStatus(
        has_dc=bool(view.dc),
        quorate=view.quorate,
        nodes=tuple(node.name for node in view.nodes),
        unclean=frozenset(node.name for node in view.nodes if node.unclean),
        resources=tuple(ActiveInstance(instance.resource, instance.node, instance.role) for instance in active),
        quorate_resources=tuple(
            sorted({instance.resource for instance in active if instance.agent.endswith(_QUORATE_AGENT)})
        ),
    )
