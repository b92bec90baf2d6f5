"""The steps that the migration strategies share, with commands generated for the given cluster."""

from __future__ import annotations

import shlex
from collections.abc import Iterable
from dataclasses import dataclass, replace

from quorate.admin.rabbitmq import oslo, shell
from quorate.admin.rabbitmq.preflight import (
    COMPATIBLE_ARGUMENTS,
    IGNORED_POLICY_KEYS,
    MIRRORING_REMOVED_IN,
    REQUIRED_FLAGS,
    queues_to_migrate,
)
from quorate.admin.rabbitmq.state import Broker, Policy

BACKUP_FILE = "/var/lib/rabbitmq/before-quorum-queues.json"
"""Debian's rabbitmqctl runs as the user rabbitmq, which can write to this directory."""
AGENT_POLICY = "quorate-mirror"
"""The policy that ocf:quorate:rabbitmq manages, and restores if it is removed."""

NO_IMPACT = "none"


@dataclass(frozen=True)
class Options:
    """*oslo* is the services' oslo.messaging version. With *streams*, each fanout uses one stream."""

    oslo: tuple[int, ...]
    streams: bool


@dataclass(frozen=True)
class Step:
    """A migration step. *commands* are shell lines to run on *where*. *duration* is how long the *impact* lasts."""

    title: str
    reason: str
    where: str = "one broker"
    commands: tuple[str, ...] = ()
    settings: tuple[oslo.Setting, ...] = ()
    impact: str = NO_IMPACT
    duration: str = ""
    check: tuple[str, ...] = ()
    rollback: tuple[str, ...] = ()


def back_up_definitions() -> Step:
    return Step(
        "Back up the definitions",
        "A rollback needs the current users, permissions, policies and durable queues. The file contains password "
        "hashes.",
        # Not as root: the directory's owner could replace the file with a link.
        commands=(
            f"rabbitmqctl export_definitions {BACKUP_FILE}",
            f"runuser -u rabbitmq -- chmod 600 {BACKUP_FILE}",
        ),
        check=(f"test -s {BACKUP_FILE}",),
        rollback=(f"rm {BACKUP_FILE}",),
    )


def enable_feature_flags(broker: Broker) -> tuple[Step, ...]:
    """Return the step that enables the feature flags, or no step if all are enabled."""
    states = broker.members.flags
    disabled = [name for name in REQUIRED_FLAGS if states.get(name) == "disabled"]
    disabled += [name for name, state in states.items() if state == "disabled" and name not in (*disabled, "khepri_db")]
    if not disabled:
        return ()
    return (
        Step(
            "Enable the feature flags",
            f"Currently disabled: {', '.join(disabled)}. A flag cannot be disabled again.",
            commands=("rabbitmqctl enable_feature_flag all",),
            duration="seconds; some flags briefly block declarations",
            check=("rabbitmqctl --formatter json list_feature_flags name state",),
            rollback=("not possible, but leaving the flags enabled is harmless",),
        ),
    )


def translate(policy: Policy) -> Policy | None:
    """Return *policy* without the keys that quorum queues ignore, or None if no keys remain."""
    definition = {
        key: value
        for key, value in policy.definition.items()
        if not key.startswith("ha-") and key not in (*IGNORED_POLICY_KEYS, "max-priority")
    }
    if not definition:
        return None
    # 'classic_queues' would no longer match anything, and 'quorum_queues' requires RabbitMQ 3.12.
    apply_to = "queues" if policy.apply_to == "classic_queues" else policy.apply_to
    return replace(policy, definition=definition, apply_to=apply_to)


def create_vhost_commands(broker: Broker, old: str, new: str) -> tuple[str, ...]:
    """Return the commands that create vhost *new* with the permissions and translated policies of *old*."""
    lines = [shell.ctl("add_vhost", new)]
    lines += [shell.set_permissions(item, new) for item in broker.permissions if item.vhost == old]
    lines += [shell.set_topic_permissions(item, new) for item in broker.topic_permissions if item.vhost == old]
    for policy in broker.policies:
        kept = translate(policy) if policy.vhost == old else None
        if kept is not None:
            lines.append(shell.set_policy(kept, new, dict(kept.definition), kept.apply_to))
    return tuple(lines)


def remove_mirroring(broker: Broker, vhosts: Iterable[str]) -> tuple[Step, ...]:
    """Return the step that removes the mirroring policies, or no step if there are none."""
    selected = set(vhosts)
    mirroring = [policy for policy in broker.policies if policy.mirrors and policy.vhost in selected]
    if not mirroring:
        return ()
    agent_managed = any(policy.name == AGENT_POLICY for policy in mirroring)
    commands, rollback = [], []
    if agent_managed:
        commands.append("crm resource param rabbitmq set mirror none")
        rollback.append("crm resource param rabbitmq set mirror all")
    for policy in mirroring:
        if policy.name == AGENT_POLICY:
            continue
        kept = translate(policy)
        if kept is None:
            commands.append(shell.clear_policy(policy))
        else:
            commands.append(shell.set_policy(kept, policy.vhost, dict(kept.definition), kept.apply_to))
        rollback.append(shell.set_policy(policy, policy.vhost, dict(policy.definition), policy.apply_to))
    reason = "RabbitMQ 4 has no mirroring"
    if agent_managed:
        reason += (
            f". The agent would restore {AGENT_POLICY}, so change its parameter instead (the resource id is assumed to "
            "be rabbitmq). Pacemaker reloads it without a restart, unless the brokers have been probed since they "
            "started. Also set `mirror: none` in the topology file"
        )
    return (
        Step(
            "Remove the mirroring policies",
            f"{reason}.",
            commands=tuple(commands),
            check=tuple(
                shell.ctl("list_policies", "--vhost", name) + "   # expect no ha-mode" for name in sorted(selected)
            ),
            rollback=tuple(rollback),
        ),
    )


