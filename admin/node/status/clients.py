"""What the clients see, and whether they would survive a further failure. No I/O."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from quorate.admin.node.status.capacity_warnings import CapacityWarning
from quorate.admin.node.status.causes import agent_of, service_of
from quorate.admin.node.status.findings import Majority
from quorate.admin.node.status.observation import Observation
from quorate.admin.node.status.rows import CLUSTER, Row, Verdict
from quorate.admin.node.status.traffic import DATABASES, servers_in_use
from quorate.admin.node.status.waiting import failing_requests
from quorate.agents import registry
from quorate.agents.openstack.http_service import HttpService
from quorate.agents.openstack.rpc import RpcService
from quorate.lib.cluster.crm_mon import ClusterStatus, Instance
from quorate.lib.cluster.status_codes import Code

_OBSTACLES = {
    Code.NO_QUORUM: "there is no quorum",
    Code.NODE_UNCLEAN: "Pacemaker recovers nothing until {node} is fenced",
    Code.FENCING_FAILED: "Pacemaker recovers nothing until {node} is fenced",
    Code.FENCING_DISABLED: "fencing is disabled",
    Code.FENCE_DEVICE_FAILS: "a fence device does not work",
    Code.MAINTENANCE: "nothing is recovered in maintenance",
    Code.STRANDED: "a resource has no other node to run on",
    Code.QUEUES_UNREPLICATED: "some queues have too few replicas",
    Code.NOT_STEERED: "no sentinel steers the clients",
    Code.SENTINEL_SILENT: "the sentinels have lost {node}",
}


class ClientGroup(StrEnum):
    APIS = "APIs"
    SQL = "SQL"
    RPC = "RPC"


class ClientState(StrEnum):
    """The state of a group's requests, from the worst to the best."""

    FAILING = "failing"
    DEGRADED = "degraded"
    """Some of the group's requests fail, or the requests are slow."""
    UNKNOWN = "unknown"
    WORKING = "working"


@dataclass(frozen=True)
class ClientView:
    """The *state* of one *group* of clients.

    The group has the state of its worst *resources*, which are listed only if they have a problem.
    """

    group: ClientGroup
    state: ClientState
    resources: list[str] = field(default_factory=list)


@dataclass(frozen=True)
class Redundancy:
    """Whether the cluster *survives* the loss of any further node. Unless that is True, *reasons* says why."""

    survives: bool | None = None
    reasons: list[str] = field(default_factory=list)


@dataclass(frozen=True)
class NodeSummary:
    """One node's line in the status.

    Attributes:
        state: The node's state in Pacemaker.
        instances: For each group of clients, the number of working instances and of all instances, such as ``2/3``.
        roles: ``writer`` if the proxies use its database server, and ``VIP`` if it answers for a floating address.
    """

    name: str
    state: str
    instances: dict[str, str] = field(default_factory=dict)
    roles: list[str] = field(default_factory=list)


def client_views(
    view: ClusterStatus,
    rows: Sequence[Row],
    unavailable: Collection[str],
    observations: Sequence[Observation],
    majority: Majority,
) -> Iterator[ClientView]:
    """Yield the state of each group of clients that the cluster has services for."""
    instances = {instance.resource: instance for instance in view.instances}
    impaired = _impaired_resources(view, rows, observations, majority)
    for group in ClientGroup:
        states = {}
        for resource, instance in instances.items():
            if _group_of(instance) is not group and not (group is ClientGroup.APIS and _is_address(instance)):
                continue
            own = [row for row in rows if row.resource == resource]
            if not view.quorate:
                # The state is unknown, because another partition of the cluster may still serve the clients.
                states[resource] = ClientState.UNKNOWN
            elif resource in unavailable:
                states[resource] = ClientState.FAILING
            elif resource in impaired:
                states[resource] = ClientState.DEGRADED
            elif any(not row.verdict or row.code is Code.ADDRESS_STAND_IN for row in own):
                states[resource] = ClientState.WORKING
            else:
                states[resource] = ClientState.UNKNOWN
        if states:
            worst = min(states.values(), key=list(ClientState).index)
            resources = [name for name, state in states.items() if state is worst and state is not ClientState.WORKING]
            yield ClientView(group, worst, resources)


def _impaired_resources(
    view: ClusterStatus, rows: Sequence[Row], observations: Sequence[Observation], majority: Majority
) -> set[str]:
    """Return the resources whose clients wait, or are still sent to an instance that does not work."""
    services = {instance.resource: service_of(instance) for instance in view.instances}
    in_use = set()
    impaired = set(majority.held_up)
    sick = majority.unusable_nodes()
    for observation in observations:
        for service, nodes in servers_in_use(observation).items():
            in_use |= {(service, node) for node in nodes}
            if not nodes and observation.node not in sick:
                impaired.add(service)
    out_of_use = {(services.get(row.resource), row.node) for row in rows if row.withdrawn}
    for late in failing_requests(majority):
        if late.address or (late.node not in sick and (late.service, late.node) not in out_of_use):
            impaired.add(late.service)
    failing = {(services.get(row.resource, ""), row.node) for row in rows if row.verdict is Verdict.WARNING}
    unresponsive = majority.unresponsive()
    impaired |= {service for service, node in in_use if (service, node) in failing or node in unresponsive}
    resources = {resource for resource, service in services.items() if service in impaired}
    return resources | {row.concerns for row in rows if row.code is Code.DATABASE_WAITS}


