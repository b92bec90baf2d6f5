"""The schedule of the scenario ``random``."""

from __future__ import annotations

from itertools import pairwise

from quorate.lab.chaos.scenarios import SCENARIOS
from quorate.lab.chaos.schedule import is_eligible, plan
from quorate.lab.faults.network import Partition

CANDIDATES = [each for each in SCENARIOS if is_eligible(each.fault)]


def test_seed_determines_the_schedule_at_any_duration() -> None:
    hour = plan(CANDIDATES, 7, 3600)
    short = plan(CANDIDATES, 7, 600)
    assert short == hour[: len(short)]
    assert hour != plan(CANDIDATES, 8, 3600)


def test_faults_overlap_but_partitions_do_not() -> None:
    steps = plan(CANDIDATES, 1, 86400)
    overlapping = [(first, second) for first, second in pairwise(steps) if second.at < first.at + first.hold]
    assert overlapping
    assert not any(all(isinstance(step.fault, Partition) for step in pair) for pair in overlapping)


def test_disk_memory_and_read_only_faults_are_drawn() -> None:
    drawn = {step.fault.name for step in plan(CANDIDATES, 1, 86400)}
    assert {"hung-disk-galera", "slow-disk-rabbitmq", "oom-kill-galera", "read-lock", "read-only"} <= drawn
