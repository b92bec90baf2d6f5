"""Parsing the output of rabbitmqctl in the formats of different RabbitMQ versions."""

from __future__ import annotations

import json
from collections.abc import Sequence

import pytest

from quorate.admin.rabbitmq.collect import QUEUE_COLUMNS, members, parse_table, queue, read_broker
from quorate.admin.rabbitmq.ctl import Ctl
from quorate.admin.rabbitmq.state import (
    Binding,
    Channel,
    Exchange,
    Parameter,
    Permission,
    Policy,
    Queue,
    TopicPermission,
)
from quorate.lib.errors import Failed, Unavailable
from quorate.lib.system.host import Result
from quorate.lib.version import version_tuple
from tests.support.brokers import NODES, answering, status

ROW = {
    "name": "conductor",
    "type": "classic",
    "durable": False,
    "auto_delete": False,
    "exclusive": False,
    "arguments": [],
    "policy": "quorate-mirror",
    "operator_policy": "",
    "messages": 3,
    "consumers": 2,
}


def test_snapshot_uses_only_read_only_commands() -> None:
    ctl = answering(
        list_queues=[ROW],
        list_exchanges=[
            {"name": "", "type": "direct", "durable": True},
            {"name": "amq.topic", "type": "topic", "durable": True},
            {"name": "nova", "type": "topic", "durable": False},
        ],
        list_bindings=[
            {"source_name": "", "destination_name": "conductor", "destination_kind": "queue", "routing_key": "c"},
            {"source_name": "nova", "destination_name": "conductor", "destination_kind": "queue", "routing_key": "c"},
            {"source_name": "nova", "destination_name": "x", "destination_kind": "exchange", "routing_key": "c"},
        ],
        list_policies=[
            {"vhost": "/", "name": "ha", "pattern": ".*", "apply-to": "queues", "definition": '{"ha-mode":"all"}'}
        ],
        list_operator_policies=[{"name": "cap", "pattern": ".*", "definition": {"max-length": 5}, "priority": 1}],
        list_permissions=[{"user": "openstack", "configure": ".*", "write": "w", "read": "r"}],
        list_topic_permissions=[{"user": "openstack", "exchange": "nova", "write": "w", "read": "r"}],
        list_parameters=[{"component": "shovel", "name": "s", "value": "{}"}],
        list_channels=[
            {"vhost": "/", "user": "openstack", "name": "a -> b (1)", "global_prefetch_count": 0},
            {"vhost": "/", "user": "other", "name": "c -> d (1)", "global_prefetch_count": 7},
        ],
        list_connections=[{"vhost": "/", "user": "openstack"}] * 2 + [{"vhost": "/", "user": "other"}],
    )
    broker = read_broker(Ctl(ctl))
    assert broker.members.nodes == broker.members.running == NODES
    assert broker.members.version == (3, 10, 8)
    assert broker.members.flags["quorum_queue"] == "enabled"
    assert broker.vhosts == ("/",)
    assert broker.users == ("openstack",)
    assert broker.queues == (Queue("/", "conductor", policy="quorate-mirror", messages=3, consumers=2),)
    assert broker.exchanges == (Exchange("/", "nova", "topic", False),)
    assert broker.bindings == (Binding("/", "nova", "conductor", "c"),)
    assert broker.policies == (
        Policy("/", "ha", ".*", "queues", {"ha-mode": "all"}),
        Policy("/", "cap", ".*", "all", {"max-length": 5}, 1, operator=True),
    )
    assert broker.permissions == (Permission("/", "openstack", ".*", "w", "r"),)
    assert broker.topic_permissions == (TopicPermission("/", "openstack", "nova", "w", "r"),)
    assert broker.parameters == (Parameter("/", "shovel", "s"),)
    assert broker.channels == (Channel("/", "other", "c -> d (1)", 7),)
    assert broker.clients == {("/", "openstack"): 2, ("/", "other"): 1}
    for argv in ctl.calls:
        verb = next(arg for arg in argv if arg.startswith(("list_", "cluster_status")))
        assert verb
        assert argv[:2] == ["rabbitmqctl", "--quiet"]
        assert argv[argv.index("--formatter") + 1] == "json"


