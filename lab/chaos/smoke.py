"""The ``smoke`` group: kill each service on one node, then power that node off, while clients read and write.

Required: the cluster recovers from every fault, no acknowledged write is lost, no API read that starts after a kill
fails, the powered-off node is fenced, and all clients work again while it is off. To keep the group short, the cluster
is audited only once, at the end.
"""

from __future__ import annotations

from dataclasses import replace

from quorate.lab.chaos.scenario import MIRRORED, Scenario, failover
from quorate.lab.faults.base import Fault
from quorate.lab.faults.power import PowerAction, PowerFault
from quorate.lab.faults.process import Signal, SignalName
from quorate.lab.faults.roles import Role
from quorate.lab.faults.selection import NodesAt
from quorate.lab.services import BASE_SERVICES
from quorate.lab.workloads.base import LoadProfile
from quorate.lab.workloads.heartbeats import Heartbeats
from quorate.lab.workloads.rpc import RPC
from quorate.lab.workloads.sql_set import ProxiedSqlSet

_WRITER_NODE = NodesAt(Role.WRITER)
"""The node whose failure is the worst case, because the database's load balancer prefers this node."""
_API_READS = ("ping-keystone", "ping-nova-api", "ping-dashboard")
_API_WRITES = ("keystone", "nova-api")
_QUEUES = (MIRRORED, "queue-quorum")
_OWN_WRITES = {"keystone": ("keystone",), "nova-api": ("nova-api",), "rabbitmq": _QUEUES}
"""The workloads that are expensive to run or to clean up, so that they run only when their own service fails."""
_PROFILES = {
    **dict.fromkeys((*_API_READS, *_QUEUES), LoadProfile(rate=5.0)),
    **dict.fromkeys(_API_WRITES, LoadProfile(rate=2.0)),
    Heartbeats.name: replace(Heartbeats.profile, min_rate=0.0),
}
"""Low rates, so that a host with two cores has CPU left for the recovery. A slow host also gets fewer commits."""


def _scenario(name: str, fault: Fault, writes: tuple[str, ...], hold: float = 0.0) -> Scenario:
    scenario = Scenario(
        f"smoke-{name}",
        fault.description,
        fault,
        writes,
        hold=hold,
        recovery=300.0,
        profiles=_PROFILES,
        steady_load=1.0,
    )
    return failover(scenario, clients=(*_API_READS, ProxiedSqlSet.name, Heartbeats.name, RPC))


def _kill(service: str) -> Scenario:
    scenario = _scenario(
        f"kill-{service}", Signal(SignalName.KILL, service, _WRITER_NODE), _OWN_WRITES.get(service, ())
    )
    return replace(scenario, audit=False, uninterrupted=_API_READS)


SMOKE = (
    *(_kill(service.name) for service in BASE_SERVICES),
    replace(
        _scenario("power-off", PowerFault(PowerAction.POWER_OFF, _WRITER_NODE), (*_API_WRITES, *_QUEUES), hold=20.0),
        requires_fencing=True,
    ),
)
"""The scenarios cover both databases. The suite skips services that are not in the lab's topology."""
