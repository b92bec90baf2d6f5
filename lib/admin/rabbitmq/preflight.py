"""What stands in the way of quorum queues, read off a cluster's state. Pure; sources: RabbitMQ's guides of quorum
queues, of feature flags, and its list of deprecated features."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from quorate.lib.admin.rabbitmq import oslo, shell
from quorate.lib.admin.rabbitmq.state import Broker, Policy, Queue

BLOCK, WARN, NOTE = "block", "warn", "note"

NEEDED_FLAGS = ("quorum_queue", "stream_queue")
IMPLIED = (3, 12)
"""From this version on both are there whatever the list says."""
TTL_SINCE = (3, 10)
MIRRORLESS = (4, 0)
OLDEST = (3, 8)

ARGUMENTS = frozenset(
    {
        *("queue-type", "expires", "message-ttl", "max-length", "max-length-bytes", "overflow", "delivery-limit"),
        *("dead-letter-exchange", "dead-letter-routing-key", "dead-letter-strategy", "single-active-consumer"),
        *("quorum-initial-group-size", "quorum-target-group-size", "queue-leader-locator"),
        *("max-in-memory-length", "max-in-memory-bytes"),
    }
)
"""What a client may ask of a quorum queue, without ``x-``: with any other argument its declaration is refused."""
HARMLESS = frozenset({"ha-policy", "queue-version"})
"""Arguments of classic queues that oslo.messaging, or the broker, stops asking for by itself."""


@dataclass(frozen=True)
class Finding:
    """*level*: ``block`` (do not begin), ``warn`` or ``note``. *where* is what it is about; *do* is the way out."""

    level: str
    where: str
    what: str
    do: str = ""


def findings(broker: Broker) -> tuple[Finding, ...]:
    """Everything found, the blocking first."""
    found = [finding for check in CHECKS for finding in check(broker)]
    order = (BLOCK, WARN, NOTE)
    return tuple(sorted(found, key=lambda one: order.index(one.level)))


def of_interest(broker: Broker) -> tuple[Queue, ...]:
    """The classic queues that will have to be quorum queues or streams: not those that die with their connection."""
    return tuple(queue for queue in broker.queues if queue.kind == "classic" and oslo.role(queue) != oslo.OTHER)


def _cluster(broker: Broker) -> Iterator[Finding]:
    told = broker.members
    if len(told.nodes) < 3:
        yield Finding(
            BLOCK,
            "cluster",
            f"it has {_count(len(told.nodes), 'member')}: a quorum queue survives the loss of a node only with three",
            "let more nodes join first",
        )
    missing = [node for node in told.nodes if node not in told.running]
    if missing:
        yield Finding(
            BLOCK,
            "cluster",
            f"not running: {_list(missing)}; a queue made now would have no member there",
            "bring all members up, or remove one for good with `quorate rabbitmq forget`",
        )
    if told.partitions:
        yield Finding(BLOCK, "cluster", f"it is partitioned: {_list(told.partitions)}", "heal the partition first")
    if told.alarms:
        yield Finding(
            BLOCK,
            "cluster",
            f"an alarm stops every publisher: {_list(told.alarms)}",
            "free the memory or the disk; quorum queues want more of both than classic ones",
        )
    if len(set(told.versions.values())) > 1:
        mixed = ", ".join(f"{node} {version}" for node, version in told.versions.items())
        yield Finding(BLOCK, "cluster", f"its members have different versions: {mixed}", "finish that upgrade first")


def _version(broker: Broker) -> Iterator[Finding]:
    version = broker.members.version
    if not version:
        yield Finding(BLOCK, "cluster", "no member tells its version", "ask a member that runs")
        return
    words = ".".join(map(str, version))
    if version < OLDEST:
        yield Finding(BLOCK, "cluster", f"RabbitMQ {words} has no quorum queues", "upgrade to 3.8 or later first")
    elif version < TTL_SINCE:
        yield Finding(
            WARN,
            "cluster",
            f"the quorum queues of RabbitMQ {words} do not drop expired messages: calls that timed out are still "
            "carried out when their service returns",
            "upgrade to 3.10 or later first",
        )
    elif version >= MIRRORLESS:
        yield Finding(NOTE, "cluster", f"RabbitMQ {words} mirrors no queue any more, whatever a policy says")


def _flags(broker: Broker) -> Iterator[Finding]:
    told = broker.members
    for name in NEEDED_FLAGS:
        state = told.flags.get(name, "enabled" if told.version >= IMPLIED else "not known")
        if state != "enabled":
            kinds = "quorum queues" if name == "quorum_queue" else "streams"
            yield Finding(
                BLOCK,
                f"feature flag {name}",
                f"it is {state}: there are no {kinds} without it",
                f"rabbitmqctl enable_feature_flag {name}",
            )
    off = [name for name, state in told.flags.items() if state == "disabled" and name not in NEEDED_FLAGS]
    off = [name for name in off if name != "khepri_db"]
    if off:
        yield Finding(
            WARN,
            "feature flags",
            f"not enabled: {_list(off)}; the next releases of RabbitMQ require them",
            "rabbitmqctl enable_feature_flag all",
        )
    if told.flags.get("khepri_db") == "enabled" and told.version < MIRRORLESS:
        yield Finding(
            BLOCK,
            "feature flag khepri_db",
            "it is enabled: it was an experiment before RabbitMQ 4, which does not take its data over",
            "move to a new cluster instead",
        )


def _queues(broker: Broker) -> Iterator[Finding]:
    version = broker.members.version
    for queue in broker.queues:
        if queue.kind != "classic":
            continue
        if oslo.role(queue) == oslo.OTHER:
            if queue.exclusive:
                yield Finding(
                    WARN,
                    _queue(queue),
                    "it is exclusive, which no quorum queue is, and no queue of oslo.messaging: it stays classic, "
                    "and goes with its connection",
                    "find out whose it is; its client has to declare it anew",
                )
            continue
        for argument in sorted(queue.arguments):
            name = argument.removeprefix("x-")
            if name not in ARGUMENTS | HARMLESS:
                yield Finding(
                    BLOCK,
                    _queue(queue),
                    f"its client asks for {argument}, with which the broker refuses a quorum queue",
                    "make the client stop asking for it, or leave the queue in another vhost",
                )
        limits = broker.limits_of(queue)
        if "message-ttl" in limits and version < TTL_SINCE:
            yield Finding(
                BLOCK,
                _queue(queue),
                "it limits the age of its messages, which quorum queues do from RabbitMQ 3.10 on",
                "upgrade first",
            )
        if limits.get("overflow") == "reject-publish-dlx":
            yield Finding(
                BLOCK,
                _queue(queue),
                "its overflow is reject-publish-dlx, which a quorum queue cannot do",
                "choose drop-head or reject-publish",
            )
        if queue.auto_delete:
            yield Finding(
                WARN,
                _queue(queue),
                "it deletes itself, which no quorum queue does",
                "amqp_auto_delete = false, as in the settings below",
            )
        if queue.messages and not queue.consumers:
            yield Finding(
                BLOCK,
                _queue(queue),
                f"{_count(queue.messages, 'message')} that nobody consumes: they go with the queue",
                f"start its consumer, or give them up: {shell.ctl('purge_queue', '--vhost', queue.vhost, queue.name)}",
            )


def _channels(broker: Broker) -> Iterator[Finding]:
    for channel in broker.channels:
        yield Finding(
            BLOCK,
            f"channel {channel.name} of {channel.user} in {channel.vhost}",
            f"its prefetch limit ({channel.prefetch}) is global to the channel, with which nobody consumes from a "
            "quorum queue",
            "make that client limit each consumer instead (basic.qos with global = false)",
        )


IGNORED = ("queue-mode", "queue-master-locator", "queue-version")
"""Keys of policies for classic queues that mean nothing to a quorum queue, and take nothing away."""


def _policies(broker: Broker) -> Iterator[Finding]:
    for policy in broker.policies:
        if "max-priority" in policy.definition:
            yield Finding(
                WARN, _policy(policy), "it sets max-priority: quorum queues have no such priorities, and ignore it"
            )
        for key in IGNORED:
            if key in policy.definition:
                yield Finding(NOTE, _policy(policy), f"it sets {key}, which quorum queues ignore")
        if policy.apply_to == "classic_queues" and not policy.mirrors:
            yield Finding(WARN, _policy(policy), "it is for classic queues only, and loses them", "decide anew")
    for parameter in broker.parameters:
        yield Finding(
            WARN,
            f"vhost {parameter.vhost}",
            f"it has the parameter {parameter.component} {parameter.name!r}, which is no part of this plan",
            "see to it yourself when queues or the vhost are made anew",
        )


CHECKS: tuple[Callable[[Broker], Iterator[Finding]], ...] = (_cluster, _version, _flags, _queues, _channels, _policies)


def _queue(queue: Queue) -> str:
    return f"queue {queue.name} in {queue.vhost}"


def _policy(policy: Policy) -> str:
    return f"{'operator policy' if policy.operator else 'policy'} {policy.name} in {policy.vhost}"


def _count(number: int, what: str) -> str:
    return f"{number} {what}{'' if number == 1 else 's'}"


def _list(words: Sequence[str]) -> str:
    return ", ".join(words)
