"""Run an operator's procedure under the lab's clients and checkers."""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from quorate.lab.chaos import runner
from quorate.lab.chaos.scenario import Scenario
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.docker.lab import Lab
from quorate.lab.faults.base import Injected
from quorate.lab.logs import events
from quorate.lab.workloads.base import LoadProfile
from tests.support.lab.outcomes import assert_valid, print_verdicts


@dataclass(frozen=True)
class Procedure:
    """An operator's procedure, in the role of a fault."""

    perform: Callable[[], None]
    name: str = "procedure"
    description: str = "follow an operator's procedure"
    needs_machines = False

    def unavailable_reason(self, lab: ClusterUnderTest) -> str:
        return ""

    @contextmanager
    def inject(self, lab: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        # The checkers judge the requests that follow the injection, so the procedure must come after it.
        yield Injected(lab.nodes, self.description)
        self.perform()


def under_load(
    lab: Lab,
    directory: Path,
    perform: Callable[[], None],
    workloads: tuple[str, ...],
    uninterrupted: tuple[str, ...] = (),
) -> None:
    """Call *perform* under client load. No write may be lost, no resource may fail, and no node may be fenced."""
    began = time.time()
    procedure = Procedure(perform)
    profiles = dict.fromkeys(workloads, LoadProfile(rate=4.0))
    scenario = Scenario(procedure.name, "", procedure, workloads, profiles=profiles, uninterrupted=uninterrupted)
    outcome = runner.run(scenario, lab, directory / "run")
    print_verdicts(outcome)
    assert not outcome.error, outcome.error
    assert not [event for event in events.cluster_events(lab, began) if event.kind in (events.FAILED, events.FENCED)]
    assert_valid(outcome)
