"""RabbitMQ's readiness check, as the sentinel, the depth-10 monitor and ``quorate status`` run it."""

from __future__ import annotations

import sys

import pytest
from pika import spec

from quorate.agents.rabbitmq.checks.amqp_check import QUEUE_LIFETIME, STUCK_TIME
from quorate.agents.rabbitmq.stop import critical_queues
from quorate.agents.sentinel.decide.reports import NOT_READY, READY, UNKNOWN
from quorate.agents.sentinel.observe.readiness_checks import assess
from quorate.lib.ocf.readiness import Unverified, check_timeout
from quorate.lib.rc import DEGRADED, ERR_GENERIC, SUCCESS, OcfError
from quorate.lib.system.disk import DiskProblem
from quorate.lib.system.host import Result
from tests.support.fake_amqp import REPLIES
from tests.support.rabbit_connections import CLIENT, FROM_N3, LOGIN, TO_N2
from tests.support.rabbit_site import Site


@pytest.fixture
def site() -> Site:
    return Site()


def test_checks_share_one_connection_and_count_the_members(site: Site) -> None:
    site.node.host.established = [TO_N2, CLIENT]
    agent = site.agent()
    assert [assess(agent).state for _ in range(3)] == [READY] * 3
    assert agent.gauges == {
        "rabbitmq_alarm": 0,
        "rabbitmq_members": 3,
        "rabbitmq_connected_members": 2,
        "rabbitmq_connections": 1,
    }
    agent.end_readiness_checks()
    assert [each.closed for each in site.broker.connections] == [True]
    assert len(site.broker.all(spec.Basic.Publish)) == 3


def test_overlapping_checks_have_their_own_queues(site: Site) -> None:
    assess(site.agent())
    assert site.monitor() == (SUCCESS, "")
    assert site.agent("monitor").inspect() == "3 of 3 members running"
    assert len({each.queue for each in site.broker.all(spec.Queue.Declare)}) == 3


def test_alarm_is_no_reason_for_a_restart(site: Site) -> None:
    site.broker.instead = {spec.Basic.Publish: [spec.Connection.Blocked("low on memory")], spec.Basic.Get: []}
    agent = site.agent()
    assert assess(agent).reason == "Publishers are blocked by an alarm: low on memory"
    assert agent.gauges["rabbitmq_alarm"] == 1
    assert [site.monitor()[0] for _ in range(3)] == [DEGRADED] * 3
    site.broker.connections[0].reply(spec.Connection.Unblocked(), spec.Basic.Ack(1), *REPLIES[spec.Basic.Get])
    assert assess(agent).state == READY
    assert agent.gauges["rabbitmq_alarm"] == 0


@pytest.mark.parametrize(
    ("method", "close", "state", "rc"),
    [
        (spec.Connection.Open, (541, "vhost '/' is down", 10, 40), NOT_READY, ERR_GENERIC),
        (spec.Basic.Publish, (541, "INTERNAL_ERROR", 0, 0), NOT_READY, DEGRADED),
        (spec.Basic.Publish, (320, "CONNECTION_FORCED", 0, 0), NOT_READY, DEGRADED),
        (spec.Connection.StartOk, (403, "ACCESS_REFUSED", 0, 0), UNKNOWN, DEGRADED),
        (spec.Connection.Open, (530, "NOT_ALLOWED", 10, 40), UNKNOWN, DEGRADED),
    ],
)
def test_only_a_virtual_host_that_is_down_needs_a_restart(
    site: Site, method: type, close: tuple[int, str, int, int], state: str, rc: int
) -> None:
    site.broker.instead[method] = [spec.Connection.Close(*close)]
    agent = site.agent()
    verdict = assess(agent)
    assert verdict.state == state
    assert close[1] in verdict.reason
    assert [site.monitor()[0] for _ in range(2)] == [rc] * 2
    site.broker.instead.clear()
    assert assess(agent).state == READY


@pytest.mark.parametrize(("reply", "connections_used"), [([], 1), ([spec.Basic.Nack(1)], 3)], ids=["late", "rejected"])
def test_only_a_timeout_keeps_the_connection(site: Site, reply: list[object], connections_used: int) -> None:
    site.broker.instead[spec.Basic.Publish] = reply
    agent = site.agent()
    assert [assess(agent).state for _ in range(2)] == [NOT_READY] * 2
    assert len(site.broker.connections) == connections_used


@pytest.mark.parametrize("credentials_file", [LOGIN, ""])
def test_disk_is_checked_even_without_an_account(
    site: Site, disk_problems: list[DiskProblem], credentials_file: str
) -> None:
    disk_problems.append(DiskProblem("late"))
    verdict = assess(site.agent(credentials_file=credentials_file))
    assert verdict.state == NOT_READY
    assert verdict.reason == "late"


