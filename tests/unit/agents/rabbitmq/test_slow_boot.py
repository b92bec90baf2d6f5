"""A broker that restores many replicas does not hold up Pacemaker, which recovers nothing else during a start."""

from __future__ import annotations

import pytest

from quorate.agents.rabbitmq.parameters import BACKGROUND_BOOT_TIMEOUT
from quorate.lib.rc import DEGRADED, ERR_GENERIC, SUCCESS
from tests.support.rabbit_node import RabbitNode
from tests.unit.agents.rabbitmq.test_rebuild import COMMAND, crashing


@pytest.fixture
def node() -> RabbitNode:
    node = crashing("hangs")
    node.host.files.put("/var/lib/rabbitmq/quorate-rabbitmq.policy")
    node.host.serve(("127.0.0.1", 25672), b"")
    return node


def status(node: RabbitNode) -> str:
    return node.host.attributes.all("quorate-rabbitmq")["n1"]


def test_the_monitor_publishes_the_broker_once_it_serves(node: RabbitNode) -> None:
    assert node.act("start") == (SUCCESS, "")
    for _ in range(3):
        assert (node.act("monitor", recurring=True)[0], status(node)) == (DEGRADED, "data")
        node.host.clock.sleep(100)
    node.come_up(None)
    assert (node.act("monitor", recurring=True)[0], status(node)) == (SUCCESS, "run")
    assert not node.host.files.exists("/run/quorate/rabbitmq.background-boot")


def test_a_boot_that_never_ends_fails_and_the_next_start_names_the_cause(node: RabbitNode) -> None:
    assert node.act("start") == (SUCCESS, "")
    node.host.clock.sleep(BACKGROUND_BOOT_TIMEOUT + 1)
    assert node.act("monitor", recurring=True)[0] == ERR_GENERIC
    assert node.act("stop")[0] == SUCCESS
    rc, reason = node.act("start")
    assert (rc, COMMAND in reason) == (ERR_GENERIC, True)


def test_the_start_waits_if_the_majority_needs_this_broker(node: RabbitNode) -> None:
    node.host.cluster.write("n3", "quorate-rabbitmq", "data")
    assert node.act("start")[0] == ERR_GENERIC
