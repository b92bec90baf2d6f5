"""The swarm on a broker in the same process: it connects, calls, survives the loss of a node, and gives up in time.

Nothing here is measured: what is awaited gets far more time than it needs.
"""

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

from quorate.lab.faults.process import Processes, SignalResult
from quorate.lab.progress import Progress
from quorate.lab.bench.amqp_scale import run, usage
from quorate.lab.bench.amqp_scale.settings import Settings, topic_queue
from quorate.lab.bench.amqp_scale.fleet import Gate, Swarm, allow_descriptors
from quorate.lab.bench.amqp_scale.counters import DOWN, OK, TIMEOUT, UP, recovery
from quorate.lab.bench.amqp_scale.connection import Login, Lost, connect
from quorate.lib.errors import Problem
from tests.support.brokers import Ctl, answering
from tests.support.fake_broker import Broker

ADDRESSES = {"n1": "127.0.0.1", "n2": "127.0.0.2", "n3": "127.0.0.3"}
LONG = 120.0
# A call whose request goes down with its connection costs a test as long as an answer is waited for.
SMALL = Settings(hypervisors=4, workers=2, interval=0.2, at_once=3, retry=(0.01, 0.05), patience=20.0, rpc_timeout=20.0)


def login(broker: Broker, patience: float = 20.0) -> Login:
    return Login("openstack", "sesame", "swarm", 60, patience, broker.port)


def with_broker(test: Callable[[Broker], Awaitable[None]], *addresses: str) -> None:
    async def whole() -> None:
        broker = Broker()
        await broker.start(*(addresses or ADDRESSES.values()))
        try:
            await test(broker)
        finally:
            broker.stop()

    asyncio.run(whole())


async def until(good: Callable[[], bool]) -> None:
    async with asyncio.timeout(LONG):
        while not good():
            await asyncio.sleep(0.01)


def begin(stack: AsyncExitStack, broker: Broker, settings: Settings = SMALL) -> Swarm:
    swarm = Swarm(settings, login(broker, settings.patience), list(ADDRESSES.items()))
    stack.push_async_callback(swarm.stop)
    return swarm


def test_everybody_connects_calls_and_hears() -> None:
    async def test(broker: Broker) -> None:
        async with AsyncExitStack() as stack:
            swarm = begin(stack, broker)
            assert await swarm.connect(LONG, Progress()) is not None
            assert swarm.ready() == 12
            assert broker.connections == 3 * (4 + 2)
            # The three connections of each are at three nodes, and the nodes have as many.
            assert Counter(peer.address for peer in broker.peers) == dict.fromkeys(ADDRESSES.values(), 6)
            names = Counter(name.partition("_")[0].partition(".")[0] for name in broker.queues)
            assert names == {"compute": 8, "conductor": 1, "reply": 6}
            assert {name for name in broker.queues if name.startswith("compute.")} == {
                f"compute.hv{number:05d}" for number in range(4)
            }
            assert await swarm.roll_call(LONG) == frozenset()
            assert await swarm.fanout(LONG) == 4
            assert {(call.host, call.way) for call in swarm.tally.calls} == {
                (host, way) for host in range(4) for way in (UP, DOWN)
            }
            assert {call.outcome for call in swarm.tally.calls} == {OK}
            assert swarm.waiting(0.0) == 0
        assert not broker.peers or await _gone(broker)

    with_broker(test)


async def _gone(broker: Broker) -> bool:
    await until(lambda: not broker.peers)
    return True


def test_a_killed_node_is_left_for_another() -> None:
    async def test(broker: Broker) -> None:
        async with AsyncExitStack() as stack:
            swarm = begin(stack, broker)
            await swarm.connect(LONG, Progress())
            killed = asyncio.get_running_loop().time()
            broker.kill(ADDRESSES["n2"])
            await until(lambda: swarm.ready() < 12)
            assert await swarm.wait_ready(LONG, Progress())

            def recovered() -> bool:
                seen = recovery(swarm.tally.calls, swarm.tally.changes, killed)
                return seen.reconnected is not None and seen.answering is not None

            await until(recovered)
            assert recovery(swarm.tally.calls, swarm.tally.changes, killed).lost == 4
            assert await swarm.roll_call(LONG) == frozenset()
            assert {peer.address for peer in broker.peers} == {ADDRESSES["n1"], ADDRESSES["n3"]}
            assert any(words.startswith("lost n2: ") for words in swarm.tally.errors)

    with_broker(test)


