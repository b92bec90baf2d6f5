"""An hour of random faults under client load. QUORATE_SEED repeats the schedule of an earlier run."""

from __future__ import annotations

import itertools
import os
import random
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate.cli.main import quorate_command
from quorate.lab.chaos import runner
from quorate.lab.chaos.scenario import Scenario
from quorate.lab.chaos.scenarios import SCENARIOS
from quorate.lab.chaos.sick import SICK_BY_ROLE
from quorate.lab.docker import engine
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lab.docker.restore import LabRestorer
from tests.support.lab.environment import NAME
from tests.support.lab.outcomes import assert_valid, print_verdicts
from tests.support.lab.release import RELEASE


@pytest.fixture
def seed() -> str:
    chosen = os.environ.get("QUORATE_SEED") or str(random.randrange(10**6))
    print(f"QUORATE_SEED={chosen}")
    return chosen


@pytest.mark.timeout(2 * 3600)
def test_an_hour_of_random_faults_loses_nothing(lab: Lab, seed: str, tmp_path: Path) -> None:
    arguments = ["chaos", "run", "random", "--seed", seed, "--duration", "1h"]
    arguments += ["--name", lab.name, "--release", str(RELEASE), "--report", str(tmp_path / "report")]
    result = CliRunner().invoke(quorate_command, arguments)
    assert result.exit_code == 0, result.output


def single_faults(lab: Lab, rng: random.Random) -> Iterator[Scenario]:
    """Yield faults of one controller without end. An hour has room for only a few, so every second one is sick."""
    decks = []
    for group in (SICK_BY_ROLE, SCENARIOS):
        deck = [scenario for scenario in group if scenario.fails_over and not scenario.unavailable_reason(lab)]
        rng.shuffle(deck)
        decks.append(itertools.cycle(deck))
    for remaining in itertools.cycle(decks):
        yield next(remaining)


@pytest.mark.timeout(2 * 3600)
def test_clients_fail_over_for_an_hour_of_faults_on_one_controller_at_a_time(seed: str, tmp_path: Path) -> None:
    """Each fault has its scenario's limit. The cluster must recover by itself before the next, and is never rebuilt."""
    lab = open_lab(NAME, engine.connect())
    assert lab.layout.further_networks, "run: quorate lab up --topology lab/topologies/vip.yaml"
    rng = random.Random(seed)
    faults = single_faults(lab, rng)
    outcomes: list[runner.Outcome] = []
    end = time.monotonic() + 3600
    while time.monotonic() < end:
        # This also clears the sentinels' history. They would take unrelated faults for one that keeps returning.
        LabRestorer(lab).restore(audited=True)
        scenario = next(faults)
        outcome = runner.run(scenario, lab, tmp_path / f"{len(outcomes):02}-{scenario.name}", seed=rng.randrange(2**31))
        print_verdicts(outcome)
        assert not outcome.error, outcome.error
        assert not outcome.interrupted
        outcomes.append(outcome)
    # A known failure ends the test as xfailed, so those come last.
    for outcome in sorted(outcomes, key=lambda outcome: bool(outcome.known_failure)):
        assert_valid(outcome)
