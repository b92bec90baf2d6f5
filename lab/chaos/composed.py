"""The scenarios of composed faults: one by its name, or a series that is drawn from a seed."""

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
"""Seconds. The failover limit of a fault of one node makes that longer."""
_AFTER_EVENT = 15.0
"""Seconds for which the cluster is watched after the last pulse of a harmless event."""
_RECOVERY = 120.0
_FURTHER_CLIENTS = {
    # The large answers to logins meet faults that small requests pass.
    "keystone": LoadProfile(rate=2.0, min_rate=1.0),
    "ping-dashboard": LoadProfile(rate=1.0, min_rate=1.0),
}


def _base(fault: ComposedFault) -> Scenario:
    """Every service has a client, because the fault can hit any of them."""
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
    """No node may be rebooted without need. If *fault* hits one node, the clients must fail over within the goal."""
    return failover(_base(fault), limit=GOAL) if fault.hits_one_node else _base(fault)


def harmless_scenario(event: ComposedFault) -> Scenario:
    """No node may be rebooted, and no member removed, without need. The clients have no time limit."""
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
    """Return the scenario of a composed *name*, or None for another kind of name. Raises Problem if it is wrong."""
    composed_name = name.removeprefix(_HARMLESS)
    if not is_composed(composed_name):
        return None
    fault = parse(composed_name)
    return fault_scenario(fault) if composed_name == name else harmless_scenario(fault)


@dataclass(frozen=True)
class Series:
    """Scenarios that are drawn from a seed. Without ``--count``, there are *count* of them."""

    description: str
    count: int
    draw: Callable[[int, int, draw.IsAvailable], list[ComposedFault]]
    scenario: Callable[[ComposedFault], Scenario]

    def scenarios(self, cluster: ClusterUnderTest, seed: int, count: int | None) -> list[Scenario]:
        """Draw from the effects that *cluster* supports. Raises Problem if those are too few."""
        drawn = self.draw(seed, count or self.count, lambda effect: not effect.unavailable_reason(cluster))
        return [self.scenario(fault) for fault in drawn]


SERIES: Mapping[str, Series] = {
    "random-single": Series("composed faults of one controller, one at a time", 10, draw.faults, fault_scenario),
    "random-harmless": Series("harmless events, alone and in pairs", 5, draw.harmless_events, harmless_scenario),
}
