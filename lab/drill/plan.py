"""Decide which scenarios may run on a real cluster, and with which workloads.

A kind of fault that is not named here is refused, so a new fault does not reach a real cluster by accident.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

from quorate.cib.formats.duration import milliseconds
from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import CibOperation, Primitive
from quorate.cib.query.values import number
from quorate.cib.topology.model import SENTINEL
from quorate.lab import workloads
from quorate.lab.chaos.scenario import MIRRORED, SERVER_WORKLOADS, Scenario, without_relays
from quorate.lab.cluster.under_test import NEEDS_MACHINES
from quorate.lab.drill import discovery
from quorate.lab.drill.cluster import RealCluster
from quorate.lab.faults import partitions
from quorate.lab.faults.base import Fault
from quorate.lab.faults.composed.fault import ComposedFault
from quorate.lab.faults.daemons import KillDaemon
from quorate.lab.faults.network import Loss, Partition
from quorate.lab.faults.operations import Ban, Maintenance, Move, Refresh, Restart, RollingRestart, Standby
from quorate.lab.faults.power import PowerFault
from quorate.lab.faults.process import Processes, Signal, SignalName
from quorate.lab.services import BASE_SERVICES, service
from quorate.lab.workloads.base import LoadProfile
from quorate.lab.workloads.heartbeats import Heartbeats
from quorate.lab.workloads.rpc import RPC, STOCK_RPC
from quorate.lab.workloads.sql_register import SqlRegister
from quorate.lab.workloads.sql_set import SqlSet

POWER = "--allow-power"
OUTAGE = "--allow-outage"
_EFFECTS = {POWER: "a node is powered off or may be fenced", OUTAGE: "it affects more than one node at a time"}
RECOVERY_TIMEOUT = 900.0
"""Seconds for a recovery that may include the boot of a physical server, or the copy of a large database."""
_LONGEST_HANG = 180.0
_SQL_PROFILES = {SqlSet.name: LoadProfile(rate=3, min_rate=3), SqlRegister.name: LoadProfile(rate=1.5, min_rate=1.5)}
"""Each hung request holds a connection. At these rates, about 50 of MariaDB's default 151 connections are in use."""
_WITHOUT_POWER_ON = ("sbd", "watchdog", "scsi", "mpath", "kdump", "ssh", "suicide")
"""The name suffixes of the fence agents that cannot switch a node on."""


def permissions(fault: Fault) -> frozenset[str] | None:
    """Return the options that *fault* needs, or None if it never runs on a real cluster."""
    if isinstance(fault, Signal | Ban | Standby):
        return frozenset(() if fault.which.is_one_node else (OUTAGE,))
    if isinstance(fault, PowerFault | KillDaemon):
        return frozenset((POWER,))
    if isinstance(fault, ComposedFault) and not fault.needs_machines:
        # An alarm blocks the publishers on all brokers, and a blocked applier blocks the writes on all members.
        return frozenset((OUTAGE,))
    if isinstance(fault, Partition):
        power = () if fault.spares_corosync else (POWER,)
        return frozenset((*power, *(() if fault.shape in partitions.ONE_NODE else (OUTAGE,))))
    known = {Loss: (POWER, OUTAGE), Restart: (OUTAGE,), RollingRestart: (), Move: (), Maintenance: ()}
    return next((frozenset(options) for kind, options in known.items() if isinstance(fault, kind)), None)


def select(
    scenarios: Sequence[Scenario], cluster: RealCluster, allowed: Collection[str]
) -> tuple[list[Scenario], dict[str, str]]:
    """Return the scenarios that can run with the options *allowed*, and the reason for each of the others."""
    if cluster.foreign_cloud:
        return [], {scenario.name: "the API clients would not use this cluster" for scenario in scenarios}
    runs: list[Scenario] = []
    skipped = {}
    for scenario in scenarios:
        needed = permissions(scenario.fault)
        loads = tuple(name for name in without_relays(scenario).workloads if _has_workload(cluster, name))
        recovery = max(RECOVERY_TIMEOUT, scenario.max_recovery or 0)
        adapted = replace(scenario, workloads=loads, recovery=recovery, hold=_hold(scenario, cluster))
        adapted = _with_sql_clients(adapted, cluster)
        reason = _refusal(scenario.fault, needed) or adapted.unavailable_reason(cluster)
        if not reason and (missing := sorted(set(needed or ()) - set(allowed))):
            reason = f"{' and '.join(map(_EFFECTS.__getitem__, missing))}, which needs {' and '.join(missing)}"
        if not reason and OUTAGE not in allowed and (cause := _missing_redundancy(scenario.fault, cluster)):
            reason = f"{cause}, so it needs {OUTAGE}"
        if not reason and not _is_measured(scenario.fault, loads):
            reason = f"none of its workloads can run here{'' if cluster.cloud else ' without --clouds'}"
        if not reason and isinstance(scenario.fault, Signal):
            reason = _lasting_effect(scenario.fault, cluster, allowed, runs)
        if reason := reason or _unmet_requirement(scenario.fault, cluster):
            skipped[scenario.name] = reason
        else:
            runs.append(adapted)
    return runs, skipped


