"""The AMQP benchmark counts the messages that a broker confirms and loses. Speed is not tested."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from quorate.admin.workstation.progress import Progress
from quorate.lab import paths
from quorate.lab.faults.power import PowerFault
from quorate.lab.layout import read_topology
from quorate.lib.system.host import Result
from tests.bench.amqp_scale import brokers, calls, run, series, usage
from tests.bench.amqp_scale.settings import Clients, FaultKind, Settings
from tests.support.brokers import Brokers
from tests.support.fake_broker import Broker

ADDRESSES = {"n1": "127.0.0.1", "n2": "127.0.0.2", "n3": "127.0.0.3"}
WAIT_TIMEOUT = 60.0
SETTINGS = Settings(
    hypervisors=4,
    real=0,
    conductors=2,
    faults=(FaultKind.PLUG,),
    clients=(Clients.STOCK,),
    before=0.1,
    recovery_timeout=WAIT_TIMEOUT,
)


@pytest.fixture
def lab(monkeypatch: pytest.MonkeyPatch) -> Any:
    """Return a fake lab. Its *broker* runs in this process, and only closes its connections for a fault."""
    policy = {"name": "ha", "pattern": "^x", "definition": "{}", "apply-to": "queues", "priority": -1}
    broker = Broker()
    off: set[str] = set()

    @contextmanager
    def power_fault(fault: PowerFault, lab: Any, rng: object) -> Iterator[None]:
        off.add(fault.name)
        for peer in list(broker.peers):
            peer.writer.get_extra_info("socket").shutdown(socket.SHUT_RDWR)
        try:
            yield
        finally:
            off.clear()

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
        off=off,
    )

    class FakeBrokerRunner(series.SeriesRunner):
        async def _execute(self) -> None:
            await broker.start(*ADDRESSES.values())
            self._login = replace(self._login, port=broker.port)
            try:
                await super()._execute()
            finally:
                broker.stop()

    monkeypatch.setattr(usage.Meter, "of", lambda lab: usage.Meter({}, ()))
    monkeypatch.setattr(brokers, "await_recovery", lambda lab, timeout: None)
    monkeypatch.setattr(brokers, "decisions", lambda lab, node: [])
    monkeypatch.setattr(brokers, "port", lambda lab: broker.port)
    monkeypatch.setattr(run, "SeriesRunner", FakeBrokerRunner)
    for module in (calls, series):
        monkeypatch.setattr(module, "DEADLINE", 0.5)
    for name in ("_POLL_INTERVAL", "_QUIET", "_CATCH_UP"):
        monkeypatch.setattr(series, name, 0.1)
    monkeypatch.setattr(PowerFault, "inject", power_fault)
    return lab


def test_clients_that_recover_only_with_the_broker_are_tried_with_the_next_fault(lab: Any) -> None:
    route = lab.broker.route
    lab.broker.route = lambda *message: True if lab.off else route(*message)
    settings = replace(SETTINGS, faults=(FaultKind.PLUG, FaultKind.PLUG), recovery_timeout=4.0)
    report = run.measure(lab, settings, Progress())
    assert [(trial.failover_s, trial.rejoined_s is not None) for trial in report.trials] == [(None, True)] * 2
    assert "did not recover" in report.series[0].problems[0]


def test_lost_cast_fails_the_run(lab: Any) -> None:
    route = lab.broker.route

    def drop_casts(exchange: str, key: str, properties: object, body: bytes) -> bool:
        if key and b"announce" in body:
            return True
        return bool(route(exchange, key, properties, body))

    lab.broker.route = drop_casts
    report = run.measure(lab, SETTINGS, Progress())
    (result,) = report.trials
    assert result.casts.confirmed > 0
    assert result.casts.lost == result.casts.confirmed
    assert result.fanouts.confirmed > 0
    assert result.fanouts.lost == 0
    assert "confirmed casts did not arrive" in report.series[0].problems[0]
