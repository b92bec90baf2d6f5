"""A node that loses most packets on Corosync's only link is fenced once, and stays out until the link has recovered."""

from __future__ import annotations

import time
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.lab.chaos import runner, scenarios
from quorate.lab.docker.lab import Lab
from quorate.lab.docker.restore import LabRestorer
from quorate.lab.history import EVENT
from tests.support.lab.outcomes import assert_valid, print_verdicts

pytestmark = [pytest.mark.stage("incidents"), pytest.mark.timeout(1500)]

HOLD = 180.0
"""Seconds in which the node is fenced, boots, and tries to rejoin."""


@pytest.mark.parametrize("fault", ["drop-service-link-in-90pct", "drop-totem-70pct"])
def test_the_healthy_nodes_keep_their_quorum(lab: Lab, fault: str, tmp_path: Path) -> None:
    *healthy, lossy = lab.nodes
    LabRestorer(lab).restore(audited=True)
    scenario = replace(scenarios.find(f"{fault}-on-{len(lab.nodes)}"), hold=HOLD, recovery=300.0)
    began = int(time.time())
    outcome = runner.run(scenario, lab, tmp_path / "run", seed=1)
    print_verdicts(outcome)

    for node in healthy:
        log = lab.exec(node, ["journalctl", "--identifier=corosync", f"--since=@{began}"]).out
        assert "[QUORUM] Members" in log
        assert "non-primary component" not in log
    fencings = [event.detail["node"] for event in outcome.history.all(EVENT) if event.detail["kind"] == "fenced"]
    assert fencings == [lossy]
    assert_valid(outcome)
