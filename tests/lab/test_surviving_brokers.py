"""When one broker is killed, clients of the others see a short pause but no errors and no message loss."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from threading import Event

import pika
import pytest

from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from tests.support.lab.queues import channel
from tests.support.lab.release import needs_mirrors
from tests.support.lab.tables import kill_service

# The sentinel would restart the broker at once, adding its boot and resynchronisation to the measured pause.
pytestmark = [pytest.mark.stage("incidents"), pytest.mark.usefixtures("polling")]

BEFORE = 3.0
AFTER = 10.0
"""Seconds of traffic before and after the kill."""
MAX_PAUSE = 3.0
"""Seconds that a client may wait. An idle machine measures 0.5 s, and the documented limit is 1 s."""


class Traffic:
    """Publishers and consumers of *queue* that run until *stop* is set. Client errors propagate."""

    def __init__(self, lab: Lab, queue: str) -> None:
        self.lab = lab
        self.queue = queue
        self.stop = Event()
        self.confirmed: set[str] = set()
        self.consumed: set[str] = set()

    def publish(self, node: str) -> float:
        """Publish confirmed messages one at a time. Return the longest gap between confirmations, in seconds."""
        amqp = channel(self.lab, node)
        amqp.confirm_delivery()
        timestamps = [time.monotonic()]
        while not self.stop.is_set():
            text = f"{node} {len(timestamps)}"
            amqp.basic_publish("", self.queue, text.encode(), pika.BasicProperties(delivery_mode=2), mandatory=True)
            self.confirmed.add(text)
            timestamps.append(time.monotonic())
            amqp.connection.sleep(0.02)
        amqp.connection.close()
        return longest_gap(timestamps)

    def consume(self, node: str) -> float:
        """Receive messages with basic.consume. Return the longest gap between deliveries, in seconds."""
        amqp = channel(self.lab, node)
        amqp.basic_qos(prefetch_count=50)
        timestamps = [time.monotonic()]

        def on_message(_: object, method: pika.spec.Basic.Deliver, __: object, body: bytes) -> None:
            timestamps.append(time.monotonic())
            self.consumed.add(body.decode())
            amqp.basic_ack(method.delivery_tag)

        amqp.basic_consume(self.queue, on_message)
        deadline = float("inf")
        while time.monotonic() < deadline and not (self.stop.is_set() and self.confirmed <= self.consumed):
            amqp.connection.process_data_events(0.1)
            if self.stop.is_set():
                deadline = min(deadline, time.monotonic() + 10)
        amqp.connection.close()
        return longest_gap(timestamps)


def longest_gap(timestamps: list[float]) -> float:
    return max(later - earlier for earlier, later in pairwise(timestamps))


@pytest.mark.parametrize("kind", [pytest.param("classic", marks=needs_mirrors), "quorum"])
def test_clients_of_surviving_brokers_only_pause(lab: Lab, kind: str) -> None:
    killed, *others = lab.nodes
    queue = f"survives-{kind}"
    # Declare the queue on the broker that will be killed, so that its leader is there.
    setup_channel = channel(lab, killed, heartbeat=0)
    setup_channel.queue_delete(queue)
    setup_channel.queue_declare(queue, durable=True, arguments={"x-queue-type": kind})
    traffic = Traffic(lab, queue)
    with ThreadPoolExecutor(2 * len(others)) as pool:
        clients = {
            f"{role.__name__} at {node}": pool.submit(role, node)
            for node in others
            for role in (traffic.publish, traffic.consume)
        }
        try:
            time.sleep(BEFORE)
            kill_service(lab, "rabbitmq", killed)
            time.sleep(AFTER)
        finally:
            traffic.stop.set()
        pauses = {name: round(client.result(), 2) for name, client in clients.items()}
    print(f"longest pauses (s), {kind} queue: {pauses}")
    assert max(pauses.values()) < MAX_PAUSE
    assert len(traffic.confirmed) > 100
    assert traffic.confirmed <= traffic.consumed
    health.wait_serving(lab)
    channel(lab, killed).queue_delete(queue)
