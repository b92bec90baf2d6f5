"""The checks that keep a deployment from beginning, or a new node from joining."""

from __future__ import annotations

import ipaddress
import time
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from quorate.admin.node.doctor.command import examine
from quorate.admin.node.doctor.model import Severity
from quorate.admin.node.doctor.node import Request
from quorate.admin.node.doctor.resources import QUORATE, REMOTE, Resource
from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy import shell
from quorate.admin.workstation.deploy.nodes.survey import Facts
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.agents import registry
from quorate.agents.sentinel.act.bans import LIST_BLOCKS, lost_addresses
from quorate.cib.formats import duration
from quorate.cib.topology.fencing_checks import too_slow
from quorate.cib.topology.model import FencingDevice, Topology
from quorate.cib.topology.placement import Nodes, allowed_nodes
from quorate.lib.cluster.crm_mon import ClusterStatus
from quorate.lib.cluster.remote import Remote, TimedOut
from quorate.lib.errors import Failed, Problem
from quorate.lib.redact import redact
from quorate.lib.system.host import Result
from quorate.lib.untrusted import printable

_FENCE_TIMEOUT = 60.0
_ATTEMPTS = 2
"""The attempts for the monitor of a fence device. Pacemaker also tries a fence device twice."""
_NEED_A_CLUSTER = ("fence_mpath", "fence_sbd", "fence_scsi", "fence_watchdog")
"""The fence agents whose monitors pass only after Pacemaker has unfenced the node, or while the daemon sbd runs."""


def advice(site: Site) -> tuple[str, ...]:
    """Return warnings about a topology that works, but badly."""
    if "keystone" not in site.services or site.cache_hosts or site.config.options("openstack", "keystone", "cache"):
        return ()
    return (
        "resources: without a cache, Keystone needs much CPU time for every request and readiness check. "
        "Add 'resources: {memcached: {agent: \"ocf:quorate:memcached\", clone: {}}}'",
    )


def check_services(site: Site, release: str, new_services: Collection[str]) -> list[str]:
    """Raise Problem if Debian *release* lacks a service, or if one of *new_services* would be incomplete on it.

    An incomplete service that is in use must not block a repair, so the result has a warning for it.
    """
    warnings = []
    for name, service in site.services.items():
        if service.agent.releases and release not in service.agent.releases:
            raise Problem(f"services.{name}: Debian {release} has no such service, so nothing was changed. Remove it")
        for needed in map(registry.load, service.agent.needs):
            if needed.name in site.services or (needed.releases and release not in needed.releases):
                continue
            message = (
                f"services.{name}: on Debian {release}, it works only in part without {needed.name}. "
                f"Add '{needed.name}: {{}}' to the services"
            )
            if name in new_services:
                raise Problem(message)
            warnings.append(message)
    return warnings


def require_managed(status: ClusterStatus, nodes: Collection[str]) -> None:
    """Raise Problem if an operator has taken one of *nodes* or a resource out of Pacemaker's hands."""
    for node in status.nodes:
        if node.name in nodes and (node.standby or node.maintenance):
            state, command = ("standby", "online") if node.standby else ("maintenance", "ready")
            raise Problem(
                f"{node.name} is in {state}, so nothing was changed. End that with: crm node {command} {node.name}"
            )
    if unmanaged := sorted({instance.resource for instance in status.instances if not instance.managed}):
        raise Problem(
            f"Pacemaker does not manage {', '.join(unmanaged)}, so nothing was changed. End the maintenance first"
        )


@dataclass(frozen=True)
class _NodeSubset:
    """Some of the nodes of a Remote."""

    remote: Remote
    nodes: tuple[str, ...]

    def run(
        self, node: str, argv: Sequence[str], *, timeout: float, stdin: bytes | None = None, user: str = "root"
    ) -> Result:
        return self.remote.run(node, argv, timeout=timeout, stdin=stdin, user=user)


