"""Enumerate the fault cases, simulate them in parallel and collect the verdicts."""

from __future__ import annotations

import fnmatch
import os
import random
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, replace
from itertools import takewhile

from lxml import etree

from quorate.cib.formats.secret import Redactor
from quorate.cib.formats.threads import xml_thread_pool
from quorate.cib.pacemaker.quorum import lacks_third_vote
from quorate.cib.prove import cases, symmetry
from quorate.cib.prove.baseline import coverage_gaps, find_baseline, is_disabled, unmodelled_attributes
from quorate.cib.prove.cases import Case, Event, NodeLoss
from quorate.cib.prove.check import InvariantChecker
from quorate.cib.prove.counterexamples import counterexamples
from quorate.cib.prove.explain import Explainer
from quorate.cib.prove.instances import healthy
from quorate.cib.prove.invariants import Invariants
from quorate.cib.prove.proof import (
    INVALID,
    NO_QUORUM,
    UNKNOWN,
    VALID,
    CaseResult,
    PhaseSummary,
    Placement,
    Proof,
)
from quorate.cib.prove.simulator import NOW, FaultSimulator, Phase, Scheduler, SimulatedCluster
from quorate.cib.query.cluster import read_cib
from quorate.cib.query.resources import PROMOTED_ROLES
from quorate.cib.scheduler.agent_attributes import agent_attributes
from quorate.cib.scheduler.result import PlannedAction, SimulatedInstance
from quorate.cib.scheduler.time_limit import UNLIMITED, TimeLimit, TimeLimitReached
from quorate.lib.errors import Failed, Inconclusive, Problem

SEQUENCE_LENGTH = 3
"""The number of events in a random sequence."""

Progress = Callable[[int, int], None]


@dataclass(frozen=True)
class ProofOptions:
    """The scope and limits of a proof.

    Attributes:
        depth: The maximum number of nodes lost at once, 1 or 2.
        samples: The number of random event sequences, generated from *seed*.
        jobs: Parallel simulations; 0 means one per CPU.
        limit: The number of simulations after which no more are started.
        time_limit: When to end all simulations, including those that are running.
        timeout: Seconds allowed for one crm_simulate run.
        only: A glob pattern that selects cases by name, such as ``loss of *``.
        symmetry: Simulate only one node of each class of interchangeable nodes.
    """

    depth: int = 2
    samples: int = 10
    seed: int = 1
    jobs: int = 0
    limit: int | None = None
    time_limit: TimeLimit = UNLIMITED
    timeout: float = 60.0
    only: str = "*"
    symmetry: bool = True


DEFAULT_INVARIANTS = Invariants()
DEFAULT_OPTIONS = ProofOptions()


def prove(
    root: etree._Element,
    invariants: Invariants,
    options: ProofOptions = DEFAULT_OPTIONS,
    *,
    name: str = "the CIB",
    progress: Progress = lambda finished, total: None,
) -> Proof:
    """Check the ``<cib>`` *root* against *invariants*, starting from :func:`.baseline.find_baseline`.

    *progress* is called with (finished, total) after each case. Secrets in the result are redacted.

    Raises:
        Problem: The CIB has no nodes, lacks a resource named in *invariants*, or is rejected by the scheduler; or
            ``options.only`` matches no case.
        Inconclusive: The cluster does not settle even without faults, or not within the time limit.
        Unavailable: crm_simulate is not installed.
    """
    return Redactor([root]).redact(_Prover(root, invariants, options, name=name, progress=progress).prove())


def predict_event(
    root: etree._Element, events: Sequence[Event], invariants: Invariants = DEFAULT_INVARIANTS
) -> CaseResult:
    """Simulate one sequence of *events*, so that the predicted placement can be compared with a real cluster."""
    prover = _Prover(root, invariants, ProofOptions(samples=0), name="the CIB", progress=lambda finished, total: None)
    return prover.run(Case(tuple(events)), 1)


