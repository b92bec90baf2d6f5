"""The checks that keep a deployment from beginning, or a new node from joining."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from quorate.admin.cluster import Cluster
from quorate.admin.doctor.command import examine
from quorate.admin.doctor.model import ERROR
from quorate.admin.doctor.node import Request
from quorate.admin.doctor.resources import QUORATE, REMOTE, Resource
from quorate.agents.sentinel.isolation import LIST_BLOCKS, blocks_in_force
from quorate.cib.nodeconfig.site import Site
from quorate.cib.topology.model import Topology
from quorate.cib.topology.placement import Nodes, allowed_nodes
from quorate.lib.cluster.crm_mon import ClusterStatus
from quorate.lib.cluster.remote import Remote
from quorate.lib.errors import Failed, Problem
from quorate.lib.redact import is_secret, redact_known
from quorate.lib.system.host import Result

_FENCE_TIMEOUT = 120.0
_NEED_A_CLUSTER = ("fence_mpath", "fence_sbd", "fence_scsi", "fence_watchdog")
"""Their monitors pass only after Pacemaker has unfenced the node, or while the daemon sbd runs."""


def advice(site: Site) -> tuple[str, ...]:
    """Return warnings about a topology that works, but badly."""
    if "keystone" not in site.services or site.cache_hosts or site.config.options("openstack", "keystone", "cache"):
        return ()
    return (
        "resources: without a cache, Keystone needs much CPU time for every request and readiness check. "
        "Add 'resources: {memcached: {agent: \"ocf:quorate:memcached\", clone: {}}}'",
    )


def require_managed(status: ClusterStatus, nodes: Collection[str]) -> None:
    """Raise Problem if an operator has taken one of *nodes* or a resource out of Pacemaker's hands."""
    for node in status.nodes:
        if node.name in nodes and (node.standby or node.maintenance):
            state, command = ("standby", "online") if node.standby else ("maintenance", "ready")
            raise Problem(
                f"{node.name} is in {state}, so nothing was changed. End that with: crm node {command} {node.name}"
            )
    if unmanaged := sorted({each.resource for each in status.instances if not each.managed}):
        raise Problem(
            f"Pacemaker does not manage {', '.join(unmanaged)}, so nothing was changed. End the maintenance first"
        )


@dataclass(frozen=True)
class _Some:
    """Some of the nodes of a Remote."""

    remote: Remote
    nodes: tuple[str, ...]

    def run(
        self, node: str, argv: Sequence[str], *, timeout: float, stdin: bytes | None = None, user: str = "root"
    ) -> Result:
        return self.remote.run(node, argv, timeout=timeout, stdin=stdin, user=user)


def blocked_nodes(cluster: Cluster, members: Sequence[str]) -> list[str]:
    """Describe the lost nodes that the sentinels of *members* still block. The doctor would blame a firewall."""
    return [
        f"{member} blocks {address}"
        for member in members
        for address in sorted(blocks_in_force(cluster.exec(member, LIST_BLOCKS).out))
    ]


def examine_nodes(cluster: Cluster, nodes: Sequence[str]) -> list[str]:
    """Run the doctor on *nodes*, and return its warnings. Raises Failed with its errors."""
    report = examine(_Some(cluster.remote, tuple(nodes)), topology_requests(cluster.topology))
    lines: dict[str, list[str]] = {}
    for each in report.findings:
        lines.setdefault(each.severity, []).append(f"{each.node or 'cluster'}: {each.message}. Fix: {each.fix}")
    if errors := lines.pop(ERROR, []):
        raise Failed("\n  ".join(["the doctor has found errors. Correct them, and run this command again:", *errors]))
    return [f"warning: {line}" for found in lines.values() for line in found]


def require_fencing(cluster: Cluster) -> None:
    """Run each fence device's monitor on a node that would use it. Raises Failed if one fails.

    A new cluster would otherwise start its services without being able to recover from the loss of a node. See
    https://github.com/ClusterLabs/fence-agents/blob/main/doc/FenceAgentAPI.md.
    """
    for device in cluster.topology.fencing:
        if device.agent in _NEED_A_CLUSTER or not device.agent.startswith("fence_"):
            continue
        parameters = dict(device.parameters)
        options = {name: value for name, value in parameters.items() if not name.startswith("pcmk_")}
        options["action"] = parameters.get("pcmk_monitor_action", "monitor")
        node = next(name for name in cluster.nodes if name != device.avoids)
        stdin = "".join(f"{name}={value}\n" for name, value in options.items())
        result = cluster.exec(node, [device.agent], stdin=stdin, timeout=_FENCE_TIMEOUT, check=False)
        if result.rc:
            secrets = [value for name, value in parameters.items() if is_secret(name, value)]
            # The agents print their cause first, and then a hint about --help.
            lines = [line for line in (result.err or result.out).splitlines() if line.strip()]
            cause = redact_known(" ".join(lines[-2:]), secrets)[-300:] or f"exit code {result.rc}"
            raise Failed(
                f"fencing: the device {device.name} does not work from {node}: {cause}\n"
                "  Correct the device or its parameters, and run this command again"
            )


def topology_requests(topology: Topology) -> dict[str, Request]:
    """Return the resources of each node by its name. Only our agents' parameters are included: others may be secret."""
    nodes: Nodes = (*topology.nodes, *topology.remotes)
    placed = [
        (each.placement, Resource(each.id, QUORATE + each.name, dict(each.parameters))) for each in topology.services
    ]
    for resource in topology.resources:
        for each in resource.primitives:
            parameters = dict(each.parameters) if each.agent.startswith(QUORATE) else {}
            placed.append((resource.placement, Resource(each.id, each.agent, parameters)))
    addresses = {node.name: [*filter(None, (node.address, node.ring1_address))] for node in topology.nodes}
    requests = {}
    for node in nodes:
        resources = [resource for placement, resource in placed if node in allowed_nodes(placement, nodes)]
        resources += (
            Resource(device.name, f"stonith:{device.agent}")
            for device in topology.fencing
            if node.name in addresses and node.name != device.avoids
        )
        resources += (Resource(remote.name, REMOTE, optional=True) for remote in topology.remotes)
        requests[node.name] = Request(node.name, resources, addresses)
    return requests
