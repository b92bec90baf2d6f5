"""The rules for withdrawing an instance, on three simulated nodes whose checks run independently."""

from __future__ import annotations

from dataclasses import dataclass, field
from itertools import pairwise

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule

from quorate.agents.sentinel.decide.readiness import MAX_RETURN_AFTER, Tracker, outage
from quorate.agents.sentinel.decide.reports import NOT_READY, READY, UNKNOWN, InstanceReport, ReadinessVerdict

# The simulation counts in tenths of a second.
INTERVAL = 10
PAUSE = 2
TIMEOUT = 20
# Long enough for any withdrawal or return.
SETTLED = 100
# A check fails at once for an "error". It waits for a "lock".
CAUSES = st.sampled_from(["error", "lock"])
NODES = st.integers(0, 2)
SPANS = st.integers(1, 5) | st.integers(1, 70)

GOOD = ReadinessVerdict(READY)
BAD = ReadinessVerdict(NOT_READY, "timed out")


@dataclass
class Check:
    started: int
    peers: list[InstanceReport]
    ended: int = 0
    verdict: ReadinessVerdict = GOOD
    # The number of the shared fault that it met, or 0 for its node's own fault.
    cause: int = 0


@dataclass
class Node:
    tracker: Tracker = field(default_factory=Tracker)
    fault: str = ""
    unverified: bool = False
    next_check: int = 0
    running: Check | None = None
    checks: list[Check] = field(default_factory=list)
    # The latest checks, if they all failed.
    failures: list[Check] = field(default_factory=list)


class ThreeNodes(RuleBasedStateMachine):
    """The invariants are asserted after every tenth of a second, from the history of the checks."""

    def __init__(self) -> None:
        super().__init__()
        self.withdrawals = 0
        self.now = 0
        self.nodes = [Node(), Node(), Node()]
        self.shared = ""
        self.shared_faults = 0

    @initialize(phases=st.tuples(*[st.integers(0, INTERVAL)] * 3))
    def begin(self, phases: tuple[int, ...]) -> None:
        for node, phase in zip(self.nodes, phases, strict=True):
            node.next_check = phase
        self.wait(2 * INTERVAL)

    @rule(cause=CAUSES, length=SPANS, afterwards=SPANS)
    def shared_fault(self, cause: str, length: int, afterwards: int) -> None:
        self.shared = cause
        self.shared_faults = self.shared_faults + 1
        self.wait(length)
        self.shared = ""
        self.wait(afterwards)

    @rule(index=NODES, cause=CAUSES | st.just(""), afterwards=SPANS)
    def local_fault(self, index: int, cause: str, afterwards: int) -> None:
        self.nodes[index].fault = cause
        self.wait(afterwards)

    @rule(index=NODES, afterwards=SPANS)
    def lose_or_regain_the_account(self, index: int, afterwards: int) -> None:
        self.nodes[index].unverified ^= True
        self.wait(afterwards)

    @rule(index=NODES)
    def wake(self, index: int) -> None:
        self.nodes[index].next_check = self.now

    @precondition(lambda self: sum(bool(node.fault or node.unverified) for node in self.nodes) <= 1)
    @rule()
    def exactly_the_faulty_instance_is_acted_on(self) -> None:
        self.wait(SETTLED)
        self.wait(0 if self.is_first_fault() else int(10 * MAX_RETURN_AFTER))
        for node in self.nodes:
            fault = "" if node.unverified else node.fault
            assert node.tracker.withdrawn == bool(fault)

    def is_first_fault(self) -> bool:
        """Return whether neither a relapse nor a shared stall can have delayed anything."""
        return not self.shared_faults and self.withdrawals <= 1

    def wait(self, tenths: int) -> None:
        for _ in range(tenths):
            self.now += 1
            for node in self.nodes:
                self.step(node)

    def step(self, node: Node) -> None:
        cause = node.fault or self.shared
        check = node.running
        if check is None:
            if self.now >= node.next_check:
                node.running = Check(self.now, self.reports_for(node))
            return
        if node.unverified:
            check.verdict = ReadinessVerdict(UNKNOWN)
        elif cause == "lock" and self.now < check.started + TIMEOUT:
            return
        elif cause:
            check.verdict = BAD
            check.cause = 0 if node.fault else self.shared_faults
        self.finish(node, check)

    def reports_for(self, node: Node) -> list[InstanceReport]:
        trackers = [peer.tracker for peer in self.nodes if peer is not node]
        return [
            InstanceReport("galera", each.verdict, withdrawn=each.withdrawn, ready_at=each.ready_at)
            for each in trackers
        ]

    def finish(self, node: Node, check: Check) -> None:
        check.ended = self.now
        node.running = None
        node.next_check = max(check.started + INTERVAL, self.now + PAUSE)
        node.checks.append(check)
        node.failures = [*node.failures, check] if check.verdict.state == NOT_READY else []
        was_withdrawn = node.tracker.withdrawn
        node.tracker.record(check.verdict, started=check.started / 10, ended=check.ended / 10, peers=check.peers)

        if node.tracker.withdrawn and not was_withdrawn:
            first = node.failures[0]
            last = node.failures[-1]
            self.withdrawals += 1
            successes = [each for peer in self.nodes for each in peer.checks if each.verdict == GOOD]
            assert any(first.started < each.started and each.ended <= last.started for each in successes)
            causes = {each.cause for each in node.failures}
            assert 0 in causes or len(causes) > 1, "withdrawn for one shared fault"
        if check.verdict.state == UNKNOWN:
            assert not node.tracker.withdrawn


