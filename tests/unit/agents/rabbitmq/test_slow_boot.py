"""A broker that restores many replicas does not hold up Pacemaker, which recovers nothing else during a start."""

from __future__ import annotations

import pytest

from quorate.agents.rabbitmq.parameters import BACKGROUND_BOOT_TIMEOUT
from quorate.lib.rc import DEGRADED, ERR_GENERIC, SUCCESS
from tests.support.rabbit_crashes import COMMAND, CRASH, LOG, crashing
from tests.support.rabbit_node import RabbitNode


@pytest.fixture
def node() -> RabbitNode:
    node = crashing("hangs")
    node.host.files.put("/var/lib/rabbitmq/quorate-rabbitmq.policy")
    node.host.serve(("127.0.0.1", 25672), b"")
    logs_at_boot(node, CRASH.splitlines(keepends=True)[0])
    return node


def logs_at_boot(node: RabbitNode, text: str) -> None:
    content = node.host.files.content
    node.host.on_spawn = lambda process: content.update({LOG: content.get(LOG, b"") + text.encode()})


def test_the_data_counts_as_old_until_the_broker_serves(node: RabbitNode) -> None:
    markers = ["/run/quorate/rabbitmq.background-boot", "/var/lib/rabbitmq/quorate-rabbitmq.last-write"]
    assert node.act("start") == (SUCCESS, "")
    assert node.host.attributes.all("quorate-rabbitmq")["n1"] == "run", "only this state is checked by the peers"
    for _ in range(3):
        assert node.act("monitor", recurring=True)[0] == DEGRADED
        assert all(map(node.host.files.exists, markers))
        node.host.clock.sleep(100)
    node.come_up(None)
    assert node.act("monitor", recurring=True)[0] == SUCCESS
    assert not any(map(node.host.files.exists, markers))


def test_a_killed_monitor_does_not_make_a_later_pause_look_like_an_endless_boot(node: RabbitNode) -> None:
    assert node.act("start") == (SUCCESS, "")
    node.come_up(None)
    # A monitor removes this before it announces the broker.
    node.host.files.remove("/run/quorate/rabbitmq.publish-pending")
    assert node.act("monitor", recurring=True)[0] == SUCCESS
    assert not node.host.files.exists("/run/quorate/rabbitmq.background-boot")


def test_without_a_serving_peer_the_broker_counts_as_paused(node: RabbitNode) -> None:
    assert node.act("start") == (SUCCESS, "")
    unreachable = "n1=10.0.0.1 n2=10.0.9.2 n3=10.0.9.3"
    assert node.act("monitor", recurring=True, peers=unreachable)[0] == DEGRADED
    node.host.clock.sleep(61)
    assert node.act("monitor", recurring=True, peers=unreachable)[0] == ERR_GENERIC


def test_a_boot_that_never_ends_fails_and_the_next_start_waits(node: RabbitNode) -> None:
    assert node.act("start") == (SUCCESS, "")
    node.host.clock.sleep(BACKGROUND_BOOT_TIMEOUT + 1)
    assert node.act("monitor", recurring=True)[0] == ERR_GENERIC
    assert node.act("stop")[0] == SUCCESS
    assert node.act("start")[0] == ERR_GENERIC


def test_the_start_waits_after_a_crash_report_and_names_the_cause(node: RabbitNode) -> None:
    logs_at_boot(node, CRASH)
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert COMMAND in reason


def test_the_start_waits_if_the_majority_needs_this_broker(node: RabbitNode) -> None:
    node.host.cluster.write("n3", "quorate-rabbitmq", "data")
    assert node.act("start")[0] == ERR_GENERIC
