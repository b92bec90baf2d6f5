"""The sentinel's health checks and their scheduling."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable

import pytest

from quorate.agents.sentinel.decide.state_machine import ProcessKey
from quorate.agents.sentinel.observe import check_scheduler
from quorate.agents.sentinel.observe.check_scheduler import CheckScheduler
from quorate.agents.sentinel.observe.health_checks import DEFAULT_CHECK_TIMEOUT, CheckResult, HealthChecker
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.declare import Parameter
from quorate.lib.ocf.watch_records import WatchRecord
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import RealHost
from tests.support.calling import RecordingLog
from tests.support.fake_host import FakeHost, FakeProcess
from tests.support.waiting import until

Check = Callable[["StubAgent", Deadline], str]


class StubAgent(Daemon):
    """An agent whose sentinel check is supplied by the test."""

    name = "stub"
    parameters = (
        Parameter("port", "integer", "80", shortdesc="Port"),
        Parameter("check_timeout", "time", "7s", shortdesc="Health check timeout"),
        Parameter("required", required=True, shortdesc="Required"),
    )
    check: Check

    def sentinel_check(self, deadline: Deadline) -> str:
        return type(self).check(self, deadline)


def stub_agent(check: Check) -> type[StubAgent]:
    return type("StubAgent", (StubAgent,), {"check": check})


def checker(
    host: FakeHost, process: FakeProcess, agent: type[Agent], log: RecordingLog | None = None, **parameters: str
) -> HealthChecker:
    watched = WatchRecord("a", "stub", pid=process.pid, start=process.start, parameters=parameters)
    return HealthChecker(host, log or RecordingLog(), load=lambda name: {"stub": agent}[name], watched=watched)


def not_none(result: CheckResult | None) -> CheckResult:
    assert result is not None
    return result


def test_successful_check() -> None:
    host = FakeHost()
    process = host.add("keystone")
    result = not_none(checker(host, process, stub_agent(lambda agent, deadline: "")).check(1.0))
    assert result.key == ProcessKey("a", process.pid, process.start)
    assert result.detail == ""
    assert result.gone is False
    assert result.timed_out is False
    assert result.check_timeout == 7.0


def test_agent_is_created_once_from_the_record() -> None:
    host = FakeHost()
    agents: list[StubAgent] = []
    deadlines: list[tuple[Deadline, Deadline]] = []

    def check(agent: StubAgent, deadline: Deadline) -> str:
        agents.append(agent)
        deadlines.append((deadline, agent.deadline))
        return f"port {agent.params.number('port')} of {agent.context.instance}"

    runner = checker(host, host.add("x"), stub_agent(check), port="5000", check_timeout="3s")
    for _ in range(3):
        result = not_none(runner.check(1.0))
        assert result.detail == "port 5000 of a"
        assert result.timed_out is False
        assert result.check_timeout == 3.0
        host.clock.sleep(100)
    assert len(set(map(id, agents))) == 1
    # Each check replaces the agent's expired deadline.
    assert all(given is own for given, own in deadlines)
    assert len({given.end for given, _ in deadlines}) == 3


def test_failure_at_the_deadline_is_a_timeout() -> None:
    host = FakeHost()

    def check(agent: StubAgent, deadline: Deadline) -> str:
        host.clock.sleep(deadline.remaining())
        return "did not answer"

    result = not_none(checker(host, host.add("x"), stub_agent(check)).check(1.0))
    assert result.detail == "did not answer"
    assert result.timed_out is True
    assert host.clock.monotonic() - result.started == pytest.approx(1.0)


@pytest.mark.parametrize("state", ["T", "t"])
def test_suspended_process_fails_without_a_request(state: str) -> None:
    host = FakeHost()
    process = host.add("keystone")
    process.state = state
    result = not_none(
        checker(host, process, stub_agent(lambda agent, deadline: pytest.fail("unexpected check"))).check(1.0)
    )
    assert result.detail == f"keystone (pid {process.pid}) is suspended by SIGSTOP or a debugger"
    assert not result.gone


def test_exited_or_replaced_process_is_gone() -> None:
    for change in ("gone", "zombie", "reused"):
        host = FakeHost()
        process = host.add("keystone")
        runner = checker(host, process, stub_agent(lambda agent, deadline: pytest.fail("unexpected check")))
        if change == "gone":
            process.end(0)
        elif change == "zombie":
            process.state = "Z"
        else:
            process.start += 1
        assert not_none(runner.check(1.0)).gone


def test_exception_is_logged_once_and_gives_no_result() -> None:
    host = FakeHost()
    log = RecordingLog()

    def check(agent: StubAgent, deadline: Deadline) -> str:
        raise ZeroDivisionError("oh")

    runner = checker(host, host.add("x"), stub_agent(check), log)
    assert [runner.check(1.0) for _ in range(3)] == [None] * 3
    [line] = log.lines
    assert line.startswith("ERROR: a: cannot run health checks, watching only the process: ZeroDivisionError: oh (")


def test_unknown_agent_is_logged_once() -> None:
    host = FakeHost()
    log = RecordingLog()
    process = host.add("x")
    runner = HealthChecker(
        host,
        log,
        load=lambda name: {}[name],
        watched=WatchRecord("a", "none", pid=process.pid, start=process.start, parameters={}),
    )
    assert [runner.check(1.0) for _ in range(2)] == [None, None]
    assert len(log.lines) == 1
    assert runner.check_timeout == DEFAULT_CHECK_TIMEOUT
    process.end(0)
    assert not_none(runner.check(1.0)).gone


# --- the scheduler, in real time with a short interval


class FakeChecker:
    """A HealthChecker whose checks last *takes* seconds, or until they time out."""

    def __init__(self, name: str, takes: float = 0.0) -> None:
        self.watched = WatchRecord(name, "stub", pid=100, start=1, parameters={})
        self.takes = takes
        self.check_timeout = 0.0
        self.timeouts: list[float] = []
        self.threads: set[str] = set()
        self.inside = 0

    def check(self, timeout: float) -> CheckResult:
        self.inside += 1
        assert self.inside == 1, "checked by two threads at once"
        self.timeouts.append(timeout)
        self.threads.add(threading.current_thread().name)
        started = time.monotonic()
        timed_out = self.takes >= timeout
        time.sleep(min(self.takes, timeout))
        self.inside -= 1
        detail = "timeout" if timed_out else ""
        return CheckResult(
            ProcessKey.of(self.watched),
            started,
            detail,
            gone=False,
            timed_out=timed_out,
            check_timeout=5,
        )


@pytest.fixture(autouse=True)
def _ignore_real_stalls(monkeypatch: pytest.MonkeyPatch) -> None:
    """Count only the jumps of JumpingClock as stalls, and not the delays of a busy test machine."""
    monkeypatch.setattr(check_scheduler, "STALL_THRESHOLD", 30.0)


def start_scheduler(results: list[CheckResult | None], interval: float = 0.1) -> CheckScheduler:
    runner = CheckScheduler(RealHost().clock, results.append, interval=interval)
    runner.start()
    return runner


def add(runner: CheckScheduler, fake: FakeChecker) -> None:
    runner.add(fake)  # type: ignore[arg-type]


def test_instances_are_checked_at_the_interval() -> None:
    results: list[CheckResult | None] = []
    runner = CheckScheduler(RealHost().clock, results.append, interval=0.1)
    fakes = [FakeChecker(name) for name in "abc"]
    for fake in fakes:
        add(runner, fake)
    started_at = time.monotonic()
    runner.start()
    until(lambda: all(len(fake.timeouts) >= 15 for fake in fakes))
    assert time.monotonic() - started_at > 0.1 * 13
    counts = [len(fake.timeouts) for fake in fakes]
    assert max(counts) - min(counts) <= 2
    assert runner.is_running(time.monotonic())
    runner.remove("a")
    rounds = len(fakes[0].timeouts)
    until(lambda: len(fakes[1].timeouts) >= rounds + 3)
    assert len(fakes[0].timeouts) <= rounds + 1
    runner.remove("b")
    runner.remove("c")


def test_slow_instance_gets_its_check_timeout() -> None:
    results: list[CheckResult | None] = []
    runner = start_scheduler(results)
    slow = FakeChecker("slow", takes=check_scheduler.MIN_SLOW_TIMEOUT * 1.3)
    slow.check_timeout = check_scheduler.MIN_SLOW_TIMEOUT * 3
    add(runner, slow)
    until(lambda: len(slow.timeouts) >= 4)
    assert slow.timeouts[:4] == [check_scheduler.FAST_TIMEOUT, *[slow.check_timeout] * 3]
    assert [result.detail for result in results if result][:3] == ["timeout", "", ""]
    runner.remove("slow")


def test_hung_instance_uses_a_dedicated_thread_until_it_recovers() -> None:
    results: list[CheckResult | None] = []
    runner = start_scheduler(results)
    slow = FakeChecker("slow", takes=10.0)
    quick = FakeChecker("quick")
    add(runner, slow)
    add(runner, quick)
    until(lambda: len(slow.timeouts) >= 3)
    # Checks of the other instance continue.
    assert slow.timeouts[:3] == [
        check_scheduler.FAST_TIMEOUT,
        check_scheduler.MIN_SLOW_TIMEOUT,
        check_scheduler.MIN_SLOW_TIMEOUT,
    ]
    assert [result.detail for result in results if result and result.key.instance == "slow"][:2] == ["timeout"] * 2
    assert len(quick.timeouts) > len(slow.timeouts)
    assert quick.threads == {"checks"}
    assert slow.threads == {"checks", "checks of slow"}
    slow.takes = 0.0
    until(lambda: slow.timeouts[-2:] == [check_scheduler.FAST_TIMEOUT] * 2)
    until(lambda: "checks of slow" not in {thread.name for thread in threading.enumerate()})
    runner.remove("slow")
    runner.remove("quick")


def test_instance_removed_while_hung_is_not_checked_again() -> None:
    results: list[CheckResult | None] = []
    runner = start_scheduler(results)
    slow = FakeChecker("left", takes=10.0)
    add(runner, slow)
    until(lambda: len(slow.timeouts) >= 2)
    runner.remove("left")
    slow.takes = 0.0
    until(lambda: "checks of left" not in {thread.name for thread in threading.enumerate()})
    count = len(slow.timeouts)
    time.sleep(0.4)
    assert len(slow.timeouts) == count


def test_new_checker_replaces_a_hung_one() -> None:
    results: list[CheckResult | None] = []
    runner = start_scheduler(results)
    slow = FakeChecker("same", takes=10.0)
    new = FakeChecker("same")
    add(runner, slow)
    until(lambda: len(slow.timeouts) >= 2)
    add(runner, new)
    until(lambda: len(new.timeouts) >= 5)
    until(lambda: "checks of same" not in {thread.name for thread in threading.enumerate()})
    assert len(slow.timeouts) <= 3
    runner.remove("same")


class JumpingClock:
    """A clock that jumps forward at its *at*-th reading, to simulate a paused node."""

    def __init__(self, at: int = 0) -> None:
        self.ahead = 0.0
        self.readings = 0
        self.at = at

    def monotonic(self) -> float:
        self.readings += 1
        if self.readings == self.at:
            self.ahead = 60.0
        return time.monotonic() + self.ahead

    def time(self) -> float:
        return time.time()

    def sleep(self, seconds: float, /) -> None:
        time.sleep(seconds)


def test_stall_is_reported() -> None:
    clock = JumpingClock()
    results: list[CheckResult | None] = []
    runner = CheckScheduler(clock, results.append, interval=0.2)
    runner.start()
    fake = FakeChecker("a")
    add(runner, fake)
    until(lambda: len(fake.timeouts) >= 2)
    assert None not in results
    clock.ahead = 60.0
    until(lambda: None in results)
    assert results.count(None) == 1
    # Without a recent heartbeat the scheduler counts as hung.
    assert not runner.is_running(clock.monotonic() + 60)
    runner.remove("a")


@pytest.mark.parametrize("at", range(12, 24))
def test_stall_is_detected_at_any_point_in_the_loop(monkeypatch: pytest.MonkeyPatch, at: int) -> None:
    """Two rounds read the clock fewer than twelve times, so the parameters cover every call site."""
    # Ignore real stalls on a busy test machine.
    monkeypatch.setattr(check_scheduler, "FAST_TIMEOUT", 5.0)
    monkeypatch.setattr(check_scheduler, "STALL_THRESHOLD", 5.0)
    clock = JumpingClock(at)
    results: list[CheckResult | None] = []
    runner = CheckScheduler(clock, results.append, interval=0.02)
    runner.start()
    fake = FakeChecker("a")
    add(runner, fake)
    until(lambda: None in results)
    # Checks continue in the shared thread.
    count = len(fake.timeouts)
    until(lambda: len(fake.timeouts) >= count + 3)
    assert results.count(None) == 1
    assert fake.threads == {"checks"}
    runner.remove("a")


def test_successful_readiness_check_replaces_most_health_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    host = FakeHost()
    calls = []
    ready = {"a"}
    process = host.add("keystone")
    agent = stub_agent(lambda agent, deadline: calls.append(deadline) or "")
    monkeypatch.setattr(agent, "is_healthy", lambda self: True)
    record = WatchRecord("a", "stub", pid=process.pid, start=process.start, parameters={})
    runner = HealthChecker(host, RecordingLog(), load=lambda name: agent, watched=record, is_ready=ready.__contains__)
    assert [not_none(runner.check(1.0)).healthy for _ in range(4)] == [True] * 4
    assert len(calls) == 2
    ready.clear()
    runner.check(1.0)
    assert len(calls) == 3
