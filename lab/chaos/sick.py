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
"""The limit in seconds for a slow node or member. It takes longer to distinguish slowness from a short stall."""
_RECOVERY = 300.0

_ON_HOLDER = ("public-cable", "public-port", "service-cable", "service-port", "hung-node")
"""The faults that hit the node with the clients' address.

The other faults hit a node without clients, to measure how that node harms its peers.
"""


def _scenario(fault: Fault) -> Scenario:
    limit = SLOW_LIMIT if fault.name.startswith("slow-") else FAILOVER_LIMIT
    scenario = Scenario(fault.name, fault.description, fault, workloads=(), hold=limit, recovery=_RECOVERY)
    return failover(scenario, limit=limit)


SICK = tuple(_scenario(sickness(name, Role.HOLDER if name in _ON_HOLDER else Role.OTHER)) for name in SICKNESSES)
"""One scenario for each fault, on the node role for which the result is most informative."""
SICK_BY_ROLE = tuple(_scenario(sickness(name, role)) for name in SICKNESSES for role in Role)
SICK_EXTRA = (
    _scenario(BLOCKED_JOURNAL),
    # Hold this fault for longer than a firewall block, which expires after 60 s.
    replace(_scenario(UnfencedHang(limit=FAILOVER_LIMIT)), hold=80.0),
    replace(
        _scenario(sickness("service-cable", Role.HOLDER)),
        name="service-cable-for-ten-minutes",
        description="the holder's service cable stays pulled for ten minutes; that must interrupt the clients once",
        hold=600.0,
    ),
)
