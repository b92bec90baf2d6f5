"""The majority's rule on three and five simulated nodes, each of which judges from the reports that have reached it.

n3 and n2 can fall sick, and n3 can lie. The assertions compare each decision with the true state of the cluster.
"""

from __future__ import annotations

import math
from collections import defaultdict
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from random import Random

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule, run_state_machine_as_test

from quorate.agents.sentinel.coordinator import SILENT_AFTER
from quorate.agents.sentinel.decide.evidence import CATCH_UP_TIME, CONTRAST, Harm, needs_investigation
from quorate.agents.sentinel.decide.majority import (
    CUT_OFF_AFTER,
    MAX_STEP,
    RETURN_AFTER,
    SETTLE_TIME,
    STOP_AFTER,
    Judgement,
    agreed,
    is_fully_back,
    judge,
)
from quorate.agents.sentinel.decide.reports import (
    NEVER,
    Finding,
    NodeReport,
    Path,
    Probe,
    Reach,
    Situation,
    Step,
    Target,
)
from quorate.lib.ocf.symptoms import Cause
from tests.support.sentinel_reports import LONG_AGO, QUICK, SERVICE, SLOW, UNREACHABLE, Reports, vote

TICK = min(MAX_STEP, SILENT_AFTER)
MAX_DELAY = 2 * TICK
LAG = 2 * (MAX_DELAY + SILENT_AFTER)
"""How old the facts behind a decision can be. They travel once as a report, and once as a vote."""
STOP_TIME = STOP_AFTER[Harm.ALL_CLIENTS]
SHORT_STALL = 2.0
LIAR = "n3"
SECONDS = st.sampled_from([LAG + STOP_TIME, TICK, STOP_TIME + TICK, SETTLE_TIME])


class Fault(Enum):
    SLOW_DISK = auto()
    HUNG = auto()
    ALARM = auto()
    STARVED = auto()
    BLOCKED_PORT = auto()
    UNSTOPPABLE = auto()


class Condition(Enum):
    BAD_NETWORK = auto()
    LIES = auto()
    MAINTENANCE = auto()
    NO_FENCING = auto()
    SHARED_CAUSE = auto()
    STANDBY = auto()


@dataclass(frozen=True, kw_only=True)
class Datagram:
    sender: str
    sent_at: float
    arrives_at: float
    report: NodeReport


@dataclass(kw_only=True)
class Node:
    judgement: Judgement = field(default_factory=lambda: Judgement(started_at=LONG_AGO))
    since: float = LONG_AGO
    fault: Fault | None = None
    removal: Step | None = None
    in_flight: list[Datagram] = field(default_factory=list)
    received: dict[str, Datagram] = field(default_factory=dict)
    open_decisions: list[Finding] = field(default_factory=list)

    def receive(self, now: float) -> None:
        for datagram in self.in_flight:
            last = self.received.get(datagram.sender)
            if datagram.arrives_at <= now and (last is None or datagram.sent_at > last.sent_at):
                self.received[datagram.sender] = datagram
        self.in_flight = [datagram for datagram in self.in_flight if datagram.arrives_at > now]


