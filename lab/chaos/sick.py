"""The scenario groups that begin with ``sick``: one controller stays in the cluster, but cannot do its work."""

from __future__ import annotations

from dataclasses import replace

from quorate.lab.chaos.scenario import FAILOVER_LIMIT, Scenario, failover
from quorate.lab.faults.base import Fault
from quorate.lab.faults.composed.aliases import SICKNESSES, sickness
from quorate.lab.faults.roles import Role
from quorate.lab.faults.unfenced import UnfencedHang
from quorate.lab.faults.unready import BLOCKED_JOURNAL

SLOW_LIMIT = 30.0
"""The limit in seconds where a node or a member is only slow, because that takes longer to tell from a short stall."""
_RECOVERY = 300.0

_ON_HOLDER = ("public-cable", "public-port", "service-cable", "service-port", "hung-node")
"""The others hit a node that no client needs, so whatever the clients suffer is the harm that it does to its peers."""


def _scenario(fault: Fault) -> Scenario:
    limit = SLOW_LIMIT if fault.name.startswith("slow-") else FAILOVER_LIMIT
    scenario = Scenario(fault.name, fault.description, fault, workloads=(), hold=limit, recovery=_RECOVERY)
    return failover(scenario, limit=limit)


SICK = tuple(_scenario(sickness(name, Role.HOLDER if name in _ON_HOLDER else Role.OTHER)) for name in SICKNESSES)
"""Each fault once, on the role where it tells most."""
SICK_BY_ROLE = tuple(_scenario(sickness(name, role)) for name in SICKNESSES for role in Role)
SICK_EXTRA = (
    _scenario(BLOCKED_JOURNAL),
    # This outlasts a firewall block that expires after 60 s.
    replace(_scenario(UnfencedHang(limit=FAILOVER_LIMIT)), hold=80.0),
    replace(
        _scenario(sickness("service-cable", Role.HOLDER)),
        name="service-cable-for-ten-minutes",
        description="the holder's service cable stays pulled for ten minutes; that must interrupt the clients once",
        hold=600.0,
    ),
)
