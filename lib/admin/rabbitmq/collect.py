"""Reading a live cluster with rabbitmqctl's documented commands, all of which print JSON. Changes nothing."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Mapping
from typing import TypeAlias

from quorate.lib.admin.rabbitmq.ctl import Ctl
from quorate.lib.admin.rabbitmq.state import (
    Binding,
    Broker,
    Channel,
    Exchange,
    Members,
    Parameter,
    Permission,
    Policy,
    Queue,
    TopicPermission,
)
from quorate.lib.errors import Failed

Row: TypeAlias = Mapping[str, object]

QUEUE_COLUMNS = (
    *("name", "type", "durable", "auto_delete", "exclusive", "arguments", "policy", "messages", "consumers"),
    "operator_policy",
)
EXCHANGE_COLUMNS = ("name", "type", "durable")
BINDING_COLUMNS = ("source_name", "destination_name", "destination_kind", "routing_key")


def read_broker(ctl: Ctl) -> Broker:
    """The :class:`Broker` as it is now. Raises what :class:`Ctl` raises."""
    members = read_members(ctl)
    vhosts = tuple(sorted(text(row, "name") for row in ctl.rows("list_vhosts", "name")))
    users = tuple(sorted(text(row, "user") for row in ctl.rows("list_users")))
    queues: list[Queue] = []
    exchanges: list[Exchange] = []
    bindings: list[Binding] = []
    policies: list[Policy] = []
    permissions: list[Permission] = []
    topics: list[TopicPermission] = []
    parameters: list[Parameter] = []
    for vhost in vhosts:
        inside = ("--vhost", vhost)
        queues += [queue(vhost, row) for row in _queue_rows(ctl, inside)]
        for row in ctl.rows("list_exchanges", *inside, *EXCHANGE_COLUMNS):
            if text(row, "name") and not text(row, "name").startswith("amq."):
                exchanges.append(Exchange(vhost, text(row, "name"), text(row, "type"), flag(row, "durable")))
        for row in ctl.rows("list_bindings", *inside, *BINDING_COLUMNS):
            if text(row, "source_name") and text(row, "destination_kind") == "queue":
                bindings.append(
                    Binding(vhost, text(row, "source_name"), text(row, "destination_name"), text(row, "routing_key"))
                )
        policies += [policy(vhost, row) for row in ctl.rows("list_policies", *inside)]
        policies += [policy(vhost, row, operator=True) for row in ctl.rows("list_operator_policies", *inside)]
        permissions += [
            Permission(vhost, *(text(row, key) for key in ("user", "configure", "write", "read")))
            for row in ctl.rows("list_permissions", *inside)
        ]
        topics += [
            TopicPermission(vhost, *(text(row, key) for key in ("user", "exchange", "write", "read")))
            for row in ctl.rows("list_topic_permissions", *inside)
        ]
        parameters += [
            Parameter(vhost, text(row, "component"), text(row, "name")) for row in ctl.rows("list_parameters", *inside)
        ]
    clients = Counter((text(row, "vhost"), text(row, "user")) for row in ctl.rows("list_connections", "vhost", "user"))
    return Broker(
        members,
        vhosts,
        users,
        tuple(sorted(queues, key=lambda one: (one.vhost, one.name))),
        tuple(sorted(exchanges, key=lambda one: (one.vhost, one.name))),
        tuple(sorted(bindings, key=lambda one: (one.vhost, one.source, one.queue, one.key))),
        tuple(policies),
        tuple(permissions),
        tuple(topics),
        tuple(parameters),
        _channels(ctl),
        dict(sorted(clients.items())),
    )


def _channels(ctl: Ctl) -> tuple[Channel, ...]:
    """Those with a prefetch that is for all their consumers together; RabbitMQ 4 does not know that any more."""
    try:
        rows = ctl.rows("list_channels", "vhost", "user", "name", "global_prefetch_count")
    except Failed as failure:
        if "not supported" not in str(failure):
            raise
        return ()
    return tuple(
        Channel(text(row, "vhost"), text(row, "user"), text(row, "name"), number(row, "global_prefetch_count"))
        for row in rows
        if number(row, "global_prefetch_count")
    )


def _queue_rows(ctl: Ctl, inside: tuple[str, ...]) -> list[dict[str, object]]:
    try:
        return ctl.rows("list_queues", *inside, *QUEUE_COLUMNS)
    except Failed:
        # Not every version tells the operator's policy of a queue; any other trouble comes again.
        return ctl.rows("list_queues", *inside, *QUEUE_COLUMNS[:-1])


def read_members(ctl: Ctl) -> Members:
    """The cluster's members, with their versions and feature flags."""
    status = ctl.facts("cluster_status")
    flags = {text(row, "name"): text(row, "state") for row in ctl.rows("list_feature_flags", "name", "state")}
    return members(status, flags)


