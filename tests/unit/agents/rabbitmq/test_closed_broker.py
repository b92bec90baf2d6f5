"""A running broker that refuses clients: drained, stopped, or with a crashed virtual host."""

from __future__ import annotations

import pytest

from quorate.agents.rabbitmq.agent import RabbitMQ
from quorate.agents.rabbitmq.checks import amqp_check
from quorate.agents.rabbitmq.monitor import DRAINING, REASONS, STOPPED
from quorate.lib.ocf.params import Params
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_GENERIC, SUCCESS
from quorate.lib.system.host import Result
from tests.support.calling import context
from tests.support.fake_host import AMQP_START, FakeCluster
from tests.support.rabbit_node import PEERS, RabbitNode, started

AMQP = ("127.0.0.1", 5672)
LOGIN = "/etc/quorate/login"


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch) -> RabbitNode:
    monkeypatch.setattr(amqp_check, "require_working_disk", lambda probe, timeout: None)
    return started(FakeCluster(["n1", "n2", "n3"]))


def close(node: RabbitNode, state: str) -> None:
    node.host.sockets.pop(AMQP, None)
    node.host.serve(("127.0.0.1", 25672))
    node.closed = Result(0, f"{state}\n", "")


def test_drain_is_not_undone_and_a_later_pause_gets_its_full_time(node: RabbitNode) -> None:
    close(node, DRAINING)
    for answer in (node.closed, Result(124, "", ""), node.closed):
        node.closed = answer
        node.host.clock.sleep(600)
        assert node.act("monitor") == (DEGRADED, REASONS[DRAINING])
    assert not node.host.files.exists("/var/lib/rabbitmq/quorate-rabbitmq.last-write")
    close(node, "paused")
    assert node.act("monitor") == (DEGRADED, "Broker paused by partition handling for 0 s")
    node.host.serve(AMQP, AMQP_START)
    assert node.act("monitor") == (SUCCESS, "")
    assert not node.host.files.exists("/run/quorate/rabbitmq.closed")


def test_drain_is_recognised_without_injected_code(node: RabbitNode) -> None:
    close(node, DRAINING)
    node.host.ran.clear()
    node.status = {"maintenance_status": {"rabbit@n2": "marked for maintenance"}}
    assert "paused" in node.act("monitor", inject_code="false")[1]
    node.status = {"maintenance_status": {"rabbit@n1": "marked for maintenance"}}
    assert node.act("monitor", inject_code="false") == (DEGRADED, REASONS[DRAINING])
    assert not node.calls_to("eval")


def test_stopped_application_is_named_and_restarted_after_the_pause_timeout(node: RabbitNode) -> None:
    close(node, STOPPED)
    assert node.act("monitor") == (DEGRADED, REASONS[STOPPED])
    node.host.clock.sleep(31)
    assert node.act("monitor") == (ERR_GENERIC, "Broker application was stopped for 31 s")


def test_broker_that_resumes_while_it_is_asked_is_not_restarted(
    node: RabbitNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    def resume(args: list[str], vhost: str) -> Result:
        node.host.serve(AMQP, AMQP_START)
        return Result(0, "regular\n", "")

    close(node, "paused")
    monkeypatch.setattr(node, "ctl_eval", resume)
    assert node.act("monitor", pause_timeout="0")[0] == DEGRADED


def test_status_asks_the_broker_and_readiness_repeats_the_monitor(node: RabbitNode) -> None:
    node.host.files.put(LOGIN, "username = probe\npassword = x\n", 0o600)
    params = Params(RabbitMQ.parameters, {**PEERS, "credentials_file": LOGIN})
    agent = RabbitMQ(context(node.host, action="readiness", instance="rabbitmq"), params)
    close(node, DRAINING)
    with pytest.raises(HealthCheckError) as status:
        agent.inspect()
    node.act("monitor")
    node.host.ran.clear()
    with pytest.raises(HealthCheckError) as readiness:
        agent.check_readiness(agent.check_deadline())
    assert status.value.detail == readiness.value.detail == REASONS[DRAINING]
    assert not node.host.ran


def test_crashed_virtual_host_is_restarted_and_named(node: RabbitNode) -> None:
    node.host.files.put(f"{node.data}/msg_stores/vhosts/1/.vhost", "nova")
    node.down_vhosts = ["nova"]
    node.host.attributes.unmanaged = "rabbitmq is not managed"
    assert node.act("monitor", depth=10) == (DEGRADED, "Virtual host nova is down on this broker")
    node.host.attributes.unmanaged = ""
    node.vhost_restart = Result(70, "", "Reason: eacces")
    assert node.act("monitor", depth=10)[1].endswith("its restart failed: Reason: eacces")
    node.vhost_restart = Result(0, "", "")
    assert node.act("monitor", depth=10)[1] == "Virtual host nova was down on this broker, and has been restarted"
    assert node.act("monitor", depth=10) == (SUCCESS, "")


def test_failed_start_names_the_full_log_directory() -> None:
    node = RabbitNode(FakeCluster(["n1", "n2", "n3"]))
    node.host.files.obstacles["/var/log/rabbitmq"] = "is full"
    assert node.act("start")[1].startswith("The file system of /var/log/rabbitmq is full: ")
