"""A new queue is in the log of every broker, because any broker's tables can be loaded after a power loss."""

from __future__ import annotations

import time
import uuid

import pytest

from quorate.lab.docker.lab import Lab
from tests.support.lab.queues import channel

pytestmark = pytest.mark.stage("data")

FLUSH_TIME = 0.5
"""Seconds after a declaration. Without a flush, Erlang keeps the record in its own buffer for two seconds."""


def test_a_peer_flushes_a_new_queue_at_once(lab: Lab) -> None:
    name = f"definition-{uuid.uuid4().hex}"
    amqp = channel(lab, "n1")
    try:
        amqp.queue_declare(name, durable=True, arguments={"x-queue-type": "quorum"})
        time.sleep(FLUSH_TIME)
        search = f"cd /var/lib/rabbitmq/mnesia/rabbit@n2 && grep -qs {name} LATEST.LOG rabbit_durable_queue.*"
        assert lab.exec("n2", ["sh", "-c", search], check=False).rc == 0
    finally:
        amqp.queue_delete(name)
        amqp.connection.close()
