"""A short run of each benchmark. That of ``amqp-scale`` is in test_amqp_scale, and ``commit-latency`` in test_ndb."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from quorate.lab import paths
from quorate.lab.docker.lab import Lab

pytestmark = pytest.mark.stage("harness")

SHORT = {
    "agent-cpu": (),
    "false-positives": ("--scale", "0.005"),
    "idle-cpu": ("--seconds", "3"),
}


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("name", SHORT)
def test_the_benchmark_reports_figures(lab: Lab, tmp_path: Path, name: str) -> None:
    page = tmp_path / "report.md"
    argv = [sys.executable, "-m", "tests.bench", name, *SHORT[name], f"--name={lab.name}", f"--markdown={page}"]
    # After SIGTERM, a benchmark restores the lab. pytest's timeout would end it with SIGKILL.
    argv = ["timeout", "--foreground", "1200", *argv, "--json"]
    result = subprocess.run(argv, cwd=paths.PROJECT, capture_output=True, text=True, check=False)
    # A missed limit is a result of the benchmark, and depends on the machine.
    assert result.returncode == ("Failed: " in result.stderr), result.stderr
    assert json.loads(result.stdout)
    assert any(character.isdigit() for character in page.read_text().partition("--")[2])
