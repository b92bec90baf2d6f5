"""The definition of a scenario: workloads, fault, timing and expected verdict."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from quorate.cib.topology.model import Topology
from quorate.lab import workloads
from quorate.lab.checkers.base import VALID, Checker
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults.base import Fault, unavailable_reason
from quorate.lab.faults.disk import MAX_SECONDS, HungDisk, SlowDisk
from quorate.lab.layout import has_hypervisor
from quorate.lab.workloads.base import LoadProfile
from quorate.lab.workloads.rpc import RPC

ALL_WORKLOADS = ("keystone", "nova-api", "dashboard", "queue-mirrored", "queue-quorum", "sql-set", "sql-register")
SERVER_WORKLOADS = ("servers", "servers-strict")
MIRRORED = "queue-mirrored"
"""The workload that needs mirrored queues."""
FAILOVER_LIMIT = 15.0
"""The default limit in seconds for the gap after a fault on one node: ten, and a margin for a busy host."""
_BEYOND_THE_LIMIT = 5.0
"""Seconds by which such a fault outlasts the limit, so that its healing cannot pass for a failover."""
NODE_CLIENTS = ("ping-keystone", "nova-api", RPC)
"""Every fault of a whole node has these. The workload ``keystone`` also sends requests past the front end."""
LIGHT = {"ping-keystone": LoadProfile(rate=4.0, fixed=True)}


@dataclass(frozen=True)
class Scenario:
    """One fault injected under client load.

    Attributes:
        hold: Seconds until the fault is healed; 0 for an instantaneous fault such as a kill.
        recovery: Seconds after healing within which the cluster must be healthy.
        expect: The expected verdict. Any other is reported as a failure.
        profiles: Load profiles by workload name, overriding the workloads' defaults.
        steady_load: Seconds of load between warm-up and fault, and again after the recovery.
        audit: Whether to audit the cluster after the recovery.
        uninterrupted: Workloads in which no request that starts after the injection may fail.
        max_gap: The most seconds that any workload may go without a success, or None for no limit.
        max_failed: The most requests of any workload that may fail after the fault, or None.
        max_recovery: The most seconds from the healing to full health, or None. Unlike *recovery*, it ends no wait.
        fails_over: Whether every workload must succeed again while the fault lasts. See :func:`failover`.
        requires_fencing: Whether the cluster must fence the affected nodes.
        samples_status: Whether to check ``quorate status`` against the clients' results until the fault is healed.
        quiet_status_interval: Seconds between those samples while no request fails, if longer than usual.
        checkers: Further checkers, beside those that the other attributes and the workloads imply.
    """

    name: str
    description: str
    fault: Fault
    workloads: tuple[str, ...] = ALL_WORKLOADS
    hold: float = 0.0
    recovery: float = 180.0
    expect: str = VALID
    profiles: Mapping[str, LoadProfile] = field(default_factory=dict)
    steady_load: float = 5.0
    audit: bool = True
    uninterrupted: tuple[str, ...] = ()
    max_gap: float | None = None
    requires_fencing: bool = False
    samples_status: bool = False
    quiet_status_interval: float = 0.0
    checkers: tuple[Checker, ...] = ()
    max_failed: int | None = None
    max_recovery: float | None = None
    fails_over: bool = False

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        """Return why *cluster* cannot run this scenario, or an empty string."""
        if any(name in SERVER_WORKLOADS for name in self.workloads) and not has_hypervisor(cluster.topology):
            return f"the {cluster.kind} cannot boot servers: that needs the services of --profile cloud"
        if "sql-proxy" in self.workloads and cluster.topology.frontend.proxy is None:
            return f"the {cluster.kind} has no HAProxy"
        if isinstance(self.fault, HungDisk | SlowDisk) and self.hold >= MAX_SECONDS:
            return f"the disk recovers by itself after {MAX_SECONDS:g} s, which could pass for a failover"
        return unavailable_reason(self.fault, cluster)


def failover(scenario: Scenario, *clients: str, limit: float = FAILOVER_LIMIT) -> Scenario:
    """Add the workloads *clients* to the *scenario* of one node, and require all to work again in *limit* seconds."""
    return replace(
        scenario,
        workloads=tuple(dict.fromkeys((*scenario.workloads, *clients))),
        profiles={**LIGHT, **scenario.profiles},
        hold=max(scenario.hold, limit + _BEYOND_THE_LIMIT) if scenario.hold else 0.0,
        max_gap=limit,
        fails_over=True,
    )


def with_limits(scenario: Scenario, **limits: Any) -> Scenario:
    """Apply *limits* such as ``max_gap``. None is no limit.

    A stricter limit of the scenario stays, unless it is only the default for a failover.
    """
    if scenario.fails_over and (scenario.max_gap or 0) >= FAILOVER_LIMIT and limits.get("max_gap") is not None:
        scenario = failover(scenario, limit=limits["max_gap"])
    given = {name: limit for name, limit in limits.items() if limit is not None}
    own = {name: value for name in given if (value := getattr(scenario, name)) is not None}
    return replace(scenario, **{name: min(limit, own.get(name, limit)) for name, limit in given.items()})


def adapt_to_topology(scenario: Scenario, topology: Topology) -> Scenario:
    """Drop the workloads of services that *topology* lacks, and that of mirrored queues if it sets ``mirror=none``."""
    present = {service.name for service in topology.services}
    present |= {name for fragment in topology.extra for name in fragment.resources}
    unsupported = {name for name in scenario.workloads if workloads.make(name).service not in present}
    if "ndb-sql" in present:
        unsupported = {name for name in unsupported if not name.startswith("sql-")}
    if any(("mirror", "none") in service.parameters for service in topology.services):
        unsupported.add(MIRRORED)
    if unsupported.isdisjoint(scenario.workloads):
        return scenario
    return replace(scenario, workloads=tuple(name for name in scenario.workloads if name not in unsupported))
