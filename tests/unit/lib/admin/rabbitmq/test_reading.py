"""Reading a cluster from what rabbitmqctl prints, in the forms of its several versions."""

from __future__ import annotations

import json
from collections.abc import Sequence

import pytest

from quorate.lib.admin.rabbitmq.collect import QUEUE_COLUMNS, members, queue, read_broker, table
from quorate.lib.admin.rabbitmq.ctl import Ctl
from quorate.lib.admin.rabbitmq.state import (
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


def test_everything_is_read_with_documented_commands_that_change_nothing() -> None:
    said = answering(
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
    broker = read_broker(Ctl(said))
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
    for argv in said.calls:
        verb = next(word for word in argv if word.startswith(("list_", "cluster_status")))
        assert verb
        assert argv[:2] == ["rabbitmqctl", "--quiet"]
        assert argv[argv.index("--formatter") + 1] == "json"


def test_each_vhost_is_asked_and_the_node_named() -> None:
    said = answering(list_vhosts=[{"name": "/nova"}, {"name": "/"}], **{"list_queues /nova": [ROW]})
    broker = read_broker(Ctl(said, "rabbit@n2"))
    assert broker.vhosts == ("/", "/nova")
    assert [(one.vhost, one.name) for one in broker.queues] == [("/nova", "conductor")]
    assert all(argv[2:4] == ["--node", "rabbit@n2"] for argv in said.calls)


def test_a_version_that_tells_no_operator_policy_is_asked_without() -> None:
    def rows(argv: Sequence[str]) -> Result:
        if "operator_policy" in argv:
            return Result(64, "", "Error (argument validation): Info key operator_policy is not supported")
        return Result(0, json.dumps([ROW]), "")

    assert len(read_broker(Ctl(answering(list_queues=rows))).queues) == 1
    assert QUEUE_COLUMNS[-1] == "operator_policy"


def test_a_version_without_a_prefetch_for_whole_channels_has_none() -> None:
    refusal = "Error (argument validation): Info key(s) global_prefetch_count are not supported"
    assert read_broker(Ctl(answering(list_channels=Result(64, "", refusal)))).channels == ()
    with pytest.raises(Failed, match="list_channels: Error: unable to connect"):
        read_broker(Ctl(answering(list_channels=Result(69, "", "Error: unable to connect"))))


@pytest.mark.parametrize(
    ("said", "kind", "sentence"),
    [
        (Result(127, "", "rabbitmqctl: not found"), Unavailable, r"cannot be run: rabbitmqctl: not found"),
        (
            Result(69, "", "noise\nError: unable to connect\n\nUsage\n\nrabbitmqctl list_vhosts"),
            Failed,
            "list_vhosts: Error: unable to connect",
        ),
        (Result(0, "Error: {:badrpc}", ""), Failed, "list_vhosts: not JSON: 'Error: {:badrpc}'"),
        ({"message": "odd"}, Failed, "list_vhosts: not a list of rows"),
    ],
)
def test_a_broker_that_does_not_tell_is_one_sentence(said: object, kind: type[Exception], sentence: str) -> None:
    with pytest.raises(kind, match=sentence):
        read_broker(Ctl(answering(list_vhosts=said)))


def test_a_status_that_is_no_object() -> None:
    with pytest.raises(Failed, match="cluster_status: not an object"):
        read_broker(Ctl(answering(cluster_status=[])))


def test_trouble_in_the_status() -> None:
    alarm = {"node": "rabbit@n3", "resource": "disk", "type": "resource_limit"}
    told = members(
        status(running=NODES[:2], alarms=[alarm, "file_descriptor_limit"], partitions={"rabbit@n1": ["rabbit@n3"]}), {}
    )
    assert told.alarms == ("disk on rabbit@n3", "file_descriptor_limit")
    assert told.partitions == ("rabbit@n1 does not see rabbit@n3",)
    assert told.running == NODES[:2]


@pytest.mark.parametrize(
    "said",
    [
        {"x-expires": 5, "x-queue-type": "quorum"},
        [["x-expires", 5], ["x-queue-type", "quorum"]],
        [["x-expires", "signedint", 5], ["x-queue-type", "longstr", "quorum"]],
        [{"x-expires": 5}, {"x-queue-type": "quorum"}],
    ],
)
def test_arguments_in_every_form(said: object) -> None:
    assert table(said) == {"x-expires": 5, "x-queue-type": "quorum"}


def test_what_does_not_apply_is_an_empty_string() -> None:
    row = {**ROW, "type": "rabbit_quorum_queue", "messages": "", "consumers": "", "policy": "none", "arguments": ""}
    assert queue("/", row) == Queue("/", "conductor", "quorum")


def test_versions() -> None:
    assert version_tuple("3.13.7") == (3, 13, 7)
    assert version_tuple("4.1.0-rc.1") == (4, 1, 0)
    assert version_tuple("3.8.9+12.gabc") == (3, 8, 9)
    assert version_tuple("unknown") == ()
