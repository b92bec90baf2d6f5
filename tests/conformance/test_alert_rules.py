"""The Prometheus alert rules in ``examples/prometheus``."""

from __future__ import annotations

import math
import re
import subprocess
from pathlib import Path

import pytest
import yaml

from quorate.agents.capacity import RULES, Kind, Reading
from quorate.agents.sentinel.metrics import Metrics
from quorate.lib.cluster.status_codes import Code
from tests.documentation.pages import anchors

FOLDER = Path(__file__).parents[2] / "examples" / "prometheus"


@pytest.mark.slow
@pytest.mark.parametrize("argv", [["check", "rules", "alerts.yaml"], ["test", "rules", "alerts-test.yaml"]])
def test_promtool_accepts_the_rules(argv: list[str]) -> None:
    result = subprocess.run(["promtool", *argv], cwd=FOLDER, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


def test_rules_use_only_metrics_that_the_sentinel_exports() -> None:
    status = {"watched": [], "stalls": 0, "node": "", "readiness": {}}
    page = Metrics(status=status, report_counts={}, readings=[]).render()
    exported = set(re.findall(r"# TYPE (\w+)", page))
    # The agents name their gauges where they measure them.
    for path in ("galera/readiness.py", "rabbitmq/checks/amqp_check.py"):
        source = (FOLDER.parents[1] / "agents" / path).read_text(encoding="utf-8")
        exported |= {f"quorate_{name}" for name in re.findall(r'\b((?:galera|rabbitmq)_\w+)(?:=|"\] =)', source)}
    used = set(re.findall(r"quorate_\w+", (FOLDER / "alerts.yaml").read_text(encoding="utf-8")))
    assert used
    assert used <= exported


@pytest.mark.parametrize("kind", Kind)
def test_rules_warn_of_what_runs_out_when_the_status_does(kind: Kind) -> None:
    (group,) = yaml.safe_load((FOLDER / "alerts.yaml").read_text(encoding="utf-8"))["groups"]
    warnings = [rule["expr"] for rule in group["rules"] if rule["labels"]["severity"] == "warning"]
    (expression,) = [text for text in warnings if RULES[kind].metric in text]
    _, threshold = re.split("[<>]=?", expression)
    assert math.prod(map(float, threshold.split("*"))) == RULES[kind].threshold


def test_each_rule_has_a_code_and_its_runbook() -> None:
    (group,) = yaml.safe_load((FOLDER / "alerts.yaml").read_text(encoding="utf-8"))["groups"]
    for rule in group["rules"]:
        assert rule["annotations"]["runbook"] == Code(rule["labels"]["code"]).runbook


@pytest.mark.parametrize("code", Code)
def test_each_code_has_a_complete_runbook(code: Code) -> None:
    page = FOLDER.parents[1] / code.runbook.partition("#")[0]
    assert code in anchors(page)
    section = page.read_text(encoding="utf-8").partition(f"\n## {code}\n")[2].partition("\n## ")[0]
    assert re.findall(r"^- \*\*(\w+):", section, re.MULTILINE) == ["Meaning", "Impact", "Check", "Fix", "Never"]


def test_the_sentinel_exports_the_codes_of_its_own_node_and_of_a_sick_peer() -> None:
    report = {"state": "not ready", "withdrawn": True, "gauges": {}}
    late = {"observer": "n1", "node": "n2", "service": "galera", "request": "replication", "seconds": 6}
    majority = {"findings": [{"node": "n3", "service": ""}], "late": [late, late | {"node": "n3", "seconds": 0.5}]}
    status = {"watched": [], "stalls": 0, "node": "n1", "readiness": {"n1": {"db": report}}, "majority": majority}
    readings = [Reading(Kind.DISK, 1.0, "/data"), Reading(Kind.DISK, 0.5, "/other")]
    page = Metrics(status=status, report_counts={}, readings=readings).render()
    assert re.findall(r'^quorate_cause{code="(.*)",node="(.*)",subject="(.*)"} 1', page, re.MULTILINE) == [
        ("disk-full", "n1", "/data"),
        ("node-sick", "n3", ""),
        ("not-ready", "n1", "db"),
        ("requests-fail", "n2", "galera"),
    ]
