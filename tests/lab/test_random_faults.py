"""Random faults under client load. QUORATE_SEED repeats those of an earlier run."""

from __future__ import annotations

import os
import random
from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate.cli.main import quorate_command
from quorate.lab.docker.lab import Lab
from quorate.lab.report.model import read_report
from tests.support.lab.environment import NAME
from tests.support.lab.release import RELEASE


@pytest.fixture
def seed() -> str:
    chosen = os.environ.get("QUORATE_SEED") or str(random.randrange(10**6))
    print(f"QUORATE_SEED={chosen}")
    return chosen


@pytest.mark.stage("random")
@pytest.mark.timeout(2 * 3600)
def test_an_hour_of_random_faults_loses_nothing(lab: Lab, seed: str, tmp_path: Path) -> None:
    arguments = ["chaos", "run", "random", "--seed", seed, "--duration", "1h"]
    arguments += ["--name", lab.name, "--release", str(RELEASE), "--report", str(tmp_path / "report")]
    result = CliRunner().invoke(quorate_command, arguments)
    assert result.exit_code == 0, result.output


@pytest.mark.timeout(2 * 3600)
@pytest.mark.parametrize(
    ("series", "count"),
    [
        pytest.param("random-single", 10, marks=pytest.mark.stage("faults")),
        pytest.param("random-harmless", 5, marks=pytest.mark.stage("faults")),
        pytest.param("random-single", 30, marks=pytest.mark.stage("address")),
        pytest.param("random-harmless", 10, marks=pytest.mark.stage("address")),
    ],
)
def test_drawn_faults_and_harmless_events_are_survived(series: str, count: int, seed: str, tmp_path: Path) -> None:
    """The cluster must recover by itself from each, and is never rebuilt."""
    arguments = ["chaos", "run", series, "--seed", seed, "--count", str(count), "--name", NAME]
    arguments += ["--release", str(RELEASE), "--report", str(tmp_path / "report")]
    result = CliRunner().invoke(quorate_command, arguments)
    assert result.exit_code == 0, result.output
    assert not [
        entry.lab_rebuilt_reason for entry in read_report(tmp_path / "report").entries if entry.lab_rebuilt_reason
    ]
