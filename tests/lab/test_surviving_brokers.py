"""Clients of the brokers that go on when another one is killed: no error, nothing lost, hardly a pause."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from threading import Event

import pika
import pytest

from quorate.lab.cluster.lab import Lab
from tests.support.lab.queues import channel
from tests.support.lab.release import needs_mirrors
from tests.support.lab.tables import kill_service

BEFORE, AFTER = 3.0, 10.0
"""Seconds for which the clients work before the kill, and after it."""
PAUSE = 3.0
"""Seconds that a client may wait. Without a load beside it is half a second; the claim is one."""


class Traffic:
    """What clients send to *queue* and get from it, until it is *ended*. Whatever goes wrong is raised."""

    def __init__(self, lab: Lab, queue: str) -> None:
        self.lab = lab
        self.queue = queue
        self.ended = Event()
        self.confirmed: set[str] = set()
        self.consumed: set[str] = set()

    def publish(self, node: str) -> float:
        """Messages one after the other, each confirmed. The longest time between two."""
        link = channel(self.lab, node)
        link.confirm_delivery()
        moments = [time.monotonic()]
        while not self.ended.is_set():
            text = f"{node} {len(moments)}"
            link.basic_publish("", self.queue, text.encode(), pika.BasicProperties(delivery_mode=2), mandatory=True)
            self.confirmed.add(text)
            moments.append(time.monotonic())
            link.connection.sleep(0.02)
        link.connection.close()
        return longest(moments)

    def consume(self, node: str) -> float:
        """As a service does it: the broker sends. The longest time between two messages."""
        link = channel(self.lab, node)
        link.basic_qos(prefetch_count=50)
        moments = [time.monotonic()]

        def take(_: object, method: pika.spec.Basic.Deliver, __: object, body: bytes) -> None:
            moments.append(time.monotonic())
            self.consumed.add(body.decode())
            link.basic_ack(method.delivery_tag)

        link.basic_consume(self.queue, take)
        until = float("inf")
        while time.monotonic() < until and not (self.ended.is_set() and self.confirmed <= self.consumed):
            link.connection.process_data_events(0.1)
            if self.ended.is_set():
                until = min(until, time.monotonic() + 10)
        link.connection.close()
        return longest(moments)


def longest(moments: list[float]) -> float:
    return max(later - sooner for sooner, later in pairwise(moments))


@pytest.mark.parametrize("kind", [pytest.param("classic", marks=needs_mirrors), "quorum"])
def test_clients_of_the_others_feel_no_more_than_a_pause(lab: Lab, kind: str) -> None:
    killed, *others = lab.nodes
    queue = f"survives-{kind}"
    # Its leader is where it is declared.
    there = channel(lab, killed, heartbeat=0)
    there.queue_delete(queue)
    there.queue_declare(queue, durable=True, arguments={"x-queue-type": kind})
    traffic = Traffic(lab, queue)
    with ThreadPoolExecutor(2 * len(others)) as pool:
        clients = {
            f"{act.__name__} at {node}": pool.submit(act, node)
            for node in others
            for act in (traffic.publish, traffic.consume)
        }
        try:
            time.sleep(BEFORE)
            kill_service(lab, "rabbitmq", killed)
            time.sleep(AFTER)
        finally:
            traffic.ended.set()
        pauses = {name: round(client.result(), 2) for name, client in clients.items()}
    print(f"longest pauses (s), {kind} queue: {pauses}")
    assert max(pauses.values()) < PAUSE
    assert len(traffic.confirmed) > 100
    assert traffic.confirmed <= traffic.consumed
    lab.wait_healthy(180)
    channel(lab, killed).queue_delete(queue)
