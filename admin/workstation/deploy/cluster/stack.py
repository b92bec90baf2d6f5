"""Stop and start Corosync and Pacemaker. Both functions raise Failed."""

from __future__ import annotations

from collections.abc import Collection

from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy.cluster.pacemaker import Pacemaker
from quorate.admin.workstation.deploy.differences import NodeDiff
from quorate.admin.workstation.deploy.nodes import machines, markers
from quorate.cib.topology.model import SENTINEL
from quorate.lib.cluster.parallel import call_each


def stop(cluster: Cluster, nodes: Collection[NodeDiff]) -> None:
    """Stop Pacemaker on all *nodes*, and then Corosync."""
    _systemctl(cluster, nodes, "stop", "pacemaker")
    _systemctl(cluster, nodes, "stop", "corosync")


def start(pacemaker: Pacemaker, nodes: Collection[NodeDiff]) -> None:
    """Start Corosync on all *nodes*, and only then Pacemaker, which would fence a node that it has not seen yet."""
    cluster = pacemaker.cluster

    def absent() -> list[str]:
        listed = cluster.exec(cluster.nodes[0], ["corosync-quorumtool", "-l"], check=False).out
        return [f"Corosync on {name} is not a member" for name in cluster.nodes if name not in listed.split()]

    for node in nodes:
        restarts = {markers.RESTART + name for name in (*node.restarts, SENTINEL)}
        markers.remove(cluster, [node.name], {markers.PREPARE, *restarts})
    _systemctl(cluster, nodes, "enable", "--now", "corosync")
    pacemaker.wait("Corosync to form a cluster; check the firewall for UDP port 5405", absent, 120)
    _systemctl(cluster, nodes, "enable", "--now", "pacemaker")
    pacemaker.wait_online(cluster.nodes)


def _systemctl(cluster: Cluster, nodes: Collection[NodeDiff], *arguments: str) -> None:
    call_each(lambda node: machines.systemctl(cluster, node.name, *arguments), nodes)