def blocked_nodes(cluster: Cluster, members: Sequence[str]) -> list[str]:
    """Describe the lost nodes that the sentinels of *members* still block.

    The doctor could mistake such a block for a wrong firewall rule.
    """
    return [
        f"{member} blocks {address}"
        for member in members
        for address in sorted(lost_addresses(cluster.exec(member, LIST_BLOCKS).out))
    ]


def examine_nodes(cluster: Cluster, nodes: Sequence[str]) -> list[str]:
    """Run the doctor on *nodes*, and return its warnings. Raises Failed with its errors."""
    report = examine(_NodeSubset(cluster.remote, tuple(nodes)), topology_requests(cluster.topology))
    lines: dict[str, list[str]] = {}
    for finding in report.findings:
        lines.setdefault(finding.severity, []).append(
            f"{finding.node or 'cluster'}: {finding.message}. Fix: {finding.fix}"
        )
    errors = lines.pop(Severity.ERROR, [])
    if errors:
        raise Failed("\n  ".join(["the doctor has found errors. Correct them, and run this command again:", *errors]))
    return [f"warning: {line}" for node_lines in lines.values() for line in node_lines]


def _floating_addresses(topology: Topology, node: str) -> dict[str, dict[str, str]]:
    """Return the parameters of each IPaddr2 resource that may run on *node*, by its id."""
    return {
        primitive.id: dict(primitive.parameters)
        for resource in topology.resources
        for primitive in resource.primitives
        if primitive.type == "IPaddr2"
        and any(allowed.name == node for allowed in allowed_nodes(resource.placement, topology.nodes))
    }


def _interface(parameters: Mapping[str, str]) -> str:
    """Return the interface in the parameter ``nic``. IPaddr2 reads ``eth0:1`` as the interface eth0 with a label."""
    return parameters.get("nic", "").partition(":")[0]


def interfaces_of(topology: Topology, node: str) -> set[str]:
    """Return the interfaces that the floating addresses name, and that *node* must therefore have."""
    return set(map(_interface, _floating_addresses(topology, node).values())) - {""}


def require_interfaces(topology: Topology, node: str, facts: Facts) -> None:
    """Raise Problem if IPaddr2 would find no interface on *node* for one of the floating addresses.

    Its start would return OCF_ERR_CONFIGURED, which stops the address on every node. An address that names no
    interface needs one on its subnet. That is not checked if the node's subnets are unknown, or for IPv6.
    """
    for name, parameters in _floating_addresses(topology, node).items():
        interface = _interface(parameters)
        if interface and interface not in facts.interfaces:
            raise Problem(
                f"{name}: {node} has no interface {interface}, so nothing was changed. "
                "Correct the address's interface, or give it that name on every node"
            )
        if not facts.subnets or (interface and "cidr_netmask" in parameters):
            continue
        # An IPv6 address or a malformed subnet leaves the decision to the agent.
        with suppress(ValueError):
            address = ipaddress.IPv4Interface(f"{parameters.get('ip')}/{parameters.get('cidr_netmask', 32)}")
            if not any(address.network.subnet_of(ipaddress.IPv4Network(subnet)) for subnet in facts.subnets):
                raise Problem(
                    f"{name}: {node} is not on the subnet of {address}, so nothing was changed. Its subnets are "
                    f"{', '.join(sorted(facts.subnets))[:200]}. Correct the address, or give its interface and prefix"
                )


def require_unused(cluster: Cluster, addresses: Collection[str]) -> None:
    """Raise Problem if a host on the first node's links answers at one of the new floating *addresses*."""
    for address in sorted(addresses):
        owner = cluster.exec(cluster.nodes[0], shell.command("address_owner", address), check=False).out.strip()
        if owner:
            raise Problem(
                f"the floating address {address} is in use by the host with the MAC address {printable(owner)[:60]}, "
                "so nothing was changed. Choose another address, or remove it from that host"
            )


