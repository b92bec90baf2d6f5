"""The Prometheus alert rules in ``examples/prometheus``."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from quorate.agents.sentinel.metrics import Metrics

FOLDER = Path(__file__).parents[2] / "examples" / "prometheus"


@pytest.mark.slow
@pytest.mark.parametrize("argv", [["check", "rules", "alerts.yaml"], ["test", "rules", "alerts-test.yaml"]])
def test_promtool_accepts_the_rules(argv: list[str]) -> None:
    result = subprocess.run(["promtool", *argv], cwd=FOLDER, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


def test_rules_use_only_metrics_that_the_sentinel_exports() -> None:
    status = {"watched": [], "stalls": 0, "node": "", "readiness": {}}
    page = Metrics(status=status, report_counts={}, expiry_times={}).render()
    exported = set(re.findall(r"# TYPE (\w+)", page))
    # The agents name their gauges where they measure them.
    for path in ("galera/readiness.py", "rabbitmq/checks/amqp_check.py"):
        source = (FOLDER.parents[1] / "agents" / path).read_text(encoding="utf-8")
        exported |= {f"quorate_{name}" for name in re.findall(r'\b((?:galera|rabbitmq)_\w+)(?:=|"\] =)', source)}
    used = set(re.findall(r"quorate_\w+", (FOLDER / "alerts.yaml").read_text(encoding="utf-8")))
    assert used
    assert used <= exported
