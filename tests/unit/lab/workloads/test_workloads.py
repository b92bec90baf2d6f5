"""The workloads without a cluster: the operations they generate, and their handling of unresponsive servers."""

from __future__ import annotations

import itertools
import socket
import ssl
import threading
import time
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from pika.exceptions import ChannelClosedByBroker

from quorate.cib.topology.model import NdbCommits
from quorate.lab import workloads
from quorate.lab.chaos.recorder import Recorder
from quorate.lab.chaos.scenario import ALL_WORKLOADS, SERVER_WORKLOADS
from quorate.lab.cluster.clients import Endpoint
from quorate.lab.history import FAIL, INFO, OK, HistoryLog, Op, read_history
from quorate.lab.services import SERVICES
from quorate.lab.workloads import amqp, dashboard, identity, keystone, nova_api, ping, sql
from quorate.lab.workloads.base import Call, Interruptible, LoadProfile, Refused, Workload
from quorate.lab.workloads.heartbeats import Heartbeats
from quorate.lab.workloads.keystone import KeystoneWorkload
from quorate.lab.workloads.nova_api import NovaApiWorkload
from quorate.lab.workloads.queue import queue_quorum
from quorate.lab.workloads.sql_register import SqlRegister
from quorate.lib.errors import Problem
from tests.support.waiting import until

NAMES = [kind().name for kind in workloads.WORKLOADS]


def completed(index: int, call: Call, outcome: str = OK, node: str = "n1", result: Any = None) -> Op:
    return Op(
        index=index,
        workload="w",
        worker=1,
        f=call.f,
        value=call.value,
        began=index,
        ended=index + 0.5,
        outcome=outcome,
        node=node,
        result=result,
    )


# -- registry ------------------------------------------------------------------------------------------------


def test_make_creates_a_new_instance_of_each_workload() -> None:
    assert len(set(NAMES)) == len(NAMES)
    assert set(ALL_WORKLOADS) <= set(NAMES)
    for name in NAMES:
        load = workloads.make(name)
        assert load.name == name
        assert load is not workloads.make(name)
        assert load.description
        assert load.service in {service.name for service in SERVICES}
        # openstacksdk enforces the timeout itself.
        if name not in SERVER_WORKLOADS:
            assert 0 < load.profile.timeout <= 10
            assert isinstance(load.open(), Interruptible)


@pytest.mark.parametrize("name", sorted(workloads.PER_NODE))
def test_a_hung_client_machine_cannot_hold_up_the_others(name: str) -> None:
    profile = workloads.make(name).profile
    assert profile.max_in_flight > profile.rate * profile.timeout


def test_unknown_workload_is_rejected() -> None:
    with pytest.raises(Problem, match="there is no workload 'x': choose from keystone, "):
        workloads.make("x")


# -- generated calls ---------------------------------------------------------------------------------------


def test_a_register_has_one_writer_at_a_time_and_its_numbers_grow() -> None:
    load = SqlRegister()
    running = {}
    last = dict.fromkeys(range(99), 0)
    for index, call in enumerate(itertools.islice(load.ops(), 3000)):
        if call.f != "write":
            continue
        key, number = call.value
        assert key not in running
        assert number == last[key] + 1
        last[key] = number
        running[key] = call
        if len(running) == 9:
            done = next(iter(running))
            load.ended(completed(index, running.pop(done), (OK, FAIL, INFO)[index % 3]))


def test_registers_are_all_written_and_reads_never_stop() -> None:
    """While a write of every key is in flight, only reads are generated."""
    calls = list(itertools.islice(SqlRegister().ops(), 100))
    assert len({call.value[0] for call in calls if call.f == "write"}) == 12
    assert {call.f for call in calls[-20:]} == {"read"}


def test_only_acknowledged_objects_are_deleted_each_once() -> None:
    load = NovaApiWorkload()
    created = set()
    deleted = []
    for index, call in enumerate(itertools.islice(load.ops(), 600)):
        if call.f.startswith("create"):
            outcome = (OK, OK, INFO, FAIL)[index % 4]
            created |= {call.value} if outcome == OK else set()
            load.ended(completed(index, call, outcome))
        elif call.f.startswith("delete"):
            deleted.append(call.value)
    assert deleted
    assert len(set(deleted)) == len(deleted)
    assert set(deleted) <= created
    assert 10 < len(created) - len(deleted) <= 2 * 9


