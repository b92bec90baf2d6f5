"""Keep the policies and the default queue type of the virtual hosts in line with the parameters.

RabbitMQ applies only the matching policy of highest priority to a queue. Ours have a priority far below the default
of 0, so that the operator's policies win. The limit of the notification queues is an *operator policy*, which RabbitMQ
merges with that one policy: https://www.rabbitmq.com/docs/policies#operator-policies.
"""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from quorate.agents.rabbitmq.parameters import UNSET
from quorate.agents.rabbitmq.server.broker import Broker
from quorate.agents.rabbitmq.server.cluster_status import MIRRORING_REMOVED_IN, version_of
from quorate.agents.rabbitmq.server.ctl import EX_DATAERR, EX_USAGE, Control, ControlError
from quorate.lib.ocf.params import Params

if TYPE_CHECKING:
    from quorate.agents.rabbitmq.server.cluster_status import Row

Definition = dict[str, object]

NAME = "quorate-mirror"
BACKLOG_NAME = "quorate-mirror-notifications"
PRIORITY = -1_000_000
LIMIT_NAME = "quorate-notifications"
NOTIFICATION_QUEUES = r"^(versioned_)?notifications\."


class Policy(NamedTuple):
    """One of our policies. Without a *definition*, it must not exist."""

    name: str
    pattern: str
    definition: Definition | None
    priority: int = PRIORITY


class PolicyChange(StrEnum):
    """What our policy needs in one virtual host."""

    SET = "set"
    CLEAR = "clear"
    KEEP = "keep"


def managed_vhosts(params: Params) -> list[str]:
    return params.text("vhosts").split()


def mirror_definition(mirror: str, count: int, sync: str) -> Definition | None:
    """Return the definition of our policy, or None if mirroring is disabled."""
    if mirror == "none":
        return None
    # By default, RabbitMQ promotes a mirror that lacks messages, and the old leader deletes its messages when it
    # returns.
    definition: Definition = {"ha-mode": mirror, "ha-sync-mode": sync, "ha-promote-on-failure": "when-synced"}
    if mirror == "exactly":
        definition["ha-params"] = count
    return definition


def required_change(policies: Sequence[Row], wanted: Policy) -> PolicyChange:
    """Return what to do with the policy *wanted*, given the rows of ``list_policies`` or ``list_operator_policies``."""
    current = next((row for row in policies if row.get("name") == wanted.name), None)
    if wanted.definition is None:
        return PolicyChange.CLEAR if current else PolicyChange.KEEP
    up_to_date = (
        current is not None
        and _definition_of(current) == wanted.definition
        and current.get("pattern") == wanted.pattern
        and current.get("apply-to", "queues") == "queues"
        and _priority_of(current) == wanted.priority
    )
    return PolicyChange.KEEP if up_to_date else PolicyChange.SET


def overriding_without_mirrors(policies: Sequence[Row]) -> list[str]:
    """Return the names of the policies that take precedence over ours and do not mirror the queues they match."""
    return [
        str(row.get("name"))
        for row in policies
        if row.get("name") != NAME
        and row.get("apply-to", "all") in ("queues", "classic_queues", "all")
        and _priority_of(row) >= PRIORITY
        and not (isinstance(definition := _definition_of(row), dict) and "ha-mode" in definition)
    ]


def apply(broker: Broker, version: tuple[int, int] = (0, 0)) -> list[str]:
    """Update the settings that differ, and return a message for each that cannot be applied.

    *version* is the broker's, if already known. Raises ControlError if a command fails unexpectedly.
    """
    problems = []
    for vhost in managed_vhosts(broker.params):
        try:
            _apply_mirroring(broker, vhost, version)
            _apply_notification_limit(broker, vhost)
        except ControlError as error:
            if error.status != EX_DATAERR:
                raise
            problems.append(f"Virtual host '{vhost}' does not exist (parameter vhosts)")
    if broker.params.text("default_queue_type") != UNSET:
        problems += _apply_default_queue_type(broker)
    return problems


def reapply(params: Params, control: Control, vhost: str) -> None:
    """Make RabbitMQ re-evaluate the mirrors of our policies' queues. Raises ControlError.

    It does so only when a policy changes, so this adds a key with its default value and removes it again.
    """
    for policy in _configured_policies(params):
        if policy.definition is not None:
            _set_policy(control, vhost, policy._replace(definition={**policy.definition, "ha-sync-batch-size": 4096}))
            _set_policy(control, vhost, policy)


