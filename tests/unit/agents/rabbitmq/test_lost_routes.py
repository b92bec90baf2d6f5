"""A broker that has lost its routing tables needs a restart. One whose test route was deleted does not."""

from __future__ import annotations

import errno

import pytest
from pika import spec

from quorate.agents.rabbitmq.agent import RabbitMQ
from quorate.agents.rabbitmq.checks.amqp_check import LOST_ROUTES, QUEUE_LIFETIME, STUCK_TIME
from quorate.agents.sentinel.decide.reports import NOT_READY, READY, ReadinessVerdict
from quorate.agents.sentinel.observe.readiness_checks import assess
from quorate.lib.ocf.readiness import LocalFault
from quorate.lib.rc import ERR_GENERIC, SUCCESS
from tests.support.rabbit_site import Site

LOST = ReadinessVerdict(NOT_READY, LOST_ROUTES, is_broken=True)
BUILT_IN = {"", "amq.topic"}


@pytest.fixture
def site() -> Site:
    return Site()


@pytest.fixture
def sentinel(site: Site) -> RabbitMQ:
    """The sentinel's agent, after its first check."""
    agent = site.agent()
    assert assess(agent).state == READY
    return agent


def last_route(site: Site) -> set[str]:
    queue = site.broker.all(spec.Queue.Declare)[-1].queue
    return {f"{queue}.topic", f"{queue}.fanout"}


def test_next_check_finds_lost_bindings_without_waiting(site: Site, sentinel: RabbitMQ) -> None:
    """Regression: the test message took the default exchange, so the status was OK while RPC failed."""
    site.broker.lose_bindings()
    before = site.node.host.clock.monotonic()
    assert assess(sentinel) == LOST
    assert site.node.host.clock.monotonic() - before < 0.1


@pytest.mark.parametrize("event", ["reconnect", "sentinel restarts", "renewal is due", "monitor runs"])
def test_new_route_does_not_hide_an_unreported_loss(site: Site, sentinel: RabbitMQ, event: str) -> None:
    site.broker.lose_bindings()
    if event == "reconnect":
        site.broker.connections[0].reply(spec.Connection.Close(320, "CONNECTION_FORCED", 0, 0))
        assert not assess(sentinel).is_broken
    elif event == "sentinel restarts":
        sentinel.end_readiness_checks()
        sentinel = site.agent()
    elif event == "renewal is due":
        site.node.host.clock.sleep(QUEUE_LIFETIME)
    else:
        site.monitor()
    assert assess(sentinel) == LOST


def test_every_check_reports_the_loss_even_after_the_route_has_expired(site: Site, sentinel: RabbitMQ) -> None:
    site.broker.lose_bindings()
    assess(sentinel)
    site.broker.exchanges = set(BUILT_IN)
    assert assess(sentinel) == LOST
    assert assess(site.agent()) == LOST
    with pytest.raises(LocalFault):
        site.agent("monitor").inspect()
    rc, reason = site.monitor()
    assert rc == ERR_GENERIC
    assert LOST_ROUTES in reason


def test_restart_of_the_broker_ends_the_fault(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    sentinel = site.agent()
    process = sentinel.processes.main()
    assert process
    monkeypatch.setattr(type(sentinel.processes), "main", lambda _: process)
    assess(sentinel)
    site.broker.lose_bindings()
    assert assess(sentinel) == LOST
    process.start += 1
    assert [assess(sentinel).state, assess(site.agent()).state] == [READY, READY]


def test_lost_exchanges_are_a_fault_until_they_are_back(site: Site, sentinel: RabbitMQ) -> None:
    site.broker.exchanges.clear()
    for agent in (sentinel, sentinel, site.agent()):
        assert assess(agent).is_broken
    assert site.broker.exchanges == set()
    site.broker.exchanges = set(BUILT_IN)
    assert assess(sentinel).state == READY


def test_queue_record_that_is_lost_between_publish_and_get_is_found(site: Site, sentinel: RabbitMQ) -> None:
    site.broker.instead[spec.Basic.Get] = [spec.Channel.Close(404, "NOT_FOUND", 60, 70)]
    assert not assess(sentinel).is_broken
    site.broker.lose_bindings()
    assert assess(sentinel) == LOST


def test_suspect_route_is_not_replaced_as_stuck(site: Site, sentinel: RabbitMQ) -> None:
    site.broker.lose_bindings()
    site.broker.instead[spec.Exchange.Bind] = []
    for _ in range(2):
        verdict = assess(sentinel)
        assert (verdict.state, verdict.is_broken) == (NOT_READY, False)
        site.node.host.clock.sleep(STUCK_TIME)
    site.broker.connections[0].reply(spec.Exchange.BindOk())
    assert assess(sentinel) == LOST


@pytest.mark.parametrize("is_restarted", [False, True])
def test_deleted_route_is_replaced_within_one_check(site: Site, sentinel: RabbitMQ, is_restarted: bool) -> None:
    site.broker.exchanges = set(BUILT_IN)
    assert assess(site.agent() if is_restarted else sentinel).state == READY
    assert site.broker.exchanges == BUILT_IN | last_route(site)
    assert site.monitor() == (SUCCESS, "")


def test_deletion_during_a_message_is_no_fault(site: Site, sentinel: RabbitMQ) -> None:
    site.broker.lose_bindings()
    site.broker.instead[spec.Exchange.Bind] = [spec.Channel.Close(404, "NOT_FOUND", 40, 30)]
    assert not assess(sentinel).is_broken
    site.broker.instead.clear()
    site.broker.unroutable.clear()
    assert assess(sentinel).state == READY


def test_restarted_sentinel_replaces_the_route_that_it_has_tested(site: Site, sentinel: RabbitMQ) -> None:
    old = last_route(site)
    sentinel.end_readiness_checks()
    assert site.broker.exchanges == BUILT_IN | old
    assert assess(site.agent()).state == READY
    assert site.broker.exchanges == BUILT_IN | (last_route(site) - old)


def test_exchanges_of_an_interrupted_declaration_are_deleted(site: Site) -> None:
    site.broker.instead[spec.Exchange.Bind] = []
    assert assess(site.agent()).state == NOT_READY
    site.broker.exchanges = {name for name in site.broker.exchanges if not name.endswith(".topic")} | BUILT_IN
    site.broker.instead.clear()
    assert assess(site.agent()).state == READY
    assert site.broker.exchanges == BUILT_IN | last_route(site)


def test_full_run_directory_hides_nothing_from_the_running_sentinel(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(site.node.host.files, "write", refuse)
    sentinel = site.agent()
    assert assess(sentinel).state == READY
    site.broker.lose_bindings()
    assert [assess(sentinel), assess(sentinel)] == [LOST, LOST]


@pytest.mark.parametrize("text", ["", "quorate-probe-n1-0f lost", "conductor {start} lost"])
def test_invalid_record_is_ignored(site: Site, text: str) -> None:
    sentinel = site.agent()
    process = sentinel.processes.main()
    assert process
    sentinel.state.route.write(text.format(start=process.start))
    assert assess(sentinel).state == READY
    assert not site.broker.all(spec.Exchange.Delete)
