"""Find the obstacles to a quorum queue migration in a cluster snapshot.

Sources: RabbitMQ's guides to quorum queues and feature flags, and its list of deprecated features.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from quorate.admin.rabbitmq import oslo, shell
from quorate.admin.rabbitmq.state import Broker, Policy, Queue

BLOCK, WARN, NOTE = "block", "warn", "note"

REQUIRED_FLAGS = ("quorum_queue", "stream_queue")
FLAGS_MANDATORY_SINCE = (3, 12)
"""From this version on, REQUIRED_FLAGS are enabled even if they are not listed."""
TTL_SINCE = (3, 10)
MIRRORING_REMOVED_IN = (4, 0)
QUORUM_SINCE = (3, 8)

COMPATIBLE_ARGUMENTS = frozenset(
    {
        *("queue-type", "expires", "message-ttl", "max-length", "max-length-bytes", "overflow", "delivery-limit"),
        *("dead-letter-exchange", "dead-letter-routing-key", "dead-letter-strategy", "single-active-consumer"),
        *("quorum-initial-group-size", "quorum-target-group-size", "queue-leader-locator"),
        *("max-in-memory-length", "max-in-memory-bytes"),
        # These are for classic queues only, but oslo.messaging or the broker drops them automatically.
        *("ha-policy", "queue-version"),
    }
)
"""Queue arguments, without ``x-``, that do not prevent the migration. Quorum queues reject all others."""


@dataclass(frozen=True)
class Finding:
    """A problem with the object named in *where*. *level* is ``block`` (do not migrate), ``warn`` or ``note``."""

    level: str
    where: str
    message: str
    remedy: str = ""


def findings(broker: Broker) -> tuple[Finding, ...]:
    """Run all checks and return their findings, the most severe first."""
    found = [finding for check in CHECKS for finding in check(broker)]
    order = (BLOCK, WARN, NOTE)
    return tuple(sorted(found, key=lambda finding: order.index(finding.level)))


def queues_to_migrate(broker: Broker) -> tuple[Queue, ...]:
    """Return the classic queues that must become quorum queues or streams."""
    return tuple(queue for queue in broker.queues if queue.kind == "classic" and oslo.role(queue) != oslo.OTHER)


def _check_cluster(broker: Broker) -> Iterator[Finding]:
    members = broker.members
    if len(members.nodes) < 3:
        yield Finding(
            BLOCK,
            "cluster",
            f"it has {_count(len(members.nodes), 'member')}: quorum queues need three to survive a node failure",
            "add more nodes first",
        )
    missing = [node for node in members.nodes if node not in members.running]
    if missing:
        yield Finding(
            BLOCK,
            "cluster",
            f"not running: {', '.join(missing)}; new queues would have no replica there",
            "start all members, or remove them permanently with `quorate rabbitmq forget`",
        )
    if members.partitions:
        yield Finding(
            BLOCK, "cluster", f"it is partitioned: {', '.join(members.partitions)}", "heal the partition first"
        )
    if members.alarms:
        yield Finding(
            BLOCK,
            "cluster",
            f"an alarm is blocking all publishers: {', '.join(members.alarms)}",
            "free memory or disk space; quorum queues need more of both than classic queues",
        )
    if len(set(members.versions.values())) > 1:
        mixed = ", ".join(f"{node} {version}" for node, version in members.versions.items())
        yield Finding(BLOCK, "cluster", f"its members have different versions: {mixed}", "finish that upgrade first")


def _check_version(broker: Broker) -> Iterator[Finding]:
    version = broker.members.version
    if not version:
        yield Finding(BLOCK, "cluster", "no member reports its version", "query a running member with --node")
        return
    label = ".".join(map(str, version))
    if version < QUORUM_SINCE:
        yield Finding(BLOCK, "cluster", f"RabbitMQ {label} has no quorum queues", "upgrade to 3.8 or later first")
    elif version < TTL_SINCE:
        yield Finding(
            WARN,
            "cluster",
            f"quorum queues in RabbitMQ {label} do not drop expired messages: RPC calls that have timed out are still "
            "executed when their service returns",
            "upgrade to 3.10 or later first",
        )
    elif version >= MIRRORING_REMOVED_IN:
        yield Finding(NOTE, "cluster", f"RabbitMQ {label} ignores mirroring policies")


def _check_flags(broker: Broker) -> Iterator[Finding]:
    members = broker.members
    for name in REQUIRED_FLAGS:
        state = members.flags.get(name, "enabled" if members.version >= FLAGS_MANDATORY_SINCE else "unknown")
        if state != "enabled":
            kinds = "quorum queues" if name == "quorum_queue" else "streams"
            yield Finding(
                BLOCK,
                f"feature flag {name}",
                f"it is {state}, but {kinds} require it",
                f"rabbitmqctl enable_feature_flag {name}",
            )
    disabled = [name for name, state in members.flags.items() if state == "disabled" and name not in REQUIRED_FLAGS]
    disabled = [name for name in disabled if name != "khepri_db"]
    if disabled:
        yield Finding(
            WARN,
            "feature flags",
            f"not enabled: {', '.join(disabled)}; the next releases of RabbitMQ require them",
            "rabbitmqctl enable_feature_flag all",
        )
    if members.flags.get("khepri_db") == "enabled" and members.version < MIRRORING_REMOVED_IN:
        yield Finding(
            BLOCK,
            "feature flag khepri_db",
            "it is enabled, and RabbitMQ 4 cannot upgrade from the experimental Khepri of earlier versions",
            "move to a new cluster instead",
        )


def _check_queues(broker: Broker) -> Iterator[Finding]:
    version = broker.members.version
    for queue in broker.queues:
        if queue.kind != "classic":
            continue
        if oslo.role(queue) == oslo.OTHER:
            if queue.exclusive:
                yield Finding(
                    WARN,
                    _queue_label(queue),
                    "it is exclusive and not an oslo.messaging queue: it stays classic and is deleted on disconnect",
                    "identify its client, which will have to redeclare it",
                )
            continue
        for argument in sorted(queue.arguments):
            name = argument.removeprefix("x-")
            if name not in COMPATIBLE_ARGUMENTS:
                yield Finding(
                    BLOCK,
                    _queue_label(queue),
                    f"declared with {argument}, which quorum queues reject",
                    "remove the argument in the client, or keep the queue in another vhost",
                )
        settings = broker.settings_of(queue)
        if "message-ttl" in settings and version < TTL_SINCE:
            yield Finding(
                BLOCK,
                _queue_label(queue),
                "has a message TTL, which quorum queues support only from RabbitMQ 3.10",
                "upgrade first",
            )
        if settings.get("overflow") == "reject-publish-dlx":
            yield Finding(
                BLOCK,
                _queue_label(queue),
                "its overflow is reject-publish-dlx, which quorum queues do not support",
                "choose drop-head or reject-publish",
            )
        if queue.auto_delete:
            yield Finding(
                WARN,
                _queue_label(queue),
                "is auto-delete, which quorum queues do not support",
                "set amqp_auto_delete = false, as in the settings below",
            )
        if queue.messages and not queue.consumers:
            yield Finding(
                BLOCK,
                _queue_label(queue),
                f"{_count(queue.messages, 'message')} without a consumer would be deleted with the queue",
                f"start its consumer, or discard them: {shell.ctl('purge_queue', '--vhost', queue.vhost, queue.name)}",
            )


def _check_channels(broker: Broker) -> Iterator[Finding]:
    # The snapshot lists only the channels that have a global prefetch limit.
    for channel in broker.channels:
        yield Finding(
            BLOCK,
            f"channel {channel.name} of {channel.user} in {channel.vhost}",
            f"its prefetch limit ({channel.prefetch}) is global, which quorum queues do not support",
            "make that client limit each consumer instead (basic.qos with global = false)",
        )


IGNORED_POLICY_KEYS = ("queue-mode", "queue-master-locator", "queue-version")
"""Classic queue policy keys that quorum queues ignore without loss of function."""


def _check_policies(broker: Broker) -> Iterator[Finding]:
    for policy in broker.policies:
        if "max-priority" in policy.definition:
            yield Finding(WARN, _policy_label(policy), "it sets max-priority, which quorum queues ignore")
        for key in IGNORED_POLICY_KEYS:
            if key in policy.definition:
                yield Finding(NOTE, _policy_label(policy), f"it sets {key}, which quorum queues ignore")
        if policy.apply_to == "classic_queues" and not policy.mirrors:
            yield Finding(
                WARN,
                _policy_label(policy),
                "applies only to classic queues",
                "change apply-to if it should cover the migrated queues",
            )
    # Runtime parameters, such as shovels and federation upstreams.
    for parameter in broker.parameters:
        yield Finding(
            WARN,
            f"vhost {parameter.vhost}",
            f"it has the parameter {parameter.component} {parameter.name!r}, which this plan does not cover",
            "migrate it manually when the queues or the vhost are recreated",
        )


CHECKS: tuple[Callable[[Broker], Iterator[Finding]], ...] = (
    _check_cluster,
    _check_version,
    _check_flags,
    _check_queues,
    _check_channels,
    _check_policies,
)


def _queue_label(queue: Queue) -> str:
    return f"queue {queue.name} in {queue.vhost}"


def _policy_label(policy: Policy) -> str:
    return f"{'operator policy' if policy.operator else 'policy'} {policy.name} in {policy.vhost}"


def _count(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"
