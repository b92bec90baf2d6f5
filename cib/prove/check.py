"""Check simulated phases against the invariants. Does not run the scheduler."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from quorate.cib.prove.invariants import ACTIVE, FENCING, RECOVERY, UNDISTURBED, UNIQUE, Invariants
from quorate.cib.prove.links import followers
from quorate.cib.prove.simulator import Phase
from quorate.cib.query.cluster import CibView
from quorate.cib.query.resources import PROMOTED_ROLES, TopLevelResource, base_id
from quorate.cib.scheduler.result import ActiveInstance, Simulation

_DISRUPTIVE_ACTIONS = ("stop", "restart", "recover", "move", "migrate", "demote")
_RUNNING_ROLES = ("Started", "Promoted", "Unpromoted", "Master", "Slave")


@dataclass(frozen=True)
class Violation:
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


def healthy(state: Simulation, nodes: Iterable[str] | None = None) -> frozenset[ActiveInstance]:
    """Return the instances that are running without failure on online nodes, optionally restricted to *nodes*."""
    online = state.online if nodes is None else state.online & frozenset(nodes)
    return frozenset(
        active
        for active in state.active
        if not active.failed and not active.orphaned and active.role in _RUNNING_ROLES and active.node in online
    )


def count(service: TopLevelResource, active: Iterable[ActiveInstance], promoted: bool) -> int:
    """Count the complete instances of *service* (the minimum over its primitives), or only the *promoted* ones."""
    found = [item for item in active if not promoted or item.role in PROMOTED_ROLES]
    return min((sum(item.resource == name for item in found) for name in service.primitives), default=0)


class InvariantChecker:
    """Checks the invariants of a cluster whose fault-free steady state is *baseline*."""

    def __init__(self, cib: CibView, invariants: Invariants, baseline: Simulation) -> None:
        self._cib = cib
        self._invariants = invariants
        self._baseline = healthy(baseline)
        self._followers = followers(cib)
        self._promoted = {
            name: any(item.role in PROMOTED_ROLES for item in self._baseline if item.resource in service.primitives)
            for name, service in cib.top_level.items()
        }
        self.counts = self.count_all(self._baseline)
        """The number of instances of each service in the baseline, excluding fencing devices."""

    def count_all(self, active: Iterable[ActiveInstance]) -> Mapping[str, int]:
        """Count instances per service. If a service has promoted instances in the baseline, only those count."""
        found = tuple(active)
        return {
            name: count(service, found, self._promoted[name])
            for name, service in self._cib.top_level.items()
            if not service.has_fence_device
        }

    def check_baseline(self) -> Iterator[Violation]:
        """Yield the violations that exist without any fault."""
        for name, active in self.counts.items():
            minimum = self._minimum(name)
            explicit = name in self._invariants.services or self._invariants.active > 1
            if active < minimum and (active or explicit):
                message = f"{name} has {active} active with every node online; {minimum} required"
                yield Violation(ACTIVE, name, "", message, -1)

    def check(self, phases: tuple[Phase, ...]) -> list[Violation]:
        """Return the violations in *phases*, which are consecutive except for the two sides of a network partition."""
        found: list[Violation] = []
        for index, phase in enumerate(phases):
            if phase.quorate:
                found += self._check_active(index, phase)
                found += self._check_undisturbed(index, phase)
            if phase.healing:
                found += self._check_recovery(index, phase)
            found += self._check_fencing(index, phase, phases)
            found += self._check_unique(index, phase)
        return [violation for violation in found if self._invariants.is_enabled(violation.invariant)]

    def _minimum(self, name: str) -> int:
        return self._invariants.min_active(name, self._cib.top_level[name].primitives)

    def _check_active(self, index: int, phase: Phase) -> Iterator[Violation]:
        before = self.count_all(healthy(phase.before))
        survivors = self.count_all(item for item in healthy(phase.before) if not self._is_affected(item, phase))
        ends = [self.count_all(healthy(transition)) for transition in phase.transitions]
        for name, service in self._cib.top_level.items():
            minimum = self._minimum(name)
            # A single-instance service may be down while it is recovered, so only its final state counts. A clone
            # must keep enough instances throughout.
            replicated = service.is_clone and self.counts.get(name, 0) > 1
            if service.has_fence_device or self.counts[name] < minimum or before[name] < minimum:
                continue
            remaining = min(survivors[name], *(end[name] for end in ends)) if replicated else ends[-1][name]
            if remaining < minimum:
                yield Violation(ACTIVE, name, "", f"{name} has {remaining} active; {minimum} required", index)

    def _check_undisturbed(self, index: int, phase: Phase) -> Iterator[Violation]:
        unaffected = {
            (item.resource, item.node) for item in healthy(phase.before) if not self._is_affected(item, phase)
        }
        reported = set()
        for transition in phase.transitions:
            for action in transition.actions:
                instance = (action.resource, action.node)
                if (
                    action.kind not in _DISRUPTIVE_ACTIONS
                    or action.blocked
                    or instance not in unaffected
                    or instance in reported
                ):
                    continue
                resource = self._cib.by_id.get(action.resource)
                if (
                    resource is None
                    or resource.is_fence_device
                    or self._group_member_failed(action.resource, action.node, phase)
                ):
                    continue
                if action.kind in ("move", "migrate") and self._follows_failed_primary(
                    resource.top_level_id, action.node, phase
                ):
                    continue
                reported.add(instance)
                yield Violation(
                    UNDISTURBED, action.resource, action.node, f"healthy instance disrupted: {action}", index
                )

    def _check_fencing(self, index: int, phase: Phase, phases: tuple[Phase, ...]) -> Iterator[Violation]:
        expected = phase.lost
        if phase.partition:
            # In a network partition, inquorate nodes may be fenced by the other side or by themselves.
            expected = frozenset().union(
                *(part.lost for part in phases if part.partition and part.quorate)
            ) or frozenset(node for node in phase.fenced if node not in phase.lost)
        for node in sorted(phase.fenced - expected):
            yield Violation(FENCING, node, node, f"{node} is fenced, though it was not lost", index)
        if phase.quorate and phase.lost:
            for node in sorted(phase.lost - phase.fenced):
                reason = fencing_problem(self._cib) or "the scheduler does not schedule fencing"
                yield Violation(FENCING, node, node, f"{node} is lost and not fenced: {reason}", index)
        if phase.quorate and self._cib.fencing_enabled and not self._cib.has_fencing_method:
            for node in sorted(phase.lost & phase.fenced):
                yield Violation(FENCING, node, node, f"{node} cannot be fenced: no fencing device is configured", index)

    def _check_unique(self, index: int, phase: Phase) -> Iterator[Violation]:
        reported = set()
        for transition in phase.transitions:
            for subject, message in self._excess_instances(transition):
                if subject not in reported:
                    reported.add(subject)
                    yield Violation(UNIQUE, subject, "", message, index)
        unfenced = phase.lost - phase.fenced
        active = {item.resource: item.node for item in phase.before.active if item.node in unfenced}
        for transition in phase.transitions:
            for step in transition.steps:
                starts = step.kind == "resource" and step.task == "start"
                if (
                    starts
                    and step.resource in active
                    and self._is_singleton(step.resource)
                    and step.resource not in reported
                ):
                    reported.add(step.resource)
                    location = active[step.resource]
                    message = f"{step.resource} starts on {step.node} while it may still be active on {location}"
                    yield Violation(UNIQUE, step.resource, step.node, message, index)

    def _excess_instances(self, state: Simulation) -> Iterator[tuple[str, str]]:
        for name, service in self._cib.top_level.items():
            active = [item for item in healthy(state) if item.resource in service.primitives]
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

    def _check_recovery(self, index: int, phase: Phase) -> Iterator[Violation]:
        now = healthy(phase.final)
        counts = self.count_all(now)
        for name, service in self._cib.top_level.items():
            if service.has_fence_device:
                continue
            missing = sorted(
                {item.node for item in self._baseline if item.resource in service.primitives}
                - {item.node for item in now if item.resource in service.primitives}
            )
            anonymous_clone = service.is_clone and not service.unique
            if counts[name] < self.counts[name]:
                location = f"; missing on {', '.join(missing)}" if anonymous_clone and missing else ""
                node = missing[0] if anonymous_clone and missing else ""
                message = f"{name} has {counts[name]} active after healing; expected {self.counts[name]}{location}"
                yield Violation(RECOVERY, name, node, message, index)

    def _is_affected(self, item: ActiveInstance, phase: Phase) -> bool:
        return item.node in phase.lost or (item.instance, item.node) in phase.failed

    def _group_member_failed(self, resource: str, node: str, phase: Phase) -> bool:
        group = self._cib.by_id[resource].group
        return bool(group) and any(
            location == node and (other := self._cib.by_id.get(base_id(name))) is not None and other.group == group
            for name, location in phase.failed
        )

    def _follows_failed_primary(self, service: str, node: str, phase: Phase) -> bool:
        """Return whether *service* must leave *node* because its colocation primary failed and no longer runs there."""
        stopped = {
            self._cib.by_id[base_id(name)].top_level_id
            for name, location in phase.failed
            if location == node
            and base_id(name) in self._cib.by_id
            and node not in {item.node for item in healthy(phase.final) if item.instance == name}
        }
        return any((service, other) in self._followers for other in stopped)

    def _is_singleton(self, resource: str) -> bool:
        primitive = self._cib.by_id.get(resource)
        if primitive is None or primitive.is_fence_device:
            return False
        return self._cib.top_level[primitive.top_level_id].is_singleton
