"""Read a live cluster's state, using only documented, read-only rabbitmqctl commands with JSON output."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Mapping

from quorate.admin.rabbitmq.ctl import Ctl
from quorate.admin.rabbitmq.state import (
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

Row = Mapping[str, object]

QUEUE_COLUMNS = (
    *("name", "type", "durable", "auto_delete", "exclusive", "arguments", "policy", "messages", "consumers"),
    "operator_policy",
)
EXCHANGE_COLUMNS = ("name", "type", "durable")
BINDING_COLUMNS = ("source_name", "destination_name", "destination_kind", "routing_key")


def read_broker(ctl: Ctl) -> Broker:
    """Return a snapshot of the cluster. Raises Unavailable or Failed if rabbitmqctl does not work."""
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
        vhost_args = ("--vhost", vhost)
        queues += [queue(vhost, row) for row in _queue_rows(ctl, vhost_args)]
        for row in ctl.rows("list_exchanges", *vhost_args, *EXCHANGE_COLUMNS):
            if text(row, "name") and not text(row, "name").startswith("amq."):
                exchanges.append(Exchange(vhost, text(row, "name"), text(row, "type"), flag(row, "durable")))
        for row in ctl.rows("list_bindings", *vhost_args, *BINDING_COLUMNS):
            if text(row, "source_name") and text(row, "destination_kind") == "queue":
                bindings.append(
                    Binding(vhost, text(row, "source_name"), text(row, "destination_name"), text(row, "routing_key"))
                )
        policies += [policy(vhost, row) for row in ctl.rows("list_policies", *vhost_args)]
        policies += [policy(vhost, row, operator=True) for row in ctl.rows("list_operator_policies", *vhost_args)]
        permissions += [
            Permission(vhost, *(text(row, key) for key in ("user", "configure", "write", "read")))
            for row in ctl.rows("list_permissions", *vhost_args)
        ]
        topics += [
            TopicPermission(vhost, *(text(row, key) for key in ("user", "exchange", "write", "read")))
            for row in ctl.rows("list_topic_permissions", *vhost_args)
        ]
        parameters += [
            Parameter(vhost, text(row, "component"), text(row, "name"))
            for row in ctl.rows("list_parameters", *vhost_args)
        ]
    clients = Counter((text(row, "vhost"), text(row, "user")) for row in ctl.rows("list_connections", "vhost", "user"))
    return Broker(
        members,
        vhosts,
        users,
        tuple(sorted(queues, key=lambda item: (item.vhost, item.name))),
        tuple(sorted(exchanges, key=lambda item: (item.vhost, item.name))),
        tuple(sorted(bindings, key=lambda item: (item.vhost, item.source, item.queue, item.key))),
        tuple(policies),
        tuple(permissions),
        tuple(topics),
        tuple(parameters),
        _channels(ctl),
        dict(sorted(clients.items())),
    )


def _channels(ctl: Ctl) -> tuple[Channel, ...]:
    """Return the channels that use a global prefetch limit. RabbitMQ 4 rejects the column, and so has none."""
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


def _queue_rows(ctl: Ctl, vhost_args: tuple[str, ...]) -> list[dict[str, object]]:
    try:
        return ctl.rows("list_queues", *vhost_args, *QUEUE_COLUMNS)
    except Failed:
        # Some versions have no operator_policy column. Any other error recurs in the retry.
        return ctl.rows("list_queues", *vhost_args, *QUEUE_COLUMNS[:-1])


def read_members(ctl: Ctl) -> Members:
    """Return the cluster's members, with their versions and feature flags."""
    status = ctl.mapping("cluster_status")
    flags = {text(row, "name"): text(row, "state") for row in ctl.rows("list_feature_flags", "name", "state")}
    return members(status, flags)


def members(status: Row, flags: Mapping[str, str]) -> Members:
    """Parse the output of ``cluster_status``. *flags* maps feature flags to their states."""
    nodes = {*_strings(status.get("disk_nodes")), *_strings(status.get("ram_nodes"))}
    versions, partitions = status.get("versions"), status.get("partitions")
    return Members(
        tuple(sorted(nodes)),
        tuple(sorted(_strings(status.get("running_nodes")))),
        {
            node: text(data, "rabbitmq_version")
            for node, data in sorted((versions if isinstance(versions, dict) else {}).items())
            if isinstance(data, dict)
        },
        tuple(
            f"{node} cannot reach {', '.join(_strings(others))}"
            for node, others in sorted((partitions if isinstance(partitions, dict) else {}).items())
        ),
        tuple(_alarm(alarm) for alarm in _list(status.get("alarms"))),
        flags,
    )


def queue(vhost: str, row: Row) -> Queue:
    """Parse a ``list_queues`` row, in which columns that do not apply are empty strings."""
    return Queue(
        vhost,
        text(row, "name"),
        text(row, "type").removeprefix("rabbit_").removesuffix("_queue") or "classic",
        flag(row, "durable"),
        flag(row, "auto_delete"),
        flag(row, "exclusive"),
        parse_table(row.get("arguments")),
        text(row, "policy"),
        text(row, "operator_policy"),
        number(row, "messages"),
        number(row, "consumers"),
    )


def policy(vhost: str, row: Row, *, operator: bool = False) -> Policy:
    """Parse a ``list_policies`` or ``list_operator_policies`` row, whose definition may be a string of JSON."""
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
        parse_table(definition),
        number(row, "priority"),
        operator,
    )


def parse_table(data: object) -> dict[str, object]:
    """Parse an AMQP table, which RabbitMQ prints as an object, pairs or typed triples, depending on its version."""
    if isinstance(data, dict):
        return {str(key): value for key, value in data.items()}
    table: dict[str, object] = {}
    for item in _list(data):
        if isinstance(item, list) and len(item) in (2, 3):
            table[str(item[0])] = item[-1]
        elif isinstance(item, dict):
            table |= {str(key): value for key, value in item.items()}
    return table


def text(row: Row, key: str) -> str:
    """Return a field as a string. Null and the Erlang atoms ``none`` and ``undefined`` give an empty string."""
    value = row.get(key)
    return "" if value is None or value in ("none", "undefined") else str(value)


def number(row: Row, key: str) -> int:
    """Return a field as an integer, or 0 if it has no value, as for a queue that is down."""
    value = row.get(key)
    if isinstance(value, int):
        return value
    return int(value) if isinstance(value, str) and value.removeprefix("-").isdigit() else 0


def flag(row: Row, key: str) -> bool:
    return row.get(key) in (True, "true")


def _list(data: object) -> list[object]:
    return data if isinstance(data, list) else []


def _strings(data: object) -> list[str]:
    return [str(item) for item in _list(data)]


def _alarm(data: object) -> str:
    if isinstance(data, dict):
        return f"{data.get('resource', data.get('type', 'alarm'))} on {data.get('node', 'a node')}"
    return str(data)