def check_fencing(cluster: Cluster, timeouts: Mapping[str, float]) -> list[str]:
    """Run and time the monitor of fence devices on the nodes that would use them. Return a warning per failure.

    *timeouts* names the devices, each with the seconds that it gets for fencing. The cluster would otherwise run its
    services without being able to recover from the loss of a node.
    Raises Failed if a device is too slow, or if every device of some node has failed everywhere.
    """
    devices = cluster.topology.fencing
    warnings = []
    broken = set()
    for device in (other for other in devices if other.name in timeouts):
        is_stopped = dict(device.meta).get("target-role", "").lower() == "stopped"
        if is_stopped or device.agent in _NEED_A_CLUSTER or not device.agent.startswith("fence_"):
            continue
        # Test the devices one at a time, because a power switch may allow only one session.
        users = [node for node in cluster.nodes if node != device.avoids]
        faults = [fault for node in users if (fault := _measure(cluster, device, node, timeouts[device.name]))]
        warnings += [f"warning: fencing: {fault}" for fault in faults]
        if faults and len(faults) == len(users):
            broken.add(device.name)
            # Fail at once, because each further device that does not answer takes minutes.
            if any(all(other.name in broken for other in devices if node in other.nodes) for node in device.nodes):
                advice = "Correct the device or its parameters, and run this command again"
                raise Failed(f"fencing: {faults[0]}\n  {advice}")
    return warnings


def _measure(cluster: Cluster, device: FencingDevice, node: str, timeout: float) -> str:
    """Return why *device* does not work from *node*, or "". Raises Failed if it is too slow for *timeout*."""
    refusal = ""
    for _ in range(_ATTEMPTS):
        began = time.monotonic()
        fault = _monitor(cluster, device, node)
        seconds = time.monotonic() - began
        if fault:
            continue
        cause = too_slow(device, seconds, timeout)
        if not cause:
            return ""
        refusal = f"fencing: the device {device.name} needs {seconds:.1f} s to answer {node}, so {cause}"
    if refusal:
        raise Failed(refusal)
    return fault


def _monitor(cluster: Cluster, device: FencingDevice, node: str) -> str:
    """Return why the monitor fails, or "". See doc/FenceAgentAPI.md in https://github.com/ClusterLabs/fence-agents."""
    parameters = dict(device.parameters)
    options = {name: value for name, value in parameters.items() if not name.startswith("pcmk_")}
    # Validate pcmk_monitor_action, because a wrong value must not make the test switch a machine off.
    action = parameters.get("pcmk_monitor_action", "")
    options["action"] = action if action in ("list", "metadata", "status") else "monitor"
    stdin = "".join(f"{name}={value}\n" for name, value in options.items())
    # With the variable PCMK_service, the fence agents turn their own short timeouts off, as they do under Pacemaker.
    argv = ["env", "PCMK_service=pacemaker-fenced", device.agent]
    limits = (
        duration.milliseconds(operation.timeout) or 0 for operation in device.operations if operation.name == "monitor"
    )
    seconds = max(_FENCE_TIMEOUT, max(limits, default=0) / 1000)
    try:
        result = cluster.exec(node, argv, stdin=stdin, timeout=seconds, check=False)
    except TimedOut:
        return f"the device {device.name} does not answer {node} within {seconds:.0f} s"
    # A fence agent's output ends with the cause and a hint about --help. The cause can quote a command with the
    # password, so it is redacted.
    lines = [line for line in redact(result.err or result.out).splitlines() if line.strip()]
    cause = printable(" ".join(lines[-2:]))[-300:] or f"exit code {result.rc}"
    return f"the device {device.name} does not work from {node}: {cause}" if result.rc else ""


def topology_requests(topology: Topology) -> dict[str, Request]:
    """Return the resources of each node by its name. Only our agents' parameters are included: others may be secret."""
    nodes: Nodes = (*topology.nodes, *topology.remotes)
    placed = [
        (service.placement, Resource(service.id, QUORATE + service.agent.ocf_type(), dict(service.parameters)))
        for service in topology.services
    ]
    for resource in topology.resources:
        for primitive in resource.primitives:
            parameters = dict(primitive.parameters) if primitive.agent.startswith(QUORATE) else {}
            placed.append((resource.placement, Resource(primitive.id, primitive.agent, parameters)))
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
