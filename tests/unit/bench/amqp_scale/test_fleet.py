"""Run the simulated fleet against an in-process fake broker. Timeouts are generous, because speed is not tested."""

from __future__ import annotations

import asyncio
import re
import sys
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from quorate.admin.workstation.progress import Progress
from quorate.lab import paths
from quorate.lab.faults.power import PowerFault
from quorate.lab.faults.process import Processes, SignalResult
from quorate.lab.layout import read_topology
from quorate.lib.errors import Problem
from quorate.lib.system.host import Result
from tests.bench.amqp_scale import brokers, connection, proxy, run, usage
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
SMALL = Settings(4, conductors=2, interval=0.1, before=0.1, recovery_timeout=WAIT_TIMEOUT)
DIRECT = replace(SMALL, client_settings="stock", client_options=("kombu_reconnect_delay=0.01",))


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
        link = Link(context, "h", context.oslo.server_queues("compute", "h"))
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
        Link(context, "h", [context.oslo.transient_queue("reply")] if consumes else [])
        await wait_until(lambda: context.events.errors.total() >= 3)
        assert len(context.events.errors) == tried

    monkeypatch.setattr(connection, "CONNECT_TIMEOUT", 0.02)
    with_broker(test)


def test_unconfirmed_message_is_published_again() -> None:
    async def test(broker: Broker, context: Context) -> None:
        link = Link(context, "h")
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
        Link(context, "h", [queue], received.append)
        await wait_until(lambda: received == [b"late"])

    with_broker(test)


def test_cancelled_consumer_declares_its_queue_until_that_succeeds() -> None:
    async def test(broker: Broker, context: Context) -> None:
        link = Link(context, "h", context.oslo.server_queues("compute", "h"))
        await wait_until(link.up.is_set)
        broker.refuse = "compute.h"
        broker.cancel("compute.h")
        await wait_until(lambda: "PRECONDITION_FAILED" in str(context.events.errors))
        broker.refuse = ""
        await wait_until(link.up.is_set)
        assert broker.connections == 2
        assert context.events.cancelled == 1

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
    """Return a fake lab. Its *actions* are the changes of power."""
    policy = {"name": "ha", "pattern": "^x", "definition": "{}", "apply-to": "queues", "priority": -1}
    broker, actions, off = Broker(), list[str](), set[str]()

    @contextmanager
    def power_fault(fault: PowerFault, lab: Any, rng: object) -> Iterator[None]:
        actions.append(f"{fault.kind} {fault.which}")
        off.add(fault.name)
        try:
            yield
        finally:
            off.clear()
            actions.append("on")

    instances = [SimpleNamespace(node=node, clone="rabbitmq", healthy=True) for node in ADDRESSES]
    lab = SimpleNamespace(
        nodes=tuple(ADDRESSES),
        address=ADDRESSES.__getitem__,
        ca_file="",
        amqp_login=lambda: ("u", "sesame"),
        remote=Brokers(list_policies=[policy]),
        exec=lambda node, argv: Result(0, "14.0.3", ""),
        topology=read_topology(paths.DEFAULT_TOPOLOGY),
        secrets=SimpleNamespace(files={}),
        clone_of=str,
        connection_problems=lambda services: off,
        health=lambda: SimpleNamespace(dc="n1", instances=instances),
        broker=broker,
        actions=actions,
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
    monkeypatch.setattr(PowerFault, "inject", power_fault)
    return lab


def measure(lab: Any, **settings: Any) -> Report:
    with run.measured(lab, replace(DIRECT, **settings), Progress()) as report:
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


def test_node_stays_off_until_the_clients_are_judged(lab: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run.Round, "summary", lambda self: lab.actions.append("judged"))
    report = measure(lab, power_off="n3")
    assert report.problems == report.unknown == []
    assert lab.actions == ["pull-plug (3,)", "judged", "on"]


def test_node_is_powered_on_after_an_error(lab: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run.Round, "summary", lambda self: 1 / 0)
    assert measure(lab, power_off="n3").unknown
    assert lab.actions[-1] == "on"


def test_lost_cast_fails_the_run(lab: Any) -> None:
    route = lab.broker.route

    def drop_casts(exchange: str, key: str, properties: object, body: bytes) -> bool:
        return bool((key and b"announce" in body) or route(exchange, key, properties, body))

    lab.broker.route = drop_casts
    report = measure(lab, power_off="n3")
    (result,) = report.rounds
    assert result.casts.lost == result.casts.confirmed > 0
    assert result.fanouts.confirmed > result.fanouts.lost == 0
    assert "confirmed casts did not arrive" in report.problems[0]


@pytest.mark.skipif(not Path("/usr/sbin/haproxy").exists(), reason="needs haproxy")
def test_rendered_proxies_spread_the_hosts_and_leave_a_dead_broker(lab: Any) -> None:
    async def test(broker: Broker, context: Context) -> None:
        # The fake brokers have no readiness port, so this removes the checks.
        rendered = re.sub(r" check fall .*", "", brokers.rendered_proxy(lab))
        rendered = re.sub(r"n(\d) \S+:5672", rf"n\1 127.0.0.\1:{broker.port}", rendered)
        hosts = [f"hv{number}" for number in range(20)]
        with proxy.running([sys.executable], rendered, ADDRESSES["n1"], hosts, 100) as proxies:
            context.login = replace(context.login, proxies=proxies)
            links = [Link(context, host) for host in hosts]
            await wait_until(lambda: all(link.up.is_set() for link in links))
            assert set(+proxies.connections()) == set(ADDRESSES)
            broker.kill(ADDRESSES["n2"])
            await wait_until(lambda: proxies.connections()["n1"] + proxies.connections()["n3"] == len(hosts))

    with_broker(test)


def test_client_settings(lab: Any) -> None:
    assert "kombu_reconnect_delay" in brokers.client_settings(lab, SMALL).options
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
    fanout = Fleet.fanout

    def slow_fanout(fleet: Fleet) -> set[int]:
        time.sleep(0.5)
        return fanout(fleet)

    monkeypatch.setattr(Fleet, "fanout", slow_fanout)
    assert "s late" in measure(lab, kill="n2").unknown[0]


def test_failed_clean_up_keeps_the_report(lab: Any) -> None:
    lab.remote.responses["delete_vhost"] = Result(75, "", "Error: timed out")
    assert measure(lab).connected_s is not None