def test_a_hypervisor_that_nobody_reaches_is_named() -> None:
    async def test(broker: Broker) -> None:
        async with AsyncExitStack() as stack:
            swarm = begin(stack, broker, Settings(**{**vars(SMALL), "answer": 0.5, "interval": 100.0}))
            await swarm.connect(LONG, Progress())
            broker.deaf = {"compute.hv00002"}
            # Whether the others are answered in so short a time is the machine's business.
            assert 2 in await swarm.roll_call(LONG)
            failed = {(call.host, call.way) for call in swarm.tally.calls if call.outcome == TIMEOUT}
            assert (2, DOWN) in failed

    with_broker(test)


def test_a_consumer_that_the_broker_cancels_comes_back() -> None:
    async def test(broker: Broker) -> None:
        async with AsyncExitStack() as stack:
            swarm = begin(stack, broker)
            await swarm.connect(LONG, Progress())
            broker.cancel("compute.hv00001")
            await until(lambda: swarm.tally.errors.total() > 0)
            assert await swarm.wait_ready(LONG, Progress())
            assert "compute.hv00001" in broker.queues
            assert await swarm.roll_call(LONG) == frozenset()

    with_broker(test)


def test_a_swarm_that_does_not_come_up_in_time() -> None:
    async def test(broker: Broker) -> None:
        broker.mute = True
        async with AsyncExitStack() as stack:
            swarm = begin(stack, broker, Settings(**{**vars(SMALL), "patience": 0.1}))
            assert await swarm.connect(0.5, Progress()) is None
            assert swarm.ready() == 0

    with_broker(test)


# --- one wire


def test_a_broker_that_says_nothing_is_given_up() -> None:
    async def test(broker: Broker) -> None:
        broker.mute = True
        with pytest.raises(Lost):
            await connect(login(broker, 0.1), ADDRESSES["n1"])

    with_broker(test)


def test_nobody_listens() -> None:
    async def test(broker: Broker) -> None:
        broker.stop()
        with pytest.raises(Lost, match=r"Connect|refused"):
            await connect(login(broker), ADDRESSES["n1"])

    with_broker(test)


def test_a_declaration_that_is_refused() -> None:
    async def test(broker: Broker) -> None:
        broker.refuse = "conductor"
        wire = await connect(login(broker), ADDRESSES["n1"])
        with pytest.raises(Lost, match="PRECONDITION_FAILED"):
            await wire.consume(topic_queue("quorum", "conductor"), lambda *_: None)
        assert wire.lost.done()
        with pytest.raises(Lost, match="PRECONDITION_FAILED"):
            wire.acknowledge(1)

    with_broker(test)


def test_no_password_in_words() -> None:
    assert "sesame" not in repr(Login("u", "sesame", "/", 60, 1.0))


def test_the_gate() -> None:
    async def test() -> None:
        gate, inside, most = Gate(2), 0, 0

        async def through() -> None:
            nonlocal inside, most
            async with gate:
                inside += 1
                most = max(most, inside)
                await asyncio.sleep(0)
                inside -= 1

        await asyncio.gather(*(through() for _ in range(6)))
        assert most == 2
        gate.open = True
        await asyncio.gather(*(through() for _ in range(6)))
        assert most == 6

    asyncio.run(test())


def test_too_many_connections_for_this_process(monkeypatch: pytest.MonkeyPatch) -> None:
    set_to: list[tuple[int, int]] = []
    monkeypatch.setattr("resource.getrlimit", lambda what: (1024, 4096))
    monkeypatch.setattr("resource.setrlimit", lambda what, limits: set_to.append(limits))
    allow_descriptors(500)
    assert set_to == []
    allow_descriptors(3000)
    assert set_to == [(3200, 4096)]
    with pytest.raises(Problem, match="3900 connections need 4100 open files, and this process may have 4096"):
        allow_descriptors(3900)


# --- a whole run


