"""The deep monitor disconnects consumers whose queue was deleted after a broker failure."""

from __future__ import annotations

import pytest
from pika import exceptions

from quorate.lab.docker.lab import Lab
from quorate.lib.rc import SUCCESS
from tests.support.lab.agent_actions import NODE, run_action
from tests.support.lab.queues import channel

DELETED_QUEUE = "deleted-under-its-client"


def test_a_client_that_consumes_from_a_deleted_queue_is_disconnected(lab: Lab) -> None:
    orphan, healthy = channel(lab, NODE), channel(lab, NODE)
    try:
        for consumer, queue in ((orphan, DELETED_QUEUE), (healthy, "is-there")):
            # An exclusive queue is cleaned up with its connection.
            consumer.queue_declare(queue, exclusive=True)
            consumer.basic_consume(queue, lambda *_: None)
        # Surviving brokers delete a dead broker's queues like this, even those that were already redeclared.
        delete = f'mnesia:dirty_delete(rabbit_queue, rabbit_misc:r(<<"/">>, queue, <<"{DELETED_QUEUE}">>)).'
        lab.exec(NODE, ["rabbitmqctl", "--quiet", "eval", delete], timeout=40)
        lab.exec(NODE, ["sh", "-c", "date +%s > /run/quorate/rabbitmq.links-changed"])
        assert run_action(lab, "rabbitmq", "monitor", depth=10).rc == SUCCESS
        with pytest.raises(exceptions.ConnectionClosedByBroker, match="was deleted with its broker"):
            orphan.connection.process_data_events(5)
        healthy.connection.process_data_events(0.5)
        assert healthy.is_open
    finally:
        healthy.connection.close()