def test_status_without_an_account_is_unverified_unless_it_finds_a_problem(site: Site) -> None:
    with pytest.raises(Unverified, match="set parameter credentials_file"):
        site.agent("monitor", "").inspect()
    site.node.status = {"alarms": ["disk"]}
    with pytest.raises(OcfError, match="alarms"):
        site.agent("monitor", "").inspect()


def test_unmanaged_broker_gets_no_message_and_its_alarm_is_still_reported(site: Site) -> None:
    """Regression: the skipped message counted as delivered, so the monitor trusted its cached status."""
    site.node.host.established = [TO_N2, FROM_N3]
    assert site.monitor() == (SUCCESS, "")
    site.broker.received.clear()
    site.node.host.attributes.unmanaged = "rabbitmq is not managed"
    assert site.monitor() == (SUCCESS, "")
    site.node.status = {"alarms": ["disk"]}
    assert site.monitor()[0] == DEGRADED
    assert site.broker.received == []


def test_a_monitor_leaves_the_disk_to_the_sentinel(site: Site, disk_problems: list[DiskProblem]) -> None:
    """It could not exit during a stall of shared storage, so every broker would fail at once."""
    disk_problems.append(DiskProblem("late"))
    assert "late" not in assess(site.agent("monitor")).reason


@pytest.mark.parametrize(
    ("version", "line", "kind"),
    [("3.10.8", "", "classic"), ("4.0.5", "", "quorum"), ("3.10.8", "queue_type = quorum", "quorum")],
)
def test_only_the_sentinel_uses_a_replicated_queue(site: Site, version: str, line: str, kind: str) -> None:
    site.broker.version = version
    site.node.host.files.put(LOGIN, f"username = probe\npassword = sesame\n{line}", 0o600)
    assess(site.agent())
    site.monitor()
    of_sentinel, of_monitor = site.broker.all(spec.Queue.Declare)
    assert of_sentinel.arguments == {"x-queue-type": kind, "x-expires": 120000}
    assert of_sentinel.durable == (kind == "quorum")
    assert not of_sentinel.exclusive
    assert of_monitor.exclusive


def test_slow_declaration_is_not_repeated(site: Site) -> None:
    site.broker.instead[spec.Queue.Declare] = []
    agent = site.agent()
    assert [assess(agent).state for _ in range(2)] == [NOT_READY] * 2
    site.broker.connections[0].reply(*REPLIES[spec.Queue.Declare])
    assert assess(agent).state == READY


@pytest.mark.parametrize("event", ["peer leaves", "time passes", "queue expires"])
def test_stuck_queue_is_replaced_within_one_check(site: Site, event: str) -> None:
    host = site.node.host
    agent = site.agent()
    host.established = [TO_N2, FROM_N3]
    site.broker.instead[spec.Basic.Publish] = []
    assert assess(agent).state == NOT_READY
    site.broker.instead.clear()
    if event == "peer leaves":
        host.established = [TO_N2]
    elif event == "time passes":
        host.clock.sleep(STUCK_TIME)
    else:
        site.broker.connections[0].reply(spec.Channel.Close(404, "NOT_FOUND", 60, 40))
    before = host.clock.monotonic()
    assert assess(agent).state == READY
    assert host.clock.monotonic() - before < 2
    old, _ = site.broker.all(spec.Queue.Declare)
    if event != "queue expires":
        assert site.broker.all(spec.Queue.Delete) == [spec.Queue.Delete(queue=old.queue, nowait=True)]


def test_blocked_check_waits_for_its_deadline_and_keeps_its_connection(site: Site) -> None:
    agent = site.agent()
    clock = site.node.host.clock
    site.broker.instead[spec.Basic.Publish] = [spec.Connection.Blocked("low on disk")]
    before = clock.monotonic()
    for _ in range(10):
        assess(agent)
    assert clock.monotonic() - before == pytest.approx(10 * check_timeout(agent.params), abs=0.5)
    assert len(site.broker.connections) == 1


def test_old_queue_is_renewed(site: Site) -> None:
    agent = site.agent()
    assess(agent)
    site.node.host.clock.sleep(QUEUE_LIFETIME)
    assert [assess(agent).state for _ in range(3)] == [READY] * 3
    assert len(site.broker.all(spec.Queue.Declare)) == 2


@pytest.mark.parametrize(("name", "matters"), [("quorate-probe-n2-0f", False), ("conductor", True)])
def test_monitor_and_stop_ignore_test_queues(site: Site, name: str, matters: bool) -> None:
    site.node.queues = [{"name": name, "type": "classic", "state": "down"}]
    assert site.node.act("monitor", depth=20)[0] == (DEGRADED if matters else SUCCESS)
    assert bool(critical_queues(Result(69, "", f'{{"queues": [{{"name": "{name}"}}]}}'))) == matters


def test_missing_pika_restarts_no_broker(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "pika", None)
    monkeypatch.delitem(sys.modules, site.agent().readiness_module())
    assert assess(site.agent()).state == UNKNOWN
    for _ in range(2):
        rc, reason = site.monitor()
        assert rc == DEGRADED
        assert "python3-pika" in reason
