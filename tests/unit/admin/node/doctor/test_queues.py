"""Which queues the doctor and the status report as having too few replicas."""

from __future__ import annotations

from unittest.mock import patch

import pytest

from quorate.admin.node.doctor.model import Severity
from quorate.admin.node.doctor.node import Node, Request
from quorate.admin.node.doctor.queues import QUEUES
from quorate.admin.node.doctor.resources import Resource
from quorate.admin.node.status.instance_check import check
from quorate.agents import registry
from quorate.agents.rabbitmq.agent import RabbitMQ
from tests.support.doctor_node import RABBITMQ, FakeNode, examine
from tests.support.fake_host import FakeCluster
from tests.support.rabbit_node import PEERS, RabbitNode, started

CLASSIC = {"name": "conductor", "type": "classic", "state": "running", "members": ""}
QUORUM = CLASSIC | {"type": "quorum"}


def is_reported(broker: RabbitNode) -> bool:
    resource = Resource("rabbitmq", "ocf:quorate:rabbitmq", PEERS | {"inject_code": "false"})
    node = Node(broker.host, Request("n1", [resource]), registry.BY_NAME)
    findings = examine(QUEUES, node)
    agent = node.services()[0].agent
    assert isinstance(agent, RabbitMQ)
    # The readiness check would write to the real disk.
    with patch.object(RabbitMQ, "check_readiness"):
        *_, result = check(agent, node)
    assert [(each.message, each.severity) for each in findings] == [(result.unreplicated, Severity.WARNING)] * bool(
        result.unreplicated
    )
    return bool(findings)


@pytest.mark.parametrize(
    ("release", "row", "expected"),
    [
        ("3.10.8", CLASSIC | {"slave_pids": ""}, True),
        ("3.10.8", CLASSIC | {"slave_pids": []}, False),
        ("3.10.8", CLASSIC | {"slave_pids": "", "name": "conductor_fanout_0f"}, False),
        ("4.0.5", CLASSIC | {"name": "reply_0f"}, True),
        ("4.0.5", CLASSIC | {"name": "quorate-probe-n1-0f"}, False),
        ("4.0.5", CLASSIC | {"state": "down"}, False),
        ("4.0.5", QUORUM | {"members": ["rabbit@n1"]}, True),
        ("3.10.8", QUORUM | {"name": "any", "members": ["rabbit@n2", "rabbit@n3"]}, True),
        ("4.0.5", QUORUM | {"members": ["rabbit@n1", "rabbit@n2", "rabbit@n3"]}, False),
    ],
)
def test_queue_with_too_few_replicas(release: str, row: dict[str, object], expected: bool) -> None:
    broker = started(FakeCluster(["n1", "n2", "n3"]), release)
    broker.running = broker.members
    broker.queues = [row]
    assert is_reported(broker) == expected
    broker.running = broker.members = ["rabbit@n1"]
    assert not is_reported(broker)


def test_two_brokers_need_no_third_member() -> None:
    broker = started(FakeCluster(["n1", "n2", "n3"]))
    broker.running = broker.members = ["rabbit@n1", "rabbit@n2"]
    broker.queues = [QUORUM | {"members": broker.members}]
    assert not is_reported(broker)


def test_stopped_broker_is_not_asked() -> None:
    assert examine(QUEUES, FakeNode(RABBITMQ)) == []
