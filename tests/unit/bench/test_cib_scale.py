"""The CIB benchmark runs the real commands and judges them by CPU time."""

from __future__ import annotations

import pytest

from tests.bench.cib_scale import Timing, measure, problems


@pytest.mark.slow
def test_both_commands_are_measured() -> None:
    timings = measure(nodes=5, rounds=1)
    assert [each.command for each in timings if each.cpu > 0] == ["generate", "lint"]


def test_only_cpu_time_counts() -> None:
    assert not problems([Timing("lint", cpu=1, elapsed=60, limit=5)])
    assert problems([Timing("lint", cpu=6, elapsed=6, limit=5)])
