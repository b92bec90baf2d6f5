"""Explain a violation by the constraints, options and allocation scores behind it."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from quorate.cib.prove.cases import Case, Event, FailedStart, MonitorFailure, NodeLoss, Split
from quorate.cib.prove.check import InvariantViolation, fencing_problem
from quorate.cib.prove.dependencies import members
from quorate.cib.prove.invariants import (
    ACTIVE,
    FENCING,
    ORDERED,
    PROGRESS,
    RECOVERY,
    TRAFFIC,
    UNDISTURBED,
    UNIQUE,
    Invariants,
)
from quorate.cib.prove.links import describe_locations, links, shortest_path
from quorate.cib.prove.ordering import promoted_colocations
from quorate.cib.prove.proof import Counterexample
from quorate.cib.prove.simulator import FaultSimulator, Phase, Scheduler, SimulatedCluster
from quorate.cib.query.addresses import requires_fencing
from quorate.cib.query.cluster import CibView
from quorate.cib.query.nvpairs import value
from quorate.cib.query.placement import resource_edges
from quorate.cib.query.resources import base_id
from quorate.cib.query.values import INFINITY, as_score, boolean, format_score
from quorate.cib.scheduler.runner import simulate
from quorate.cib.scheduler.time_limit import TimeLimit
from quorate.lib.errors import Failed

_FINAL_SCORE_FUNCTIONS = ("pcmk__primitive_assign", "native_color", "pcmk__native_allocate")
"""The scheduler function that reports final allocation scores, under its names in different Pacemaker versions."""


class Explainer:
    """Explains the counterexamples of one proof by replaying them."""

    def __init__(
        self, cib: CibView, invariants: Invariants, start: SimulatedCluster, timeout: float, time_limit: TimeLimit
    ) -> None:
        self._cib = cib
        self._invariants = invariants
        self._start = start
        self._timeout = timeout
        self._time_limit = time_limit
        self._simulator = FaultSimulator(cib, invariants, Scheduler(None, timeout, time_limit))
        self._links = links(cib)

    def explain(self, example: Counterexample) -> Counterexample:
        """Return *example* with causes and scores. The scores are omitted if the replay fails."""
        violation = example.violation
        case = example.case
        assert case is not None, "baseline violations have no case to replay"
        causes = tuple(dict.fromkeys(self._causes(violation, case, example)))
        try:
            scores = tuple(self._scores(violation, case))
        except Failed:
            scores = ()
        return replace(example, causes=causes, scores=scores)

    def _causes(self, violation: InvariantViolation, case: Case, example: Counterexample) -> Iterator[str]:
        if violation.invariant == FENCING:
            yield from self._fencing_causes(violation, case, example)
            return
        if violation.invariant == ORDERED:
            yield from self._ordering_causes(violation)
            return
        if violation.invariant == TRAFFIC:
            yield from self._traffic_causes(violation.subject)
            return
        if violation.invariant == PROGRESS:
            return  # The violation's message already names the constraints.
        owner = self.owner(violation.subject)
        lost_one = isinstance(case.events[0], NodeLoss) and len(self._cib.members) == 2
        if violation.invariant == ACTIVE and lost_one and not self._invariants.half_keeps_quorum(2):
            yield "one of two votes is no majority, and two_node needs devices with which the nodes fence each other"
            yield "a quorum device is not visible in the CIB; if the cluster has one, pass --even-split one"
            return
        if violation.invariant == UNIQUE:
            if problem := fencing_problem(self._cib):
                yield f"{problem}, so a lost node is assumed to be down without confirmation"
            if self._cib.no_quorum_policy == "ignore":
                yield "no-quorum-policy is ignore: a partition without quorum keeps running resources"
        for link in shortest_path(self._links, self._affected_services(case, owner), owner):
            yield link.message
        if violation.invariant in (ACTIVE, RECOVERY):
            yield from describe_locations(self._cib, owner)
            yield from self._limits(owner, case)
        if violation.invariant == UNDISTURBED:
            yield from self._disruption_causes(violation, owner, example)

    def _fencing_causes(self, violation: InvariantViolation, case: Case, example: Counterexample) -> Iterator[str]:
        if problem := fencing_problem(self._cib):
            yield f"{problem}: a lost node may still be running resources"
            return
        yield from (
            f"the scheduler plans to {action}" for action in example.actions if action.kind == "fence" and action.reason
        )
        if any(isinstance(event, Split) for event in case.events) and self._cib.no_quorum_policy == "ignore":
            yield "no-quorum-policy is ignore: the partition without quorum fences the others as well"
        for event in case.events:
            if isinstance(event, MonitorFailure | FailedStart):
                primitive = self._cib.by_id.get(base_id(event.instance))
                if primitive is None:
                    continue
                if not any(operation.on_fail for operation in primitive.operations):
                    yield "a failed stop leads to fencing unless on-fail overrides it"

    def _traffic_causes(self, address: str) -> Iterator[str]:
        if requires_fencing(self._cib, address):
            yield f"{address} lacks the meta attribute requires=quorum"
            return
        for edge in resource_edges(self._cib, self._cib.orders):
            if address in (edge.first, edge.then):
                yield f"it may wait through the order {edge.id} from {edge.first} to {edge.then}"

    def _ordering_causes(self, violation: InvariantViolation) -> Iterator[str]:
        for edge in promoted_colocations(self._cib):
            if violation.subject in members(self._cib, edge.first):
                yield (
                    f"colocation {edge.element.get('id')} only chooses the node; "
                    f"it needs an order from {edge.then}:promote to {edge.first}:start"
                )

    def _limits(self, owner: str, case: Case) -> Iterator[str]:
        for name in ("clone-max", "promoted-max", "master-max", "target-role", "is-managed"):
            if setting := self._cib.meta(owner, name):
                yield f"{owner} has {name}={setting.value}"
        if not any(isinstance(event, FailedStart) for event in case.events):
            return
        if boolean(value(self._cib.properties, "start-failure-is-fatal")) is not False:
            yield "start-failure-is-fatal is true: one failed start bans an instance from its node"
        else:
            yield "start-failure-is-fatal is false: a start is retried on the same node until migration-threshold"

    def _disruption_causes(self, violation: InvariantViolation, owner: str, example: Counterexample) -> Iterator[str]:
        for action in example.actions:
            if action.resource == violation.subject and action.node == violation.node and action.reason:
                yield f"the scheduler reports: {action.reason}"
            if action.resource == violation.subject and action.kind in ("move", "migrate"):
                stickiness = self._cib.meta(violation.subject, "resource-stickiness")
                if not (as_score(stickiness.value) if stickiness else self._cib.clone_of(owner)):
                    yield f"{owner} has no resource-stickiness, so Pacemaker moves it to balance the nodes"
                yield from describe_locations(self._cib, owner)

    def _affected_services(self, case: Case, owner: str) -> frozenset[str]:
        """Return the services other than *owner* that the events affect directly."""
        affected: set[str] = set()
        for event in case.events:
            affected |= self._affected_by(event)
        return frozenset(affected - {owner})

    def _affected_by(self, event: Event) -> set[str]:
        match event:
            case MonitorFailure() | FailedStart():
                return {self.owner(base_id(event.instance))}
            case NodeLoss(nodes):
                lost = nodes
            case Split():
                lost = event.other
        return {self.owner(item.resource) for item in self._start.last.active if item.node in lost}

    def owner(self, name: str) -> str:
        """Return the id of the top-level resource that is or contains *name*."""
        return self._cib.top_level_id(name)

    def _scores(self, violation: InvariantViolation, case: Case) -> Iterator[str]:
        if violation.invariant in (FENCING, ORDERED, PROGRESS, TRAFFIC):
            return
        state = self._start
        phases: list[Phase] = []
        for event in case.events:
            new_phases, state = self._simulator.inject(state, event)
            phases += new_phases
        healed, _ = self._simulator.heal(state)
        phase = (*phases, healed)[violation.phase]
        # Take the scores from the final state of the phase, where the cause still applies.
        scored = simulate(phase.final.after, scores=True, timeout=self._timeout, time_limit=self._time_limit)
        owner = self.owner(violation.subject)
        resources = self._cib.top_level[owner].primitives if owner in self._cib.top_level else ()
        best: dict[tuple[str, str], int] = {}
        for score in scored.scores:
            if (
                base_id(score.resource) in resources
                and score.function in _FINAL_SCORE_FUNCTIONS
                and score.node in scored.online
            ):
                key = (base_id(score.resource), score.node)
                best[key] = max(best.get(key, -INFINITY), score.score)
        for (resource, node), highest in sorted(best.items()):
            yield f"{resource} on {node}: {format_score(highest)}"
