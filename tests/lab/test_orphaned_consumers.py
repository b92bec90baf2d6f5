"""A broker cancels the consumers of a queue that its peer has deleted after a failure, and no others."""

from __future__ import annotations

import pytest

from quorate.lab.docker.lab import Lab
from tests.support.lab.queues import channel

# The policy does not mirror queues with such names.
DELETED, KEPT = "deleted_fanout_1", "kept_fanout_1"
CLASSIC = {"x-queue-type": "classic", "x-expires": 60_000}


@pytest.mark.core
def test_the_consumer_of_a_deleted_queue_is_cancelled_and_can_declare_it_again(lab: Lab) -> None:
    client = channel(lab, "n1")
    received: list[bytes] = []

    def subscribe(queue: str) -> None:
        client.queue_declare(queue, arguments=CLASSIC)
        client.basic_consume(queue, lambda *message: received.append(message[-1]), auto_ack=True, consumer_tag=queue)

    def cancelled() -> list[str]:
        client.connection.sleep(0.2)
        return ["the consumer is still subscribed"] * (DELETED in client.consumer_tags)

    try:
        # An ordinary deletion must not harm the next queue of that name.
        client.queue_declare(KEPT, arguments=CLASSIC)
        client.queue_delete(KEPT)
        subscribe(KEPT)
        subscribe(DELETED)
        # Surviving brokers delete a dead broker's queues like this, even those that were already declared again.
        record = f'{{rabbit_queue, rabbit_misc:r(<<"/">>, queue, <<"{DELETED}">>)}}'
        lab.exec("n2", ["rabbitmqctl", "eval", f"mnesia:transaction(fun() -> mnesia:delete({record}) end)."])
        lab.wait_for(cancelled, 20)
        subscribe(DELETED)
        client.connection.sleep(2)
        for queue in (DELETED, KEPT):
            client.basic_publish("", queue, queue.encode())
        client.connection.sleep(2)
        assert sorted(received) == [DELETED.encode(), KEPT.encode()]
    finally:
        for queue in (DELETED, KEPT):
            client.queue_delete(queue)
        client.connection.close()
