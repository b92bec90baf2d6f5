"""Run the simulated fleet against an in-process fake broker. Timeouts are generous, because speed is not tested."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest

from quorate.admin.progress import Progress
from quorate.lab.faults.process import Processes, SignalResult
from quorate.lib.errors import Problem
from tests.bench.amqp_scale import run, usage
from tests.bench.amqp_scale.connection import ConnectionLost, Login, connect
from tests.bench.amqp_scale.counters import OK, TIMEOUT, TO_CONDUCTOR, TO_HYPERVISOR, recovery
from tests.bench.amqp_scale.fleet import ConnectLimiter, Fleet, raise_open_file_limit
from tests.bench.amqp_scale.settings import Settings, topic_queue
from tests.support.brokers import Brokers
from tests.support.fake_broker import Broker

ADDRESSES = {"n1": "127.0.0.1", "n2": "127.0.0.2", "n3": "127.0.0.3"}
WAIT_TIMEOUT = 120.0
# A request lost with its connection delays a test by the full RPC timeout.
SMALL = Settings(
    hypervisors=4,
    conductors=2,
    interval=0.2,
    concurrency=3,
    retry_delays=(0.01, 0.05),
    connect_timeout=20.0,
    rpc_timeout=20.0,
)


def login(broker: Broker, connect_timeout: float = 20.0) -> Login:
    return Login("openstack", "sesame", run.VHOST, 60, connect_timeout, broker.port)


def with_broker(test: Callable[[Broker], Awaitable[None]], *addresses: str) -> None:
    async def main() -> None:
        broker = Broker()
        await broker.start(*(addresses or ADDRESSES.values()))
        try:
            await test(broker)
        finally:
            broker.stop()

    asyncio.run(main())


async def wait_until(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(WAIT_TIMEOUT):
        while not condition():
            await asyncio.sleep(0.01)


def make_fleet(stack: AsyncExitStack, broker: Broker, settings: Settings = SMALL) -> Fleet:
    fleet = Fleet(settings, login(broker, settings.connect_timeout), list(ADDRESSES.items()))
    stack.push_async_callback(fleet.stop)
    return fleet


def test_all_hypervisors_connect_and_exchange_messages() -> None:
    async def test(broker: Broker) -> None:
        async with AsyncExitStack() as stack:
            fleet = make_fleet(stack, broker)
            assert await fleet.connect(WAIT_TIMEOUT, Progress()) is not None
            assert fleet.connection_count() == 12
            assert broker.connections == 3 * (4 + 2)
            # Connections are spread evenly across the brokers.
            assert Counter(peer.address for peer in broker.peers) == dict.fromkeys(ADDRESSES.values(), 6)
            names = Counter(name.partition("_")[0].partition(".")[0] for name in broker.queues)
            assert names == {"compute": 8, "conductor": 1, "reply": 6}
            assert {name for name in broker.queues if name.startswith("compute.")} == {
                f"compute.hv{number:05d}" for number in range(4)
            }
            assert await fleet.find_unreachable(WAIT_TIMEOUT) == frozenset()
            assert await fleet.fanout(WAIT_TIMEOUT) == 4
            assert {(call.host, call.direction) for call in fleet.events.calls} == {
                (host, direction) for host in range(4) for direction in (TO_CONDUCTOR, TO_HYPERVISOR)
            }
            assert {call.outcome for call in fleet.events.calls} == {OK}
            assert fleet.calls_in_flight(0.0) == 0
        assert not broker.peers or await _wait_disconnected(broker)

    with_broker(test)


async def _wait_disconnected(broker: Broker) -> bool:
    await wait_until(lambda: not broker.peers)
    return True


def test_connections_fail_over_from_a_killed_broker() -> None:
    async def test(broker: Broker) -> None:
        async with AsyncExitStack() as stack:
            fleet = make_fleet(stack, broker)
            await fleet.connect(WAIT_TIMEOUT, Progress())
            killed_at = asyncio.get_running_loop().time()
            broker.kill(ADDRESSES["n2"])
            await wait_until(lambda: fleet.connection_count() < 12)
            assert await fleet.wait_ready(WAIT_TIMEOUT, Progress())

            def recovered() -> bool:
                state = recovery(fleet.events.calls, fleet.events.changes, killed_at)
                return state.reconnected_s is not None and state.rpc_recovered_s is not None

            await wait_until(recovered)
            assert recovery(fleet.events.calls, fleet.events.changes, killed_at).lost == 4
            assert await fleet.find_unreachable(WAIT_TIMEOUT) == frozenset()
            assert {peer.address for peer in broker.peers} == {ADDRESSES["n1"], ADDRESSES["n3"]}
            assert any(message.startswith("lost n2: ") for message in fleet.events.errors)

    with_broker(test)


def test_unreachable_hypervisor_is_identified() -> None:
    async def test(broker: Broker) -> None:
        async with AsyncExitStack() as stack:
            fleet = make_fleet(stack, broker, Settings(**{**vars(SMALL), "rpc_timeout": 0.5, "interval": 100.0}))
            await fleet.connect(WAIT_TIMEOUT, Progress())
            broker.dropping = {"compute.hv00002"}
            # On a slow machine, other hypervisors may also miss this short timeout.
            assert 2 in await fleet.find_unreachable(WAIT_TIMEOUT)
            failed = {(call.host, call.direction) for call in fleet.events.calls if call.outcome == TIMEOUT}
            assert (2, TO_HYPERVISOR) in failed

    with_broker(test)


def test_cancelled_consumer_reconnects() -> None:
    async def test(broker: Broker) -> None:
        async with AsyncExitStack() as stack:
            fleet = make_fleet(stack, broker)
            await fleet.connect(WAIT_TIMEOUT, Progress())
            broker.cancel("compute.hv00001")
            await wait_until(lambda: fleet.events.errors.total() > 0)
            assert await fleet.wait_ready(WAIT_TIMEOUT, Progress())
            assert "compute.hv00001" in broker.queues
            assert await fleet.find_unreachable(WAIT_TIMEOUT) == frozenset()

    with_broker(test)


def test_connect_returns_none_after_a_timeout() -> None:
    async def test(broker: Broker) -> None:
        broker.unresponsive = True
        async with AsyncExitStack() as stack:
            fleet = make_fleet(stack, broker, Settings(**{**vars(SMALL), "connect_timeout": 0.1}))
            assert await fleet.connect(0.5, Progress()) is None
            assert fleet.connection_count() == 0

    with_broker(test)


# Single connections


def test_connection_to_an_unresponsive_broker_times_out() -> None:
    async def test(broker: Broker) -> None:
        broker.unresponsive = True
        with pytest.raises(ConnectionLost):
            await connect(login(broker, 0.1), ADDRESSES["n1"])

    with_broker(test)


def test_refused_connection_raises() -> None:
    async def test(broker: Broker) -> None:
        broker.stop()
        with pytest.raises(ConnectionLost, match=r"Connect|refused"):
            await connect(login(broker), ADDRESSES["n1"])

    with_broker(test)


def test_rejected_declaration_closes_the_connection() -> None:
    async def test(broker: Broker) -> None:
        broker.refuse = "conductor"
        connection = await connect(login(broker), ADDRESSES["n1"])
        with pytest.raises(ConnectionLost, match="PRECONDITION_FAILED"):
            await connection.consume(topic_queue("quorum", "conductor"), lambda *_: None)
        assert connection.lost.done()
        with pytest.raises(ConnectionLost, match="PRECONDITION_FAILED"):
            connection.acknowledge(1)

    with_broker(test)


def test_login_repr_omits_the_password() -> None:
    assert "sesame" not in repr(Login("u", "sesame", "/", 60, 1.0))


def test_connect_limiter() -> None:
    async def test() -> None:
        limiter, active, max_active = ConnectLimiter(2), 0, 0

        async def attempt() -> None:
            nonlocal active, max_active
            async with limiter:
                active += 1
                max_active = max(max_active, active)
                await asyncio.sleep(0)
                active -= 1

        await asyncio.gather(*(attempt() for _ in range(6)))
        assert max_active == 2
        limiter.unlimited = True
        await asyncio.gather(*(attempt() for _ in range(6)))
        assert max_active == 6

    asyncio.run(test())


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
def fake_lab(monkeypatch: pytest.MonkeyPatch) -> tuple[Any, Brokers, list[Broker]]:
    """Return a fake lab, its fake rabbitmqctl, and the fake brokers started so far."""
    ctl = Brokers(list_policies=[{"name": "ha", "pattern": "^x", "definition": '{"ha-mode":"all"}'}])
    brokers: list[Broker] = []
    lab = SimpleNamespace(
        name="fake", nodes=tuple(ADDRESSES), address=ADDRESSES.__getitem__, secrets=SimpleNamespace(amqp_password="x")
    )
    lab.remote = ctl
    monkeypatch.setattr(usage, "sample", lambda lab, node, at: usage.Sample(node, at, 1, at / 10, 1 << 20))
    loops: list[asyncio.AbstractEventLoop] = []

    class FakeBrokerRun(run._Run):
        async def execute(self) -> Any:
            broker = Broker()
            brokers.append(broker)
            await broker.start(*ADDRESSES.values())
            monkeypatch.setattr(run, "Login", partial(Login, port=broker.port))
            loops.append(asyncio.get_running_loop())
            try:
                return await super().execute()
            finally:
                broker.stop()

    def send_signal(self: Processes, lab: Any, node: str, signal: str) -> SignalResult:
        assert signal == "KILL"
        sent = time.time()
        loops[-1].call_soon_threadsafe(brokers[-1].kill, ADDRESSES[node])
        return SignalResult(((1, 1),), sent, sent)

    monkeypatch.setattr(run, "_Run", FakeBrokerRun)
    monkeypatch.setattr(Processes, "send_signal", send_signal)
    return lab, ctl, brokers


def test_a_run_with_a_kill(fake_lab: tuple[Any, Brokers, list[Broker]]) -> None:
    lab, ctl, _ = fake_lab
    report = run.measure(lab, Settings(**{**vars(SMALL), "kill": "n2", "before": 0.3, "after": 0.3}))
    assert report.problems == ()
    assert report.recovery is not None
    assert report.recovery.lost == 4
    assert report.fanout_receivers == (4, 4)
    assert report.version == "3.10.8"
    assert [name for name, _ in report.phases] == ["before", "during", "after"]
    assert all(entry.ok > 0 for _, entry in report.phases)
    assert {entry.phase for entry in report.brokers} == {"connecting", "before", "recovering", "after"}
    assert [argv[1] for argv in ctl.calls_to("add_vhost")] == [run.VHOST]
    assert [argv[1] for argv in ctl.calls_to("delete_vhost")] == [run.VHOST]
    (policy,) = ctl.calls_to("set_policy")
    assert policy[-3:] == ["ha", "^x", '{"ha-mode":"all"}']
    assert ctl.calls_to("set_permissions")[0][:4] == ["set_permissions", "--vhost", run.VHOST, "openstack"]


def test_run_without_a_kill_replaces_a_leftover_vhost(fake_lab: tuple[Any, Brokers, list[Broker]]) -> None:
    lab, ctl, brokers = fake_lab
    ctl.responses["list_vhosts"] = [{"name": "/"}, {"name": run.VHOST}]
    report = run.measure(lab, Settings(**{**vars(SMALL), "queues": "quorum", "before": 0.2}))
    assert report.problems == ()
    assert report.recovery is None
    assert [name for name, _ in report.phases] == ["before"]
    assert len(ctl.calls_to("delete_vhost")) == 2
    assert ctl.calls_to("set_policy") == []
    assert brokers[0].queues["compute.hv00000"].arguments == {"x-queue-type": "quorum"}
    assert brokers[0].queues["compute.hv00000"].durable


def test_vhost_is_deleted_when_the_run_fails(
    fake_lab: tuple[Any, Brokers, list[Broker]], monkeypatch: pytest.MonkeyPatch
) -> None:
    lab, ctl, _ = fake_lab

    async def broken(self: Any, deadline: float, progress: Progress) -> float:
        raise RuntimeError("broken")

    monkeypatch.setattr(Fleet, "connect", broken)
    with pytest.raises(RuntimeError, match="broken"):
        run.measure(lab, SMALL)
    assert len(ctl.calls_to("delete_vhost")) == 1
