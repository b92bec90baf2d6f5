"""The sentinel's state machine: examples, and a model-based test of arbitrary event orders."""

from __future__ import annotations

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from quorate.agents.sentinel.decide.state_machine import (
    CRASH_LOOP_REPORTS,
    CRASH_LOOP_WINDOW,
    FAILURE_THRESHOLD,
    REPORT_ATTEMPTS,
    REPORT_RETRY_INTERVAL,
    SUPPRESSED_RETRY_INTERVAL,
    SUPPRESSED_RETRY_LIMIT,
    Incident,
    ProcessKey,
    StateMachine,
)

A = ProcessKey("a", 100, 1)
NEXT = ProcessKey("a", 101, 2)
CHECK_TIMEOUT = 5.0


def fail_check(machine: StateMachine, now: float, key: ProcessKey = A, *, timed_out: bool = False) -> None:
    started = now - 1.0 if timed_out else now
    machine.on_check(key, started, now, "refused", timed_out=timed_out, check_timeout=CHECK_TIMEOUT)


def pass_check(machine: StateMachine, now: float, key: ProcessKey = A) -> None:
    machine.on_check(key, now, now, "", timed_out=False, check_timeout=CHECK_TIMEOUT)


def watching() -> StateMachine:
    machine = StateMachine()
    machine.watch(A, 0.0)
    return machine


def take_reports(machine: StateMachine) -> list[Incident]:
    reports = machine.reports
    machine.reports = []
    return reports


def test_exit_is_reported_immediately_and_once() -> None:
    machine = watching()
    machine.on_exit(A, 1.0)
    machine.on_exit(A, 1.1)
    [incident] = take_reports(machine)
    machine.on_reported(incident, 1.2)
    machine.on_exit(A, 2.0)
    for second in range(10):
        fail_check(machine, 3.0 + second)
    assert take_reports(machine) == []
    assert machine.state("a", 13.0) == "failed"
    # Registering the same process again does not reset its state.
    assert not machine.watch(A, 14.0)
    assert machine.state("a", 14.0) == "failed"
    machine.watch(NEXT, 15.0)
    assert machine.state("a", 15.0) == "alive"


def test_failed_checks_must_be_consecutive() -> None:
    machine = watching()
    for second in (1, 2, 4, 5, 7, 8):
        fail_check(machine, second)
        if second % 3 == 2:
            pass_check(machine, second + 1)
    assert take_reports(machine) == []
    for second in (10, 11):
        fail_check(machine, second)
        assert machine.state("a", second) == "suspect"
    fail_check(machine, 12)
    assert len(take_reports(machine)) == 1


def test_timeout_counts_only_after_the_full_check_timeout() -> None:
    machine = watching()
    for second in range(2, 20):
        fail_check(machine, second, timed_out=True)
        assert machine.state("a", second) == "suspect"
    # A service that always takes 1.4 s would produce the same results.
    assert take_reports(machine) == []
    machine.on_check(A, 20, 24.9, "timeout", timed_out=True, check_timeout=CHECK_TIMEOUT)
    assert take_reports(machine) == []
    machine.on_check(A, 30, 35, "timeout", timed_out=True, check_timeout=CHECK_TIMEOUT)
    assert len(take_reports(machine)) == 1


def test_short_timeouts_do_not_count_towards_the_threshold() -> None:
    machine = watching()
    fail_check(machine, 1)
    fail_check(machine, 2)
    fail_check(machine, 4, timed_out=True)
    assert take_reports(machine) == []
    fail_check(machine, 5)
    assert len(take_reports(machine)) == 1


def test_stall_discards_failed_and_running_checks() -> None:
    machine = watching()
    fail_check(machine, 1)
    fail_check(machine, 2)
    machine.on_stall(5.0)
    machine.on_check(A, 2.9, 5.1, "timeout", timed_out=True, check_timeout=1)
    assert machine.state("a", 5.1) == "alive"
    fail_check(machine, 6)
    fail_check(machine, 7)
    assert take_reports(machine) == []
    fail_check(machine, 8)
    [incident] = take_reports(machine)
    # A stall also cancels an incident that has not been reported yet.
    machine.on_stall(9.0)
    assert incident.cancelled
    assert machine.state("a", 9.0) == "alive"


def test_stall_detected_by_two_threads_counts_once() -> None:
    machine = watching()
    for now in (5.0, 5.1, 9.0):
        machine.on_stall(now)
    assert machine.stall_count == 2


def test_stall_does_not_cancel_an_exit() -> None:
    machine = watching()
    machine.on_exit(A, 1.0)
    machine.on_stall(1.1)
    [incident] = take_reports(machine)
    assert not incident.cancelled


