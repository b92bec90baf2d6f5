"""Quorum queues whose members have all lost their Raft logs."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from quorate.lab.docker.lab import Lab
from quorate.lib.rc import DEGRADED, SUCCESS
from tests.support.lab.agent_actions import exit_reason, run_action
from tests.support.lab.queues import fill

pytestmark = pytest.mark.stage("data")

QUEUE = "lost"
COLUMNS = ("name", "state", "online", "leader")
# Erlang: delete every member's log, then run RabbitMQ's boot-time queue recovery, which creates empty logs.
DELETE_RAFT_LOGS = f"""\
{{ok, Queue}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"/">>, queue, <<"{QUEUE}">>)),
{{Member, _}} = amqqueue:get_pid(Queue),
Brokers = rabbit_nodes:all_running(),
[ok = rpc:call(Broker, ra, force_delete_server, [quorum_queues, {{Member, Broker}}]) || Broker <- Brokers],
[{{[_], []}} = rpc:call(Broker, rabbit_quorum_queue, recover, [<<"/">>, [Queue]]) || Broker <- Brokers],
length(Brokers).
"""


@pytest.fixture
def stale_leader(lab: Lab) -> Iterator[str]:
    """Make the queue unavailable, and yield the node that is still listed as its leader."""
    fill(lab, "n3", QUEUE, count=20, kind="quorum")
    try:
        assert (
            lab.exec("n1", ["rabbitmqctl", "-q", "eval", " ".join(DELETE_RAFT_LOGS.split())], timeout=30).out.strip()
            == "3"
        )
        listed = lab.exec("n1", ["rabbitmqctl", "-q", "list_queues", "--formatter", "json", *COLUMNS]).out
        (row,) = [row for row in json.loads(listed) if row["name"] == QUEUE]
        assert row["state"] == "running", "RabbitMQ should list the queue as healthy"
        assert len(row["online"]) == 3, "RabbitMQ should list the queue as healthy"
        yield row["leader"].partition("@")[2]
    finally:
        # The remedy from docs/guides/recovery.md: delete the queue, so that its clients redeclare it.
        lab.exec("n1", ["rabbitmqctl", "-q", "delete_queue", QUEUE], timeout=30)


def test_deep_monitor_reports_a_queue_with_empty_raft_logs(lab: Lab, stale_leader: str) -> None:
    result = run_action(lab, "rabbitmq", "monitor", depth=20, node=stale_leader)
    assert result.rc == DEGRADED
    assert (
        f"queue {QUEUE} is unavailable: no leader and empty Raft logs on rabbit@n1, rabbit@n2, rabbit@n3"
        in exit_reason(result)
    )
    others = [run_action(lab, "rabbitmq", "monitor", depth=20, node=node) for node in lab.nodes if node != stale_leader]
    assert [(other.rc, exit_reason(other)) for other in others] == [(SUCCESS, "")] * 2, "only one node should report it"
