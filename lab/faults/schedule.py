"""A fault that consists of other faults, which may overlap."""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.admin.workstation.progress import Progress
from quorate.lab.faults.base import Fault, Injected, NotInjected, unavailable_reason
from quorate.lab.logs.events import FAULT, Event
from quorate.lib.errors import Failed, with_notes

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest


@dataclass(frozen=True)
class ScheduledFault:
    """Inject *fault* at second *at*, for *hold* seconds. *seed* selects the nodes."""

    at: int
    fault: Fault
    hold: float
    seed: int

    def __str__(self) -> str:
        return f"{self.at:>5} s  {self.fault.name}" + (f" for {self.hold:g} s" if self.hold else "")


@dataclass(frozen=True)
class Schedule:
    """A fault that runs *steps* in the background until it is healed. *notify* gets a line about each step."""

    name: str
    steps: tuple[ScheduledFault, ...]
    notify: Callable[[str], None] = Progress().note

    @property
    def description(self) -> str:
        return f"a schedule of {len(self.steps)} faults"

    @property
    def needs_machines(self) -> bool:
        return any(step.fault.needs_machines for step in self.steps)

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        return next(filter(None, (unavailable_reason(step.fault, cluster) for step in self.steps)), "")

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        began = time.monotonic()
        ended = threading.Event()
        schedule = Injected(cluster.nodes, self.description, {"schedule": [str(step).strip() for step in self.steps]})

        def run(step: ScheduledFault) -> bool:
            if ended.wait(began + step.at - time.monotonic()):
                return False
            injected = None
            wall = time.time()
            try:
                with step.fault.inject(cluster, random.Random(step.seed)) as injected:
                    self.notify(f"{step}: {injected.message}")
                    schedule.events.extend(Event(wall, FAULT, node, step.fault.name) for node in injected.nodes)
                    ended.wait(step.hold)
            except Failed as failure:
                if injected:
                    raise
                # An earlier fault may have taken this fault's target down.
                self.notify(f"{step}: not injected: {with_notes(failure)}")
            return injected is not None

        with ThreadPoolExecutor(len(self.steps)) as pool:
            results = [pool.submit(run, step) for step in self.steps]
            try:
                yield schedule
            finally:
                ended.set()
        injected_count = sum(outcome.result() for outcome in results)
        if not injected_count:
            raise NotInjected("none of the scheduled faults could be injected")
