"""Bring-up and chaos scenarios in a separate lab that uses the ocf:heartbeat agents."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.lab.chaos import runner, scenarios
from quorate.lab.checkers.base import INVALID, UNKNOWN
from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from quorate.lab.services import BASE_SERVICES

pytestmark = pytest.mark.stage("heartbeat")

NAMES = [service.name for service in BASE_SERVICES if not service.name.startswith("ndb-")]


@pytest.mark.timeout(1200)
def test_lab_is_healthy_without_quorate_agents(heartbeat_lab: Lab) -> None:
    assert 'provider="quorate"' not in heartbeat_lab.cib()
    assert {f"{name}-clone" for name in NAMES} < set(heartbeat_lab.clones())
    assert health.health_problems(heartbeat_lab) == ()
    promoted = {
        each.node for each in heartbeat_lab.health().instances if each.resource == "galera" and each.role == "Promoted"
    }
    assert promoted == set(heartbeat_lab.nodes)


@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", [f"kill-{name}" for name in NAMES])
def test_kill_scenario_reaches_a_verdict(heartbeat_lab: Lab, tmp_path: Path, name: str) -> None:
    """The service must recover without a harness error. The other checkers may give any definite verdict."""
    outcome = runner.run(scenarios.find(name), heartbeat_lab, tmp_path / name, seed=1)
    assert outcome.error == ""
    assert {verdict.checker: verdict.message for verdict in outcome.verdicts if verdict.value == UNKNOWN} == {}
    assert "recovery" not in {verdict.checker for verdict in outcome.verdicts if verdict.value == INVALID}
