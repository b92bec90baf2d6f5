"""The Prometheus alert rules in ``examples/prometheus``."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from quorate.agents.sentinel.status import metrics

FOLDER = Path(__file__).parents[2] / "examples" / "prometheus"


@pytest.mark.slow
@pytest.mark.parametrize("argv", [["check", "rules", "alerts.yaml"], ["test", "rules", "alerts-test.yaml"]])
def test_promtool_accepts_the_rules(argv: list[str]) -> None:
    result = subprocess.run(["promtool", *argv], cwd=FOLDER, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


def test_rules_use_only_metrics_that_the_sentinel_exports() -> None:
    exported = set(re.findall(r"# TYPE (\w+)", metrics({"watched": [], "stalls": 0}, {})))
    used = set(re.findall(r"quorate_sentinel_\w+", (FOLDER / "alerts.yaml").read_text(encoding="utf-8")))
    assert used
    assert used <= exported