@pytest.fixture
def fake_lab(monkeypatch: pytest.MonkeyPatch) -> tuple[Any, Ctl, list[Broker]]:
    """A lab whose brokers are a fake one, and the rabbitmqctl that it was asked by."""
    said = answering(list_policies=[{"name": "ha", "pattern": "^x", "definition": '{"ha-mode":"all"}'}])
    brokers: list[Broker] = []
    lab = SimpleNamespace(
        name="fake", nodes=tuple(ADDRESSES), address=ADDRESSES.__getitem__, secrets=SimpleNamespace(amqp_password="x")
    )
    monkeypatch.setattr(run, "door", lambda lab, without="": said)
    monkeypatch.setattr(usage, "sample", lambda lab, node, at: usage.Sample(node, at, 1, at / 10, 1 << 20))
    loops: list[asyncio.AbstractEventLoop] = []

    class Own(run._Run):
        async def all(self) -> Any:
            broker = Broker()
            brokers.append(broker)
            await broker.start(*ADDRESSES.values())
            monkeypatch.setattr(run, "Login", partial(Login, port=broker.port))
            loops.append(asyncio.get_running_loop())
            try:
                return await super().all()
            finally:
                broker.stop()

    def strike(self: Processes, lab: Any, node: str, signal: str) -> SignalResult:
        assert signal == "KILL"
        sent = time.time()
        loops[-1].call_soon_threadsafe(brokers[-1].kill, ADDRESSES[node])
        return SignalResult(((1, 1),), sent, sent)

    monkeypatch.setattr(run, "_Run", Own)
    monkeypatch.setattr(Processes, "send_signal", strike)
    return lab, said, brokers


def asked(said: Ctl, verb: str) -> list[list[str]]:
    return [argv[argv.index(verb) :] for argv in said.calls if verb in argv]


def test_a_run_with_a_kill(fake_lab: tuple[Any, Ctl, list[Broker]]) -> None:
    lab, said, _ = fake_lab
    report = run.measure(lab, Settings(**{**vars(SMALL), "kill": "n2", "before": 0.3, "after": 0.3}))
    assert report.problems == ()
    assert report.recovery is not None
    assert report.recovery.lost == 4
    assert report.heard == (4, 4)
    assert report.version == "3.10.8"
    assert [name for name, _ in report.phases] == ["before", "during", "after"]
    assert all(one.ok > 0 for _, one in report.phases)
    assert {one.phase for one in report.brokers} == {"connecting", "before", "recovering", "after"}
    assert [words[1] for words in asked(said, "add_vhost")] == ["swarm"]
    assert [words[1] for words in asked(said, "delete_vhost")] == ["swarm"]
    (policy,) = asked(said, "set_policy")
    assert policy[-3:] == ["ha", "^x", '{"ha-mode":"all"}']
    assert asked(said, "set_permissions")[0][:4] == ["set_permissions", "--vhost", "swarm", "openstack"]


def test_a_run_without_one_and_with_a_vhost_left_behind(fake_lab: tuple[Any, Ctl, list[Broker]]) -> None:
    lab, said, brokers = fake_lab
    said.responses["list_vhosts"] = [{"name": "/"}, {"name": "swarm"}]
    report = run.measure(lab, Settings(**{**vars(SMALL), "queues": "quorum", "before": 0.2}))
    assert report.problems == ()
    assert report.recovery is None
    assert [name for name, _ in report.phases] == ["before"]
    assert len(asked(said, "delete_vhost")) == 2
    assert asked(said, "set_policy") == []
    assert brokers[0].queues["compute.hv00000"].arguments == {"x-queue-type": "quorum"}
    assert brokers[0].queues["compute.hv00000"].durable


def test_the_vhost_goes_when_the_run_fails(
    fake_lab: tuple[Any, Ctl, list[Broker]], monkeypatch: pytest.MonkeyPatch
) -> None:
    lab, said, _ = fake_lab

    async def broken(self: Any, deadline: float, progress: Progress) -> float:
        raise RuntimeError("broken")

    monkeypatch.setattr(Swarm, "connect", broken)
    with pytest.raises(RuntimeError, match="broken"):
        run.measure(lab, SMALL)
    assert len(asked(said, "delete_vhost")) == 1
