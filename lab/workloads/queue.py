"""Publish numbers with confirms and consume them with acknowledgements, on a mirrored or a quorum queue.

Publishing is faster than consuming, so the queue always holds messages that a fault could lose. The remaining messages
are drained at the end.
"""

from __future__ import annotations

import secrets
import threading
import time
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any

import pika
import pika.exceptions
from pika.adapters.blocking_connection import BlockingChannel

from quorate.lab.checkers.queue import CONSUME, DRAIN, PUBLISH, QueueChecker
from quorate.lab.cluster.clients import Endpoint
from quorate.lab.workloads.amqp import ERRORS, ChannelPool
from quorate.lab.workloads.base import Call, LoadProfile, Refused, Rejected, Uncertain
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.checkers.base import Checker
    from quorate.lab.cluster.under_test import ClusterUnderTest
    from quorate.lab.history import Op

_PREFIX = "chaos-"
_CHUNK = 200
"""Maximum number of messages per ``drain`` operation."""
_EXPIRES = 20 * 60 * 1000
"""Queue TTL (``x-expires``) in milliseconds, so that the broker deletes unused queues."""
_NOT_FOUND = 404
_CYCLE = (PUBLISH, CONSUME, PUBLISH, CONSUME, PUBLISH)
_SETUP_TIMEOUT = 20.0


class Queue:
    """Operations: ``publish`` N, ``consume`` (returns N or None) and the final ``drain`` (returns a list)."""

    service = "rabbitmq"
    # A failed consumer has no effect, because unacknowledged messages are requeued. If it may have acknowledged them,
    # it raises Uncertain.
    pure = frozenset({CONSUME, DRAIN})
    profile = LoadProfile(rate=20)

    def __init__(self, name: str, kind: str, description: str) -> None:
        self.name = name
        self.description = description
        self._kind = kind
        # A unique name isolates this run from the leftovers of earlier ones.
        self._queue = f"{_PREFIX}{kind}-{secrets.token_hex(4)}"
        self._login = ("", "")
        self._next_number = 0

    def prepare(self, cluster: ClusterUnderTest) -> None:
        self._login = cluster.amqp_login()
        self._queue = cluster.prefix + self._queue.removeprefix(cluster.prefix)
        endpoint = cluster.endpoints(self.service)[0]
        arguments = {"x-queue-type": self._kind, "x-expires": _EXPIRES}
        channels = ChannelPool(*self._login)
        # queue_declare has no timeout of its own.
        watchdog = threading.Timer(_SETUP_TIMEOUT, channels.interrupt)
        watchdog.start()
        try:
            channels.get(endpoint, _SETUP_TIMEOUT).queue_declare(self._queue, durable=True, arguments=arguments)
        except (Refused, *ERRORS) as error:
            raise Failed(f"node {endpoint.node}: the queue {self._queue} cannot be declared: {error!r}") from None
        finally:
            watchdog.cancel()
            channels.close()

    def open(self) -> QueueSession:
        return QueueSession(ChannelPool(*self._login), self._queue)

    def ops(self) -> Iterator[Call]:
        while True:
            for f in _CYCLE:
                if f == CONSUME:
                    yield Call(f)
                else:
                    yield Call(f, self._next_number)
                    self._next_number += 1

    def final(self) -> Generator[Call, Op, None]:
        # Require two empty results, from different nodes: messages of a broken connection are requeued with a delay.
        empty = 0
        while empty < 2:
            op = yield Call(DRAIN)
            empty = 0 if op.result else empty + 1
            if empty == 1:
                time.sleep(1.0)

    def checkers(self) -> tuple[Checker, ...]:
        return (QueueChecker(self.name),)


def queue_mirrored() -> Queue:
    return Queue(
        "queue-mirrored",
        "classic",
        "publish and consume on a mirrored queue; no confirmed message may be lost",
    )


def queue_quorum() -> Queue:
    return Queue(
        "queue-quorum",
        "quorum",
        "publish and consume on a quorum queue; no confirmed message may be lost",
    )


def delete_old_queues(cluster: ClusterUnderTest) -> None:
    """Delete the queues of earlier runs, ignoring failures."""
    node = cluster.nodes[0]
    listed = cluster.exec(node, ["rabbitmqctl", "-q", "list_queues", "--no-table-headers", "name"], check=False)
    for name in listed.out.split():
        if name.startswith(_PREFIX):
            cluster.exec(node, ["rabbitmqctl", "-q", "--timeout", "10", "delete_queue", name], check=False)


def _is_queue_deleted(error: BaseException) -> bool:
    """Return whether the queue no longer exists. RabbitMQ also sends 404, with other text, if its node is down."""
    if not isinstance(error, pika.exceptions.ChannelClosedByBroker):
        return False
    return bool(error.reply_code == _NOT_FOUND and "no queue" in error.reply_text)


class QueueSession:
    def __init__(self, channels: ChannelPool, queue: str) -> None:
        self._channels = channels
        self._queue = queue

    def invoke(self, call: Call, endpoint: Endpoint, timeout: float) -> Any:
        deadline = time.monotonic() + timeout
        channel = self._channels.get(endpoint, timeout)
        try:
            if call.f == PUBLISH:
                return self._publish(channel, call.value)
            received, tag = self._take(channel, 1 if call.f == CONSUME else _CHUNK, deadline)
            if received:
                self._acknowledge(channel, tag, received[0] if call.f == CONSUME else received)
        except (*ERRORS, Uncertain) as error:
            self._channels.drop(endpoint)
            if call.f == DRAIN and _is_queue_deleted(error):
                # The queue itself was lost, and its messages with it.
                return []
            raise
        if call.f == DRAIN:
            return received
        return received[0] if received else None

    def _publish(self, channel: BlockingChannel, number: int) -> None:
        properties = pika.BasicProperties(delivery_mode=2)
        try:
            channel.basic_publish("", self._queue, str(number).encode(), properties, mandatory=True)
        except pika.exceptions.UnroutableError:
            raise Rejected("returned: there is no such queue") from None

    def _take(self, channel: BlockingChannel, limit: int, deadline: float) -> tuple[list[int], int]:
        """Receive up to *limit* messages without acknowledging them. Return them and the last delivery tag."""
        received: list[int] = []
        tag = 0
        while len(received) < limit:
            method, _, body = channel.basic_get(self._queue, auto_ack=False)
            if method is None or body is None:
                break
            tag = method.delivery_tag or tag
            received.append(int(body))
            if time.monotonic() > deadline:
                raise TimeoutError("timed out before the messages could be acknowledged")
        return received, tag

    @staticmethod
    def _acknowledge(channel: BlockingChannel, tag: int, received: int | list[int]) -> None:
        try:
            channel.basic_ack(tag, multiple=True)
        except ERRORS as error:
            # The broker may have processed the acknowledgement before the connection failed.
            raise Uncertain(f"{type(error).__name__}: {error}", received) from None

    def interrupt(self) -> None:
        self._channels.interrupt()

    def close(self) -> None:
        self._channels.close()