def test_unregistering_cancels_the_incident() -> None:
    machine = watching()
    machine.on_exit(A, 1.0)
    [incident] = take_reports(machine)
    machine.forget("a")
    assert incident.cancelled
    assert machine.state("a", 1.0) == "unwatched"
    machine.on_exit(A, 1.1)
    fail_check(machine, 1.2)
    machine.on_cancelled(incident)
    machine.tick(9.0)
    assert take_reports(machine) == []


def test_queued_incident_does_not_affect_the_next_process() -> None:
    machine = watching()
    machine.on_exit(A, 1.0)
    [incident] = take_reports(machine)
    machine.watch(NEXT, 1.5)
    assert incident.cancelled
    # A report that was already in flight applies to the old process.
    machine.on_reported(incident, 1.6)
    assert machine.state("a", 1.6) == "alive"
    machine.on_exit(A, 2.0)
    assert take_reports(machine) == []


def test_successful_check_cancels_an_unreported_incident() -> None:
    machine = watching()
    for second in (1, 2, 3):
        fail_check(machine, second)
    [incident] = take_reports(machine)
    pass_check(machine, 4)
    assert incident.cancelled
    assert machine.state("a", 4) == "alive"
    # No new incident is submitted until the reporter returns the cancelled one.
    for second in (5, 6, 7):
        fail_check(machine, second)
    assert take_reports(machine) == []
    machine.on_cancelled(incident)
    fail_check(machine, 8)
    assert len(take_reports(machine)) == 1


def test_exit_reopens_a_cancelled_incident_in_flight() -> None:
    for skipped in (True, False):
        machine = watching()
        for second in (1, 2, 3):
            fail_check(machine, second)
        [incident] = take_reports(machine)
        pass_check(machine, 4)
        if skipped:
            # The reporter skipped it, and the process exited before that outcome arrived.
            machine.on_exit(A, 5.0)
            machine.on_cancelled(incident)
            assert take_reports(machine) == [incident]
        else:
            machine.on_exit(A, 5.0)
            assert not incident.cancelled
            machine.on_reported(incident, 5.1)
            assert take_reports(machine) == []


def test_suppressed_report_is_retried_until_the_limit() -> None:
    machine = watching()
    machine.on_exit(A, 0.0)
    [incident] = take_reports(machine)
    now = 0.0
    attempts = 1
    while now < 60:
        machine.on_suppressed(incident, now, retry=True)
        assert machine.state("a", now) == "suppressed"
        now += SUPPRESSED_RETRY_INTERVAL
        machine.tick(now)
        if not take_reports(machine):
            break
        attempts += 1
    assert now == SUPPRESSED_RETRY_LIMIT + SUPPRESSED_RETRY_INTERVAL
    machine.tick(1000.0)
    assert take_reports(machine) == []
    assert machine.state("a", 1000.0) == "suppressed"


def test_permanent_veto_lasts_until_the_process_exits() -> None:
    machine = watching()
    for second in (1, 2, 3):
        fail_check(machine, second)
    [incident] = take_reports(machine)
    machine.on_suppressed(incident, 3.1, retry=False)
    machine.tick(10)
    for second in (11, 12, 13, 14):
        fail_check(machine, second)
    assert take_reports(machine) == []
    machine.on_exit(A, 15)
    assert len(take_reports(machine)) == 1


def test_report_attempts_are_limited() -> None:
    machine = watching()
    machine.on_exit(A, 0.0)
    now = 0.0
    for _ in range(REPORT_ATTEMPTS):
        [incident] = take_reports(machine)
        machine.on_report_failed(incident, now)
        now += REPORT_RETRY_INTERVAL
        machine.tick(now)
    assert take_reports(machine) == []
    assert machine.counts == {}


def test_crash_loop_suppresses_reports_until_it_ends() -> None:
    machine = StateMachine()
    now = 0.0
    for pid in range(CRASH_LOOP_REPORTS):
        key = ProcessKey("a", 200 + pid, 1)
        machine.watch(key, now)
        machine.on_exit(key, now + 1)
        [incident] = take_reports(machine)
        machine.on_reported(incident, now + 1)
        # Crash loops are tracked per instance, across registrations.
        machine.forget("a")
        now += 10
    for pid in range(3):
        key = ProcessKey("a", 300 + pid, 1)
        machine.watch(key, now)
        machine.on_exit(key, now + 1)
        assert take_reports(machine) == []
        assert machine.state("a", now + 1) == "suppressed"
        now += CRASH_LOOP_WINDOW - 10
    assert len(machine.notices) == 1
    last = now - (CRASH_LOOP_WINDOW - 10) + 1
    machine.watch(A, now)
    assert machine.state("a", now) == "suppressed"
    machine.tick(last + CRASH_LOOP_WINDOW)
    assert machine.state("a", last + CRASH_LOOP_WINDOW) == "alive"
    machine.on_exit(A, last + CRASH_LOOP_WINDOW + 1)
    assert len(take_reports(machine)) == 1


