"""The recorder, tested with sessions that refuse, fail, time out and hang."""

from __future__ import annotations

import itertools
import threading
from collections import Counter
from collections.abc import Callable, Generator, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from quorate.lab.chaos.recorder import Recorder
from quorate.lab.checkers.base import Checker
from quorate.lab.cluster.clients import Endpoint
from quorate.lab.docker.lab import Lab
from quorate.lab.history import FAIL, HARNESS_ERROR, INFO, MISSED, OK, History, HistoryLog, Op, read_history
from quorate.lab.workloads.base import Call, LoadProfile, Refused, Rejected, Uncertain, WorkloadSession
from tests.support.simulated_time import SimulatedTime

ENDPOINTS = tuple(Endpoint(name, f"10.0.0.{number}") for number, name in enumerate("abc", 1))
Handler = Callable[[Call, Endpoint], Any]
CLOCK = SimulatedTime()


class SimulatedSemaphore:
    """A semaphore that waits on :data:`CLOCK`. Only one thread may acquire it."""

    def __init__(self, value: int) -> None:
        self._real = threading.BoundedSemaphore(value)
        self._free = [None] * value

    def acquire(self, timeout: float) -> bool:
        if not CLOCK.wait_for(lambda: bool(self._free), timeout):
            return False
        self._free.pop()
        return self._real.acquire(blocking=False)

    def release(self) -> None:
        """Raises ValueError if the slot was already free."""
        self._real.release()
        self._free.append(None)


