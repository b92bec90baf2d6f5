"""Every lab test has a stage, every stage has tests, and the hosted workflow runs every nightly job."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import yaml

from tests.gate.stages import BUDGET_MINUTES, GATE, MARKERS, NIGHTLY, STAGES

ROOT = Path(__file__).parents[2]
LIST_STAGES = """
import json, sys, pytest
from tests.gate.markers import stage_of, stale_cases

class Listing:
    def pytest_collection_finish(self, session):
        with open(sys.argv[1], "w") as file:
            json.dump([{item.nodeid: stage_of(item) for item in session.items}, stale_cases(session.items)], file)

sys.exit(pytest.main(["--collect-only", "-qq", "--assert=plain", "-mlab", "tests/lab"], plugins=[Listing()]))
"""


def test_every_lab_test_has_a_stage_and_every_stage_a_test(tmp_path: Path) -> None:
    listing = tmp_path / "stages.json"
    # An empty environment keeps out the variables of the make and the pytest that run this test.
    environment = {"PATH": "/usr/bin:/bin", "PYTHONPATH": str(ROOT / ".src")}
    subprocess.run([sys.executable, "-c", LIST_STAGES, listing], cwd=ROOT, env=environment, check=True)
    stages, stale_cases = json.loads(listing.read_text())
    assert [test for test, stage in stages.items() if stage is None] == [], "mark these with pytest.mark.stage"
    assert stale_cases == []
    assert set(stages.values()) == set(MARKERS)


def test_no_two_stages_share_a_name() -> None:
    assert len(STAGES) == len(GATE) + sum(map(len, NIGHTLY.values()))


def test_the_stages_of_the_gate_divide_its_budget() -> None:
    assert all(stage.minutes for stage in GATE)
    assert sum(stage.minutes for stage in GATE) == BUDGET_MINUTES


def test_the_workflow_runs_all_nightly_jobs_and_at_most_six() -> None:
    (job,) = yaml.safe_load((ROOT / ".github/workflows/nightly.yml").read_text())["jobs"].values()
    assert job["strategy"]["matrix"] == {"job": list(NIGHTLY)}
    assert len(NIGHTLY) <= 6
