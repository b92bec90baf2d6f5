"""The ``smoke`` group: kill each service on one node, then power that node off, with a client on every service.

Required: the cluster recovers from every fault, no API request that starts after a kill fails, and the powered-off
node is fenced. To keep the group short, it uses only the ping workloads and audits the cluster once, at the end.
"""

from __future__ import annotations

from dataclasses import replace

from quorate.lab.chaos.scenario import Scenario
from quorate.lab.faults.base import Fault
from quorate.lab.faults.power import PowerFault
from quorate.lab.faults.process import Signal
from quorate.lab.services import BASE_SERVICES
from quorate.lab.workloads.base import LoadProfile
from quorate.lab.workloads.ping import PING_SERVICES

_FIRST_NODE = (1,)
"""The worst case, because the database's load balancer prefers this node."""
_API_WORKLOADS = ("ping-keystone", "ping-nova-api", "ping-dashboard")
_PROFILES = dict.fromkeys(PING_SERVICES, LoadProfile(rate=5.0))
"""A low rate, so that a host with two cores has CPU left for the recovery."""


def _scenario(name: str, fault: Fault) -> Scenario:
    return Scenario(
        f"smoke-{name}", fault.description, fault, tuple(_PROFILES), recovery=300.0, profiles=_PROFILES, steady_load=1.0
    )


def _kill(service: str) -> Scenario:
    scenario = _scenario(f"kill-{service}", Signal("KILL", service, _FIRST_NODE))
    return replace(scenario, audit=False, uninterrupted=_API_WORKLOADS)


SMOKE = (
    *(_kill(service.name) for service in BASE_SERVICES),
    # Fencing powers the node on after about 6 s, well before healing would.
    replace(_scenario("power-off", PowerFault("power-off", _FIRST_NODE)), hold=20.0, requires_fencing=True),
)
"""Covers both databases. The suite skips services that are not in the lab's topology."""