class Controllers(RuleBasedStateMachine):
    """A node that is cut off counts as evicted. test_cut_off.py has the time until its return."""

    def __init__(self, size: int, whole_node: Step = Step.CUT_OFF) -> None:
        super().__init__()
        self.whole_node = whole_node
        self.now = 0.0
        self.nodes = {name: Node() for name in Reports(size).nodes}
        self.conditions: set[Condition] = set()
        self.random = Random(0)
        self.sick_at: dict[str, float] = defaultdict(lambda: NEVER)
        self.removed_at: dict[str, float] = {}
        self.free_of_at: dict[Condition, float] = {}
        self.wait(2 * TICK)

    @initialize(
        seed=st.integers(0, 1000),
        conditions=st.sets(st.sampled_from(Condition), max_size=2),
        fault=st.sampled_from(Fault),
    )
    def begin(self, seed: int, conditions: set[Condition], fault: Fault) -> None:
        self.random.seed(seed)
        self.conditions = set(conditions)
        self.wait(LAG)
        self.fall_sick("n3", fault, STOP_TIME)

    @rule(name=st.sampled_from(["n2", "n3"]), fault=st.sampled_from(Fault), seconds=SECONDS)
    def fall_sick(self, name: str, fault: Fault, seconds: float) -> None:
        if not self.nodes[name].removal:
            self.nodes[name].fault = fault
        self.wait(seconds)

    @rule(condition=st.sampled_from(Condition), seconds=SECONDS)
    def toggle(self, condition: Condition, seconds: float) -> None:
        self.conditions ^= {condition}
        self.wait(seconds)

    @rule(name=st.sampled_from(["n1", "n2", "n3"]), seconds=SECONDS)
    def restart_sentinel(self, name: str, seconds: float) -> None:
        node = self.nodes[name]
        node.judgement = Judgement(started_at=self.now)
        node.since = self.now
        node.in_flight.clear()
        node.received.clear()
        self.wait(seconds)

    @rule(name=st.sampled_from(["n3", "n2"]))
    def repair(self, name: str) -> None:
        node = self.nodes[name]
        node.fault = None
        if node.removal:
            # A start takes longer than the votes for the removal stay in the reports.
            self.wait(LAG)
            if node.removal == self.whole_node:
                self.restart_sentinel(name, 0)
            node.since = self.now
            node.removal = None

    @rule()
    def stall_briefly(self) -> None:
        """n1 never counts as sick, so its removal would fail an assertion."""
        self.nodes["n1"].fault = Fault.HUNG
        self.wait(SHORT_STALL)
        self.nodes["n1"].fault = None
        self.wait(RETURN_AFTER)

    @rule(fault=st.sampled_from(Fault), lies=st.booleans())
    def lasting_fault_is_removed_from_a_calm_cluster(self, fault: Fault, lies: bool) -> None:
        self.conditions.clear()
        # A vote that is still on its way can remove a node during the first round.
        for _ in range(2):
            self.repair("n2")
            self.repair("n3")
            self.wait(LAG)
        self.now += max(CATCH_UP_TIME, SETTLE_TIME)
        self.wait(3 * TICK)
        for node in self.nodes.values():
            assert not node.judgement.findings
            assert not node.open_decisions
        if lies:
            self.conditions.add(Condition.LIES)
        limit = SILENT_AFTER + STOP_TIME + 4 * TICK + (CUT_OFF_AFTER if fault == Fault.UNSTOPPABLE else 0)
        self.fall_sick("n3", fault, limit)
        needs_eviction = fault in (Fault.HUNG, Fault.STARVED, Fault.UNSTOPPABLE)
        assert self.nodes["n3"].removal == (self.whole_node if needs_eviction else Step.STOP)

    def wait(self, seconds: float) -> None:
        truth = self.observations()
        for _ in range(math.ceil(seconds / TICK)):
            self.now += TICK
            self.free_of_at |= dict.fromkeys(set(Condition) - self.conditions, self.now)
            for name in ("n2", "n3"):
                if self.nodes[name].fault:
                    self.sick_at[name] = self.now
                if self.nodes[name].removal:
                    self.removed_at[name] = self.now
            for name, node in self.nodes.items():
                if node.fault != Fault.HUNG and node.removal != self.whole_node:
                    for decision in self.run_sentinel(name, truth.current[name]):
                        self.carry_out(name, decision)
                        truth = self.observations()

    def observations(self) -> Reports:
        reports = Reports(len(self.nodes), can_be_cut_off=self.whole_node == Step.CUT_OFF)
        if Condition.SHARED_CAUSE in self.conditions or any(node.fault for node in self.nodes.values()):
            reports.hold_up()
        for name, node in self.nodes.items():
            reports.change_member(name, since=node.since)
            if Condition.SHARED_CAUSE in self.conditions:
                reports.set_symptom(name, Cause.DISK, self.random.uniform(1, 0.9 * CONTRAST))
            if Condition.MAINTENANCE in self.conditions:
                reports.change(name, restriction="maintenance")
            if node.fault and Condition.SHARED_CAUSE not in self.conditions:
                show_fault(reports, name, node.fault)
            if node.removal or (name == "n1" and Condition.STANDBY in self.conditions):
                reports.change(name, instances={})
                reports.probe(Target(name, SERVICE), Probe(Reach.REFUSED))
        return reports

    def run_sentinel(self, name: str, own: NodeReport) -> list[Finding]:
        """Do what Coordinator.tick does, and return the decisions that this sentinel would carry out."""
        node = self.nodes[name]
        node.receive(self.now)
        known = {peer: each for peer, each in node.received.items() if self.nodes[peer].removal != self.whole_node}
        heard = {peer: each.report for peer, each in known.items() if self.now - each.arrives_at <= SILENT_AFTER}
        votes = node.judgement.votes if self.now - node.judgement.at <= SILENT_AFTER else ()
        own = replace(own, hears=frozenset(heard), votes=votes)
        situation = Situation(
            now=self.now,
            node=name,
            nodes=tuple(self.nodes),
            reports={name: own, **heard},
            silent={peer: each.report for peer, each in known.items() if peer not in heard},
            can_fence=Condition.NO_FENCING not in self.conditions,
        )
        if not needs_investigation(situation) and not node.judgement.cases:
            own = replace(own, probes={})
        node.judgement = judge(situation, node.judgement, node.open_decisions)
        for finding in node.judgement.findings:
            assert finding.node not in ("n4", "n5"), "A node that never even stalled is withdrawn"
        node.open_decisions = [
            each for each in node.open_decisions if not is_fully_back(situation, node.judgement, each.node)
        ]
        own = replace(own, votes=node.judgement.votes)
        self.send(name, self.falsified(own) if name == LIAR and Condition.LIES in self.conditions else own)
        return agreed(replace(situation, reports={name: own, **heard}))

    def falsified(self, report: NodeReport) -> NodeReport:
        """Return *report* with arbitrary claims about the other nodes, and votes against all of them."""
        others = [name for name in self.nodes if name != LIAR]
        targets = [Target(name, SERVICE, path) for name in others for path in (Path.CLIENT, Path.CLUSTER)]
        return replace(
            report,
            probes={target: self.random.choice([QUICK, SLOW, UNREACHABLE]) for target in targets},
            hears=frozenset(name for name in others if self.random.random() < 0.8),
            votes=tuple(vote(name, self.random.choice([Step.STOP, Step.CUT_OFF, Step.EVICT])) for name in others * 2),
        )

    def send(self, sender: str, report: NodeReport) -> None:
        for name, node in self.nodes.items():
            delay = (
                self.random.choice([0, 0, 0, 0, TICK, MAX_DELAY, None])
                if Condition.BAD_NETWORK in self.conditions
                else 0
            )
            if name != sender and delay is not None:
                node.in_flight.append(
                    Datagram(sender=sender, sent_at=self.now, arrives_at=self.now + delay, report=report)
                )

    def carry_out(self, name: str, decision: Finding) -> None:
        self.check_decision(decision)
        self.nodes[name].open_decisions.append(decision)
        target = self.nodes[decision.node]
        if decision.step == Step.STOP:
            takes_effect = name == decision.node and target.fault != Fault.UNSTOPPABLE and not target.removal
        else:
            takes_effect = name != decision.node
        if takes_effect:
            target.removal = decision.step
            target.fault = None
            self.removed_at[decision.node] = self.now

    def check_decision(self, decision: Finding) -> None:
        assert 2 * len(set(decision.witnesses) - {decision.node}) > len(self.nodes), "A minority decides"
        assert self.now - self.sick_at[decision.node] <= LAG, "A healthy node is removed"
        for name, at in self.removed_at.items():
            assert name == decision.node or self.now - at >= SETTLE_TIME, f"{name} is not fully back"
        forbidding = [Condition.MAINTENANCE, Condition.STANDBY, Condition.SHARED_CAUSE]
        if decision.step == Step.EVICT:
            forbidding.append(Condition.NO_FENCING)
        for condition in forbidding:
            assert self.now - self.free_of_at[condition] <= LAG, f"A node is removed despite {condition.name}"