def test_infrequent_failures_are_not_a_crash_loop() -> None:
    machine = StateMachine()
    for number in range(10):
        key = ProcessKey("a", 200 + number, 1)
        now = number * (CRASH_LOOP_WINDOW / 2)
        machine.watch(key, now)
        machine.on_exit(key, now)
        reports = take_reports(machine)
        assert [incident.key for incident in reports] == [key]
        machine.on_reported(reports[0], now)


class Interleavings(RuleBasedStateMachine):
    """Two instances and an asynchronous reporter.

    Any event can occur while a report runs and before its outcome is delivered. The model decides independently, from
    each process's history, whether a report is justified.
    """

    def __init__(self) -> None:
        super().__init__()
        self.machine = StateMachine()
        self.now = 1000.0
        self.pid = 1
        self.live: dict[str, ProcessKey] = {}
        self.dead: set[ProcessKey] = set()
        # (duration, timed out) of the failed checks since the last success or stall.
        self.checks: dict[ProcessKey, list[tuple[float, bool]]] = {}
        self.counts_from: dict[ProcessKey, float] = {}
        self.stalled_at = 0.0
        self.queued: list[Incident] = []
        self.committed: list[Incident] = []
        self.outcomes: list[tuple[str, Incident]] = []
        self.known: list[Incident] = []
        self.acknowledged: set[ProcessKey] = set()
        self.reported: list[ProcessKey] = []
        self.reported_at: dict[str, list[float]] = {"a": [], "b": []}

        for name in ("a", "b"):
            self.start(name)

    # Most events go to one instance. The second shows that instances are independent.
    names = st.sampled_from(["a", "a", "a", "b"])
    outcomes = st.sampled_from(["reported", "reported", "suppressed", "suppressed permanently", "failed"])

    def collect(self) -> None:
        for incident in take_reports(self.machine):
            # An incident is never in flight twice.
            assert incident not in self.in_flight()
            if incident not in self.known:
                self.known.append(incident)
                recent = [
                    moment
                    for moment in self.reported_at[incident.key.instance]
                    if self.now - moment <= CRASH_LOOP_WINDOW
                ]
                assert len(recent) < CRASH_LOOP_REPORTS, "reported in a crash loop"
            self.queued.append(incident)

    def in_flight(self) -> list[Incident]:
        return self.queued + self.committed + [incident for _, incident in self.outcomes]

    def has_failed(self, key: ProcessKey) -> bool:
        """Return whether a report is justified by an exit, repeated errors or a hang."""
        checks = self.checks[key]
        errors = sum(not timed_out for _, timed_out in checks)
        hung = any(timed_out and length >= CHECK_TIMEOUT for length, timed_out in checks)
        return key in self.dead or errors >= FAILURE_THRESHOLD or hung

    @rule(name=names)
    def start(self, name: str) -> None:
        self.pid += 1
        key = ProcessKey(name, self.pid, self.pid)
        self.machine.watch(key, self.now)
        self.live[name] = key
        self.checks[key] = []
        self.counts_from[key] = self.now

    @rule(name=names)
    def register_again(self, name: str) -> None:
        if name in self.live:
            assert not self.machine.watch(self.live[name], self.now)

    @rule(name=names)
    def stop(self, name: str) -> None:
        self.machine.forget(name)
        self.live.pop(name, None)

    @rule(name=names)
    def die(self, name: str) -> None:
        if name in self.live:
            self.dead.add(self.live[name])
            self.machine.on_exit(self.live[name], self.now)
            self.collect()

    @rule(name=names, past=st.integers(0, 3))
    def previous_process_exits(self, name: str, past: int) -> None:
        self.machine.on_exit(ProcessKey(name, self.pid - past - 100, 0), self.now)
        self.collect()

    @rule(name=names, bad=st.sampled_from(["", "error", "timeout"]), length=st.sampled_from([0.0, 1.0, 3.0, 5.0]))
    def check(self, name: str, bad: str, length: float) -> None:
        if name not in self.live:
            return
        key = self.live[name]
        began = self.now - length
        self.machine.on_check(key, began, self.now, bad, timed_out=bad == "timeout", check_timeout=CHECK_TIMEOUT)
        if began >= self.counts_from[key] and began > self.stalled_at:
            if bad:
                self.checks[key].append((length, bad == "timeout"))
            else:
                self.checks[key].clear()
        self.collect()

    @rule(name=names, timeouts=st.lists(st.booleans(), min_size=2, max_size=8))
    def consecutive_failures(self, name: str, timeouts: list[bool]) -> None:
        for timed_out in timeouts:
            self.pass_time(1.0)
            if timed_out:
                self.pass_time(5.0)
            self.check(name, "timeout" if timed_out else "error", 5.0 if timed_out else 0.9)

    @rule(name=names, timed_out=st.booleans())
    def fail_for_long(self, name: str, timed_out: bool) -> None:
        self.consecutive_failures(name, [timed_out] * 8)

    @rule(name=names)
    def fail_just_too_short(self, name: str) -> None:
        self.check(name, "", 0.0)
        self.consecutive_failures(name, [False, False])

    @rule(name=names)
    def two_short_timeouts(self, name: str) -> None:
        self.check(name, "", 0.0)
        self.pass_time(2.0)
        self.check(name, "timeout", 1.0)
        self.pass_time(5.0)
        self.check(name, "timeout", 1.0)

    @rule(name=names, meanwhile=st.booleans())
    def recover_and_fail(self, name: str, meanwhile: bool) -> None:
        self.fail_for_long(name, False)
        self.check(name, "", 0.0)
        if meanwhile:
            self.reporter_begins()
        self.die(name)

    @rule(name=names, outcome=outcomes)
    def recover_and_fail_during_report(self, name: str, outcome: str) -> None:
        self.fail_for_long(name, False)
        self.reporter_begins()
        self.check(name, "", 0.0)
        self.reporter_finishes(outcome)
        self.fail_for_long(name, False)
        self.reporter_begins()

    @rule(outcome=outcomes)
    def reporter_drains_queue(self, outcome: str) -> None:
        for _ in range(len(self.queued)):
            self.reporter_begins()
        while self.committed:
            self.reporter_finishes(outcome)
        while self.outcomes:
            self.deliver_outcome()

    @rule(name=names)
    def crash(self, name: str) -> None:
        self.start(name)
        self.die(name)
        self.reporter_drains_queue("reported")

    @rule(seconds=st.sampled_from([0.5, 1.0, 2.0, 5.0, 31.0, 121.0]))
    def pass_time(self, seconds: float) -> None:
        self.now += seconds
        self.machine.tick(self.now)
        self.collect()

    @rule()
    def on_stall(self) -> None:
        self.machine.on_stall(self.now)
        self.stalled_at = self.now
        for checks in self.checks.values():
            checks.clear()

    @rule()
    def reporter_begins(self) -> None:
        if not self.queued or self.committed:
            return
        incident = self.queued.pop(0)
        if incident.cancelled:
            self.outcomes.append(("cancelled", incident))
            return
        # The report cannot be cancelled after this point, so the invariants must hold here.
        assert self.live.get(incident.key.instance) == incident.key, "reported an unregistered or replaced process"
        assert incident.key not in self.reported, "reported twice"
        assert self.has_failed(incident.key), "reported without a reason"
        self.committed.append(incident)

    @rule(outcome=outcomes)
    def reporter_finishes(self, outcome: str) -> None:
        for incident in self.committed:
            if outcome == "reported":
                self.reported.append(incident.key)
            self.outcomes.append((outcome, incident))
        self.committed.clear()

    @rule()
    def deliver_outcome(self) -> None:
        if not self.outcomes:
            return
        outcome, incident = self.outcomes.pop(0)
        if outcome == "reported":
            self.reported_at[incident.key.instance].append(self.now)
            self.acknowledged.add(incident.key)
            self.machine.on_reported(incident, self.now)
        elif outcome == "failed":
            self.machine.on_report_failed(incident, self.now)
        elif outcome == "cancelled":
            self.machine.on_cancelled(incident)
        else:
            self.machine.on_suppressed(incident, self.now, retry=outcome == "suppressed")
        self.collect()

    @invariant()
    def each_process_is_reported_once(self) -> None:
        assert len(set(self.reported)) == len(self.reported)

    @invariant()
    def states_match_the_model(self) -> None:
        for name in ("a", "b"):
            state = self.machine.state(name, self.now)
            key = self.live.get(name)
            assert (state == "unwatched") == (key is None)
            if key is not None and key in self.acknowledged:
                assert state == "failed"
            if key is not None and state in ("alive", "suspect"):
                assert key not in self.dead
            if state == "suspect" and key is not None:
                assert self.checks[key]

    @invariant()
    def no_exit_is_lost(self) -> None:
        """Every exit is reported, in flight, awaiting a retry, or deliberately left to the monitors."""
        for key in self.live.values():
            if key in self.dead and key not in self.reported:
                tracked = self.machine.instances[key.instance]
                in_flight = any(each.key == key and not each.cancelled for each in self.in_flight())
                assert (
                    in_flight
                    or tracked.left_to_monitors
                    or (tracked.incident is not None and tracked.incident.retry_at > 0)
                )


Interleavings.TestCase.settings = settings(max_examples=400, stateful_step_count=60)
TestInterleavings = pytest.mark.slow(Interleavings.TestCase)