def test_objects_left_by_failed_requests_do_not_exhaust_the_quota() -> None:
    load = NovaApiWorkload()
    existing: set[str] = set()
    for index, call in enumerate(itertools.islice(load.ops(), 6000)):
        outcome = INFO if index % 200 < 40 else OK
        if call.f == "create-keypair":
            existing.add(call.value)
        elif call.f == "delete-keypair" and outcome == OK:
            existing.remove(call.value)
        load.ended(completed(index, call, outcome, result=list(existing)))
        assert len(existing) < 40


def test_tokens_are_validated_elsewhere_and_revoked_once() -> None:
    load = KeystoneWorkload()
    load._nodes = ("n1", "n2", "n3")
    issued: set[int] = set()
    revoked: list[int] = []
    for index, call in enumerate(itertools.islice(load.ops(), 300)):
        if call.f == "issue":
            outcome = FAIL if index % 5 == 0 else OK
            issued |= {call.value} if outcome == OK else set()
            load.ended(completed(index, call, outcome, "n2"))
            continue
        assert call.value in issued
        assert call.node in ("n1", "n3")
        if call.f == "revoke":
            revoked.append(call.value)
            load.ended(completed(index, call))
    assert revoked
    assert len(set(revoked)) == len(revoked)
    assert len(issued) - len(revoked) >= 4
    assert {call.value for call in load.final()} == issued