def show_fault(reports: Reports, name: str, fault: Fault) -> None:
    if fault == Fault.HUNG:
        reports.probe(Target(name, SERVICE), SLOW)
    elif fault == Fault.BLOCKED_PORT:
        reports.probe(Target(name, SERVICE, Path.CLUSTER), UNREACHABLE)
    elif fault == Fault.STARVED:
        reports.set_symptom(name, Cause.CPU)
        reports.change(name, starvation=CONTRAST)
    else:
        reports.set_symptom(name, Cause.MEMORY_ALARM if fault == Fault.ALARM else Cause.DISK)


@pytest.mark.parametrize(
    ("size", "whole_node", "examples"), [(3, Step.CUT_OFF, 18), (3, Step.EVICT, 8), (5, Step.CUT_OFF, 6)]
)
def test_invariants_hold_and_lasting_faults_are_removed(size: int, whole_node: Step, examples: int) -> None:
    run_state_machine_as_test(
        lambda: Controllers(size, whole_node), settings=settings(max_examples=examples, stateful_step_count=6)
    )


@pytest.mark.parametrize("fault", Fault)
def test_each_fault_is_removed_although_its_node_accuses_the_others(fault: Fault) -> None:
    Controllers(3).lasting_fault_is_removed_from_a_calm_cluster(fault, lies=True)


@pytest.mark.parametrize("condition", [Condition.MAINTENANCE, Condition.NO_FENCING, Condition.STANDBY])
@pytest.mark.parametrize("size", [3, 5])
def test_hung_node_is_evicted_only_when_the_obstacle_is_gone(size: int, condition: Condition) -> None:
    cluster = Controllers(size, Step.EVICT)
    cluster.fall_sick("n3", Fault.HUNG, TICK)
    cluster.toggle(condition, LAG + STOP_TIME)
    assert not cluster.nodes["n3"].removal
    cluster.toggle(condition, LAG + STOP_TIME)
    assert cluster.nodes["n3"].removal == Step.EVICT