class _Prover:
    def __init__(
        self, root: etree._Element, invariants: Invariants, options: ProofOptions, name: str, progress: Progress
    ) -> None:
        self._cib = read_cib(root, NOW)
        if not self._cib.members:
            raise Problem(f"{name}: the CIB has no cluster nodes; add them to its nodes section")
        for service in invariants.services:
            if service not in self._cib.top_level and service not in self._cib.by_id:
                raise Problem(f"{name}: invariants: the CIB has no resource {service!r}")
        if invariants.even_split is None and lacks_third_vote(self._cib):
            invariants = replace(invariants, even_split="stop")
        self._invariants = invariants
        self._options = options
        self._name = name
        self._progress = progress
        try:
            baseline = find_baseline(self._cib, options.timeout, options.time_limit)
        except TimeLimitReached as reached:
            raise Inconclusive(
                f"{name}: not proven: {reached} before the cluster was simulated without faults; raise --time-limit"
            ) from None
        except Failed as failure:
            raise Problem(f"{name}: {failure}") from None
        self._baseline = baseline.state
        self._recorded = baseline.recorded
        self._gaps = tuple(coverage_gaps(self._cib, invariants, self._baseline))
        self._scheduler = Scheduler(options.limit, options.timeout, options.time_limit)
        self._simulator = FaultSimulator(self._cib, invariants, self._scheduler)
        self._checker = InvariantChecker(self._cib, invariants, self._baseline)
        self._start = SimulatedCluster(self._baseline, self._baseline.after)

    def prove(self) -> Proof:
        if not self._baseline.settled:
            actions = "; ".join(str(action) for action in self._baseline.actions[:3])
            raise Inconclusive(
                f"{self._name}: cannot be checked: the cluster does not settle even without faults: {actions}"
            )
        classes = symmetry.no_classes(self._cib)
        if self._options.symmetry and not self._selects_nodes():
            classes = symmetry.classes(self._cib, self._baseline)
        selected, skipped = self._cases(classes)
        results = self._run_all(selected)
        return Proof(
            name=self._name,
            invariants=self._invariants,
            nodes=self._cib.members,
            classes=classes,
            services=dict(self._checker.counts),
            baseline=_placement(healthy(self._baseline)),
            results=tuple(results),
            counterexamples=counterexamples(
                results,
                self._checker.check_baseline(),
                lambda case: self.run(case, 1),
                Explainer(self._cib, self._invariants, self._start, self._options.timeout, self._options.time_limit),
            ),
            assumptions=self._assumptions(),
            not_checked=tuple(skipped),
            unknown=(*self._gaps, *_unknown_reasons(results)),
            disabled=tuple(service.id for service in self._cib.services if is_disabled(self._cib, service.id)),
            simulations=self._scheduler.simulations,
        )

    def _cases(self, classes: symmetry.Classes) -> tuple[list[tuple[Case, int]], list[str]]:
        """Return the single-event cases with their weights, and messages about the faults that are skipped."""
        skipped = list(cases.skipped_faults(self._cib, self._baseline))
        weights = {node: 0 if node != members[0] else len(members) for members in classes for node in members}
        events: list[tuple[Event, int]] = [*symmetry.losses(classes, 1)]
        events += [(event, 1) for event in cases.remote_losses(self._cib, self._baseline)]
        events += [
            (event, weights.get(event.node, 1))
            for event in cases.failures(self._cib, self._baseline)
            if weights.get(event.node, 1)
        ]
        split, total_splits = symmetry.splits(classes, self._cib.members, self._invariants, self._options.seed)
        events += split
        if total_splits > sum(weight for _, weight in split):
            seed = self._options.seed
            skipped.append(f"splits: only {len(split)} of {total_splits} are checked, sampled with seed {seed}")
        if self._options.depth > 1:
            events += symmetry.losses(classes, 2)
        weighted = [(Case((event,)), weight) for event, weight in events]
        selected = [(case, weight) for case, weight in weighted if self._is_selected(case)]
        if not selected and self._options.only != "*":
            examples = {case.kind: f"'{case}'" for case, _ in reversed(weighted)}
            raise Problem(
                f"{self._name}: --only '{self._options.only}' matches no case; "
                f"cases have names such as {', '.join(reversed(examples.values())) or 'loss of NODE'}"
            )
        return selected, skipped

    def _selects_nodes(self) -> bool:
        """Return whether ``only`` distinguishes between nodes, which rules out the reduction by symmetry."""
        only = self._options.only
        if not only.endswith("*"):
            return True
        patterns = [word for word in only.split() if word != "*"]
        return any(0 < len(fnmatch.filter(self._cib.members, word)) < len(self._cib.members) for word in patterns)

    def _is_selected(self, case: Case) -> bool:
        return fnmatch.fnmatchcase(str(case), self._options.only)

    def _run_all(self, selected: list[tuple[Case, int]]) -> list[CaseResult]:
        samples = self._options.samples if self._options.only == "*" else 0
        total = len(selected) + samples
        results: list[CaseResult] = []
        with xml_thread_pool(self._options.jobs or os.cpu_count() or 1) as pool:
            jobs: list[Future[CaseResult | None]] = [pool.submit(self.run, case, weight) for case, weight in selected]
            jobs += [pool.submit(self._sample, number) for number in range(samples)]
            try:
                for number, job in enumerate(jobs, start=1):
                    result = job.result()
                    if result is not None:
                        results.append(result)
                    self._progress(number, total)
            except BaseException:
                pool.shutdown(wait=False, cancel_futures=True)
                raise
        # Random sequences may be duplicates.
        return list({result.case: result for result in results}.values())

    def run(self, case: Case, weight: int) -> CaseResult:
        """Inject the events of *case*, heal them and check the invariants."""
        phases: list[Phase] = []
        state = self._start
        try:
            for event in case.events:
                self._options.time_limit.remaining()  # Preparing an event can be slow, and its result can be cached.
                new_phases, state = self._simulator.inject(state, event)
                phases += new_phases
            healed, _ = self._simulator.heal(state)
        except Failed as failure:
            return CaseResult(case, weight, UNKNOWN, str(failure))
        return self._result(case, weight, (*phases, healed))

    def _sample(self, number: int) -> CaseResult | None:
        rng = random.Random(f"{self._options.seed}-{number}")
        events: list[Event] = []
        state = self._start
        for _ in range(SEQUENCE_LENGTH):
            candidates = self._possible_events(state)
            if not candidates:
                break
            events.append(rng.choice(rng.choice(candidates)))
            if len(events) < SEQUENCE_LENGTH:
                try:
                    _, state = self._simulator.inject(state, events[-1])
                except Failed as failure:
                    return CaseResult(Case(tuple(events)), 1, UNKNOWN, str(failure))
        if not events:
            return None
        return self.run(Case(tuple(events)), 1)

    def _possible_events(self, state: SimulatedCluster) -> list[list[Event]]:
        up = [node for node in self._cib.members if node in state.last.online and node not in state.lost]
        lost: list[Event] = [NodeLoss((node,)) for node in up] if len(up) > 1 else []
        failed: list[Event] = [event for event in cases.failures(self._cib, state.last) if event.node in up]
        return [events for events in (lost, failed) if events]

    def _result(self, case: Case, weight: int, phases: tuple[Phase, ...]) -> CaseResult:
        judged = tuple(takewhile(lambda phase: phase.settled or phase.may_retry_forever, phases))
        violations = tuple(self._checker.check(judged))
        if len(judged) < len(phases) and not violations:
            unsettled = phases[len(judged)]
            actions = "; ".join(str(action) for action in unsettled.final.actions[:3])
            reason = f"{unsettled.label}: the cluster does not settle: {actions}"
            return CaseResult(case, weight, UNKNOWN, reason)
        last = [phase for phase in phases[:-1] if phase.partition] or [phases[-2]]
        fenced = frozenset().union(*(phase.fenced for phase in phases[:-1]))
        remaining = frozenset().union(
            *(healthy(phase.final, phase.partition - fenced if phase.partition else None) for phase in last)
        )
        if violations:
            verdict = INVALID
        elif self._gaps:
            verdict = UNKNOWN
        elif any(phase.quorate for phase in last):
            verdict = VALID
        else:
            verdict = NO_QUORUM
        return CaseResult(
            case=case,
            weight=weight,
            verdict=verdict,
            reason="" if violations else "; ".join(self._gaps),
            violations=violations,
            phases=tuple(
                PhaseSummary(phase.label, phase.quorate, _actions(phase), tuple(sorted(phase.fenced)))
                for phase in phases
            ),
            active=_placement(remaining),
            promoted=_placement(item for item in remaining if item.role in PROMOTED_ROLES),
            counts=dict(self._checker.count_all(remaining)),
            fenced=tuple(sorted(fenced)),
            recovered=_placement(healthy(phases[-1].final)),
            waiting_for_fencing=tuple(
                sorted({name for name, _ in phases[0].waiting_for_fencing if name in self._cib.by_id})
            ),
        )

    def _assumptions(self) -> tuple[str, ...]:
        assumptions = ["all actions and fencing succeed unless a failure is injected; durations are not modelled"]
        assumptions.append(
            "faults occur in the state that the status section records"
            if self._recorded
            else "faults occur after all nodes have started together"
        )
        assumptions += [
            f"{attribute.name} is {attribute.active} where {attribute.resource} runs"
            for attribute in agent_attributes(self._cib)
        ]
        assumptions += [f"the node attribute {name} is never set" for name in sorted(unmodelled_attributes(self._cib))]
        promotable = [
            container.id for container in self._cib.containers if container.promotable and container.parent is None
        ]
        if promotable:
            named = ", ".join(promotable)
            assumptions.append(f"every running instance of {named} has a promotion score")
        nodes = len(self._cib.members)
        if nodes % 2 == 0:
            keeps_quorum = self._invariants.half_keeps_quorum(nodes)
            assumptions.append(
                "in an even split, one half keeps quorum (--even-split one)"
                if keeps_quorum
                else "in an even split, neither half has quorum (--even-split stop)"
            )
        return tuple(assumptions)


def _unknown_reasons(results: Iterable[CaseResult]) -> Iterator[str]:
    """Yield one line for each reason why cases could not be simulated.

    A limit can leave thousands of cases unsimulated.
    """
    by_reason: dict[str, list[Case]] = {}
    for result in results:
        if not result.phases:
            by_reason.setdefault(result.reason, []).append(result.case)
    for reason, (first, *others) in by_reason.items():
        yield f"{first} and {len(others)} more: {reason}" if others else f"{first}: {reason}"


def _placement(active: Iterable[SimulatedInstance]) -> Placement:
    """Return the sorted nodes on which each primitive is active."""
    hosts: dict[str, set[str]] = {}
    for item in active:
        hosts.setdefault(item.resource, set()).add(item.node)
    return {resource: tuple(sorted(nodes)) for resource, nodes in sorted(hosts.items())}


def _actions(phase: Phase) -> tuple[PlannedAction, ...]:
    actions = [action for transition in phase.transitions for action in transition.actions]
    # Every transition repeats the actions that are still blocked.
    first_index = {action: index for index, action in reversed(list(enumerate(actions)))}
    return tuple(action for index, action in enumerate(actions) if not action.blocked or first_index[action] == index)
