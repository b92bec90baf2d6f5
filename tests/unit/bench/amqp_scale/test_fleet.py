"""Run the simulated fleet against an in-process fake broker. Timeouts are generous, because speed is not tested."""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest

from quorate.admin.workstation.progress import Progress
from quorate.lab.cluster.power import OFF, RUNNING, BootState
from quorate.lab.faults.process import Processes, SignalResult
from quorate.lib.errors import Problem
from quorate.lib.system.host import Result
from tests.bench.amqp_scale import brokers, connection, run, usage
from tests.bench.amqp_scale.connection import Login
from tests.bench.amqp_scale.counters import EventLog
from tests.bench.amqp_scale.fleet import Fleet, raise_open_file_limit
from tests.bench.amqp_scale.oslo import Oslo
from tests.bench.amqp_scale.report import Report
from tests.bench.amqp_scale.service import Context, Hypervisor, Link
from tests.bench.amqp_scale.settings import Settings
from tests.support.brokers import Brokers
from tests.support.fake_broker import Broker

ADDRESSES = {"n1": "127.0.0.1", "n2": "127.0.0.2", "n3": "127.0.0.3"}
WAIT_TIMEOUT = 60.0
SMALL = Settings(4, conductors=2, interval=0.1, best_resolution=0.1, before=0.1, recovery_timeout=WAIT_TIMEOUT)
FRAGMENT = (
    "[DEFAULT]\ntransport_url = rabbit://u:sesame%21@n1/\n[oslo_messaging_rabbit]\nkombu_reconnect_delay = 0.01\n"
)


def with_broker(test: Callable[[Broker, Context], Awaitable[None]], **options: str) -> None:
    async def main() -> None:
        broker, oslo = Broker(), Oslo(14, {"kombu_reconnect_delay": "0.01", **options})
        await broker.start(*ADDRESSES.values())
        context = Context(SMALL, oslo, Login(ADDRESSES, "u", "sesame", "/", broker.port), EventLog())
        try:
            await test(broker, context)
            assert not context.events.defects
        finally:
            broker.stop()

    asyncio.run(main())


async def wait_until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(WAIT_TIMEOUT):
        while not condition():
            await asyncio.sleep(0.01)


def test_client_leaves_a_broker_that_refuses_connections() -> None:
    async def test(broker: Broker, context: Context) -> None:
        link = Link(context, context.oslo.server_queues("compute", "h"))
        await wait_until(link.up.is_set)
        first = link.node
        broker.kill(ADDRESSES[first])
        await wait_until(lambda: link.node != first and link.up.is_set())

    with_broker(test)


