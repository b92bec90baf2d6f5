"""Build a plan for migrating from mirrored to quorum queues. This is a pure function of the cluster snapshot."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import asdict, dataclass

from quorate.admin.rabbitmq import oslo
from quorate.admin.rabbitmq.preflight import BLOCK, Finding, findings, queues_to_migrate
from quorate.admin.rabbitmq.state import Broker, Queue
from quorate.admin.rabbitmq.steps import Options, Step
from quorate.admin.rabbitmq.strategies import new_vhost, stop
from quorate.lib.errors import Problem

STRATEGIES: dict[str, Callable[[Broker, tuple[str, ...], Options], tuple[Step, ...]]] = {
    "stop": stop,
    "new-vhost": new_vhost,
}


@dataclass(frozen=True)
class VhostSummary:
    """The current counts for a vhost, and the expected numbers of quorum queues and streams after the migration."""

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
    """The preflight findings and the ordered steps. *steps* is empty if there is nothing to migrate."""

    strategy: str
    version: str
    nodes: tuple[str, ...]
    oslo: str
    vhosts: tuple[VhostSummary, ...]
    findings: tuple[Finding, ...]
    steps: tuple[Step, ...]

    @property
    def blocked(self) -> bool:
        return any(finding.level == BLOCK for finding in self.findings)

    def as_json(self) -> dict[str, object]:
        return {**asdict(self), "blocked": self.blocked}


def plan(broker: Broker, strategy: str = "stop", oslo_version: str = oslo.NEWEST, *, streams: bool = True) -> Plan:
    """Plan the migration of *broker*. Raises Problem for an unknown strategy or an unsupported oslo version."""
    if strategy not in STRATEGIES:
        raise Problem(f"unknown strategy {strategy!r}: choose from {', '.join(STRATEGIES)}")
    version = oslo.parse_version(oslo_version)
    options = Options(version, streams and oslo.replicates_transient_queues(version))
    vhosts = _vhosts_to_migrate(broker)
    return Plan(
        strategy,
        ".".join(map(str, broker.members.version)),
        broker.members.nodes,
        oslo_version,
        tuple(_summarise_vhost(broker, name, options) for name in broker.vhosts),
        findings(broker),
        STRATEGIES[strategy](broker, vhosts, options) if vhosts else (),
    )


def _vhosts_to_migrate(broker: Broker) -> tuple[str, ...]:
    """Return the vhosts that have a queue to migrate or a mirroring policy."""
    queues = {queue.vhost for queue in queues_to_migrate(broker)}
    policies = {policy.vhost for policy in broker.policies if policy.mirrors}
    return tuple(name for name in broker.vhosts if name in queues | policies)


def _summarise_vhost(broker: Broker, name: str, options: Options) -> VhostSummary:
    queues = [queue for queue in broker.queues if queue.vhost == name]
    migrated = [queue for queue in queues_to_migrate(broker) if queue.vhost == name]
    roles = [oslo.role(queue) for queue in migrated]
    fanouts = {_stream_name(queue) for queue in migrated if oslo.role(queue) == oslo.FANOUT}
    quorum = roles.count(oslo.TOPIC)
    if oslo.replicates_transient_queues(options.oslo):
        quorum += roles.count(oslo.REPLY) + (0 if options.streams else roles.count(oslo.FANOUT))
    kinds = [queue.kind for queue in queues]
    return VhostSummary(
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


def _stream_name(queue: Queue) -> str:
    """The name of the one stream that replaces a fanout's queues."""
    return queue.name.partition("_fanout")[0] + "_fanout"
