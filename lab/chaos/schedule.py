"""The scenario ``random``: a seeded schedule of overlapping faults."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence

from quorate.lab.chaos import scenarios
from quorate.lab.chaos.scenario import Scenario
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults.base import Fault
from quorate.lab.faults.composed.effect import EffectAction
from quorate.lab.faults.composed.fault import ComposedFault
from quorate.lab.faults.incidents import ScriptedIncident
from quorate.lab.faults.network import Partition
from quorate.lab.faults.power import PowerAction, PowerFault
from quorate.lab.faults.process import Signal
from quorate.lab.faults.schedule import Schedule, ScheduledFault

NAME = "random"
DESCRIPTION = "overlapping faults from a seeded schedule, for --duration"
SECOND_FAULT_SHARE = 0.7
# All values are in seconds. The second fault of a pair starts during the detection or recovery of the first fault.
SECOND_FAULT_DELAY = (2, 30)
PAUSE = (60, 120)
RECOVERY_TIMEOUT = 400.0


def is_eligible(fault: Fault) -> bool:
    """Return whether *fault* may overlap with others. Operator actions and power losses assume a stable cluster."""
    if isinstance(fault, PowerFault):
        return fault.kind in (PowerAction.POWER_OFF, PowerAction.PAUSE, PowerAction.RESET) and not fault.apart
    if isinstance(fault, ScriptedIncident):
        return fault.ends_with_boot
    if isinstance(fault, ComposedFault):
        return not any(part.effect.survives_reboot for part in fault.parts)
    return isinstance(fault, (Signal, Partition))


def _conflict(first: Fault, second: Fault) -> bool:
    """Return whether healing one fault would heal the other too. All partitions share their firewall rules."""
    if isinstance(first, Partition):
        return isinstance(second, Partition)
    is_throttle = isinstance(first, ComposedFault) and first.has_action(EffectAction.STARVE)
    return (is_throttle or isinstance(first, ScriptedIncident)) and first == second


def plan(candidates: Sequence[Scenario], seed: int, duration: float) -> tuple[ScheduledFault, ...]:
    """Return steps that begin within *duration* seconds. A longer schedule with the same seed extends a shorter one."""
    rng = random.Random(seed)
    steps: list[ScheduledFault] = []

    def add(at: int, choices: Sequence[Scenario]) -> ScheduledFault:
        chosen = rng.choice(choices)
        steps.append(ScheduledFault(at, chosen.fault, chosen.hold, rng.randrange(2**31)))
        return steps[-1]

    at = 0
    while at < duration:
        pair = [add(at, candidates)]
        compatible = [candidate for candidate in candidates if not _conflict(pair[0].fault, candidate.fault)]
        if compatible and rng.random() < SECOND_FAULT_SHARE:
            pair.append(add(at + rng.randint(*SECOND_FAULT_DELAY), compatible))
        at = round(max(step.at + step.hold for step in pair)) + rng.randint(*PAUSE)
    return tuple(step for step in steps if step.at < duration)


def random_scenario(cluster: ClusterUnderTest, seed: int, duration: float, notify: Callable[[str], None]) -> Scenario:
    """Return the scenario for *cluster*, and pass its schedule to *notify*.

    The schedule is the same for clusters with the same services.
    """
    candidates = [
        scenario
        for scenario in scenarios.SCENARIOS
        if is_eligible(scenario.fault) and not scenario.unavailable_reason(cluster)
    ]
    steps = plan(candidates, seed, duration)
    notify(f"Schedule (replay it with: quorate chaos run {NAME} --seed {seed} --duration {duration:g}s)")
    for step in steps:
        notify(str(step))
    fault = Schedule(NAME, steps, notify)
    return Scenario(NAME, f"{len(steps)} random faults", fault, hold=duration, recovery=RECOVERY_TIMEOUT)