def reason_to_keep_vhost(broker: Broker, vhost: str) -> str:
    """Return why *vhost* must not be deleted, or an empty string if it may be."""
    if any(item.vhost == vhost for item in broker.parameters):
        return "it has shovels, federations or other parameters"
    kept = [queue.name for queue in broker.queues if queue.vhost == vhost and queue.kind != "classic"]
    if kept:
        return f"it holds already migrated queues ({kept[0]}{', …' if len(kept) > 1 else ''})"
    foreign = [
        queue.name
        for queue in queues_to_migrate(broker)
        if queue.vhost == vhost and any(key.removeprefix("x-") not in COMPATIBLE_ARGUMENTS for key in queue.arguments)
    ]
    return f"the queue {foreign[0]} does not belong to oslo.messaging" if foreign else ""


def delete_classic_queues(broker: Broker, vhost: str) -> Step:
    """Return the step that deletes the classic queues of an idle *vhost*, by recreating the vhost if possible."""
    queues = [queue for queue in queues_to_migrate(broker) if queue.vhost == vhost]
    reason = "Queue types and exchange durability cannot be changed: redeclaring fails with PRECONDITION_FAILED (406)."
    rollback = (
        shell.ctl("delete_vhost", vhost),
        f"rabbitmqctl import_definitions {BACKUP_FILE}",
    )
    keep_reason = reason_to_keep_vhost(broker, vhost)
    if not keep_reason:
        return Step(
            f"Delete and recreate vhost {vhost}",
            f"{reason} This removes its {len(queues)} classic queues with their exchanges and bindings. The services "
            "redeclare them.",
            commands=(shell.ctl("delete_vhost", vhost), *create_vhost_commands(broker, vhost, vhost)),
            impact="remaining clients of the vhost are disconnected, and its messages are lost",
            duration="seconds",
            check=(
                shell.ctl("list_queues", "--vhost", vhost) + "   # expect no queues",
                shell.ctl("list_permissions", "--vhost", vhost),
            ),
            rollback=(*rollback, "restore the previous settings on every host"),
        )
    exchanges = [item for item in broker.exchanges if item.vhost == vhost and not item.durable]
    commands = [shell.ctl("delete_queue", "--vhost", vhost, queue.name) for queue in queues]
    commands += [
        f"rabbitmqadmin --vhost={shlex.quote(vhost)} delete exchange name={shlex.quote(item.name)}"
        for item in exchanges
    ]
    return Step(
        f"Delete the classic queues of {vhost}",
        f"{reason} The vhost is kept because {keep_reason}. Transient exchanges are also deleted, which requires "
        "rabbitmqadmin and the management plugin.",
        commands=tuple(commands),
        impact="messages in these queues are lost",
        duration="seconds",
        check=(shell.ctl("list_queues", "--vhost", vhost, "name", "type") + "   # expect no classic oslo queues",),
        rollback=(f"rabbitmqctl import_definitions {BACKUP_FILE}", "restore the previous settings on every host"),
    )


def rebalance() -> Step:
    return Step(
        "Rebalance the queue leaders",
        "If all services connected to the same broker, that broker leads all their queues.",
        commands=("rabbitmq-queues rebalance quorum",),
        impact="each queue pauses while its leader moves",
        duration="less than a second each",
        check=(
            "rabbitmqctl --formatter json list_queues name type leader members online   # expect all members online",
            "rabbitmq-diagnostics check_if_node_is_quorum_critical   # on each broker, before it is stopped",
        ),
        rollback=("none needed: any member may lead",),
    )


def upgrade(broker: Broker) -> tuple[Step, ...]:
    """Return the step that upgrades to RabbitMQ 4.0, or no step if the version is 4.0 or later, or unknown."""
    version = broker.members.version
    if not version or version >= MIRRORING_REMOVED_IN:
        return ()
    path = [f"3.{minor}" for minor in range(version[1] + 1, 14)] + ["4.0"] if len(version) > 1 else ["4.0"]
    steps = " → ".join(path)
    reason = f"Upgrade through every release series: {steps}. Each requires the feature flags of the previous one."
    if len(path) > 1:
        reason += (
            " If your distribution skips a series (Debian 12 has 3.10, Debian 13 has 4.0), you cannot upgrade in "
            "place. Export the definitions, stop all services and brokers, move the data directories aside, form a new "
            "cluster, and import the users, permissions and policies. The services then redeclare their queues."
        )
    return (
        Step(
            "Upgrade RabbitMQ one member at a time",
            reason,
            where="each broker in turn",
            commands=(
                "rabbitmqctl enable_feature_flag all",
                "rabbitmq-upgrade await_online_quorum_plus_one",
                "crm node standby NODE",
                "(install the next release)",
                "crm node online NODE",
            ),
            impact="that broker's clients reconnect to the other brokers",
            duration="seconds for each member; its queues elect another leader",
            check=("rabbitmqctl --formatter json cluster_status   # all running, versions, no alarm",),
            rollback=("downgrades are not supported: back up the definitions and the data directory first",),
        ),
    )
