"""What a swarm is like: how many, how patient, and the queues that nova-compute would have. Pure."""

from __future__ import annotations

from dataclasses import dataclass, field, fields

from quorate.lib.errors import Problem

KINDS = ("classic", "quorum", "all-quorum")
"""All queues classic; those of topics quorum (``rabbit_quorum_queue``); replies and fanouts as well
(``rabbit_transient_quorum_queue`` with ``use_queue_manager``)."""
EXCHANGE, FANOUT, CONDUCTOR = "nova", "compute_fanout", "conductor"
SERVER, REPLY, SEND = "server", "reply", "send"
ROLES = (SERVER, REPLY, SEND)
"""The three connections of a service: it is called through one, answered through the second, and sends by the third."""
TRANSIENT_MS = 1_800_000
"""oslo.messaging's ``rabbit_transient_queues_ttl``: as long a reply or fanout queue stays without a consumer."""


@dataclass(frozen=True)
class Settings:
    """*kill* names the node whose broker is killed, or nobody. All times are in seconds.

    *patience*: for a connection and each step of making it ready. *answer*: for an RPC. *interval*: between two calls
    of a hypervisor, as its periodic report. *before*, *after*: how long is looked at a whole swarm. *settle*: how long
    it gets to be whole again. *at_once*: connections that are being opened at the same time, at first only.
    *workers* are conductors.
    """

    hypervisors: int = 1300
    queues: str = "classic"
    kill: str = ""
    patience: float = 15.0
    rpc_timeout: float = 60.0
    interval: float = 10.0
    heartbeat: int = 60
    before: float = 20.0
    after: float = 20.0
    recovery_timeout: float = 300.0
    at_once: int = 32
    workers: int = 6
    retry: tuple[float, ...] = field(default=(0.5, 1.0, 3.0, 5.0, 7.0, 9.0))
    """Pauses before the next try to connect; the last one again and again."""

    def __post_init__(self) -> None:
        if self.queues not in KINDS:
            raise Problem(f"--queues {self.queues}: known are {', '.join(KINDS)}")
        for one in fields(self):
            value = getattr(self, one.name)
            if one.name not in ("before", "after") and isinstance(value, int | float) and not value > 0:
                raise Problem(f"a swarm's {one.name} has to be more than nothing, not {value:g}")

    @property
    def connections(self) -> int:
        """How many the hypervisors have when all are there. The conductors' own come on top."""
        return len(ROLES) * self.hypervisors

    def pause(self, failures: int) -> float:
        """Seconds before the try that follows *failures* tries in vain."""
        return self.retry[min(failures, len(self.retry) - 1)]


@dataclass(frozen=True)
class Exchange:
    """An exchange to declare before what is bound to it."""

    name: str
    kind: str
    durable: bool


@dataclass(frozen=True)
class Queue:
    """A queue to declare, bind (with *key*, unless *exchange* is None) and consume from."""

    name: str
    durable: bool
    arguments: dict[str, str | int]
    exchange: Exchange | None = None
    key: str = ""


def compute_queues(kind: str, host: str, token: str) -> tuple[Queue, Queue]:
    """The queues of a nova-compute's server: its own topic, and its part of the fanout.

    *token* is new in each life of the process; where names are kept over a restart it does not matter.
    """
    unique = token if kind != "all-quorum" else f"{host}:nova-compute:1"
    fanout = Exchange(FANOUT, "fanout", kind == "all-quorum")
    return (
        topic_queue(kind, f"compute.{host}"),
        Queue(f"{FANOUT}_{unique}", kind == "all-quorum", _transient(kind), fanout, "compute"),
    )


def topic_queue(kind: str, topic: str) -> Queue:
    """The queue of a server's *topic*, or of one host of it."""
    return Queue(topic, kind != "classic", _type(kind != "classic"), control_exchange(kind), topic)


def reply_queue(kind: str, host: str, process: str, token: str) -> Queue:
    """Where the answers for a process go, through the default exchange."""
    unique = token if kind != "all-quorum" else f"{host}:{process}:1"
    return Queue(f"reply_{unique}", kind == "all-quorum", _transient(kind))


def control_exchange(kind: str) -> Exchange:
    return Exchange(EXCHANGE, "topic", kind != "classic")


def _transient(kind: str) -> dict[str, str | int]:
    return {**_type(kind == "all-quorum"), "x-expires": TRANSIENT_MS}


def _type(quorum: bool) -> dict[str, str | int]:
    return {"x-queue-type": "quorum"} if quorum else {}
