"""The scenario groups that begin with ``sick``: one controller stays in the cluster, but cannot do its work."""

from __future__ import annotations

from dataclasses import replace

from quorate.lab.chaos.scenario import FAILOVER_LIMIT, Scenario, failover
from quorate.lab.faults.base import Fault
from quorate.lab.faults.roles import Role
from quorate.lab.faults.sick import (
    BrokenCable,
    BrokerAlarm,
    Cable,
    HungNode,
    LockedTable,
    Part,
    Resource,
    Severity,
    Sickness,
    Slow,
)
from quorate.lab.faults.unfenced import UnfencedHang
from quorate.lab.faults.unready import BLOCKED_JOURNAL

SLOW_LIMIT = 30.0
"""The limit in seconds where a node or a member is only slow, because that takes longer to tell from a short stall."""
_RECOVERY = 300.0

_FAULTS: tuple[Sickness, ...] = (
    *(
        BrokenCable(role=Role.HOLDER, cable=cable, keeps_carrier=keeps_carrier)
        for cable in Cable
        for keeps_carrier in (False, True)
    ),
    HungNode(role=Role.HOLDER),
    # No client needs this node, so whatever they suffer is the harm that it does to its peers.
    *(Slow(role=Role.OTHER, part=part, severity=severity) for part in Part for severity in Severity),
    *(BrokerAlarm(role=Role.OTHER, resource=resource) for resource in Resource),
    LockedTable(role=Role.OTHER),
)


def _scenario(fault: Fault) -> Scenario:
    limit = SLOW_LIMIT if isinstance(fault, Slow) else FAILOVER_LIMIT
    scenario = Scenario(fault.name, fault.description, fault, workloads=(), hold=limit, recovery=_RECOVERY)
    return failover(scenario, limit=limit)


SICK = tuple(_scenario(fault) for fault in _FAULTS)
"""Each fault once, on the role where it tells most."""
SICK_BY_ROLE = tuple(_scenario(replace(fault, role=role)) for fault in _FAULTS for role in Role)
SICK_EXTRA = (
    _scenario(BLOCKED_JOURNAL),
    # This outlasts a firewall block that expires after 60 s.
    replace(_scenario(UnfencedHang(limit=FAILOVER_LIMIT)), hold=80.0),
    replace(
        _scenario(BrokenCable(role=Role.HOLDER, cable=Cable.SERVICE)),
        name="service-cable-for-ten-minutes",
        description="the holder's service cable stays pulled for ten minutes; that must interrupt the clients once",
        hold=600.0,
    ),
)
