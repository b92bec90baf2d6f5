"""Build the scenarios of composed faults: a single scenario from its name, or a series from a seed."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace

from quorate.lab.chaos.scenario import CLIENTS, LIGHT, Scenario, failover
from quorate.lab.checkers.failover import GOAL
from quorate.lab.checkers.needless import NoNeedlessReboot, NoNeedlessRemoval
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults.composed import draw
from quorate.lab.faults.composed.fault import ComposedFault
from quorate.lab.faults.composed.names import is_composed, parse
from quorate.lab.workloads.base import LoadProfile

_HARMLESS = "harmless-"
_HOLD = 30.0
"""Seconds for which a fault is held. A fault of one node is held longer, as its failover limit requires."""
_AFTER_EVENT = 15.0
"""Seconds for which the cluster is watched after the last pulse of a harmless event."""
_RECOVERY = 120.0
_FURTHER_CLIENTS = {
    # Logins have large responses, which reveal faults that do not affect small requests.
    "keystone": LoadProfile(rate=2.0, min_rate=1.0),
    "ping-dashboard": LoadProfile(rate=1.0, min_rate=1.0),
}


def _base(fault: ComposedFault) -> Scenario:
    """Return a scenario with a client for every service, because the fault can hit any service."""
    return Scenario(
        fault.name,
        fault.description,
        fault,
        workloads=(*CLIENTS, *_FURTHER_CLIENTS),
        profiles={**LIGHT, **_FURTHER_CLIENTS},
        hold=0.0 if fault.is_instant else _HOLD,
        recovery=_RECOVERY,
        steady_load=2.0,
        checkers=(NoNeedlessReboot(),),
    )


def fault_scenario(fault: ComposedFault) -> Scenario:
    """Return the scenario for *fault*, in which no node may be rebooted needlessly.

    If *fault* hits only one node, the clients must also fail over in time.
    """
    return failover(_base(fault), limit=GOAL) if fault.hits_one_node else _base(fault)


def harmless_scenario(event: ComposedFault) -> Scenario:
    """Return the scenario for a harmless event, in which no node may be rebooted or member removed needlessly.

    The clients have no time limit.
    """
    rhythms = [part.rhythm for part in event.parts]
    ends = [
        rhythm.delay + rhythm.length + _AFTER_EVENT if rhythm.length and not rhythm.period else _HOLD
        for rhythm in rhythms
    ]
    return replace(
        _base(event),
        name=f"{_HARMLESS}{event.name}",
        hold=max(*ends, *(rhythm.delay + _AFTER_EVENT for rhythm in rhythms)),
        checkers=(NoNeedlessReboot(), NoNeedlessRemoval()),
    )


def find(name: str) -> Scenario | None:
    """Return the scenario of a composed *name*, or None if *name* is not composed.

    Raises Problem if it is malformed.
    """
    composed_name = name.removeprefix(_HARMLESS)
    if not is_composed(composed_name):
        return None
    fault = parse(composed_name)
    return fault_scenario(fault) if composed_name == name else harmless_scenario(fault)


@dataclass(frozen=True)
class Series:
    """Scenarios that are drawn from a seed. *count* is their number if ``--count`` is not given."""

    description: str
    count: int
    draw: Callable[[int, int, draw.IsAvailable], list[ComposedFault]]
    scenario: Callable[[ComposedFault], Scenario]

    def scenarios(self, cluster: ClusterUnderTest, seed: int, count: int | None) -> list[Scenario]:
        """Draw from the effects that *cluster* supports. Raises Problem if the cluster supports too few effects."""
        drawn = self.draw(seed, count or self.count, lambda effect: not effect.unavailable_reason(cluster))
        return [self.scenario(fault) for fault in drawn]


SERIES: Mapping[str, Series] = {
    "random-single": Series("composed faults of one controller, one at a time", 10, draw.faults, fault_scenario),
    "random-harmless": Series("harmless events, alone and in pairs", 5, draw.harmless_events, harmless_scenario),
}
