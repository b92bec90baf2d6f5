"""What oslo.messaging makes of its options: the names of its queues, and what to set for quorum queues, by version.

Source: oslo.messaging's own configuration reference and driver (``impl_rabbit``); *since* is the first release.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from quorate.lib.admin.rabbitmq.state import Queue
from quorate.lib.errors import Problem
from quorate.lib.version import version_tuple

SECTION = "oslo_messaging_rabbit"
NEWEST = "17.3"
"""The version that is taken for granted when none is named."""
QUORUM_SINCE, TRANSIENT_SINCE, PTHREAD, NO_PTHREAD = (12, 13), (14, 7), (10, 1), (18, 0)

_REPLY = re.compile(r"reply_.+")
_FANOUT = re.compile(r".+_fanout(_.+)?")

TOPIC, REPLY, FANOUT, OTHER = "topic", "reply", "fanout", "other"


def role(queue: Queue) -> str:
    """What *queue* is to oslo.messaging: a service's or a notification's ``topic``, a ``reply``, a ``fanout``.

    ``other``: never one of its own, since it makes no exclusive ones and leaves no name to the broker.
    """
    if queue.exclusive or queue.name.startswith("amq."):
        return OTHER
    if _REPLY.fullmatch(queue.name):
        return REPLY
    return FANOUT if _FANOUT.fullmatch(queue.name) else TOPIC


@dataclass(frozen=True)
class Setting:
    """A line of a service's configuration file, and why. *value* None: the option must not be there."""

    option: str
    value: str | None
    why: str
    section: str = SECTION

    def line(self) -> str:
        return f"{self.option} = {self.value}" if self.value is not None else f"(remove {self.option})"


def parse_version(text: str) -> tuple[int, ...]:
    """``14.7.0`` as numbers. Raises :class:`Problem` for what is none, and for one that has no quorum queues."""
    found = version_tuple(text)
    if len(found) < 2:
        raise Problem(f"--oslo {text}: a version of oslo.messaging looks like 14.7.0")
    if found < QUORUM_SINCE:
        raise Problem(f"--oslo {text}: quorum queues came with oslo.messaging 12.13.0; upgrade OpenStack first")
    return found


def transient(version: tuple[int, ...]) -> bool:
    """Whether reply and fanout queues can be replicated."""
    return version >= TRANSIENT_SINCE


def settings(version: tuple[int, ...], *, streams: bool) -> tuple[Setting, ...]:
    """The options for quorum queues; with *streams*, fanouts become one stream each instead of a queue per process."""
    found = [
        Setting(
            "rabbit_ha_queues", "false", "with rabbit_quorum_queue it is a configuration error, and no service starts"
        ),
        Setting("rabbit_quorum_queue", "true", "topic and notification queues become quorum queues"),
        Setting("amqp_durable_queues", "true", "quorum queues are durable, and so must their exchanges be"),
        Setting("amqp_auto_delete", "false", "the broker refuses a quorum queue that deletes itself"),
    ]
    if transient(version):
        found += [
            Setting(
                "rabbit_transient_quorum_queue",
                "true",
                "reply queues, too: they live as long as their process, and RabbitMQ gives up queues that are "
                "neither durable nor exclusive",
            ),
            Setting(
                "use_queue_manager",
                "true",
                "names stay the same over a restart: each new name of a quorum queue costs an Erlang atom for good",
            ),
        ]
        if streams:
            found += [
                Setting("rabbit_stream_fanout", "true", "one stream for each fanout instead of a queue per process"),
                Setting("rabbit_qos_prefetch_count", "10", "a stream is not consumed without a limit: 0 is an error"),
            ]
    found += [
        Setting("heartbeat_timeout_threshold", "60", "a broker that is silent for longer is given up"),
        Setting("heartbeat_rate", "3", "looked at every 20 s of those 60"),
    ]
    if PTHREAD <= version < NO_PTHREAD:
        found.append(
            Setting("heartbeat_in_pthread", "false", "a native thread misbehaves in services that use eventlet")
        )
    return tuple(found)
