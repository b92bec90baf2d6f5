"""RabbitMQ's readiness check, as the sentinel, the depth-10 monitor and ``quorate status`` run it."""

from __future__ import annotations

import pytest
from pika import spec

from quorate.agents.rabbitmq.agent import RabbitMQ
from quorate.agents.sentinel.decide.readiness import NOT_READY, READY, UNKNOWN
from quorate.agents.sentinel.observe.readiness_checks import assess
from quorate.lib.ocf.params import Params
from quorate.lib.ocf.readiness import ACTION, BROKEN_SERVICE, HUNG_DISK, Unverified
from quorate.lib.rc import DEGRADED, ERR_GENERIC, SUCCESS, OcfError
from quorate.lib.system.disk import DiskProblem
from tests.support.calling import context
from tests.support.fake_amqp import REPLIES, FakeAmqpBroker
from tests.support.fake_host import FakeCluster
from tests.support.rabbit_node import PEERS, started
from tests.unit.agents.rabbitmq.test_monitor import BROKERS, FROM_N3, LOGIN, TO_N2, connections


class Site:
    def __init__(self) -> None:
        self.node = started(FakeCluster(("n1", "n2", "n3")))
        self.node.running = BROKERS
        self.node.host.files.put(LOGIN, "username = probe\npassword = sesame\n", 0o600)
        self.broker = FakeAmqpBroker(self.node.host)

    def agent(self, action: str = ACTION, credentials_file: str = LOGIN) -> RabbitMQ:
        params = Params(RabbitMQ.parameters, {**PEERS, "credentials_file": credentials_file})
        return RabbitMQ(context(self.node.host, action, instance="rabbitmq"), params)

    def monitor(self) -> tuple[int, str]:
        return self.node.act("monitor", depth=10, recurring=True, credentials_file=LOGIN)


@pytest.fixture
def site() -> Site:
    return Site()


def test_checks_share_one_connection_and_count_the_members(site: Site) -> None:
    site.node.host.files.put("/proc/net/tcp", connections(TO_N2))
    agent = site.agent()
    assert [assess(agent).state for _ in range(3)] == [READY] * 3
    assert agent.gauges == {"rabbitmq_alarm": 0, "rabbitmq_members": 3, "rabbitmq_connected_members": 2}
    agent.end_readiness_checks()
    assert ([each.closed for each in site.broker.connections], len(site.broker.all(spec.Basic.Publish))) == ([True], 3)


def test_overlapping_checks_have_their_own_queues(site: Site) -> None:
    assess(site.agent())
    assert site.monitor() == (SUCCESS, "")
    assert site.agent("monitor").inspect() == "3 of 3 members running"
    assert len({each.queue for each in site.broker.all(spec.Queue.Declare)}) == 3


def test_alarm_is_no_reason_for_a_restart(site: Site) -> None:
    site.broker.instead = {spec.Basic.Publish: [spec.Connection.Blocked("low on memory")], spec.Basic.Get: []}
    agent = site.agent()
    assert assess(agent) == (NOT_READY, "Publishers are blocked by an alarm: low on memory", "")
    assert agent.gauges["rabbitmq_alarm"] == 1
    assert [site.monitor()[0] for _ in range(3)] == [DEGRADED] * 3
    site.broker.connections[0].reply(spec.Connection.Unblocked(), spec.Basic.Ack(1), *REPLIES[spec.Basic.Get])
    assert (assess(agent).state, agent.gauges["rabbitmq_alarm"]) == (READY, 0)


@pytest.mark.parametrize(
    ("method", "close", "state", "fault", "rc"),
    [
        (spec.Connection.Open, (541, "vhost '/' is down", 10, 40), NOT_READY, BROKEN_SERVICE, ERR_GENERIC),
        (spec.Basic.Publish, (541, "INTERNAL_ERROR", 0, 0), NOT_READY, "", DEGRADED),
        (spec.Basic.Publish, (320, "CONNECTION_FORCED", 0, 0), NOT_READY, "", DEGRADED),
        (spec.Connection.StartOk, (403, "ACCESS_REFUSED", 0, 0), UNKNOWN, "", DEGRADED),
        (spec.Connection.Open, (530, "NOT_ALLOWED", 10, 40), UNKNOWN, "", DEGRADED),
    ],
)
def test_only_a_virtual_host_that_is_down_needs_a_restart(
    site: Site, method: type, close: tuple[int, str, int, int], state: str, fault: str, rc: int
) -> None:
    site.broker.instead[method] = [spec.Connection.Close(*close)]
    agent = site.agent()
    verdict = assess(agent)
    assert (verdict.state, verdict.fault, close[1] in verdict.reason) == (state, fault, True)
    assert [site.monitor()[0] for _ in range(2)] == [rc] * 2
    site.broker.instead.clear()
    assert assess(agent).state == READY


@pytest.mark.parametrize(("reply", "connections_used"), [([], 1), ([spec.Basic.Nack(1)], 2)], ids=["late", "rejected"])
def test_only_a_timeout_keeps_the_connection(site: Site, reply: list[object], connections_used: int) -> None:
    site.broker.instead[spec.Basic.Publish] = reply
    agent = site.agent()
    assert [assess(agent)[::2] for _ in range(2)] == [(NOT_READY, "")] * 2
    assert len(site.broker.connections) == connections_used


@pytest.mark.parametrize(("hung", "fault"), [(True, HUNG_DISK), (False, "")])
@pytest.mark.parametrize("credentials_file", [LOGIN, ""])
def test_disk_is_checked_even_without_an_account(
    site: Site, disk_problems: list[DiskProblem], hung: bool, fault: str, credentials_file: str
) -> None:
    disk_problems.append(DiskProblem("late", hung=hung))
    assert assess(site.agent(credentials_file=credentials_file)) == (NOT_READY, "late", fault)


def test_status_without_an_account_is_unverified_unless_it_finds_a_problem(site: Site) -> None:
    with pytest.raises(Unverified, match="set parameter credentials_file"):
        site.agent("monitor", "").inspect()
    site.node.status = {"alarms": ["disk"]}
    with pytest.raises(OcfError, match="alarms"):
        site.agent("monitor", "").inspect()


def test_unmanaged_broker_gets_no_message_and_its_alarm_is_still_reported(site: Site) -> None:
    """Regression: the skipped message counted as delivered, so the monitor trusted its cached status."""
    site.node.host.files.put("/proc/net/tcp", connections(TO_N2, FROM_N3))
    assert site.monitor() == (SUCCESS, "")
    site.broker.received.clear()
    site.node.host.attributes.unmanaged = "rabbitmq is not managed"
    assert site.monitor() == (SUCCESS, "")
    site.node.status = {"alarms": ["disk"]}
    assert (site.monitor()[0], site.broker.received) == (DEGRADED, [])


def test_a_monitor_leaves_the_disk_to_the_sentinel(site: Site, disk_problems: list[DiskProblem]) -> None:
    """It could not exit during a stall of shared storage, so every broker would fail at once."""
    disk_problems.append(DiskProblem("late", hung=True))
    assert "late" not in assess(site.agent("monitor")).reason
