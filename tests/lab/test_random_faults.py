"""An hour of random faults under client load. QUORATE_SEED repeats the schedule of an earlier run."""

from __future__ import annotations

import os
import random
from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate.cli.main import quorate_command
from quorate.lab.docker.lab import Lab
from tests.support.lab.release import RELEASE


@pytest.mark.timeout(2 * 3600)
def test_an_hour_of_random_faults_loses_nothing(lab: Lab, tmp_path: Path) -> None:
    seed = os.environ.get("QUORATE_SEED") or str(random.randrange(10**6))
    print(f"QUORATE_SEED={seed}")
    arguments = ["chaos", "run", "random", "--seed", seed, "--duration", "1h"]
    arguments += ["--name", lab.name, "--release", str(RELEASE), "--report", str(tmp_path / "report")]
    result = CliRunner().invoke(quorate_command, arguments)
    assert result.exit_code == 0, result.output