def redundancy(view: ClusterStatus, rows: Sequence[Row]) -> Redundancy:
    """Return whether the services would still work after the loss of any one of the nodes that work now."""
    reasons = []
    unverified = []
    voters = [node for node in view.nodes if not node.remote]
    online = sum(node.online and not node.unclean for node in voters)
    if view.quorate and 2 * (online - 1) <= len(voters):
        reasons.append(f"{online} of {len(voters)} nodes are online")
    # Only the first reasons are shown, so those about the replicated services come before a single instance's.
    clones_first = sorted(view.instances, key=lambda instance: not instance.clone)
    for resource, instance in {instance.resource: instance for instance in clones_first}.items():
        own = [row for row in rows if row.resource == resource]
        configured = sum(other.resource == resource for other in view.instances)
        needed = _needed_instances(instance, configured)
        working = sum(not row.verdict for row in own)
        if working + sum(row.verdict is Verdict.UNKNOWN for row in own) < needed:
            reasons.append(f"{resource} works on {working} of {configured} nodes")
        elif working < needed:
            unverified.append(resource)
    reasons += [
        _OBSTACLES[row.code].format(node=row.node) for row in rows if row.resource == CLUSTER and row.code in _OBSTACLES
    ]
    if reasons:
        return Redundancy(False, list(dict.fromkeys(reasons)))
    return Redundancy(None, [f"{', '.join(unverified)} could not be verified"]) if unverified else Redundancy(True)


def with_full_disks(judged: Redundancy, shortages: Sequence[CapacityWarning]) -> Redundancy:
    """Return *judged* as not survivable if a disk is full, because that member can fail at its next write."""
    full = [f"a disk of {', '.join(each.nodes)} is full" for each in shortages if each.code is Code.DISK_FULL]
    return Redundancy(False, list(dict.fromkeys([*full, *judged.reasons]))) if full else judged


def _needed_instances(instance: Instance, configured: int) -> int:
    """Return how many instances must work, so that the resource survives the loss of one of them."""
    agent = agent_of(instance)
    if instance.disabled or _is_address(instance):
        return 0
    if agent == "galera":
        # Galera's quorum counts only the present members, so any three survive the loss of one.
        return 3
    if agent == "rabbitmq":
        return configured // 2 + 2
    if agent == "ndb-data":
        # The node groups are not known here, so any missing data node may leave its partner alone.
        return max(2, configured)
    if agent == "sentinel":
        return min(configured, configured // 2 + 2)
    return min(2, configured)


def node_summaries(
    view: ClusterStatus, rows: Sequence[Row], observations: Sequence[Observation]
) -> Iterator[NodeSummary]:
    """Yield the line of each node."""
    groups = {instance.resource: _group_of(instance) for instance in view.instances}
    used = [servers_in_use(observation) for observation in observations]
    writers = {node for servers in used for database in DATABASES for node in servers.get(database, ())}
    holders = {instance.resource: instance.node for instance in view.instances if _is_address(instance)}
    for observation in observations:
        holders |= observation.stand_ins
    for node in view.nodes:
        instances = {}
        for group in ClientGroup:
            if own := [row for row in rows if row.node == node.name and groups.get(row.resource) is group]:
                working = str(sum(not row.verdict for row in own))
                is_known = all(row.verdict is not Verdict.UNKNOWN for row in own)
                instances[group.value] = f"{working if is_known else '?'}/{len(own)}"
        states = {
            "unclean": node.unclean,
            "offline": not node.online or node.pending,
            "standby": node.standby,
            "maintenance": node.maintenance,
        }
        state = next((name for name, applies in states.items() if applies), "online")
        roles = [role for role, nodes in (("writer", writers), ("VIP", holders.values())) if node.name in nodes]
        yield NodeSummary(node.name, state, instances, roles)


def _is_address(instance: Instance) -> bool:
    return instance.agent.endswith(":IPaddr2")


def _group_of(instance: Instance) -> ClientGroup | None:
    name = agent_of(instance)
    if name in (*DATABASES, "ndb-data"):
        return ClientGroup.SQL
    if name not in registry.CLASSES:
        return None
    agent = registry.load(name)
    if name == "rabbitmq" or issubclass(agent, RpcService):
        return ClientGroup.RPC
    return ClientGroup.APIS if issubclass(agent, HttpService) else None
