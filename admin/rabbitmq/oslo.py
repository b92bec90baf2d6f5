"""oslo.messaging's queue names, and the options that each of its versions needs for quorum queues.

Source: oslo.messaging's configuration reference and its ``impl_rabbit`` driver.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from quorate.admin.rabbitmq.state import Queue
from quorate.lib.errors import Problem
from quorate.lib.version import version_tuple

SECTION = "oslo_messaging_rabbit"
NEWEST = "17.3"
"""The version assumed by default."""
QUORUM_SINCE, TRANSIENT_SINCE, PTHREAD_SINCE, PTHREAD_REMOVED_IN = (12, 13), (14, 7), (10, 1), (18, 0)

_REPLY = re.compile(r"reply_.+")
_FANOUT = re.compile(r".+_fanout(_.+)?")

TOPIC, REPLY, FANOUT, OTHER = "topic", "reply", "fanout", "other"


def role(queue: Queue) -> str:
    """Classify *queue* as an oslo.messaging ``topic`` (RPC or notification), ``reply`` or ``fanout`` queue.

    Exclusive and server-named queues are ``other``, because oslo.messaging never creates them.
    """
    if queue.exclusive or queue.name.startswith("amq."):
        return OTHER
    if _REPLY.fullmatch(queue.name):
        return REPLY
    return FANOUT if _FANOUT.fullmatch(queue.name) else TOPIC


@dataclass(frozen=True)
class Setting:
    """An option in a service's configuration file. A *value* of None means that it must be removed."""

    option: str
    value: str | None
    reason: str
    section: str = SECTION

    def line(self) -> str:
        return f"{self.option} = {self.value}" if self.value is not None else f"(remove {self.option})"


def parse_version(text: str) -> tuple[int, ...]:
    """Parse a version such as ``14.7.0``. Raises Problem if it is invalid or too old for quorum queues."""
    result = version_tuple(text)
    if len(result) < 2:
        raise Problem(f"--oslo {text}: expected an oslo.messaging version such as 14.7.0")
    if result < QUORUM_SINCE:
        raise Problem(f"--oslo {text}: quorum queues require oslo.messaging 12.13.0; upgrade OpenStack first")
    return result


def replicates_transient_queues(version: tuple[int, ...]) -> bool:
    """Return whether this version can replicate reply and fanout queues."""
    return version >= TRANSIENT_SINCE


def settings(version: tuple[int, ...], *, streams: bool) -> tuple[Setting, ...]:
    """Return the options for quorum queues. With *streams*, each fanout uses one stream, not a queue per process."""
    result = [
        Setting("rabbit_ha_queues", "false", "services do not start if both this and rabbit_quorum_queue are set"),
        Setting("rabbit_quorum_queue", "true", "topic and notification queues become quorum queues"),
        Setting("amqp_durable_queues", "true", "quorum queues are durable, so their exchanges must be too"),
        Setting("amqp_auto_delete", "false", "quorum queues do not support auto-delete"),
    ]
    if replicates_transient_queues(version):
        result += [
            Setting(
                "rabbit_transient_quorum_queue",
                "true",
                "also for reply queues: RabbitMQ has deprecated transient non-exclusive queues",
            ),
            Setting(
                "use_queue_manager",
                "true",
                "reuses queue names after a restart: each new quorum queue name permanently uses an Erlang atom",
            ),
        ]
        if streams:
            result += [
                Setting("rabbit_stream_fanout", "true", "one stream for each fanout instead of a queue per process"),
                Setting("rabbit_qos_prefetch_count", "10", "stream consumers require a non-zero prefetch limit"),
            ]
    result += [
        Setting("heartbeat_timeout_threshold", "60", "seconds without a heartbeat before reconnecting"),
        Setting("heartbeat_rate", "3", "heartbeat checks per timeout: one every 20 s"),
    ]
    if PTHREAD_SINCE <= version < PTHREAD_REMOVED_IN:
        result.append(
            Setting("heartbeat_in_pthread", "false", "a native thread misbehaves in services that use eventlet")
        )
    return tuple(result)
