"""The scenario ``random``: a seeded schedule of overlapping faults."""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass

from quorate.lab.chaos import scenarios
from quorate.lab.chaos.scenario import Scenario
from quorate.lab.cluster.lab import Lab
from quorate.lab.faults.base import Fault, Injected, NotInjected
from quorate.lab.faults.network import Partition
from quorate.lab.faults.power import Power
from quorate.lab.faults.process import Signal
from quorate.lab.logs.events import FAULT, Event
from quorate.lib.errors import Failed

NAME = "random"
DESCRIPTION = "overlapping faults from a seeded schedule, for --duration; also checks `quorate status`"
SECOND_FAULT_SHARE = 0.7
# All in seconds. The second fault of a pair hits the first one's detection or recovery.
SECOND_FAULT_DELAY = (2, 30)
PAUSE = (60, 120)
RECOVERY_TIMEOUT = 400.0


@dataclass(frozen=True)
class Step:
    """Inject *fault* at second *at*, for *hold* seconds. *seed* selects the nodes."""

    at: int
    fault: Fault
    hold: float
    seed: int

    def __str__(self) -> str:
        return f"{self.at:>5} s  {self.fault.name}" + (f" for {self.hold:g} s" if self.hold else "")


def is_eligible(fault: Fault) -> bool:
    """Return whether *fault* may overlap with others. Operator actions and power losses assume a stable cluster."""
    if isinstance(fault, Power):
        return fault.kind in ("power-off", "pause", "reset") and not fault.apart
    return isinstance(fault, (Signal, Partition))


def plan(candidates: Sequence[Scenario], seed: int, duration: float) -> tuple[Step, ...]:
    """Return steps that begin within *duration* seconds. A longer schedule with the same seed extends a shorter one."""
    rng = random.Random(seed)
    steps: list[Step] = []

    def add(at: int, choices: Sequence[Scenario]) -> Step:
        chosen = rng.choice(choices)
        steps.append(Step(at, chosen.fault, chosen.hold, rng.randrange(2**31)))
        return steps[-1]

    at = 0
    while at < duration:
        pair = [add(at, candidates)]
        # Healing one partition would remove the other's firewall rules too.
        compatible = [
            each for each in candidates if not all(isinstance(f, Partition) for f in (each.fault, pair[0].fault))
        ]
        if compatible and rng.random() < SECOND_FAULT_SHARE:
            pair.append(add(at + rng.randint(*SECOND_FAULT_DELAY), compatible))
        at = round(max(step.at + step.hold for step in pair)) + rng.randint(*PAUSE)
    return tuple(step for step in steps if step.at < duration)


@dataclass(frozen=True)
class Schedule:
    """A fault that runs *steps* in the background until it is healed. *notify* gets a line about each."""

    steps: tuple[Step, ...]
    notify: Callable[[str], None]
    name: str = NAME

    @property
    def description(self) -> str:
        return f"{len(self.steps)} random faults"

    def unavailable_reason(self, lab: Lab) -> str:
        return ""

    @contextmanager
    def inject(self, lab: Lab, rng: random.Random) -> Iterator[Injected]:
        began, ended = time.monotonic(), threading.Event()
        schedule = Injected(lab.nodes, self.description, {"schedule": [str(step).strip() for step in self.steps]})

        def run(step: Step) -> bool:
            if ended.wait(began + step.at - time.monotonic()):
                return False
            injected, wall = None, time.time()
            try:
                with step.fault.inject(lab, random.Random(step.seed)) as injected:
                    self.notify(f"{step}: {injected.message}")
                    schedule.events.extend(Event(wall, FAULT, node, step.fault.name) for node in injected.nodes)
                    ended.wait(step.hold)
            except Failed as failure:
                if injected:
                    raise
                # An earlier fault may have taken its target down.
                self.notify(f"{step}: not injected: {failure}")
            return injected is not None

        with ThreadPoolExecutor(len(self.steps)) as pool:
            results = [pool.submit(run, step) for step in self.steps]
            try:
                yield schedule
            finally:
                ended.set()
        injected_count = sum(each.result() for each in results)
        if not injected_count:
            raise NotInjected("none of the scheduled faults could be injected")


def random_scenario(lab: Lab, seed: int, duration: float, notify: Callable[[str], None]) -> Scenario:
    """Return the scenario for *lab*, and pass its schedule to *notify*. It depends only on the lab's services."""
    candidates = [each for each in scenarios.SCENARIOS if is_eligible(each.fault) and not each.unavailable_reason(lab)]
    steps = plan(candidates, seed, duration)
    notify(f"Schedule (replay it with: quorate chaos run {NAME} --seed {seed} --duration {duration:g}s)")
    for step in steps:
        notify(str(step))
    fault = Schedule(steps, notify)
    return Scenario(NAME, fault.description, fault, hold=duration, recovery=RECOVERY_TIMEOUT, samples_status=True)