def _apply_mirroring(broker: Broker, vhost: str, version: tuple[int, int]) -> None:
    control = broker.control()
    mode = broker.params.text("mirror")
    if mode != "none" and version >= MIRRORING_REMOVED_IN:
        # This RabbitMQ version has no mirroring. The start or the reload has already logged a warning about that.
        return
    present = control.rows("list_policies", "--vhost", vhost)
    where = "" if vhost == "/" else f" in virtual host {vhost}"
    if mode != "none" and (others := overriding_without_mirrors(present)):
        broker.log.warning(
            f"Classic queues that match policy {', '.join(others)}{where} are not mirrored: it takes precedence over "
            f"{NAME}. Add ha-mode to its definition to mirror them"
        )
    for policy in _configured_policies(broker.params):
        change = required_change(present, policy)
        if change is PolicyChange.KEEP or not broker.may_change(f"update policy {policy.name}"):
            continue
        if change is PolicyChange.CLEAR:
            control.text("clear_policy", "--vhost", vhost, policy.name)
            broker.log.info(f"Removed policy {policy.name}{where}")
            continue
        try:
            _set_policy(control, vhost, policy)
        except ControlError as error:
            if error.status == EX_DATAERR:
                raise
            version = version_of(control.mapping("cluster_status"), broker.name())
            if version < MIRRORING_REMOVED_IN:
                raise
            broker.log.warning(
                f"RabbitMQ {version[0]}.{version[1]} has no mirrored queues, so mirror={mode} has no effect. "
                "Set mirror=none and use quorum queues for messages that must survive a node failure"
            )
            return
        broker.log.info(f"Set policy {policy.name}{where}: ha-mode {mode} for queues matching {policy.pattern}")


def _apply_notification_limit(broker: Broker, vhost: str) -> None:
    control = broker.control()
    limit = broker.params.number("notification_limit")
    definition: Definition | None = {"max-length": limit} if limit else None
    policies = control.rows("list_operator_policies", "--vhost", vhost)
    change = required_change(policies, Policy(LIMIT_NAME, NOTIFICATION_QUEUES, definition))
    subject = f"operator policy {LIMIT_NAME} in virtual host {vhost}"
    if change is PolicyChange.KEEP or not broker.may_change(f"update {subject}"):
        return
    if change is PolicyChange.CLEAR:
        control.text("clear_operator_policy", "--vhost", vhost, LIMIT_NAME)
        broker.log.info(f"Removed {subject}")
        return
    # RabbitMQ would shorten a longer queue at once, and a mistyped limit must not delete a backlog.
    for row in control.rows("list_queues", "--vhost", vhost, "name", "messages"):
        messages = row.get("messages")
        is_within_limit = isinstance(messages, int) and messages <= limit
        if re.match(NOTIFICATION_QUEUES, str(row.get("name"))) and not is_within_limit:
            broker.log.warning(
                f"Queue {row.get('name')} has more than {limit} messages or does not answer, so {subject} is not set. "
                "Consume or purge the messages, or change notification_limit"
            )
            return
    options = ("--vhost", vhost, "--apply-to", "queues", f"--priority={PRIORITY}")
    control.text("set_operator_policy", *options, LIMIT_NAME, NOTIFICATION_QUEUES, json.dumps(definition))
    broker.log.info(f"Set {subject}: max-length {limit}")


def _apply_default_queue_type(broker: Broker) -> list[str]:
    control = broker.control()
    desired = broker.params.text("default_queue_type")
    try:
        rows = control.rows("list_vhosts", "name", "default_queue_type")
    except ControlError as error:
        if error.status != EX_USAGE:
            raise
        return ["This RabbitMQ version does not support a default queue type (parameter default_queue_type)"]
    problems = []
    for row in rows:
        vhost = str(row.get("name"))
        current = str(row.get("default_queue_type"))
        if current in ("undefined", "None", ""):
            current = "classic"
        if vhost not in managed_vhosts(broker.params) or current == desired:
            continue
        if not broker.may_change("set the default queue type"):
            break
        try:
            control.text("update_vhost_metadata", vhost, "--default-queue-type", desired)
        except ControlError as error:
            if error.status != EX_USAGE:
                raise
            problems.append(
                f"Default queue type of vhost '{vhost}' cannot be changed to {desired} before RabbitMQ 3.11"
            )
        else:
            broker.log.info(f"Set the default queue type of virtual host {vhost} to {desired}")
    return problems


def _configured_policies(params: Params) -> tuple[Policy, Policy]:
    """Return the policy that mirrors the queues, and the one that also keeps their notifications on disk.

    Before RabbitMQ 3.12, a classic queue keeps its backlog in memory unless it is lazy.
    """
    pattern = params.text("mirror_pattern")
    mirrors = mirror_definition(params.text("mirror"), params.number("mirror_count"), params.text("mirror_sync"))
    lazy = None if mirrors is None else {**mirrors, "queue-mode": "lazy"}
    mirrored_notifications = f"(?={NOTIFICATION_QUEUES}).*?(?:{pattern})"
    return Policy(NAME, pattern, mirrors), Policy(BACKLOG_NAME, mirrored_notifications, lazy, PRIORITY + 1)


def _set_policy(control: Control, vhost: str, policy: Policy) -> None:
    options = ("--vhost", vhost, "--apply-to", "queues", f"--priority={policy.priority}")
    control.text("set_policy", *options, policy.name, policy.pattern, json.dumps(policy.definition, sort_keys=True))


def _definition_of(row: Row) -> object:
    # Some versions print the definition as a string that contains JSON.
    definition = row.get("definition")
    return json.loads(definition) if isinstance(definition, str) else definition


def _priority_of(row: Row) -> int:
    text = str(row.get("priority", 0))
    return int(text) if text.lstrip("-").isdecimal() else 0
