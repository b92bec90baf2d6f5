"""The retries of a failed stop."""

from __future__ import annotations

from unittest.mock import Mock

from quorate.agents.sentinel.act.stop_retries import StopRetries
from tests.support.calling import RecordingLog
from tests.support.inline_tasks import InlineTasks


def test_retries_pause_after_a_minute_so_that_the_peers_can_evict_the_node() -> None:
    cluster = Mock(known_node="n2")
    retries = StopRetries(cluster, InlineTasks(RecordingLog()))
    retried_at = []
    for now in range(0, 700, 20):
        cluster.reset_mock()
        retries.retry(now)
        if cluster.output.called:
            assert cluster.output.call_args.args[0] == ["crm_resource", "--cleanup", "--node", "n2"]
            retried_at.append(now)
    assert retried_at == [0, 20, 40, 600, 620, 640]


def test_probes_count_as_an_operators_again_after_the_retries() -> None:
    retries = StopRetries(Mock(known_node="n2"), InlineTasks(RecordingLog()))
    assert not retries.may_cause_probes(0)
    retries.retry(0)
    assert [retries.may_cause_probes(now) for now in (1, 100, 130)] == [True, True, False]
