"""A broker refuses a message whose durable queue is down. RabbitMQ 3 alone confirms and drops it."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing

import pika
import pytest
from pika.exceptions import ChannelClosedByBroker, UnroutableError

from quorate.lab.docker.lab import Lab
from quorate.lib.rc import SUCCESS
from tests.support.lab.agent_actions import run_action
from tests.support.lab.queues import channel, fill, message_count, mirrors
from tests.support.lab.release import needs_mirrors

pytestmark = [pytest.mark.stage("mirrors"), pytest.mark.usefixtures("polling"), needs_mirrors]

EXCHANGE = "casts"
LEADERS = {"casts-down": "n2", "casts-up": "n1"}


def cast(lab: Lab, exchange: str, key: str, node: str = "n1", mandatory: bool = False) -> None:
    amqp = channel(lab, node, heartbeat=0)
    with closing(amqp.connection):
        amqp.confirm_delivery()
        amqp.basic_publish(exchange, key, b"cast", pika.BasicProperties(delivery_mode=2), mandatory=mandatory)


@pytest.fixture
def lab_with_queues(maintenance: Lab) -> Iterator[Lab]:
    """Each queue has one message, and is bound to a topic exchange by its name and by a shared key."""
    lab = maintenance
    for queue, leader in LEADERS.items():
        fill(lab, leader, queue, 1)
        amqp = channel(lab, leader)
        amqp.exchange_declare(EXCHANGE, "topic", durable=True)
        for key in (queue, "casts-for-both"):
            amqp.queue_bind(queue, EXCHANGE, key)
        amqp.connection.close()
    yield lab
    amqp = channel(lab, "n1")
    for queue in LEADERS:
        amqp.queue_delete(queue)
    amqp.exchange_delete(EXCHANGE)
    amqp.connection.close()


def test_casts_to_a_queue_that_waits_for_its_leader_are_refused(lab_with_queues: Lab) -> None:
    lab = lab_with_queues
    # No mirror takes over, because none has the message.
    for definition in ({"ha-mode": "exactly", "ha-params": 1}, {"ha-mode": "all", "ha-sync-mode": "manual"}):
        text = json.dumps({**definition, "ha-promote-on-failure": "when-synced"})
        lab.exec("n1", ["rabbitmqctl", "set_policy", EXCHANGE, "^casts-down$", text])
    assert mirrors(lab, "n1", "casts-down") == (2, 0)
    try:
        lab.exec("n2", ["pkill", "-KILL", "-x", "beam.smp"])
        for node, command in (("n3", "stop_app"), ("n1", "stop_app"), ("n1", "start_app"), ("n3", "start_app")):
            lab.exec(node, ["rabbitmqctl", command], timeout=120)
        for exchange in ("", EXCHANGE):
            with pytest.raises(ChannelClosedByBroker, match=r"404.*durable queue 'casts-down' in vhost '/' is down"):
                cast(lab, exchange, "casts-down")
            with pytest.raises(UnroutableError):
                cast(lab, exchange, "casts-down", mandatory=True)
            cast(lab, exchange, "casts-up")
            cast(lab, exchange, "casts-unbound")
        cast(lab, EXCHANGE, "casts-for-both")
    finally:
        assert run_action(lab, "rabbitmq", "start", node="n2").rc == SUCCESS
        lab.exec("n1", ["rabbitmqctl", "clear_policy", EXCHANGE])
    cast(lab, EXCHANGE, "casts-down")
    assert {queue: message_count(lab, "n1", queue) for queue in LEADERS} == {"casts-down": 2, "casts-up": 4}


def test_a_broker_that_has_lost_a_binding_refuses_its_casts(lab_with_queues: Lab) -> None:
    lab = lab_with_queues
    # This changes only the copy of the table on that broker.
    forget = """[ets:delete_object(rabbit_topic_trie_binding, Row) || Row <- ets:tab2list(rabbit_topic_trie_binding),
        lists:member(rabbit_misc:r(<<"/">>, queue, <<"casts-down">>), tuple_to_list(element(2, Row)))]."""
    assert lab.exec("n3", ["rabbitmqctl", "-q", "eval", forget]).out.strip() == "[true,true]"
    with pytest.raises(ChannelClosedByBroker, match=r"404.*durable queue 'casts-down'"):
        cast(lab, EXCHANGE, "casts-down", node="n3")
    cast(lab, EXCHANGE, "casts-down", node="n1")
    assert message_count(lab, "n1", "casts-down") == 2
