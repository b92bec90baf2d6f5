"""The retries of a failed stop."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import Mock

import pytest

from quorate.agents.sentinel.act import stop_retries
from quorate.agents.sentinel.act.stop_retries import StopRetries
from tests.support.calling import RecordingLog
from tests.support.inline_tasks import InlineTasks


@pytest.fixture(autouse=True)
def agent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    path = tmp_path / "sentinel"
    path.touch()
    monkeypatch.setattr(stop_retries, "AGENT", path)
    return path


def create() -> tuple[StopRetries, Mock, RecordingLog]:
    cluster, log = Mock(known_node="n2"), RecordingLog()
    return StopRetries(cluster, log, InlineTasks(log)), cluster, log


def test_retries_pause_after_a_minute_so_that_the_peers_can_evict_the_node() -> None:
    retries, cluster, log = create()
    retried_at = []
    for now in range(0, 700, 20):
        cluster.reset_mock()
        retries.retry("keystone", now)
        if cluster.output.called:
            assert cluster.output.call_args.args[0] == ["crm_resource", "--cleanup", "--node", "n2"]
            retried_at.append(now)
    assert retried_at == [0, 20, 40, 600, 620, 640]
    assert sum("The stop of keystone has failed" in line for line in log.lines) == len(retried_at)


def test_failure_stays_while_the_agents_are_not_installed(agent: Path) -> None:
    agent.unlink()
    retries, cluster, log = create()
    retries.retry("keystone", 0)
    assert not cluster.output.called
    assert "install the package" in log.lines[0]


def test_probes_count_as_an_operators_again_after_the_retries() -> None:
    retries, _, _ = create()
    assert not retries.may_cause_probes(0)
    retries.retry("keystone", 0)
    assert [retries.may_cause_probes(now) for now in (1, 100, 130)] == [True, True, False]
