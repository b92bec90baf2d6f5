"""When a process has failed: examples, and a model-based test of arbitrary orders of events."""

from __future__ import annotations

import math

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from quorate.agents.sentinel.decide.failures import (
    CRASH_LOOP_REPORTS,
    CRASH_LOOP_WINDOW,
    FAILURE_THRESHOLD,
    PROCESS_EXITED,
    REPORTED,
    RETRY_INTERVAL,
    RETRY_LIMIT,
    History,
    ProcessState,
)


def check(process: ProcessState, *details: str, now: float = 0.0) -> None:
    for detail in details:
        process.on_check(now, detail, timed_out=detail == "timeout")


def crash(history: History, now: float) -> bool:
    """Let a new process exit, and report it unless it is in a crash loop. Return whether it was reported."""
    process = ProcessState(history)
    process.on_exit(now)
    if now >= history.loops_until:
        process.on_attempt(now, REPORTED, may_retry=True)
    return process.is_reported


@pytest.fixture
def process() -> ProcessState:
    return ProcessState(History())


def test_exit_is_due_at_once_and_survives_a_stall_and_a_successful_check(process: ProcessState) -> None:
    process.on_exit(1.0)
    process.discard_failed_checks()
    check(process, "")
    assert (process.failure.reason, process.failure.due_at) == (PROCESS_EXITED, 1.0)


def test_errors_must_be_consecutive(process: ProcessState) -> None:
    check(process, "refused", "refused", "", "refused", "refused")
    assert process.state(0) == "suspect"
    process.discard_failed_checks()
    check(process, "refused", "refused")
    assert process.failure is None
    check(process, "refused")
    assert process.state(0) == "failed"


def test_one_timeout_is_a_failure_until_a_check_succeeds(process: ProcessState) -> None:
    check(process, "timeout")
    assert process.failure.reason == "timeout"
    check(process, "")
    assert process.state(0) == "alive"


def test_report_is_retried_until_the_limit(process: ProcessState) -> None:
    process.on_exit(0.0)
    attempts = []
    while (now := process.failure.due_at) < math.inf:
        attempts.append(now)
        process.on_attempt(now, "suppressed: maintenance", may_retry=True)
        assert process.state(now) == "suppressed"
    assert attempts == list(range(0, int(RETRY_LIMIT) + 1, int(RETRY_INTERVAL)))


def test_permanent_veto_lasts_until_the_process_exits(process: ProcessState) -> None:
    check(process, "timeout")
    process.on_attempt(0.0, "suppressed: not active", may_retry=False)
    check(process, "timeout", now=10.0)
    assert process.failure.due_at == math.inf
    process.on_exit(15.0)
    assert process.failure.due_at == 15.0


def test_crash_loop_lasts_until_the_exits_end() -> None:
    history = History()
    times = [0, 10, 20, 30, 140, 250, 250 + CRASH_LOOP_WINDOW]
    assert [crash(history, now) for now in times] == [True] * CRASH_LOOP_REPORTS + [False] * 3 + [True]


def test_hang_in_a_crash_loop_is_still_due_when_that_has_ended() -> None:
    history = History()
    for now in range(CRASH_LOOP_REPORTS + 1):
        crash(history, now)
    process = ProcessState(history)
    assert process.state(5) == "suppressed"
    check(process, "timeout", now=5.0)
    process.on_attempt(history.loops_until - 1, "suppressed: crash loop", may_retry=True)
    assert history.loops_until <= process.failure.due_at < math.inf


def test_infrequent_failures_are_not_a_crash_loop() -> None:
    history = History()
    assert all(crash(history, number * CRASH_LOOP_WINDOW / 2) for number in range(10))


class Interleavings(RuleBasedStateMachine):
    """The processes of one instance. The model decides from each one's events whether a report is justified."""

    def __init__(self) -> None:
        super().__init__()
        self.history = History()
        self.now = 0.0
        self.reported_at: list[float] = []
        self.start()

    @rule()
    def start(self) -> None:
        self.process = ProcessState(self.history)
        self.failed: list[str] = []
        self.has_exited = self.was_reported = False

    @rule()
    def exit(self) -> None:
        self.has_exited = True
        self.process.on_exit(self.now)

    @rule(details=st.lists(st.sampled_from(["", "refused", "refused", "timeout"]), min_size=1, max_size=4))
    def checks(self, details: list[str]) -> None:
        check(self.process, *details, now=self.now)
        for detail in details:
            self.failed = [*self.failed, detail] if detail else []

    @rule()
    def stall(self) -> None:
        self.process.discard_failed_checks()
        self.failed = []

    @rule(seconds=st.sampled_from([0.5, 2.0, 31.0, 121.0]))
    def pass_time(self, seconds: float) -> None:
        self.now += seconds

    @precondition(lambda self: self.process.failure and self.process.failure.due_at <= self.now)
    @rule(outcome=st.sampled_from([REPORTED, REPORTED, "suppressed: why", "failed: why"]), may_retry=st.booleans())
    def attempt(self, outcome: str, may_retry: bool) -> None:
        assert not self.was_reported
        assert self.is_justified()
        if self.now < self.history.loops_until:
            outcome = "suppressed: crash loop"
        self.process.on_attempt(self.now, outcome, may_retry=may_retry)
        if outcome == REPORTED:
            self.was_reported = True
            self.reported_at.append(self.now)

    @rule()
    def crash(self) -> None:
        self.start()
        self.exit()
        self.attempt(REPORTED, True)

    def is_justified(self) -> bool:
        return self.has_exited or "timeout" in self.failed or len(self.failed) >= FAILURE_THRESHOLD

    @invariant()
    def no_failure_is_lost_or_invented(self) -> None:
        assert self.process.is_reported == self.was_reported
        assert (self.process.failure is not None) == (self.was_reported or self.is_justified())

    @invariant()
    def reports_are_rare(self) -> None:
        assert self.history.reports == len(self.reported_at)
        assert sum(self.now - at < CRASH_LOOP_WINDOW for at in self.reported_at) <= CRASH_LOOP_REPORTS


Interleavings.TestCase.settings = settings(max_examples=100, stateful_step_count=40)
TestInterleavings = Interleavings.TestCase
