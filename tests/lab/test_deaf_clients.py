"""A client whose queue is deleted under it, as after the death of a broker: it is told by the deep monitor."""

from __future__ import annotations

import pytest
from pika import exceptions

from quorate.lab.cluster.lab import Lab
from quorate.lib.rc import SUCCESS
from tests.support.lab.by_hand import NODE, act
from tests.support.lab.queues import channel

GONE = "deleted-under-its-client"


def test_a_client_that_consumes_from_a_deleted_queue_is_disconnected(lab: Lab) -> None:
    deaf, well = channel(lab, NODE), channel(lab, NODE)
    try:
        for one, queue in ((deaf, GONE), (well, "is-there")):
            # Exclusive: it ends with the connection, whatever the test does to it.
            one.queue_declare(queue, exclusive=True)
            one.basic_consume(queue, lambda *_: None)
        # What the others do with the queues of a broker that died, also with those that are declared anew by then.
        forget = f'mnesia:dirty_delete(rabbit_queue, rabbit_misc:r(<<"/">>, queue, <<"{GONE}">>)).'
        lab.exec(NODE, ["rabbitmqctl", "--quiet", "eval", forget], timeout=40)
        lab.exec(NODE, ["sh", "-c", "date +%s > /run/quorate/rabbitmq.links-changed"])
        assert act(lab, "rabbitmq", "monitor", depth=10).rc == SUCCESS
        with pytest.raises(exceptions.ConnectionClosedByBroker, match="was deleted with its broker"):
            deaf.connection.process_data_events(5)
        well.connection.process_data_events(0.5)
        assert well.is_open
    finally:
        well.connection.close()
