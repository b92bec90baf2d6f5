"""Quorum queues whose brokers have lost what they agreed on."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from quorate.lab.cluster.lab import Lab
from quorate.lib.rc import DEGRADED, SUCCESS
from tests.support.lab.by_hand import act, reason
from tests.support.lab.queues import fill

QUEUE = "lost"
COLUMNS = ("name", "state", "online", "leader")
# Erlang. Every member's log goes, and then each broker does what it does with its queues when it has booted: a member
# whose log it does not find begins an empty one.
LOSE = f"""\
{{ok, Queue}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"/">>, queue, <<"{QUEUE}">>)),
{{Member, _}} = amqqueue:get_pid(Queue),
Brokers = rabbit_nodes:all_running(),
[ok = rpc:call(Broker, ra, force_delete_server, [quorum_queues, {{Member, Broker}}]) || Broker <- Brokers],
[{{[_], []}} = rpc:call(Broker, rabbit_quorum_queue, recover, [<<"/">>, [Queue]]) || Broker <- Brokers],
length(Brokers).
"""


@pytest.fixture
def dead(lab: Lab) -> Iterator[str]:
    """The node that is said to lead a queue that nobody can use."""
    fill(lab, "n3", QUEUE, 20, "quorum")
    try:
        assert lab.exec("n1", ["rabbitmqctl", "-q", "eval", " ".join(LOSE.split())], timeout=30).out.strip() == "3"
        listed = lab.exec("n1", ["rabbitmqctl", "-q", "list_queues", "--formatter", "json", *COLUMNS]).out
        (row,) = [row for row in json.loads(listed) if row["name"] == QUEUE]
        assert (row["state"], len(row["online"])) == ("running", 3), "to RabbitMQ it looks whole"
        yield row["leader"].partition("@")[2]
    finally:
        # As an operator does it (docs/rabbitmq.md): whoever used it declares it anew.
        lab.exec("n1", ["rabbitmqctl", "-q", "delete_queue", QUEUE], timeout=30)


def test_a_queue_that_looks_whole_and_is_dead_is_degraded(lab: Lab, dead: str) -> None:
    found = act(lab, "rabbitmq", "monitor", depth=20, node=dead)
    assert found.rc == DEGRADED
    assert f"queue {QUEUE} is unavailable: no leader and empty Raft logs on rabbit@n1, rabbit@n2, rabbit@n3" in reason(
        found
    )
    others = [act(lab, "rabbitmq", "monitor", depth=20, node=node) for node in lab.nodes if node != dead]
    assert [(other.rc, reason(other)) for other in others] == [(SUCCESS, "")] * 2, "one node tells of it"
