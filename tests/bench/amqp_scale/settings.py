"""Settings of the AMQP scale test, and the queues that oslo.messaging declares for Nova."""

from __future__ import annotations

from dataclasses import dataclass, field, fields

from quorate.lib.errors import Problem

QUEUE_MODES = ("classic", "quorum", "all-quorum")
"""Which queues are quorum queues.

In order: none; topic queues (``rabbit_quorum_queue``); also reply and fanout queues (``rabbit_transient_quorum_queue``
with ``use_queue_manager``).
"""
EXCHANGE, FANOUT, CONDUCTOR = "nova", "compute_fanout", "conductor"
SERVER, REPLY, SEND = "server", "reply", "send"
ROLES = (SERVER, REPLY, SEND)
"""A service's three connections: for receiving requests, for receiving replies, and for publishing."""
TRANSIENT_QUEUE_TTL_MS = 1_800_000
"""oslo.messaging's ``rabbit_transient_queues_ttl``: how long an unused reply or fanout queue survives."""


@dataclass(frozen=True)
class Settings:
    """Test parameters. All times are in seconds. Invalid values raise Problem.

    Attributes:
        kill: The node whose broker is killed, or "" for none.
        connect_timeout: Applies to connecting and to each declaration.
        interval: The time between a hypervisor's periodic calls.
        before: The duration of steady load before the kill.
        after: The duration of steady load after recovery.
        concurrency: The maximum number of parallel connection attempts during ramp-up.
    """

    hypervisors: int = 1300
    queues: str = "classic"
    kill: str = ""
    connect_timeout: float = 15.0
    rpc_timeout: float = 60.0
    interval: float = 10.0
    heartbeat: int = 60
    before: float = 20.0
    after: float = 20.0
    recovery_timeout: float = 300.0
    concurrency: int = 32
    conductors: int = 6
    retry_delays: tuple[float, ...] = field(default=(0.5, 1.0, 3.0, 5.0, 7.0, 9.0))
    """Delays between connection attempts. The last one repeats."""

    def __post_init__(self) -> None:
        if self.queues not in QUEUE_MODES:
            raise Problem(f"--queues {self.queues}: must be one of {', '.join(QUEUE_MODES)}")
        for setting in fields(self):
            value = getattr(self, setting.name)
            if setting.name not in ("before", "after") and isinstance(value, int | float) and not value > 0:
                raise Problem(f"--{setting.name.replace('_', '-')} must be greater than 0, not {value:g}")

    @property
    def connections(self) -> int:
        """The total number of hypervisor connections, excluding those of the conductors."""
        return len(ROLES) * self.hypervisors

    def retry_delay(self, failures: int) -> float:
        """Return the seconds to wait after *failures* consecutive failed connection attempts."""
        return self.retry_delays[min(failures, len(self.retry_delays) - 1)]


@dataclass(frozen=True)
class Exchange:
    """An AMQP exchange declaration."""

    name: str
    kind: str
    durable: bool


@dataclass(frozen=True)
class Queue:
    """An AMQP queue declaration. If *exchange* is set, the queue is bound to it with routing key *key*."""

    name: str
    durable: bool
    arguments: dict[str, str | int]
    exchange: Exchange | None = None
    key: str = ""


def compute_queues(mode: str, host: str, token: str) -> tuple[Queue, Queue]:
    """Return the topic queue and the fanout queue of one nova-compute.

    *token* is unique per process. It is unused in all-quorum mode, where queue names are stable across restarts.
    """
    suffix = token if mode != "all-quorum" else f"{host}:nova-compute:1"
    fanout = Exchange(FANOUT, "fanout", mode == "all-quorum")
    return (
        topic_queue(mode, f"compute.{host}"),
        Queue(f"{FANOUT}_{suffix}", mode == "all-quorum", _transient_arguments(mode), fanout, "compute"),
    )


def topic_queue(mode: str, topic: str) -> Queue:
    """Return the RPC server queue for *topic*, such as ``conductor`` or ``compute.HOST``."""
    return Queue(topic, mode != "classic", _type_arguments(mode != "classic"), control_exchange(mode), topic)


def reply_queue(mode: str, host: str, process: str, token: str) -> Queue:
    """Return the queue on which a process receives RPC replies through the default exchange."""
    suffix = token if mode != "all-quorum" else f"{host}:{process}:1"
    return Queue(f"reply_{suffix}", mode == "all-quorum", _transient_arguments(mode))


def control_exchange(mode: str) -> Exchange:
    return Exchange(EXCHANGE, "topic", mode != "classic")


def _transient_arguments(mode: str) -> dict[str, str | int]:
    return {**_type_arguments(mode == "all-quorum"), "x-expires": TRANSIENT_QUEUE_TTL_MS}


def _type_arguments(quorum: bool) -> dict[str, str | int]:
    return {"x-queue-type": "quorum"} if quorum else {}