@pytest.fixture(autouse=True)
def _simulated_time(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setattr("quorate.lab.history.time", CLOCK)
    monkeypatch.setattr("quorate.lab.chaos.recorder.time", CLOCK)
    simulated = SimpleNamespace(**{**vars(CLOCK.threading), "Semaphore": SimulatedSemaphore})
    monkeypatch.setattr("quorate.lab.chaos.recorder.threading", simulated)
    yield
    # Let the abandoned workers end.
    CLOCK.sleep(60)


class FakeWorkload:
    """Delegates every call to *handler*, and counts opened and closed sessions."""

    name = "script"
    description = "a scripted workload"
    service = "keystone"
    pure = frozenset({"read"})

    def __init__(self, handler: Handler, profile: LoadProfile, calls: Iterator[Call] | None = None) -> None:
        self.handler = handler
        self.profile = profile
        self.calls = calls or (Call("write", number) for number in itertools.count())
        self.finals: list[Call] = []
        self.received: list[Op] = []
        self.opened = 0
        self.closed = 0
        self.lock = threading.Lock()

    def prepare(self, lab: Lab) -> None:
        """Nothing to prepare."""

    def open(self) -> WorkloadSession:
        with self.lock:
            self.opened += 1
        return FakeSession(self)

    def ops(self) -> Iterator[Call]:
        return self.calls

    def final(self) -> Generator[Call, Op, None]:
        for call in self.finals:
            self.received.append((yield call))

    def checkers(self) -> tuple[Checker, ...]:
        return ()


class FakeSession:
    def __init__(self, load: FakeWorkload) -> None:
        self.load = load

    def invoke(self, call: Call, endpoint: Endpoint, timeout: float) -> Any:
        return self.load.handler(call, endpoint)

    def close(self) -> None:
        with self.load.lock:
            self.load.closed += 1


class InterruptibleSession(FakeSession):
    """Blocks until interrupted, like a client library waiting for a response."""

    def __init__(self, load: FakeWorkload) -> None:
        super().__init__(load)
        self.interrupted = CLOCK.threading.Event()

    def invoke(self, call: Call, endpoint: Endpoint, timeout: float) -> Any:
        if self.load.handler(call, endpoint) == "hang":
            self.interrupted.wait(30)
            self.interrupted.clear()
            raise ConnectionResetError("reset")
        return None

    def interrupt(self) -> None:
        self.interrupted.set()


class InterruptibleWorkload(FakeWorkload):
    def open(self) -> WorkloadSession:
        super().open()
        return InterruptibleSession(self)


def drive(load: FakeWorkload, folder: Path, seconds: float, **options: Any) -> History:
    with HistoryLog(folder / "history.jsonl", {"workloads": [load.name]}) as log:
        recorder = Recorder(log, load, ENDPOINTS, **options)
        recorder.start()
        CLOCK.sleep(seconds)
        recorder.stop()
        assert recorder.ok_count == sum(op.outcome == OK for op in recorder.ops)
        ops = sorted(recorder.ops, key=lambda op: op.index)
    history = read_history(folder / "history.jsonl")
    assert [(op.index, op.f, op.value, op.outcome, op.node, op.result, op.error) for op in history.ops] == [
        (op.index, op.f, op.value, op.outcome, op.node, op.result, op.error) for op in ops
    ]
    return history


def outcomes(history: History) -> set[str]:
    return {op.outcome for op in history.ops}


def refuse(*nodes: str) -> Handler:
    def handler(call: Call, endpoint: Endpoint) -> None:
        if endpoint.node in nodes:
            raise Refused("connection refused")

    return handler


def fail_with(error: Exception) -> Handler:
    def handler(call: Call, endpoint: Endpoint) -> None:
        raise error

    return handler


def test_rate_is_kept_and_nodes_are_used_round_robin(tmp_path: Path) -> None:
    history = drive(FakeWorkload(lambda call, endpoint: None, LoadProfile(rate=100)), tmp_path, 1.0)
    assert 100 <= len(history.ops) <= 101
    assert outcomes(history) == {OK}
    turns = Counter(op.node for op in history.ops)
    assert max(turns.values()) - min(turns.values()) <= 3


def test_slow_down_changes_the_rate(tmp_path: Path) -> None:
    load = FakeWorkload(lambda call, endpoint: None, LoadProfile(rate=100))
    with HistoryLog(tmp_path / "history.jsonl", {}) as log:
        recorder = Recorder(log, load, ENDPOINTS)
        recorder.start()
        CLOCK.sleep(0.5)
        before = recorder.ok_count
        recorder.slow_down(0.1)
        CLOCK.sleep(1)
        recorder.stop()
    assert 50 <= before <= 51
    assert 5 <= recorder.ok_count - before <= 20


def test_longest_wait_shows_a_hang_before_any_operation_has_failed(tmp_path: Path) -> None:
    load = FakeWorkload(lambda call, endpoint: CLOCK.sleep(8 if call.value >= 10 else 0), LoadProfile(rate=10))
    with HistoryLog(tmp_path / "history.jsonl", {}) as log:
        recorder = Recorder(log, load, ENDPOINTS)
        recorder.start()
        CLOCK.sleep(0.55)
        assert recorder.longest_wait == 0
        CLOCK.sleep(4.45)
        assert {op.outcome for op in recorder.ops} == {OK}
        assert recorder.longest_wait == pytest.approx(4, abs=0.15)
        recorder.stop()
    assert recorder.longest_wait == 0


def test_functions_that_alternate_go_to_every_node(tmp_path: Path) -> None:
    """A single round-robin counter would always send each of three functions to the same one of three nodes."""
    calls = (Call(f) for _ in itertools.count() for f in ("x", "y", "z"))
    history = drive(FakeWorkload(lambda call, endpoint: None, LoadProfile(rate=200), calls), tmp_path, 0.3)
    assert len({(op.f, op.node) for op in history.ops}) == 9


def test_rate_zero_is_unlimited(tmp_path: Path) -> None:
    history = drive(
        FakeWorkload(lambda call, endpoint: CLOCK.sleep(0.001), LoadProfile(rate=0, workers=2)), tmp_path, 0.5
    )
    assert len(history.ops) > 50


def test_refused_call_is_retried_on_the_next_node(tmp_path: Path) -> None:
    history = drive(FakeWorkload(refuse("a"), LoadProfile(rate=100)), tmp_path, 0.3)
    assert outcomes(history) == {OK}
    assert {op.node for op in history.ops} == {"b", "c"}


def test_call_refused_by_all_nodes_fails_with_each_reason(tmp_path: Path) -> None:
    history = drive(FakeWorkload(refuse("a", "b", "c"), LoadProfile(rate=50)), tmp_path, 0.2)
    assert outcomes(history) == {FAIL}
    assert all(op.error.count("connection refused") == 3 for op in history.ops)


def test_pinned_call_is_not_retried_on_other_nodes(tmp_path: Path) -> None:
    calls = (Call("write", "pinned" if n % 2 else "", node="b", pinned=bool(n % 2)) for n in itertools.count())
    history = drive(FakeWorkload(refuse("b"), LoadProfile(rate=50), calls), tmp_path, 0.3)
    assert {(op.outcome, op.node) for op in history.ops if not op.value} == {(OK, "c")}
    assert {(op.outcome, op.error) for op in history.ops if op.value} == {
        (FAIL, "no node accepted the request: b: connection refused")
    }


@pytest.mark.parametrize(
    ("f", "error", "outcome", "result", "message"),
    [
        ("write", Rejected("no"), FAIL, None, "no"),
        ("write", OSError("reset"), INFO, None, "OSError: reset"),
        ("read", OSError("reset"), FAIL, None, "OSError: reset"),
        ("write", Uncertain("lost on the way", [7]), INFO, [7], "lost on the way"),
        ("read", Uncertain("lost on the way", 7), INFO, 7, "lost on the way"),
    ],
)
def test_exceptions_map_to_outcomes(
    *, tmp_path: Path, f: str, error: Exception, outcome: str, result: object, message: str
) -> None:
    calls = (Call(f) for _ in itertools.count())
    history = drive(FakeWorkload(fail_with(error), LoadProfile(rate=50), calls), tmp_path, 0.1)
    assert {(op.outcome, op.error) for op in history.ops} == {(outcome, message)}
    assert all(op.result == result and op.node for op in history.ops)


def test_overdue_call_is_interrupted_and_its_session_is_reused(tmp_path: Path) -> None:
    load = InterruptibleWorkload(
        lambda call, endpoint: "hang" if endpoint.node == "a" else "", LoadProfile(rate=20, timeout=0.4)
    )
    history = drive(load, tmp_path, 2.0)
    late = [op for op in history.ops if op.outcome == INFO]
    assert len(late) >= 3
    assert all(0.4 <= op.seconds <= 0.7 and op.node == "a" for op in late)
    assert {op.error for op in late} == {"no answer within 0.4 s: ConnectionResetError: reset"}
    assert load.opened < len(late)


def test_blocked_worker_is_abandoned_and_replaced(tmp_path: Path) -> None:
    """If the worker returns later, it closes its session and records nothing."""
    release = CLOCK.threading.Event()
    load = FakeWorkload(
        lambda call, endpoint: release.wait(30) if endpoint.node == "a" else None, LoadProfile(rate=20, timeout=0.4)
    )
    history = drive(load, tmp_path, 2.5)
    late = [op for op in history.ops if op.outcome == INFO]
    assert len(late) >= 6
    assert all(0.4 <= op.seconds <= 1.2 and op.node == "a" for op in late)
    assert {op.error for op in late} == {"no answer within 0.4 s"}
    assert max(op.ended for op in history.ops if op.outcome == OK) > min(op.ended for op in late)
    assert load.opened > len(late)
    assert not history.all(MISSED)
    release.set()
    deadline = CLOCK.monotonic() + 5
    while load.closed < load.opened and CLOCK.monotonic() < deadline:
        CLOCK.sleep(0.02)
    assert load.closed == load.opened


def test_abandoned_pure_call_is_indeterminate(tmp_path: Path) -> None:
    """A blocked consumer may still acknowledge a message that is then missing from the history."""
    calls = (Call("read") for _ in itertools.count())
    load = FakeWorkload(lambda call, endpoint: CLOCK.sleep(3), LoadProfile(rate=5, workers=1, timeout=0.2), calls)
    history = drive(load, tmp_path, 0.9)
    assert outcomes(history) == {INFO}


def test_stop_waits_for_operations_in_flight_until_their_timeout(tmp_path: Path) -> None:
    slow = FakeWorkload(lambda call, endpoint: CLOCK.sleep(0.6), LoadProfile(rate=10, workers=2))
    assert outcomes(drive(slow, tmp_path, 0.3)) == {OK}
    stuck = FakeWorkload(lambda call, endpoint: CLOCK.sleep(20), LoadProfile(rate=10, workers=2, timeout=0.5))
    began = CLOCK.monotonic()
    assert outcomes(drive(stuck, tmp_path, 0.3)) == {INFO}
    assert CLOCK.monotonic() - began < 2


def test_operation_is_recorded_before_it_is_invoked(tmp_path: Path) -> None:
    path = tmp_path / "history.jsonl"

    def handler(call: Call, endpoint: Endpoint) -> None:
        log.flush()
        assert f'"type":"invoke","i":{call.value + 1},' in path.read_text()

    with HistoryLog(path, {}) as log:
        recorder = Recorder(log, FakeWorkload(handler, LoadProfile(rate=50, workers=1)), ENDPOINTS)
        recorder.start()
        CLOCK.sleep(0.3)
        recorder.stop()
    assert recorder.ok_count > 5
    assert outcomes(read_history(path)) == {OK}


def test_backlog_is_dropped_after_a_stall(tmp_path: Path) -> None:
    """A recovering service must not be flooded with the requests that were missed during the outage."""
    began = CLOCK.monotonic()
    load = FakeWorkload(
        lambda call, endpoint: CLOCK.sleep(max(0.0, began + 2.0 - CLOCK.monotonic())),
        LoadProfile(rate=50, workers=2, timeout=5),
    )
    history = drive(load, tmp_path, 3.0)
    # Without the two-second stall there would be 50 operations per second throughout.
    span = max(op.began for op in history.ops) - min(op.began for op in history.ops)
    assert 20 <= len(history.ops) <= 50 * (span - 1.0) + 5


def test_operations_start_on_schedule_while_earlier_ones_hang(tmp_path: Path) -> None:
    """The default number in flight must also cover the time from the timeout until an operation is abandoned."""
    history = drive(FakeWorkload(lambda call, endpoint: CLOCK.sleep(20), LoadProfile(rate=4, timeout=2)), tmp_path, 5.9)
    assert [op.began for op in history.ops] == pytest.approx([number / 4 for number in range(24)], abs=0.001)
    assert outcomes(history) == {INFO}
    assert not history.all(MISSED)


def test_operations_that_cannot_start_are_recorded_as_missed(tmp_path: Path) -> None:
    load = FakeWorkload(lambda call, endpoint: CLOCK.sleep(1.1), LoadProfile(rate=4, workers=2))
    history = drive(load, tmp_path, 1.9)
    assert [op.began for op in history.ops] == pytest.approx([0, 0.25, 1.25, 1.5], abs=0.001)
    assert [mark.t for mark in history.all(MISSED)] == pytest.approx([0.5, 0.75, 1.0, 1.75], abs=0.001)
    assert {mark.detail["workload"] for mark in history.all(MISSED)} == {load.name}
    assert [op.value for op in history.ops] == [0, 1, 2, 3], "a missed operation takes no call from the workload"


def test_a_late_result_does_not_free_a_second_slot(tmp_path: Path) -> None:
    load = FakeWorkload(lambda call, endpoint: CLOCK.sleep(1.3), LoadProfile(rate=10, workers=1, timeout=0.2))
    history = drive(load, tmp_path, 4)
    assert len(history.ops) >= 4
    assert all(earlier.ended <= later.began for earlier, later in itertools.pairwise(history.ops))


def test_sessions_that_a_stall_needed_are_closed_afterwards(tmp_path: Path) -> None:
    load = FakeWorkload(lambda call, endpoint: CLOCK.sleep(2 if call.value < 8 else 0.01), LoadProfile(rate=4))
    with HistoryLog(tmp_path / "history.jsonl", {}) as log:
        recorder = Recorder(log, load, ENDPOINTS)
        recorder.start()
        CLOCK.sleep(12)
        still_open = load.opened - load.closed
        recorder.stop()
    assert load.opened >= 8
    assert still_open == 1


@pytest.mark.parametrize(
    ("node", "is_front_end", "direct_to"), [("", True, {""}), ("a", True, {"a"}), ("", False, {"a", "b", "c"})]
)
def test_the_node_that_a_client_chose_itself_is_recorded(
    tmp_path: Path, node: str, is_front_end: bool, direct_to: set[str]
) -> None:
    load = FakeWorkload(refuse("a"), LoadProfile(rate=20), itertools.repeat(Call("write", node=node)))
    history = drive(load, tmp_path, 0.3, is_front_end=is_front_end)
    assert {op.direct_to for op in history.ops} == direct_to


def test_a_follower_learns_how_each_operation_ended(tmp_path: Path) -> None:
    class Follower(FakeWorkload):
        def ended(self, op: Op) -> None:
            self.received.append(op)

    load = Follower(refuse("a"), LoadProfile(rate=50))
    history = drive(load, tmp_path, 0.3)
    assert sorted(op.index for op in load.received) == [op.index for op in history.ops]


def test_workload_bug_is_recorded_as_a_harness_error(tmp_path: Path) -> None:
    def calls() -> Iterator[Call]:
        yield Call("write", 1)
        raise KeyError("gone")

    history = drive(FakeWorkload(lambda call, endpoint: None, LoadProfile(rate=50, workers=1), calls()), tmp_path, 0.3)
    assert [mark.detail["message"] for mark in history.all(HARNESS_ERROR)] == [
        "script: a client died: KeyError: 'gone'"
    ]


def run_final_reads(load: FakeWorkload, folder: Path, timeout: float = 5.0) -> tuple[bool, History]:
    with HistoryLog(folder / "history.jsonl", {}) as log:
        done = Recorder(log, load, ENDPOINTS).run_final_reads(timeout)
    return done, read_history(folder / "history.jsonl")


def test_final_reads_are_retried_until_they_succeed(tmp_path: Path) -> None:
    tries = itertools.count(1)

    def handler(call: Call, endpoint: Endpoint) -> object:
        if call.value == 2 and next(tries) < 3:
            raise OSError("not yet")
        return [call.value, endpoint.node]

    load = FakeWorkload(handler, LoadProfile(rate=1))
    load.finals = [Call("read", number, node="c", pinned=True) for number in (1, 2, 3)]
    done, history = run_final_reads(load, tmp_path)
    assert done
    assert [(op.value, op.outcome) for op in history.ops] == [(1, OK), (2, FAIL), (2, FAIL), (2, OK), (3, OK)]
    assert all(op.final for op in history.ops)
    assert [op.result for op in load.received] == [[1, "c"], [2, "c"], [3, "c"]]


def test_a_final_read_that_hangs_ends_at_its_timeout(tmp_path: Path) -> None:
    hung = []

    def handler(call: Call, endpoint: Endpoint) -> None:
        if not hung:
            hung.append(True)
            CLOCK.sleep(20)

    load = FakeWorkload(handler, LoadProfile(rate=1, timeout=0.3))
    load.finals = [Call("drain", 1)]
    began = CLOCK.monotonic()
    done, history = run_final_reads(load, tmp_path)
    assert done
    assert CLOCK.monotonic() - began < 2
    assert [(op.outcome, op.error) for op in history.ops] == [(INFO, "no answer within 0.3 s"), (OK, "")]
    assert load.opened == 2


def test_final_reads_stop_after_the_timeout(tmp_path: Path) -> None:
    load = FakeWorkload(fail_with(OSError("no")), LoadProfile(rate=1))
    load.finals = [Call("read", 1), Call("read", 2)]
    done, history = run_final_reads(load, tmp_path, timeout=0.7)
    assert not done
    assert {op.value for op in history.ops} == {1}


def test_workload_without_final_reads_succeeds(tmp_path: Path) -> None:
    done, history = run_final_reads(FakeWorkload(refuse(), LoadProfile(rate=1)), tmp_path)
    assert done
    assert history.ops == ()
