"""A broker that has lost a routing table or a process is restarted. Deleting the test route restarts none."""

from __future__ import annotations

import pytest

from quorate.lab.docker.lab import Lab
from tests.support.lab import sentinels
from tests.support.lab.queues import channel
from tests.support.lab.recovery import wait_until

pytestmark = pytest.mark.stage("incidents")


def broker_process(lab: Lab, node: str) -> str:
    return lab.exec(node, ["cat", "/run/quorate/rabbitmq.pid"], check=False).out


def probe_queue(lab: Lab, node: str) -> str:
    return lab.exec(node, ["cat", "/run/quorate/rabbitmq.route"]).out.split()[0]


def evaluate(lab: Lab, node: str, code: str) -> str:
    return lab.exec(node, ["rabbitmqctl", "-q", "eval", code], timeout=40).out.strip()


@pytest.mark.parametrize("table", ["rabbit_topic_trie_binding", "rabbit_route", "rabbit_exchange", "rabbit_queue"])
def test_only_the_broker_that_has_lost_a_table_is_restarted(lab: Lab, table: str) -> None:
    *others, sick = lab.nodes
    if evaluate(lab, sick, f"ets:info({table}, size).") == "undefined":
        pytest.skip("the broker uses Khepri, whose tables only their owner can change")
    before = {node: broker_process(lab, node) for node in lab.nodes}
    evaluate(lab, sick, f"ets:delete_all_objects({table}).")
    wait_until(f"a new broker on {sick}", lambda: broker_process(lab, sick) not in ("", before[sick]))
    sentinels.await_recovery(lab, 360)
    assert int(evaluate(lab, sick, f"ets:info({table}, size).")) > 0
    assert [broker_process(lab, node) for node in others] == [before[node] for node in others]


def test_only_the_broker_that_has_given_up_a_process_is_restarted(lab: Lab) -> None:
    """Regression: after a short lack of file descriptors, no new queue worked, and the broker counted as ready."""
    *others, sick = lab.nodes
    before = {node: broker_process(lab, node) for node in lab.nodes}
    crashes = "[begin catch exit(whereis(vm_memory_monitor), kill), timer:sleep(50) end || _ <- lists:seq(1, 15)], ok."
    evaluate(lab, sick, crashes)
    wait_until(f"a new broker on {sick}", lambda: broker_process(lab, sick) not in ("", before[sick]))
    sentinels.await_recovery(lab, 360)
    assert evaluate(lab, sick, "is_pid(whereis(vm_memory_monitor)).") == "true"
    assert [broker_process(lab, node) for node in others] == [before[node] for node in others]


@pytest.mark.parametrize("part", ["queue", "queue's binding", "fanout", "exchange's binding", "topic"])
def test_deleted_route_is_replaced_and_its_exchanges_are_gone(lab: Lab, part: str) -> None:
    node = lab.nodes[-1]
    before = broker_process(lab, node)
    queue = probe_queue(lab, node)
    amqp = channel(lab, lab.nodes[0])
    if part == "queue":
        amqp.queue_delete(queue)
    elif part == "queue's binding":
        amqp.queue_unbind(queue, f"{queue}.fanout", queue)
    elif part == "exchange's binding":
        amqp.exchange_unbind(f"{queue}.fanout", f"{queue}.topic", queue)
    else:
        amqp.exchange_delete(f"{queue}.{part}")
    amqp.connection.close()
    wait_until("a new test queue", lambda: probe_queue(lab, node) != queue, 10)
    sentinels.await_recovery(lab, 60)
    assert broker_process(lab, node) == before
    wait_until(
        "the end of the old exchanges", lambda: queue not in lab.exec(node, ["rabbitmqctl", "list_exchanges"]).out
    )