def _is_measured(fault: Fault, loads: Sequence[str]) -> bool:
    """Return whether one of the workloads *loads* would notice *fault*.

    For example, SQL clients do not notice a failed API.
    """
    if isinstance(fault, Signal):
        target = service(fault.service)
        if target.is_http or target not in BASE_SERVICES:
            return any(workloads.make(name).service == target.name for name in loads)
    return bool(loads)


def _with_sql_clients(scenario: Scenario, cluster: RealCluster) -> Scenario:
    """Slow the SQL clients down. If the clients connect as each node's services do, judge each node separately."""
    scenario = replace(scenario, profiles={**scenario.profiles, **_SQL_PROFILES})
    if SqlSet.name in scenario.workloads and any(client.database for client in cluster.clients):
        return replace(scenario, per_node=scenario.per_node | {SqlSet.name})
    return scenario


def _missing_redundancy(fault: Fault, cluster: RealCluster) -> str:
    """Return why *cluster* would have an outage although *fault* affects only one node at a time, or ""."""
    if isinstance(fault, Maintenance):
        return ""
    fragile = discovery.without_redundancy(cluster.view)
    if isinstance(fault, Signal | Ban | Move):
        return fragile.get(fault.service, "")
    # With two_node, both nodes keep quorum, but then each node tries to fence the other node.
    if 2 * max(cluster.votes) >= sum(cluster.votes):
        return "the cluster can lose its majority with one node"
    if cluster.stranded_resources and not (isinstance(fault, Partition) and fault.spares_corosync):
        return f"{min(cluster.stranded_resources)} has nowhere else to run"
    return next(iter(fragile.values()), "")


def _monitors(primitive: Primitive) -> list[CibOperation]:
    return [
        operation
        for operation in primitive.operations
        if operation.name == "monitor" and operation.enabled and operation.interval
    ]


def _hold(scenario: Scenario, cluster: RealCluster) -> float:
    """Return the seconds for which the fault lasts. Without a sentinel, a hang must outlast a monitor."""
    fault = scenario.fault
    if (
        not isinstance(fault, Signal)
        or fault.signal != SignalName.STOP
        or any(primitive.type == SENTINEL for primitive in cluster.view.services)
    ):
        return scenario.hold
    monitors = [
        monitor
        for primitive in cluster.view.primitives_of(cluster.clone_of(fault.service))
        for monitor in _monitors(primitive)
    ]
    needed = min(((monitor.interval or 0) + (monitor.timeout or 0) for monitor in monitors), default=0) / 1000
    return max(scenario.hold, min(needed + 5, _LONGEST_HANG))


def _lasting_effect(fault: Signal, cluster: RealCluster, allowed: Collection[str], earlier: Sequence[Scenario]) -> str:
    """Return why Pacemaker would do more than restart the instance, if *earlier* scenarios also hit that instance."""
    harmless = ["", "ignore", "demote", "restart"]
    if POWER in allowed:
        harmless.append("fence")
    # The services in one Apache may share a resource.
    clone = cluster.clone_of(fault.service)
    planned = 1 + sum(
        isinstance(scenario.fault, Signal) and cluster.clone_of(scenario.fault.service) == clone for scenario in earlier
    )
    for primitive in cluster.view.primitives_of(clone):
        if reactions := [monitor.on_fail for monitor in _monitors(primitive) if monitor.on_fail not in harmless]:
            return f"the monitor of {primitive.id} has on-fail={reactions[0]}"
        threshold = number(value(primitive.meta, "migration-threshold"))
        expiry = (milliseconds(value(primitive.meta, "failure-timeout") or "0") or 0) / 1000
        if threshold and not 0 < expiry < RECOVERY_TIMEOUT:
            counts = [
                fail_count.count for fail_count in cluster.health().fail_counts if fail_count.resource == primitive.id
            ]
            if max(counts, default=0) + planned >= threshold:
                return f"{primitive.id} could reach its migration-threshold, and would then stay stopped"
    return ""