TestThreeNodes = ThreeNodes.TestCase
TestThreeNodes.settings = settings(max_examples=60, stateful_step_count=15)


@pytest.mark.parametrize("cause", ["error", "lock"])
@pytest.mark.parametrize("phases", [(0, 0, 0), (0, 3, 6), (9, 1, 1)])
def test_shared_fault_of_any_length_moves_nothing(cause: str, phases: tuple[int, ...]) -> None:
    for length in range(1, 100):
        cluster = ThreeNodes()
        cluster.begin(phases)
        cluster.shared_fault(cause, length, 2 * INTERVAL)
        assert [node.tracker.withdrawn for node in cluster.nodes] == [False] * 3


def run(tracker: Tracker, verdict: ReadinessVerdict, at: float) -> bool:
    """Record a check next to a peer that has just succeeded, and return whether the instance is withdrawn."""
    peers = [InstanceReport("galera", GOOD, ready_at=at - 0.01)]
    tracker.record(verdict, started=at, ended=at, peers=peers)
    return tracker.withdrawn


def test_withdrawal_needs_a_second_of_failures_and_the_return_five_of_successes() -> None:
    tracker = Tracker()
    assert [run(tracker, BAD, at) for at in (0, 0.5, 1)] == [False, False, True]
    assert all([run(tracker, GOOD, 2), run(tracker, GOOD, 6), run(tracker, BAD, 6.5)])
    assert [run(tracker, GOOD, at) for at in (7, 11.5, 12)] == [True, True, False]


def test_cause_that_follows_the_clients_moves_them_ever_more_rarely() -> None:
    """Regression: a full max_connections moved the active server every few seconds."""
    tracker = Tracker()
    returns = []
    for second in range(300):
        has_clients = not tracker.withdrawn
        if not run(tracker, BAD if has_clients else GOOD, second) and not has_clients:
            returns.append(second)
    assert [later - earlier - 3 for earlier, later in pairwise(returns)] == [10, 20, 40, 80, 80]
    for second in range(300, 500):
        run(tracker, GOOD, second)
    assert [run(tracker, BAD, at) for at in (500, 501)] == [False, True]
    assert [run(tracker, GOOD, at) for at in (502, 507)] == [True, False]


def test_last_member_to_leave_a_shared_stall_gets_time_to_catch_up() -> None:
    """Regression: the server that ran a long DDL statement lost that session when a peer finished first."""
    tracker = Tracker()
    stalled = [InstanceReport("galera", BAD)]
    for second in range(41):
        tracker.record(BAD, started=second, ended=second, peers=stalled)
    assert [run(tracker, BAD, at) for at in (41, 49, 50)] == [False, False, True]


def test_outage_needs_a_service_that_is_ready_nowhere() -> None:
    api = InstanceReport("nova-api", ReadinessVerdict(NOT_READY))
    locked = InstanceReport("galera", ReadinessVerdict(NOT_READY))
    assert outage("nova-api", [api, locked], [InstanceReport("galera")]) == "galera"
    assert outage("nova-api", [api, locked], [InstanceReport("galera", ReadinessVerdict(READY))]) == ""
    assert outage("nova-api", [api], [api]) == "nova-api"