@pytest.mark.parametrize(("consumes", "tried"), [(True, 1), (False, 3)])
def test_only_a_publisher_leaves_a_broker_that_times_out(
    consumes: bool, tried: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def test(broker: Broker, context: Context) -> None:
        broker.unresponsive = True
        Link(context, [context.oslo.transient_queue("reply")] if consumes else [])
        await wait_until(lambda: context.events.errors.total() >= 3)
        assert len(context.events.errors) == tried

    monkeypatch.setattr(connection, "CONNECT_TIMEOUT", 0.02)
    with_broker(test)


def test_unconfirmed_message_is_published_again() -> None:
    async def test(broker: Broker, context: Context) -> None:
        link = Link(context)
        await link.publish(context.oslo.exchange, "key", b"1")
        broker.unresponsive = True
        publishing = asyncio.create_task(link.publish(context.oslo.exchange, "key", b"2"))
        await wait_until(lambda: context.events.errors)
        assert not publishing.done()
        broker.unresponsive = False
        assert await publishing

    with_broker(test, heartbeat_timeout_threshold="1")


def test_reply_is_repeated_until_its_queue_exists() -> None:
    async def test(broker: Broker, context: Context) -> None:
        queue, received = context.oslo.transient_queue("reply"), list[bytes]()
        context.spawn(Hypervisor(context, 0)._reply(queue.name, b"late"))
        await wait_until(lambda: context.events.errors)
        Link(context, [queue], received.append)
        await wait_until(lambda: received == [b"late"])

    with_broker(test)


def test_cancelled_consumer_declares_its_queue_until_that_succeeds() -> None:
    async def test(broker: Broker, context: Context) -> None:
        link = Link(context, context.oslo.server_queues("compute", "h"))
        await wait_until(link.up.is_set)
        broker.refuse = "compute.h"
        broker.cancel("compute.h")
        await wait_until(lambda: "PRECONDITION_FAILED" in str(context.events.errors))
        broker.refuse = ""
        await wait_until(link.up.is_set)
        assert broker.connections == 2

    with_broker(test)


def test_open_file_limit_is_raised_up_to_the_hard_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    set_to: list[tuple[int, int]] = []
    monkeypatch.setattr("resource.getrlimit", lambda what: (1024, 4096))
    monkeypatch.setattr("resource.setrlimit", lambda what, limits: set_to.append(limits))
    raise_open_file_limit(500)
    assert set_to == []
    raise_open_file_limit(3000)
    assert set_to == [(3200, 4096)]
    with pytest.raises(Problem, match="3900 connections need 4100 open files, but the limit is 4096"):
        raise_open_file_limit(3900)


# Complete runs


@pytest.fixture
def lab(monkeypatch: pytest.MonkeyPatch) -> Any:
    """Return a fake lab. Its *actions* are the last arguments of its commands, and the changes of power."""
    policy = {"name": "ha", "pattern": "^x", "definition": "{}", "apply-to": "queues", "priority": -1}
    broker, actions, off = Broker(), list[str](), set[str]()

    def execute(node: str, argv: list[str], **options: object) -> Result:
        actions.append(argv[-1])
        return Result(0, {"cat": FRAGMENT, "dpkg-query": "14.0.3", "sh": str(time.time())}.get(argv[0], ""), "")

    def switch(action: str, node: str) -> None:
        actions.append(f"{action} {node}")
        off.symmetric_difference_update({node})

    instances = [SimpleNamespace(node=node, clone="rabbitmq", healthy=True) for node in ADDRESSES]
    lab = SimpleNamespace(
        nodes=tuple(ADDRESSES),
        address=ADDRESSES.__getitem__,
        ca_file="",
        amqp_login=lambda: ("u", "sesame"),
        remote=Brokers(list_policies=[policy]),
        exec=execute,
        clone_of=str,
        connection_problems=lambda services: off,
        health=lambda: SimpleNamespace(dc="n1", instances=instances),
        broker=broker,
        actions=actions,
        power=SimpleNamespace(
            on=partial(switch, "on"),
            off=partial(switch, "off"),
            state=lambda node: BootState(OFF if node in off else RUNNING, ""),
        ),
    )

    class FakeBrokerRun(run._Run):
        async def _execute(self) -> None:
            await broker.start(*ADDRESSES.values())
            monkeypatch.setattr(run, "Login", partial(Login, port=broker.port))
            lab.loop = asyncio.get_running_loop()
            try:
                await super()._execute()
            finally:
                broker.stop()

    def send_signal(self: Processes, lab: Any, node: str, signal: str) -> SignalResult:
        lab.loop.call_soon_threadsafe(broker.kill, ADDRESSES[node])
        return SignalResult(((1, 1),), time.time(), time.time())

    monkeypatch.setattr(usage, "sample", lambda lab, node, at: usage.Sample(node, at, 1, at / 10, 1 << 20))
    monkeypatch.setattr(run.health, "health_problems", lambda lab: ())
    monkeypatch.setattr(run, "_Run", FakeBrokerRun)
    monkeypatch.setattr(run, "_FLEET_POLL_INTERVAL", 0.02)
    monkeypatch.setattr(run, "_PROGRESS_INTERVAL", 0.1)
    monkeypatch.setattr(run, "_TOLERATED_LAG", WAIT_TIMEOUT)
    monkeypatch.setattr(Processes, "send_signal", send_signal)
    return lab


def measure(lab: Any, **settings: Any) -> Report:
    with run.measured(lab, replace(SMALL, **settings), Progress()) as report:
        assert not lab.remote.calls_to("delete_vhost")
    assert lab.remote.calls_to("delete_vhost")
    assert "sesame" not in repr(report)
    return report


def test_second_kill_hits_a_broker_that_has_clients(lab: Any) -> None:
    report = measure(lab, kill="n2", rounds=2)
    assert report.problems == report.unknown == []
    first, second = report.rounds
    assert first.title == "round 1, kill n2"
    assert second.connections >= 6
    assert second.recovery["simulated"].answered == 4
    assert second.rejoined_s is not None
    assert lab.remote.calls_to("set_policy")[0][-5:] == ["--apply-to=queues", "--priority=-1", "ha", "^x", "{}"]


def test_power_off_cuts_the_link_first_and_restores_the_fence_action(lab: Any) -> None:
    report = measure(lab, power_off="n3")
    assert report.problems == report.unknown == []
    assert lab.actions[-5:] == ["--update=off", "date +%s.%N && ip link set eth0 down", "off n3", "on n3", "--delete"]


def test_client_settings(lab: Any) -> None:
    assert brokers.client_settings(lab, SMALL) == Oslo(14, {"kombu_reconnect_delay": "0.01"})
    assert brokers.client_settings(lab, Settings(client_settings="stock", client_options=("a=b",))).options == {
        "a": "b"
    }


def test_silent_hypervisor_fails_the_run(lab: Any) -> None:
    lab.broker.dropping = {"compute.hv2"}
    report = measure(lab, kill="n2", recovery_timeout=0.5)
    assert report.problems
    assert not report.unknown
    assert not report.rounds


@pytest.mark.parametrize(("owner", "name"), [(Hypervisor, "_probe"), (Hypervisor, "_on_reply"), (Fleet, "fanout")])
def test_exception_makes_the_result_unknown(lab: Any, monkeypatch: pytest.MonkeyPatch, owner: type, name: str) -> None:
    monkeypatch.setattr(owner, name, lambda *args: 1 / 0)
    assert "ZeroDivisionError" in measure(lab).unknown[0]


def test_dead_real_services_make_the_result_unknown(lab: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(brokers, "python_command", lambda lab: [sys.executable, "-c", "raise SystemExit(input())"])
    assert "the real services exited with code 1" in measure(lab, real=1).unknown[0]


def test_lag_makes_the_result_unknown(lab: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run, "_TOLERATED_LAG", 0.1)
    monkeypatch.setattr(Fleet, "wake", lambda self: time.sleep(0.5))
    assert "s late" in measure(lab, kill="n2").unknown[0]


def test_failed_clean_up_keeps_the_report(lab: Any) -> None:
    lab.remote.responses["delete_vhost"] = Result(75, "", "Error: timed out")
    assert measure(lab).connected_s is not None
