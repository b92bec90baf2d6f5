"""Check simulated phases against the invariants. Does not run the scheduler."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from quorate.cib.pacemaker.quorum import without_spare_member
from quorate.cib.prove.baseline import unmodelled_attributes
from quorate.cib.prove.dependencies import Dependencies, members
from quorate.cib.prove.disruption import Disruptions
from quorate.cib.prove.instances import configured_id, healthy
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
from quorate.cib.prove.ordering import premature_starts
from quorate.cib.prove.simulator import NOW, Phase
from quorate.cib.query.addresses import front_end_addresses
from quorate.cib.query.cluster import CibView, read_cib
from quorate.cib.query.nvpairs import value
from quorate.cib.query.placement import locations_of, preferences
from quorate.cib.query.resources import PROMOTED_ROLES, base_id
from quorate.cib.query.values import INFINITY, boolean
from quorate.cib.scheduler.result import ExecutedActionKind, SimulatedInstance, Simulation
from quorate.cib.scheduler.runner import parse


@dataclass(frozen=True)
class InvariantViolation:
    """A violation of one invariant.

    Attributes:
        subject: The service, primitive or node concerned.
        node: Where it occurs; empty if it is not specific to a node.
        phase: The index of the phase in which it occurs, or -1 for the baseline.
    """

    invariant: str
    subject: str
    node: str
    message: str
    phase: int


def fencing_problem(cib: CibView) -> str | None:
    """Return why the cluster cannot fence, or None if it can."""
    if not cib.fencing_enabled:
        return "stonith-enabled is false"
    return None if cib.has_fencing_method else "no fencing device is configured"


class InvariantChecker:
    """Checks the invariants of a cluster whose fault-free steady state is *baseline*."""

    def __init__(self, cib: CibView, invariants: Invariants, baseline: Simulation) -> None:
        self._cib = cib
        self._invariants = invariants
        self._baseline = healthy(baseline)
        self._baseline_cib = read_cib(parse(baseline.after), NOW)
        self._dependencies = Dependencies(cib)
        self._addresses = [primitive.id for primitive in front_end_addresses(cib)]
        self._stalls = baseline.stalls
        self._fragile = {resource.top_level_id: message for resource, message in without_spare_member(cib)}
        self._promoted = {item.owner for item in self._baseline if item.role in PROMOTED_ROLES}
        running = {configured_id(cib, item.resource) for item in self._baseline}
        self._members = {name: running.intersection(members(cib, name)) for name in cib.top_level}
        self.counts = self.count_all(self._baseline)
        """The number of instances of each service in the baseline, excluding fencing devices."""

    def count_all(self, active: Iterable[SimulatedInstance]) -> Mapping[str, int]:
        """Count the complete instances of each service: the minimum over its primitives that run in the baseline.

        If a service has promoted instances in the baseline, only those count.
        """
        counts = Counter(
            configured_id(self._cib, item.resource)
            for item in active
            if item.role in PROMOTED_ROLES or item.owner not in self._promoted
        )
        return {
            name: min((counts[member] for member in self._members[name]), default=0)
            for name, service in self._cib.top_level.items()
            if not service.has_fence_device
        }

    def check_baseline(self) -> Iterator[InvariantViolation]:
        """Yield the violations that exist without any fault."""
        for name, stall in {
            self._cib.top_level_id(candidate.resource): candidate for candidate in reversed(self._stalls)
        }.items():
            if self._invariants.progress:
                yield InvariantViolation(PROGRESS, subject=name, node=stall.node, message=str(stall), phase=-1)
        for name, active in self.counts.items():
            minimum = self._minimum(name)
            explicit = name in self._invariants.services or self._invariants.active > 1
            if active < minimum and (active or (explicit and not unmodelled_attributes(self._cib))):
                message = f"{name} has {active} active with every node online; {minimum} required"
                yield InvariantViolation(ACTIVE, subject=name, node="", message=message, phase=-1)

    def check(self, phases: tuple[Phase, ...]) -> list[InvariantViolation]:
        """Return the violations in *phases*, which are consecutive except for the two sides of a network partition."""
        violations: list[InvariantViolation] = []
        for index, phase in enumerate(phases):
            if phase.quorate:
                violations += self._check_active(index, phase, phases[:index])
                violations += self._check_ordered(index, phase)
                violations += self._check_undisturbed(index, phase)
            if index == 0 and len(phase.lost) == 1 and not phase.partition:
                violations += self._check_majority(phase)
            if index == 0:
                violations += self._check_traffic(phase)
            violations += self._check_progress(index, phase)
            if phase.healing:
                violations += self._check_recovery(index, phase)
            violations += self._check_fencing(index, phase, phases)
            violations += self._check_unique(index, phase)
        return [violation for violation in violations if self._invariants.is_enabled(violation.invariant)]

    def _minimum(self, name: str) -> int:
        return self._invariants.min_active(name, self._cib.top_level[name].primitives)

    def _check_active(self, index: int, phase: Phase, earlier: tuple[Phase, ...]) -> Iterator[InvariantViolation]:
        before = self.count_all(healthy(phase.before))
        survivors = self.count_all(item for item in healthy(phase.before) if not phase.affects(item))
        ends = [
            self.count_all(healthy(transition))
            for transition in phase.transitions
            if not transition.aborted or transition is phase.final
        ]
        for name, service in self._cib.top_level.items():
            minimum = self._minimum(name)
            # A single-instance service may be down while it is recovered, so only its final state counts. A clone
            # must keep enough instances throughout.
            replicated = not service.is_singleton and self.counts.get(name, 0) > 1
            if service.has_fence_device or self.counts[name] < minimum or before[name] < minimum:
                continue
            if name in self._cib.remotes and name in phase.lost:
                continue
            remaining = min(survivors[name], *(end[name] for end in ends)) if replicated else ends[-1][name]
            # Several faults in a row can leave no node that may run the service, whatever the configuration.
            if remaining < minimum and (
                not earlier or phase.healing or self._spare_nodes(name, (*earlier, phase)) >= minimum
            ):
                yield InvariantViolation(
                    ACTIVE,
                    subject=name,
                    node="",
                    message=f"{name} has {remaining} active; {minimum} required",
                    phase=index,
                )

    def _check_majority(self, phase: Phase) -> Iterator[InvariantViolation]:
        """Check that the loss of one node leaves a majority of the cluster's votes, and of each service's members."""
        remaining = self.count_all(healthy(phase.final))
        # With a watchdog, a node without quorum resets itself.
        resets = self._cib.watchdog and self._cib.no_quorum_policy != "ignore"
        for name, count in self.counts.items():
            if not 0 < self._minimum(name) <= count:
                continue
            if not phase.quorate and (resets or remaining[name] < self._minimum(name)):
                yield InvariantViolation(
                    ACTIVE,
                    subject=name,
                    node="",
                    message=f"{name} is down, because the remaining node has no quorum",
                    phase=0,
                )
            elif name in self._fragile and any(item.owner == name and phase.affects(item) for item in self._baseline):
                yield InvariantViolation(ACTIVE, subject=name, node="", message=self._fragile[name], phase=0)

    def _check_traffic(self, phase: Phase) -> Iterator[InvariantViolation]:
        for address in self._addresses:
            for node in sorted(phase.lost.intersection(phase.before.where(address))):
                if (address, "start") in phase.waiting_for_fencing:
                    message = f"{address} does not move if {node} is lost together with its fencing device"
                    yield InvariantViolation(TRAFFIC, subject=address, node=node, message=message, phase=0)

    def _check_progress(self, index: int, phase: Phase) -> Iterator[InvariantViolation]:
        known = {(stall.task, stall.resource) for stall in self._stalls}
        for stall in phase.final.stalls:
            if (stall.task, stall.resource) not in known:
                message = str(stall) if phase.quorate else f"without quorum, {stall}"
                yield InvariantViolation(
                    PROGRESS, subject=stall.resource or stall.node, node=stall.node, message=message, phase=index
                )
        for stall in (stall for transition in phase.resumed for stall in transition.stalls):
            if (stall.task, stall.resource) not in known:
                known.add((stall.task, stall.resource))
                message = f"without quorum and after an interrupted transition, {stall}"
                yield InvariantViolation(
                    PROGRESS, subject=stall.resource or stall.node, node=stall.node, message=message, phase=index
                )

    def _spare_nodes(self, service: str, phases: tuple[Phase, ...]) -> int:
        """Count the online nodes that may run *service*, and on which none of its prerequisites has failed."""
        required = self._dependencies.prerequisites(members(self._cib, service))
        failed = {
            phase.before.host(node) for phase in phases for name, node in phase.failed if base_id(name) in required
        }
        nodes = {node.name for node in phases[-1].final.nodes if node.online and not (node.guest or node.standby)}
        return sum(all(self._is_allowed(name, node) for name in required) for node in nodes - failed)

    def _is_allowed(self, resource: str, node: str) -> bool:
        cib = self._baseline_cib
        scores = [preference.score for preference in preferences(cib, resource, node, NOW)]
        if scores:
            return -INFINITY not in scores and sum(scores) >= 0
        exclusive = any(location.discovery == "exclusive" for location in locations_of(cib, resource))
        return not exclusive and boolean(value(cib.properties, "symmetric-cluster")) is not False

    def _check_undisturbed(self, index: int, phase: Phase) -> Iterator[InvariantViolation]:
        for action in Disruptions(self._cib, self._dependencies, phase).needless():
            subject = configured_id(self._cib, action.resource) or action.resource
            yield InvariantViolation(
                UNDISTURBED,
                subject=subject,
                node=action.node,
                message=f"healthy instance disrupted: {action}",
                phase=index,
            )

    def _check_ordered(self, index: int, phase: Phase) -> Iterator[InvariantViolation]:
        starts = (start for transition in phase.transitions for start in premature_starts(self._cib, transition))
        for resource, node, primary in dict.fromkeys(starts):
            message = f"{resource} can start on {node} before {primary} is promoted there"
            yield InvariantViolation(ORDERED, subject=resource, node=node, message=message, phase=index)

    def _check_fencing(self, index: int, phase: Phase, phases: tuple[Phase, ...]) -> Iterator[InvariantViolation]:
        expected = phase.lost | phase.evicted
        if phase.partition:
            # In a network partition, inquorate nodes may be fenced by the other side or by themselves.
            expected = frozenset().union(
                *(part.lost for part in phases if part.partition and part.quorate)
            ) or frozenset(node for node in phase.fenced if node not in phase.lost)
        for node in sorted(phase.fenced - expected):
            yield InvariantViolation(
                FENCING, subject=node, node=node, message=f"{node} is fenced, though it was not lost", phase=index
            )
        if phase.quorate and phase.lost:
            for node in sorted(phase.lost - phase.fenced):
                reason = fencing_problem(self._cib) or "the scheduler does not schedule fencing"
                yield InvariantViolation(
                    FENCING, subject=node, node=node, message=f"{node} is lost and not fenced: {reason}", phase=index
                )
        if phase.quorate and self._cib.fencing_enabled:
            # The scheduler assumes that fencing succeeds, even without a device.
            for node in sorted(phase.lost & phase.fenced):
                if not self._cib.has_fencing_method or node in self._cib.unfenceable_members:
                    reason = fencing_problem(self._cib) or "no device lists it as a target"
                    yield InvariantViolation(
                        FENCING, subject=node, node=node, message=f"{node} cannot be fenced: {reason}", phase=index
                    )

    def _check_unique(self, index: int, phase: Phase) -> Iterator[InvariantViolation]:
        reported = set()
        for transition in phase.transitions:
            for subject, message in self._excess_instances(transition):
                if subject not in reported:
                    reported.add(subject)
                    yield InvariantViolation(UNIQUE, subject=subject, node="", message=message, phase=index)
        unfenced = phase.lost - phase.fenced
        active = {item.resource: item.node for item in phase.before.active if item.node in unfenced}
        for transition in phase.transitions:
            for step in transition.steps:
                starts = step.kind == ExecutedActionKind.RESOURCE and step.task == "start"
                if (
                    starts
                    and step.resource in active
                    and self._is_singleton(step.resource)
                    and step.resource not in reported
                ):
                    reported.add(step.resource)
                    location = active[step.resource]
                    message = f"{step.resource} starts on {step.node} while it may still be active on {location}"
                    yield InvariantViolation(
                        UNIQUE, subject=step.resource, node=step.node, message=message, phase=index
                    )

    def _excess_instances(self, state: Simulation) -> Iterator[tuple[str, str]]:
        working = healthy(state)
        for name, service in self._cib.top_level.items():
            active = [item for resource in service.primitives for item in state.instances(resource) if item in working]
            for resource in service.primitives:
                nodes = sorted(item.node for item in active if item.resource == resource)
                if service.is_singleton and len(nodes) > 1:
                    yield resource, f"{resource} is active on {' and '.join(nodes)}"
                elif service.is_clone:
                    for node in sorted(set(nodes)):
                        if nodes.count(node) > service.per_node:
                            yield resource, f"{resource} is active {nodes.count(node)} times on {node}"
                promoted = sum(item.resource == resource and item.role in PROMOTED_ROLES for item in active)
                if service.promoted_max and promoted > service.promoted_max:
                    yield name, f"{promoted} instances of {name} are promoted; {service.promoted_max} allowed"

    def _check_recovery(self, index: int, phase: Phase) -> Iterator[InvariantViolation]:
        now = healthy(phase.final)
        counts = self.count_all(now)
        for name, service in self._cib.top_level.items():
            if service.has_fence_device:
                continue
            if counts[name] < self.counts[name]:
                missing = sorted(
                    {item.node for item in self._baseline if item.resource in service.primitives}
                    - {item.node for item in now if item.resource in service.primitives}
                )
                anonymous_clone = service.is_clone and not service.unique
                location = f"; missing on {', '.join(missing)}" if anonymous_clone and missing else ""
                node = missing[0] if anonymous_clone and missing else ""
                message = f"{name} has {counts[name]} active after healing; expected {self.counts[name]}{location}"
                yield InvariantViolation(RECOVERY, subject=name, node=node, message=message, phase=index)

    def _is_singleton(self, resource: str) -> bool:
        primitive = self._cib.by_id.get(resource)
        if primitive is None or primitive.is_fence_device:
            return False
        return self._cib.top_level[primitive.top_level_id].is_singleton