def _refusal(fault: Fault, needed: frozenset[str] | None) -> str:
    if fault.needs_machines:
        return NEEDS_MACHINES
    if isinstance(fault, Refresh):
        return "it would clear the failure history"
    if isinstance(fault, PowerFault) and not fault.which.is_one_node:
        return "the cluster's own fencing can switch only one node off and on again"
    return "it changes files or settings in a way that is safe only in the lab" if needed is None else ""


def _has_workload(cluster: RealCluster, name: str) -> bool:
    target = workloads.make(name).service
    if name in (*SERVER_WORKLOADS, STOCK_RPC, Heartbeats.name):
        return False
    if name == RPC:
        return target in cluster.services and bool(cluster.rpc_projects)
    if target in ("keystone", "nova-api", "dashboard"):
        return bool(cluster.url(target))
    if name.startswith("queue-"):
        if name == MIRRORED and target in cluster.services and cluster.mirrors_only_the_services():
            return False
        # Test only the type of queue that the services use.
        return target in cluster.services and cluster.broker_client.quorum_queues != (name == MIRRORED)
    return target in cluster.services or (name.startswith("sql-") and cluster.on_ndb)


def _unmet_requirement(fault: Fault, cluster: RealCluster) -> str:
    """Return why *fault* could not be injected into *cluster*, or could not be undone exactly."""
    view = cluster.view

    def succeeds(*argv: str) -> bool:
        return not any(cluster.exec(node, argv, check=False).rc for node in cluster.nodes)

    if isinstance(fault, Signal):
        target = cluster.as_installed(service(fault.service))
        processes = Processes.of(target, cluster.process_owner(fault.service))
        if not processes.find(cluster, cluster.nodes[0]):
            return f"no process called {' or '.join(processes.commands)} belongs to the resource of {fault.service}"
    if isinstance(fault, Ban | Move) and any(location.id.startswith("cli-") for location in view.locations):
        return "its undo could remove the cluster's own move and ban constraints"
    if isinstance(fault, Maintenance) and "maintenance-mode" in view.properties:
        return "its undo would remove the cluster's own property maintenance-mode"
    if isinstance(fault, Restart) and any(
        "target-role" in primitive.meta for primitive in view.primitives_of(cluster.clone_of(fault.service))
    ):
        return "its undo would remove the resource's own target-role"
    if isinstance(fault, Partition | Loss) and (
        ":" in cluster.address(cluster.nodes[0]) or not succeeds("iptables", "--version")
    ):
        return "it needs iptables on every node, and Corosync on IPv4"
    if POWER not in (permissions(fault) or ()):
        return ""
    if not succeeds("systemctl", "is-enabled", "pacemaker"):
        return "pacemaker.service is not enabled on every node, so a fenced node would not return"
    return _unmet_fencing_requirement(fault, cluster)


def _unmet_fencing_requirement(fault: Fault, cluster: RealCluster) -> str:
    view = cluster.view
    if any(weakness.subject == "fencing" for weakness in cluster.weaknesses):
        return "it needs fencing that works"
    if isinstance(fault, PowerFault):
        if view.watchdog or any(device.primitive.type.endswith(_WITHOUT_POWER_ON) for device in view.devices):
            return "the cluster has a kind of fencing that cannot switch a node on again"
        if any(value(device.primitive.parameters, "pcmk_off_action") == "reboot" for device in view.devices):
            return "a fence device has pcmk_off_action=reboot, so the node would not stay off"
        return ""
    actions = [value(device.primitive.parameters, "pcmk_reboot_action") for device in view.devices]
    if {"off", "poweroff"} & {value(view.properties, "stonith-action", "fencing-action"), *actions}:
        return "the cluster's fencing leaves a node off"
    if isinstance(fault, Partition | Loss) and cluster.has_unknown_link:
        return "it can cut only Corosync's first two links, and only on IPv4"
    return ""
