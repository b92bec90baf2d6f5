"""Decide which scenarios may run on a real cluster, and with which workloads.

A kind of fault that is not named here is refused, so a new fault does not reach a real cluster by accident.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

from quorate.lab import workloads
from quorate.lab.chaos.scenario import MIRRORED, SERVER_WORKLOADS, Scenario
from quorate.lab.cluster.under_test import NEEDS_MACHINES
from quorate.lab.drill.cluster import RealCluster
from quorate.lab.faults import helpers, partitions
from quorate.lab.faults.base import Fault
from quorate.lab.faults.daemons import KillDaemon
from quorate.lab.faults.network import Loss, Partition
from quorate.lab.faults.operations import Ban, Maintenance, Move, Refresh, Restart, RollingRestart
from quorate.lab.faults.power import PowerFault
from quorate.lab.faults.process import Processes, Signal
from quorate.lab.services import service

POWER, OUTAGE = "--allow-power", "--allow-outage"
_EFFECTS = {POWER: "a node is powered off or may be fenced", OUTAGE: "it affects more than one node at a time"}
_ONE_NODE = (partitions.ISOLATE, partitions.INBOUND, partitions.OUTBOUND)
BOOT_TIMEOUT = 900.0
"""Seconds for a recovery that may include the boot of a physical server."""


def permissions(fault: Fault) -> frozenset[str] | None:
    """Return the options that *fault* needs, or None if it never runs on a real cluster."""
    if isinstance(fault, Signal | Ban):
        return frozenset(() if _is_one(fault.which) else (OUTAGE,))
    if isinstance(fault, PowerFault | KillDaemon):
        return frozenset((POWER,))
    if isinstance(fault, Partition):
        spares_corosync = fault.port is not None and fault.port.protocol == "tcp"
        return frozenset((*(() if spares_corosync else (POWER,)), *(() if fault.shape in _ONE_NODE else (OUTAGE,))))
    known = {Loss: (POWER, OUTAGE), Restart: (OUTAGE,), RollingRestart: (), Move: (), Maintenance: ()}
    return next((frozenset(options) for kind, options in known.items() if isinstance(fault, kind)), None)


def _is_one(which: helpers.NodeSelection) -> bool:
    return which == 1 or (isinstance(which, tuple) and len(which) == 1)


def select(
    scenarios: Sequence[Scenario], cluster: RealCluster, allowed: Collection[str]
) -> tuple[list[Scenario], dict[str, str]]:
    """Return the scenarios that can run with the options *allowed*, and the reason for each of the others."""
    runs, skipped = [], {}
    for scenario in scenarios:
        needed = permissions(scenario.fault)
        loads = tuple(name for name in scenario.workloads if _has_workload(cluster, name))
        recovery = BOOT_TIMEOUT if POWER in (needed or ()) else scenario.recovery
        adapted = replace(scenario, workloads=loads, recovery=recovery)
        reason = _refusal(scenario.fault, needed) or adapted.unavailable_reason(cluster)
        if not reason and (missing := sorted(set(needed or ()) - set(allowed))):
            reason = f"{' and '.join(map(_EFFECTS.__getitem__, missing))}, which needs {' and '.join(missing)}"
        if not reason and not loads:
            reason = f"none of its workloads can run here{'' if cluster.cloud else ' without --clouds'}"
        if reason := reason or _obstacle(scenario.fault, cluster):
            skipped[scenario.name] = reason
        else:
            runs.append(adapted)
    return runs, skipped


def _refusal(fault: Fault, needed: frozenset[str] | None) -> str:
    if fault.needs_machines:
        return NEEDS_MACHINES
    if isinstance(fault, Refresh):
        return "it would clear the failure history"
    if isinstance(fault, PowerFault) and not _is_one(fault.which):
        return "the cluster's own fencing can switch only one node off and on again"
    return "it changes files or settings in a way that is safe only in the lab" if needed is None else ""


def _has_workload(cluster: RealCluster, name: str) -> bool:
    target = workloads.make(name).service
    if name in (*SERVER_WORKLOADS, "sql-proxy"):
        return False
    if target in ("keystone", "nova-api", "dashboard"):
        return bool(cluster.url(target))
    if name.startswith("queue-"):
        # Only the type of queue that the services use says something about them.
        return target in cluster.services and cluster.broker_client.quorum_queues != (name == MIRRORED)
    return target in cluster.services or (name.startswith("sql-") and cluster.on_ndb)


def _obstacle(fault: Fault, cluster: RealCluster) -> str:
    """Return what in *cluster* would keep *fault* from being injected, or from being undone exactly."""
    view = cluster.view

    def succeeds(*argv: str) -> bool:
        return not any(cluster.exec(node, argv, check=False).rc for node in cluster.nodes)

    if isinstance(fault, Signal) and not Processes.of(target := service(fault.service)).find(cluster, cluster.nodes[0]):
        return f"{fault.service} does not run as a process called {' or '.join(target.commands)}"
    if isinstance(fault, Ban | Move) and any(each.id.startswith("cli-") for each in view.locations):
        return "its undo could remove the cluster's own move and ban constraints"
    if isinstance(fault, Maintenance) and "maintenance-mode" in view.properties:
        return "its undo would remove the cluster's own property maintenance-mode"
    if isinstance(fault, Restart) and any(
        "target-role" in each.meta for each in view.primitives_of(cluster.clone_of(fault.service))
    ):
        return "its undo would remove the resource's own target-role"
    if isinstance(fault, Partition | Loss) and (
        ":" in cluster.address(cluster.nodes[0]) or not succeeds("iptables", "--version")
    ):
        return "it needs iptables on every node, and Corosync on IPv4"
    if POWER in (permissions(fault) or ()):
        if not (view.fencing_enabled and view.has_fencing_method):
            return "the cluster has no fencing"
        if not succeeds("systemctl", "is-enabled", "pacemaker"):
            return "pacemaker.service is not enabled on every node, so a fenced node would not return"
    return ""
