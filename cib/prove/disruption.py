"""Separate needless disruptions of healthy instances from the disruptions that the configuration asks for."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cached_property

from quorate.cib.prove.dependencies import Dependencies
from quorate.cib.prove.instances import configured_id, healthy
from quorate.cib.prove.simulator import NOW, Phase
from quorate.cib.query.cluster import CibView, read_cib
from quorate.cib.query.placement import preferences
from quorate.cib.query.resources import PROMOTED_ROLES, ResourceKind
from quorate.cib.query.values import INFINITY
from quorate.cib.scheduler.result import PlannedAction, SimulatedInstance
from quorate.cib.scheduler.runner import parse

_DISRUPTIVE_ACTIONS = ("stop", "restart", "recover", "move", "migrate", "demote", "re-promote")


class Disruptions:
    """The instances that the scheduler stops, restarts, moves or demotes after one simulated fault or its repair.

    A disruption is expected if the fault hit the instance itself, if it is an intended failback, or if a dependency
    ties the instance to another instance whose disruption is expected.
    """

    def __init__(self, cib: CibView, dependencies: Dependencies, phase: Phase) -> None:
        self._cib = cib
        self._dependencies = dependencies
        self._phase = phase
        self._before = {item: name for item in healthy(phase.before) if (name := configured_id(cib, item.resource))}
        self._after = {item: name for item in healthy(phase.final) if (name := configured_id(cib, item.resource))}

    def needless(self) -> list[PlannedAction]:
        """Return the first action on each instance whose disruption is not expected, in the scheduler's order."""
        actions: dict[SimulatedInstance, PlannedAction] = {}
        for item, action in self._actions():
            actions.setdefault(item, action)
        expected = {item for item in self._before if self._phase.affects(item)}
        expected |= {item for item in actions.keys() - expected if self._fails_back(item) or self._is_displaced(item)}
        while new := {item for item in actions.keys() - expected if self._follows(item, expected)}:
            expected |= new
        return [action for item, action in actions.items() if item not in expected and self._serves_clients(item)]

    def _actions(self) -> Iterator[tuple[SimulatedInstance, PlannedAction]]:
        # An anonymous clone instance is "galera:0" in an action but "galera" in the status.
        by_name = {(item.instance, item.node): item for item in self._before}
        for transition in self._phase.transitions:
            for action in transition.actions:
                item = by_name.get((action.instance, action.node)) or by_name.get((action.resource, action.node))
                if item and action.kind in _DISRUPTIVE_ACTIONS and not action.blocked:
                    yield item, action

    def _serves_clients(self, item: SimulatedInstance) -> bool:
        primitive = self._cib.by_id.get(item.resource)
        return primitive is None or not (primitive.is_fence_device or primitive.agent == "ocf:pacemaker:remote")

    def _follows(self, item: SimulatedInstance, expected: set[SimulatedInstance]) -> bool:
        """Return whether the disruption of *item* follows from one of the *expected* ones."""
        dependencies = self._dependencies
        name = self._before[item]
        guest = self._cib.remotes.get(item.node)
        for other in expected:
            pair = name, self._before[other]
            if guest is not None and guest.id == other.resource:
                return True
            if self._host(other) == self._host(item):
                if pair in dependencies.colocated or pair in dependencies.ordered:
                    return True
                # A primary moves so that its dependent can run (Pacemaker Explained, "Colocation Influence").
                if pair[::-1] in dependencies.colocated and self._destinations(item) & self._final_hosts(other):
                    return True
                # An instance of a cloned group is placed and demoted as a whole, which includes its earlier members.
                if self._in_one_clone(*pair) and (
                    item.role in PROMOTED_ROLES or self._host(other) not in self._final_hosts(other)
                ):
                    return True
            elif pair in dependencies.ordered and self._is_singleton(name) and self._primary_is_down(pair, expected):
                return True
        return False

    def _primary_is_down(self, pair: tuple[str, str], disrupted: set[SimulatedInstance]) -> bool:
        _, primary = pair
        promoted = pair in self._dependencies.after_promotion
        return all(
            item in disrupted
            for item, name in self._before.items()
            if name == primary and (item.role in PROMOTED_ROLES or not promoted)
        )

    def _fails_back(self, item: SimulatedInstance) -> bool:
        """Return whether healing moves *item* to a node that its constraints prefer, or that a dependent needs."""
        if not self._phase.healing:
            return False
        name = self._before[item]
        destinations = self._destinations(item)
        primaries = {
            self._host(other, final=True)
            for other, primary in self._after.items()
            if (name, primary) in self._dependencies.colocated and (name, primary) not in self._dependencies.required
        }
        if destinations & primaries and self._host(item) not in primaries:
            return True
        revived = {
            self._host(other, final=True)
            for other, dependent in self._after.items()
            if dependent not in self._before.values()
            and (dependent, name) in self._dependencies.colocated
            and self._preference(dependent, self._host(item)) <= -INFINITY
        }
        if destinations & revived:
            return True
        promoted = item.role in PROMOTED_ROLES
        current = self._preference(name, self._host(item), promoted=promoted)
        return any(self._preference(name, node, promoted=promoted) > current for node in destinations)

    def _is_displaced(self, item: SimulatedInstance) -> bool:
        """Return whether *item* moves away from a resource with which it has a negative colocation."""
        return bool(self._destinations(item)) and any(
            (self._before[item], name) in self._dependencies.apart and self._host(other, final=True) == self._host(item)
            for other, name in self._after.items()
        )

    def _preference(self, name: str, node: str, *, promoted: bool = False) -> int:
        # A constraint that `crm resource move` left behind does not show that failback is intended.
        applicable = [*preferences(self._final_cib, name, node, NOW)]
        if promoted:
            applicable += preferences(self._final_cib, name, node, NOW, promoted=True)
        return sum(preference.score for preference in applicable if not preference.id.startswith("cli-prefer-"))

    @cached_property
    def _final_cib(self) -> CibView:
        return read_cib(parse(self._phase.final.after), NOW)

    def _destinations(self, item: SimulatedInstance) -> set[str]:
        """Return the hosts that newly run an instance with the same id and role as *item*."""
        kind = item.instance, item.role
        return self._final_hosts(item) - {
            self._host(placed) for placed in self._before if (placed.instance, placed.role) == kind
        }

    def _final_hosts(self, item: SimulatedInstance) -> set[str]:
        kind = item.instance, item.role
        return {self._host(placed, final=True) for placed in self._after if (placed.instance, placed.role) == kind}

    def _host(self, item: SimulatedInstance, *, final: bool = False) -> str:
        """Return the node to which constraints on *item* refer. For a bundle, that is the container's host."""
        state = self._phase.final if final else self._phase.before
        return item.node if item.node in self._cib.remotes else state.host(item.node)

    def _in_one_clone(self, name: str, other: str) -> bool:
        clone = self._cib.clone_of(name)
        return (
            name != other
            and clone is not None
            and clone.kind != ResourceKind.BUNDLE
            and clone == self._cib.clone_of(other)
        )

    def _is_singleton(self, name: str) -> bool:
        return self._cib.clone_of(name) is None