def test_every_vhost_is_queried_on_the_given_node() -> None:
    ctl = answering(list_vhosts=[{"name": "/nova"}, {"name": "/"}], **{"list_queues /nova": [ROW]})
    broker = read_broker(Ctl(ctl, "rabbit@n2"))
    assert broker.vhosts == ("/", "/nova")
    assert [(item.vhost, item.name) for item in broker.queues] == [("/nova", "conductor")]
    assert all(argv[2:4] == ["--node", "rabbit@n2"] for argv in ctl.calls)


def test_unsupported_operator_policy_column_is_dropped() -> None:
    def rows(argv: Sequence[str]) -> Result:
        if "operator_policy" in argv:
            return Result(64, "", "Error (argument validation): Info key operator_policy is not supported")
        return Result(0, json.dumps([ROW]), "")

    assert len(read_broker(Ctl(answering(list_queues=rows))).queues) == 1
    assert QUEUE_COLUMNS[-1] == "operator_policy"


def test_unsupported_global_prefetch_column_means_no_channels() -> None:
    refusal = "Error (argument validation): Info key(s) global_prefetch_count are not supported"
    assert read_broker(Ctl(answering(list_channels=Result(64, "", refusal)))).channels == ()
    with pytest.raises(Failed, match="list_channels: Error: unable to connect"):
        read_broker(Ctl(answering(list_channels=Result(69, "", "Error: unable to connect"))))


@pytest.mark.parametrize(
    ("data", "kind", "message"),
    [
        (Result(127, "", "rabbitmqctl: not found"), Unavailable, r"cannot run rabbitmqctl: rabbitmqctl: not found"),
        (
            Result(69, "", "noise\nError: unable to connect\n\nUsage\n\nrabbitmqctl list_vhosts"),
            Failed,
            "list_vhosts: Error: unable to connect",
        ),
        (Result(0, "Error: {:badrpc}", ""), Failed, "list_vhosts: invalid JSON: 'Error: {:badrpc}'"),
        ({"message": "odd"}, Failed, "list_vhosts: expected a JSON list of objects"),
    ],
)
def test_rabbitmqctl_errors(data: object, kind: type[Exception], message: str) -> None:
    with pytest.raises(kind, match=message):
        read_broker(Ctl(answering(list_vhosts=data)))


def test_status_must_be_an_object() -> None:
    with pytest.raises(Failed, match="cluster_status: expected a JSON object"):
        read_broker(Ctl(answering(cluster_status=[])))


def test_alarms_and_partitions() -> None:
    alarm = {"node": "rabbit@n3", "resource": "disk", "type": "resource_limit"}
    cluster = members(
        status(running=NODES[:2], alarms=[alarm, "file_descriptor_limit"], partitions={"rabbit@n1": ["rabbit@n3"]}), {}
    )
    assert cluster.alarms == ("disk on rabbit@n3", "file_descriptor_limit")
    assert cluster.partitions == ("rabbit@n1 cannot reach rabbit@n3",)
    assert cluster.running == NODES[:2]


@pytest.mark.parametrize(
    "data",
    [
        {"x-expires": 5, "x-queue-type": "quorum"},
        [["x-expires", 5], ["x-queue-type", "quorum"]],
        [["x-expires", "signedint", 5], ["x-queue-type", "longstr", "quorum"]],
        [{"x-expires": 5}, {"x-queue-type": "quorum"}],
    ],
)
def test_arguments_in_every_form(data: object) -> None:
    assert parse_table(data) == {"x-expires": 5, "x-queue-type": "quorum"}


def test_empty_columns_get_defaults() -> None:
    row = {**ROW, "type": "rabbit_quorum_queue", "messages": "", "consumers": "", "policy": "none", "arguments": ""}
    assert queue("/", row) == Queue("/", "conductor", "quorum")


def test_versions() -> None:
    assert version_tuple("3.13.7") == (3, 13, 7)
    assert version_tuple("4.1.0-rc.1") == (4, 1, 0)
    assert version_tuple("3.8.9+12.gabc") == (3, 8, 9)
    assert version_tuple("unknown") == ()
