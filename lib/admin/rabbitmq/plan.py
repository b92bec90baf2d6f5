"""The plan of a migration from mirrored to quorum queues: what was found, and the steps in their order. Pure."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import asdict, dataclass

from quorate.lib.admin.rabbitmq import oslo
from quorate.lib.admin.rabbitmq.offline_strategy import stop
from quorate.lib.admin.rabbitmq.preflight import BLOCK, Finding, findings, of_interest
from quorate.lib.admin.rabbitmq.state import Broker, Queue
from quorate.lib.admin.rabbitmq.steps import Options, Step
from quorate.lib.admin.rabbitmq.strategies import new_vhost
from quorate.lib.errors import Problem

STRATEGIES: dict[str, Callable[[Broker, tuple[str, ...], Options], tuple[Step, ...]]] = {
    "stop": stop,
    "new-vhost": new_vhost,
}


@dataclass(frozen=True)
class Vhost:
    """What a vhost holds now, in queues, and how many quorum queues and streams oslo.messaging makes of them."""

    name: str
    mirrored: int
    classic: int
    quorum: int
    streams: int
    messages: int
    clients: int
    quorum_after: int
    streams_after: int


@dataclass(frozen=True)
class Plan:
    """*steps* are to be done one after the other; not while a finding blocks. Without steps there is nothing to do."""

    strategy: str
    version: str
    nodes: tuple[str, ...]
    oslo: str
    vhosts: tuple[Vhost, ...]
    findings: tuple[Finding, ...]
    steps: tuple[Step, ...]

    @property
    def blocked(self) -> bool:
        return any(one.level == BLOCK for one in self.findings)

    def as_json(self) -> dict[str, object]:
        return {**asdict(self), "blocked": self.blocked}


def plan(broker: Broker, strategy: str = "stop", oslo_version: str = oslo.NEWEST, *, streams: bool = True) -> Plan:
    """How to move *broker*'s queues. Raises :class:`Problem` for an unknown strategy or version."""
    if strategy not in STRATEGIES:
        raise Problem(f"there is no strategy {strategy!r}: known are {', '.join(STRATEGIES)}")
    version = oslo.parse_version(oslo_version)
    options = Options(version, streams and oslo.transient(version))
    vhosts = concerned(broker)
    return Plan(
        strategy,
        ".".join(map(str, broker.members.version)),
        broker.members.nodes,
        oslo_version,
        tuple(_vhost(broker, name, options) for name in broker.vhosts),
        findings(broker),
        STRATEGIES[strategy](broker, vhosts, options) if vhosts else (),
    )


def concerned(broker: Broker) -> tuple[str, ...]:
    """The vhosts with something to move: a queue that is to be another kind, or a policy that mirrors."""
    queues = {queue.vhost for queue in of_interest(broker)}
    policies = {policy.vhost for policy in broker.policies if policy.mirrors}
    return tuple(name for name in broker.vhosts if name in queues | policies)


def _vhost(broker: Broker, name: str, options: Options) -> Vhost:
    queues = [queue for queue in broker.queues if queue.vhost == name]
    moved = [queue for queue in of_interest(broker) if queue.vhost == name]
    roles = [oslo.role(queue) for queue in moved]
    fanouts = {_stream(queue) for queue in moved if oslo.role(queue) == oslo.FANOUT}
    quorum = roles.count(oslo.TOPIC)
    if oslo.transient(options.oslo):
        quorum += roles.count(oslo.REPLY) + (0 if options.streams else roles.count(oslo.FANOUT))
    kinds = [queue.kind for queue in queues]
    return Vhost(
        name,
        mirrored=sum(1 for queue in queues if broker.mirrored(queue)),
        classic=sum(1 for queue in queues if queue.kind == "classic" and not broker.mirrored(queue)),
        quorum=kinds.count("quorum"),
        streams=kinds.count("stream"),
        messages=sum(queue.messages for queue in queues),
        clients=sum(number for (vhost, _), number in broker.clients.items() if vhost == name),
        quorum_after=kinds.count("quorum") + quorum,
        streams_after=kinds.count("stream") + (len(fanouts) if options.streams else 0),
    )


def _stream(queue: Queue) -> str:
    """The name of the one stream that replaces a fanout's queues."""
    return queue.name.partition("_fanout")[0] + "_fanout"