def members(status: Row, flags: Mapping[str, str]) -> Members:
    """What ``cluster_status`` says."""
    nodes = {*_words(status.get("disk_nodes")), *_words(status.get("ram_nodes"))}
    versions, partitions = status.get("versions"), status.get("partitions")
    return Members(
        tuple(sorted(nodes)),
        tuple(sorted(_words(status.get("running_nodes")))),
        {
            node: text(said, "rabbitmq_version")
            for node, said in sorted((versions if isinstance(versions, dict) else {}).items())
            if isinstance(said, dict)
        },
        tuple(
            f"{node} does not see {', '.join(_words(others))}"
            for node, others in sorted((partitions if isinstance(partitions, dict) else {}).items())
        ),
        tuple(_alarm(alarm) for alarm in _list(status.get("alarms"))),
        flags,
    )


def queue(vhost: str, row: Row) -> Queue:
    """One row of ``list_queues``. What does not apply to a queue is an empty string there."""
    return Queue(
        vhost,
        text(row, "name"),
        text(row, "type").removeprefix("rabbit_").removesuffix("_queue") or "classic",
        flag(row, "durable"),
        flag(row, "auto_delete"),
        flag(row, "exclusive"),
        table(row.get("arguments")),
        text(row, "policy"),
        text(row, "operator_policy"),
        number(row, "messages"),
        number(row, "consumers"),
    )


def policy(vhost: str, row: Row, *, operator: bool = False) -> Policy:
    """One row of ``list_policies`` or ``list_operator_policies``; the definition is JSON in a string there."""
    definition = row.get("definition")
    if isinstance(definition, str):
        try:
            definition = json.loads(definition)
        except ValueError:
            definition = {}
    return Policy(
        vhost,
        text(row, "name"),
        text(row, "pattern"),
        text(row, "apply-to") or "all",
        table(definition),
        number(row, "priority"),
        operator,
    )


def table(said: object) -> dict[str, object]:
    """Arguments, in any of the forms in which RabbitMQ's versions print them: an object, pairs, or typed triples."""
    if isinstance(said, dict):
        return {str(key): value for key, value in said.items()}
    found: dict[str, object] = {}
    for item in _list(said):
        if isinstance(item, list) and len(item) in (2, 3):
            found[str(item[0])] = item[-1]
        elif isinstance(item, dict):
            found |= {str(key): value for key, value in item.items()}
    return found


def text(row: Row, key: str) -> str:
    """A field as text; nothing for null, and for what Erlang calls ``none`` or ``undefined``."""
    value = row.get(key)
    return "" if value is None or value in ("none", "undefined") else str(value)


def number(row: Row, key: str) -> int:
    """A field as a number; 0 where the broker has none to say (a queue that is down)."""
    value = row.get(key)
    if isinstance(value, int):
        return value
    return int(value) if isinstance(value, str) and value.removeprefix("-").isdigit() else 0


def flag(row: Row, key: str) -> bool:
    return row.get(key) in (True, "true")


def _list(said: object) -> list[object]:
    return said if isinstance(said, list) else []


def _words(said: object) -> list[str]:
    return [str(word) for word in _list(said)]


def _alarm(said: object) -> str:
    if isinstance(said, dict):
        return f"{said.get('resource', said.get('type', 'alarm'))} on {said.get('node', 'a node')}"
    return str(said)
