"""The sentinel's health checks and their scheduling."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pytest

from quorate.agents.sentinel.decide.state_machine import ProcessKey
from quorate.agents.sentinel.observe.check_scheduler import STALL_THRESHOLD, CheckScheduler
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
    result = not_none(checker(host, process, stub_agent(lambda agent, deadline: "")).check())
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
        result = not_none(runner.check())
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

    result = not_none(checker(host, host.add("x"), stub_agent(check)).check())
    assert result.detail == "did not answer"
    assert result.timed_out is True
    assert host.clock.monotonic() - result.started == pytest.approx(7.0)


@pytest.mark.parametrize("state", ["T", "t"])
def test_suspended_process_fails_without_a_request(state: str) -> None:
    host = FakeHost()
    process = host.add("keystone")
    process.state = state
    result = not_none(
        checker(host, process, stub_agent(lambda agent, deadline: pytest.fail("unexpected check"))).check()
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
        assert not_none(runner.check()).gone


def test_exception_is_logged_once_and_gives_no_result() -> None:
    host = FakeHost()
    log = RecordingLog()

    def check(agent: StubAgent, deadline: Deadline) -> str:
        raise ZeroDivisionError("oh")

    runner = checker(host, host.add("x"), stub_agent(check), log)
    assert [runner.check() for _ in range(3)] == [None] * 3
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
    assert [runner.check() for _ in range(2)] == [None, None]
    assert len(log.lines) == 1
    assert runner.check_timeout == DEFAULT_CHECK_TIMEOUT
    process.end(0)
    assert not_none(runner.check()).gone


# --- the scheduler, in real time with a short interval


class FakeChecker:
    """A HealthChecker whose checks last *takes* seconds, and then fail with *detail* unless that is empty."""

    def __init__(self, name: str, takes: float = 0.0, detail: str = "", check_timeout: float = 30.0) -> None:
        self.watched = WatchRecord(name, "stub", pid=100, start=1, parameters={})
        self.takes = takes
        self.detail = detail
        self.check_timeout = check_timeout
        self.count = 0

    def check(self) -> CheckResult:
        self.count += 1
        started = time.monotonic()
        time.sleep(self.takes)
        key = ProcessKey.of(self.watched)
        return CheckResult(key, started, self.detail, gone=False, timed_out=False, check_timeout=self.check_timeout)


@contextmanager
def scheduled(*fakes: FakeChecker) -> Iterator[list[CheckResult]]:
    """Check the *fakes* ten times a second, and yield the results. Afterwards, require that their threads end."""
    results: list[CheckResult] = []
    scheduler = CheckScheduler(RealHost().clock, results.append, interval=0.1)
    for fake in fakes:
        scheduler.add(fake)
    yield results
    for fake in fakes:
        scheduler.remove(fake.watched.instance)
    until(lambda: not any(thread.name.startswith("checks of") for thread in threading.enumerate()))


def test_instances_are_checked_at_the_interval() -> None:
    fakes = [FakeChecker(name) for name in "abc"]
    started_at = time.monotonic()
    with scheduled(*fakes):
        until(lambda: all(fake.count >= 15 for fake in fakes))
    assert time.monotonic() - started_at > 0.1 * 14


def test_slow_instance_does_not_delay_the_others() -> None:
    slow, quick = FakeChecker("slow", takes=2.0), FakeChecker("quick")
    with scheduled(slow, quick):
        until(lambda: quick.count >= 5)
        assert slow.count < quick.count


def test_new_checker_replaces_the_old_one() -> None:
    old, new = FakeChecker("same"), FakeChecker("same")
    with scheduled(old, new):
        until(lambda: new.count >= 5)
    assert old.count <= 1


@pytest.mark.parametrize(("detail", "is_passed_on"), [("did not answer", False), ("", True)])
def test_only_a_success_counts_if_a_check_overruns_its_timeout(detail: str, is_passed_on: bool) -> None:
    fake = FakeChecker("a", takes=STALL_THRESHOLD + 0.1, detail=detail, check_timeout=0.1)
    with scheduled(fake) as results:
        until(lambda: fake.count >= 2)
    assert bool(results) == is_passed_on


def test_successful_readiness_check_replaces_most_health_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    host = FakeHost()
    calls = []
    ready = {"a"}
    process = host.add("keystone")
    agent = stub_agent(lambda agent, deadline: calls.append(deadline) or "")
    monkeypatch.setattr(agent, "is_healthy", lambda self: True)
    record = WatchRecord("a", "stub", pid=process.pid, start=process.start, parameters={})
    runner = HealthChecker(host, RecordingLog(), load=lambda name: agent, watched=record, is_ready=ready.__contains__)
    assert [not_none(runner.check()).healthy for _ in range(4)] == [True] * 4
    assert len(calls) == 2
    ready.clear()
    runner.check()
    assert len(calls) == 3