def test_a_queue_is_drained_until_it_was_empty_twice(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(time, "sleep", lambda seconds: None)
    answers = [[1, 2], [], [3], [], []]

    def drain(final: Generator[Call, Op, None]) -> Iterator[list[int]]:
        call = next(final)
        for answer in answers:
            yield answer
            try:
                call = final.send(completed(1, call, result=answer))
            except StopIteration:
                return

    assert list(drain(queue_quorum().final())) == answers


# -- unresponsive servers -------------------------------------------------------------------------

PARTIAL_RESPONSES = {
    "http": b"HTTP/1.1 200 OK\r\nContent-Length: 100000\r\n\r\n",
    "mysql": b"\xff\xff\x00\x00\x0a",
    "amqp": b"\x01\x00\x00\x00\xff\xff\xff",
}


@contextmanager
def server(start: bytes, drip: bool) -> Iterator[int]:
    """Yield the port of a server that sends nothing or, with *drip*, an endless response one byte at a time."""
    stopped = threading.Event()

    def serve(connection: socket.socket) -> None:
        with connection:
            try:
                connection.sendall(start if drip else b"")
                while not stopped.wait(0.1):
                    connection.sendall(b"x" if drip else b"")
            except OSError:
                pass

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(0.1)

        def accept() -> None:
            while not stopped.is_set():
                try:
                    connection, _ = listener.accept()
                except TimeoutError:
                    continue
                threading.Thread(target=serve, args=(connection,), daemon=True).start()

        thread = threading.Thread(target=accept, daemon=True)
        thread.start()
        try:
            yield listener.getsockname()[1]
        finally:
            stopped.set()
            thread.join()


def protocol(load: Workload) -> str:
    return {"rabbitmq": "amqp", "galera": "mysql", "ndb-sql": "mysql"}.get(load.service, "http")


def prepared(name: str, port: int, monkeypatch: pytest.MonkeyPatch) -> Workload:
    """Return a workload that connects to *port*, without preparing it on a lab."""
    for module in (amqp, dashboard, identity, keystone, nova_api, sql):
        monkeypatch.setattr(module, "PORT", port)
    load = workloads.make(name)
    if isinstance(load, KeystoneWorkload | SqlRegister):
        load._nodes = ("here",)
    if isinstance(load, Heartbeats):
        load.use_nodes(["here"], lambda: sql.ConnectionPool("database", "password", NdbCommits.DURABLE, port=port))
    if isinstance(load, ping.Ping):
        load._open = {
            "amqp": lambda: ping.QueuePingSession(("user", "password"), "queue"),
            "mysql": lambda: ping.DatabaseSession("database", "password", NdbCommits.DURABLE),
            "http": lambda: ping.HttpSession(port, "/", {}),
        }[protocol(load)]
    return load


@pytest.mark.parametrize("drip", [pytest.param(False, marks=pytest.mark.slow), True], ids=["silent", "dripping"])
@pytest.mark.parametrize("name", NAMES)
def test_operations_end_at_their_timeout_and_leak_no_threads(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, drip: bool
) -> None:
    with server(PARTIAL_RESPONSES[protocol(workloads.make(name))], drip) as port:
        load = prepared(name, port, monkeypatch)
        with HistoryLog(tmp_path / "history.jsonl", {}) as log:
            recorder = Recorder(
                log, load, [Endpoint("here", "127.0.0.1")], LoadProfile(rate=20, workers=2, timeout=0.3)
            )
            invoke = Mock(wraps=log.invoke)
            monkeypatch.setattr(log, "invoke", invoke)
            recorder.start()
            until(lambda: invoke.call_count >= 3, what="an operation after a timeout")
            recorder.stop()
        ops = read_history(tmp_path / "history.jsonl").ops
        assert len(ops) >= 2
        assert not [op for op in ops if op.outcome == OK]
        assert max(op.seconds for op in ops) < 0.3 + 10
        deadline = time.monotonic() + 60
        while (left := clients(name)) and time.monotonic() < deadline:
            time.sleep(0.05)
        assert left == []


def test_a_connection_to_the_database_builds_no_tls_context(monkeypatch: pytest.MonkeyPatch) -> None:
    contexts: list[object] = []
    monkeypatch.setattr(ssl, "create_default_context", lambda *args, **kwargs: contexts.append(kwargs))
    with server(PARTIAL_RESPONSES["mysql"], drip=False) as port:
        monkeypatch.setattr(sql, "PORT", port)
        with pytest.raises(Refused):
            sql.ConnectionPool("chaos", "secret", NdbCommits.DURABLE).get(Endpoint("here", "127.0.0.1"), 0.2)
    assert contexts == []


def clients(name: str) -> list[str]:
    return [thread.name for thread in threading.enumerate() if thread.name.startswith(f"{name}-")]


def test_amqp_handshake_timeout_counts_as_a_refusal(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nothing was published yet, so the operation can safely move to another node."""
    with socket.create_server(("127.0.0.1", 0)) as silent:
        monkeypatch.setattr(amqp, "PORT", silent.getsockname()[1])
        with pytest.raises(Refused, match="Timeout during AMQP handshake"):
            amqp.ChannelPool("user", "password").get(Endpoint("n1", "127.0.0.1"), 0.5)


@pytest.mark.parametrize(
    ("code", "message", "gone"),
    [
        (404, "NOT_FOUND - no queue 'q' in vhost '/'", True),
        (404, "NOT_FOUND - home node 'rabbit@n1' of durable queue 'q' in vhost '/' is down or inaccessible", False),
        (406, "PRECONDITION_FAILED - no queue", False),
    ],
)
def test_draining_a_deleted_queue_returns_no_messages(
    monkeypatch: pytest.MonkeyPatch, code: int, message: str, gone: bool
) -> None:
    session = queue_quorum().open()
    error = ChannelClosedByBroker(code, message)
    channel = Mock(basic_get=Mock(side_effect=error))
    monkeypatch.setattr(amqp.ChannelPool, "get", lambda *_: channel)
    if gone:
        assert session.invoke(Call("drain"), Endpoint("n1", "127.0.0.1"), 1.0) == []
    else:
        with pytest.raises(ChannelClosedByBroker):
            session.invoke(Call("drain"), Endpoint("n1", "127.0.0.1"), 1.0)
    with pytest.raises(ChannelClosedByBroker):
        session.invoke(Call("consume"), Endpoint("n1", "127.0.0.1"), 1.0)
