"""The options, queues and message format of oslo.messaging 14.0 and 16.1, from its ``_drivers/impl_rabbit.py``."""

from __future__ import annotations

import json
import uuid
from dataclasses import dataclass, field
from typing import Any, NamedTuple

_DEFAULTS = {
    "heartbeat_timeout_threshold": 60,
    "kombu_missing_consumer_retry_timeout": 60,
    "kombu_reconnect_delay": 1,
    "rabbit_interval_max": 30,
    "rabbit_qos_prefetch_count": 0,
    "rabbit_retry_backoff": 2,
    "rabbit_retry_interval": 1,
    "rabbit_transient_queues_ttl": 1800,
}
_NOT_IN_14 = ("rabbit_transient_quorum_queue", "rabbit_stream_fanout")


class Exchange(NamedTuple):
    """An AMQP exchange declaration."""

    name: str
    kind: str
    durable: bool


class Queue(NamedTuple):
    """An AMQP queue declaration. If *exchange* is set, the queue is bound to it with routing key *key*."""

    name: str
    durable: bool
    arguments: dict[str, str | int]
    exchange: Exchange | None = None
    key: str = ""


@dataclass(frozen=True)
class Oslo:
    """A major *version* of oslo.messaging, and the *options* in its section ``[oslo_messaging_rabbit]``."""

    version: int
    options: dict[str, str] = field(default_factory=dict)

    def number(self, name: str) -> float:
        return float(self.options.get(name, _DEFAULTS[name]))

    def enabled(self, name: str) -> bool:
        known = self.version > 14 or name not in _NOT_IN_14
        return known and self.options.get(name, "").lower() in ("true", "1", "on", "yes")

    @property
    def heartbeat_rate(self) -> int:
        return int(self.options.get("heartbeat_rate", 3 if self.version > 14 else 2))

    def retry_delay(self, failures: int, brokers: int) -> float:
        """Return the seconds to wait after *failures* failed attempts. kombu backs off once it has tried all."""
        delay = self.number("kombu_reconnect_delay")
        cycles, rest = divmod(failures, brokers)
        if rest or not cycles:
            return delay
        step = self.number("rabbit_retry_backoff")
        steps = min(cycles - 1, self.number("rabbit_interval_max") // step) if step else 0
        return delay + self.number("rabbit_retry_interval") + steps * step

    @property
    def exchange(self) -> Exchange:
        return Exchange("nova", "topic", self.enabled("rabbit_quorum_queue") or self.enabled("amqp_durable_queues"))

    def fanout_exchange(self, topic: str) -> Exchange:
        durable = self.enabled("rabbit_transient_quorum_queue") or self.enabled("rabbit_stream_fanout")
        return Exchange(f"{topic}_fanout", "fanout", durable)

    def server_queues(self, topic: str, host: str) -> list[Queue]:
        """Return what an RPC server consumes: the topic's shared queue, its own queue, and a fanout queue."""
        arguments = self._queue_type("rabbit_quorum_queue")
        names = (topic, f"{topic}.{host}")
        fanout = self.fanout_exchange(topic)
        queues = [
            Queue(name=name, durable=self.exchange.durable, arguments=arguments, exchange=self.exchange, key=name)
            for name in names
        ]
        if self.enabled("rabbit_stream_fanout"):
            age = f"{self.number('rabbit_transient_queues_ttl'):.0f}s"
            return [
                *queues,
                Queue(
                    name=fanout.name,
                    durable=True,
                    arguments={"x-queue-type": "stream", "x-max-age": age},
                    exchange=fanout,
                    key=topic,
                ),
            ]
        return [*queues, self.transient_queue(fanout.name)._replace(exchange=fanout, key=topic)]

    def transient_queue(self, prefix: str) -> Queue:
        """Return a new reply or fanout queue. Stable names would matter only if a service restarted."""
        arguments = self._queue_type("rabbit_transient_quorum_queue")
        expiry = {"x-expires": int(1000 * self.number("rabbit_transient_queues_ttl"))}
        return Queue(f"{prefix}_{uuid.uuid4().hex}", bool(arguments), {**arguments, **expiry})

    def consumer_arguments(self, queue: Queue) -> dict[str, object]:
        if queue.arguments.get("x-queue-type") == "stream":
            return {"x-stream-offset": "last"}
        return {"x-cancel-on-ha-failover": True} if self.enabled("enable_cancel_on_failover") else {}

    def _queue_type(self, option: str) -> dict[str, str | int]:
        return {"x-queue-type": "quorum"} if self.enabled(option) else {}


def encode(message: dict[str, Any]) -> bytes:
    content = json.dumps({"_unique_id": uuid.uuid4().hex, **message})
    return json.dumps({"oslo.version": "2.0", "oslo.message": content}).encode()


def decode(body: bytes) -> dict[str, Any]:
    return dict(json.loads(json.loads(body)["oslo.message"]))
