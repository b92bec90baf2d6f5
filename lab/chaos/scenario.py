"""The definition of a scenario: workloads, fault, timing and expected verdict."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TypeVar

from quorate.cib.topology.model import Topology
from quorate.lab import workloads
from quorate.lab.audits.restriction import Restriction
from quorate.lab.checkers.base import VALID, Checker
from quorate.lab.checkers.failover import DEADLINE
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults.base import Fault, unavailable_reason
from quorate.lab.faults.composed.fault import ComposedFault
from quorate.lab.layout import has_hypervisor
from quorate.lab.workloads import PER_NODE
from quorate.lab.workloads.base import LoadProfile
from quorate.lab.workloads.heartbeats import Heartbeats
from quorate.lab.workloads.rpc import RPC
from quorate.lab.workloads.sql_set import ProxiedSqlSet, SqlSet

ALL_WORKLOADS = ("keystone", "nova-api", "dashboard", "queue-mirrored", "queue-quorum", "sql-set", "sql-register")
SERVER_WORKLOADS = ("servers", "servers-strict")
MIRRORED = "queue-mirrored"
"""The workload that needs mirrored queues."""
FAILOVER_LIMIT = 15.0
"""The default limit in seconds for the failover time after a fault of one node.

The limit is the goal of 10 s, plus a margin for a busy host.
"""
RELAPSE_TIME = 25.0
"""Seconds for which a fault of one node lasts beyond the failover limit and a request's deadline.

In this time, the run can observe whether the clients fail again.
"""
CLIENTS = ("ping-keystone", "nova-api", ProxiedSqlSet.name, Heartbeats.name, RPC)
"""The API, SQL and RPC clients that run during every fault of one node.

These clients use the same path as users and services.
"""
LIGHT = {"ping-keystone": LoadProfile(rate=4.0, min_rate=1.0)}
_Limit = TypeVar("_Limit", int, float)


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
        deadline: Seconds after which a request is bad, even if it then succeeds.
        max_failover: The limit in seconds for each client's failover time and return time, or None for no limit.
        per_node: The workloads whose clients run on several machines, each of which is judged by itself.
        everywhere: Whether the clients on the affected node, and requests that are sent straight to it, count too.
        max_failed: The most requests of any workload that may fail after the fault, or None.
        max_recovery: The most seconds from the healing to full health, or None. Unlike *recovery*, this limit is only
            checked afterwards, and is not a timeout.
        fails_over: Whether every workload must be good again while the fault lasts. See :func:`failover`.
        requires_fencing: Whether the cluster must fence the affected nodes.
        samples_status: Whether to sample ``quorate status`` throughout the fault, and not only while clients fail.
        checkers: Further checkers, beside those that the other attributes and the workloads imply.
        restriction: What the cluster must not stop or evict. The audits check this.
        gathers_roles: Whether the active database server and the virtual IPs are moved to the first node beforehand.
            The first node always has the queues' leaders.
        peer: The name of the alternative, such as keepalived, that replaces Quorate, if any. Only the APIs are judged
            then.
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
    deadline: float = DEADLINE
    max_failover: float | None = None
    per_node: frozenset[str] = PER_NODE
    everywhere: bool = False
    requires_fencing: bool = False
    samples_status: bool = False
    checkers: tuple[Checker, ...] = ()
    max_failed: int | None = None
    max_recovery: float | None = None
    fails_over: bool = False
    restriction: Restriction | None = None
    gathers_roles: bool = False
    peer: str = ""

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        """Return why *cluster* cannot run this scenario, or an empty string."""
        if any(name in SERVER_WORKLOADS for name in self.workloads) and not has_hypervisor(cluster.topology):
            return f"the {cluster.kind} cannot boot servers: that needs the services of --profile cloud"
        if isinstance(self.fault, ComposedFault) and self.hold >= self.fault.max_seconds:
            return f"the fault ends by itself after {self.fault.max_seconds:g} s, which could pass for a failover"
        return unavailable_reason(self.fault, cluster)


def failover(scenario: Scenario, *, limit: float = FAILOVER_LIMIT, clients: Sequence[str] = CLIENTS) -> Scenario:
    """Add the workloads *clients* to a *scenario* that hits one node.

    All clients must work again within *limit* seconds.
    """
    return replace(
        scenario,
        workloads=tuple(dict.fromkeys((*scenario.workloads, *clients))),
        profiles={**LIGHT, **scenario.profiles},
        hold=max(scenario.hold, limit + scenario.deadline + RELAPSE_TIME) if scenario.hold else 0.0,
        max_failover=limit,
        fails_over=True,
    )


def with_limits(
    scenario: Scenario,
    *,
    deadline: float | None = None,
    max_failover: float | None = None,
    max_failed: int | None = None,
    max_recovery: float | None = None,
) -> Scenario:
    """Apply the user's limits, which :class:`Scenario` describes. None leaves a limit unchanged.

    A stricter limit of the scenario stays, unless that limit is only the default failover limit.
    """
    if deadline is not None:
        scenario = replace(scenario, deadline=deadline)
    own = scenario.max_failover
    if scenario.fails_over and own is not None and (max_failover, deadline) != (None, None):
        is_default = own >= FAILOVER_LIMIT or isinstance(scenario.fault, ComposedFault)
        if max_failover is not None and (is_default or max_failover < own):
            own = max_failover
        scenario = failover(scenario, limit=own, clients=())
    return replace(
        scenario,
        max_failover=_stricter(own, max_failover),
        max_failed=_stricter(scenario.max_failed, max_failed),
        max_recovery=_stricter(scenario.max_recovery, max_recovery),
    )


def _stricter(first: _Limit | None, second: _Limit | None) -> _Limit | None:
    return min((limit for limit in (first, second) if limit is not None), default=None)


def without_relays(scenario: Scenario) -> Scenario:
    """Replace ``sql-proxy``, which needs a relay to HAProxy on each node, with ``sql-set``."""
    names = (SqlSet.name if name == ProxiedSqlSet.name else name for name in scenario.workloads)
    return replace(scenario, workloads=tuple(dict.fromkeys(names)))


def adapt_to_topology(scenario: Scenario, topology: Topology) -> Scenario:
    """Drop the workloads of services that *topology* lacks.

    With ``mirror=none``, also drop the workload of mirrored queues.
    """
    if topology.frontend.proxy is None:
        scenario = without_relays(scenario)
    present = {service.name for service in topology.services}
    present |= {name for fragment in topology.extra for name in fragment.resources}
    unsupported = {name for name in scenario.workloads if workloads.make(name, topology).service not in present}
    if "ndb-sql" in present:
        unsupported = {name for name in unsupported if not name.startswith("sql-")}
    if any(("mirror", "none") in service.parameters for service in topology.services):
        unsupported.add(MIRRORED)
    if unsupported.isdisjoint(scenario.workloads):
        return scenario
    return replace(scenario, workloads=tuple(name for name in scenario.workloads if name not in unsupported))
