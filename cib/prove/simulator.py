"""Let events happen to a cluster and undo them, by asking the scheduler: from one state of rest to the next."""

from __future__ import annotations

import hashlib
import threading
from collections.abc import Iterable
from dataclasses import dataclass

from lxml import etree

from quorate.cib.prove.cases import Event, FailedStart, Failure, NodeLoss, Split
from quorate.cib.prove.invariants import Promises
from quorate.cib.prove.inventory import Inventory
from quorate.cib.scheduler.result import Simulation, base_id
from quorate.cib.scheduler.runner import (
    TRANSITIONS,
    Injection,
    node_fail,
    node_up,
    op_failed,
    op_will_fail,
    parse,
    quorum,
    settle,
)
from quorate.lib.errors import Failed

_REMEMBERED = 64
"""Answers that are kept: a state of a large cluster is a large text."""

_ATTEMPTS = 4
"""Transitions that a start which fails for ever is followed for, once its failures are about to be too many."""


class Exhausted(Failed):
    """The number of simulations that was allowed is used up."""


@dataclass(frozen=True)
class Phase:
    """What the scheduler does about one event (or about its end), seen from one partition.

    *lost* are the nodes that this partition has lost by it, *failed* the (instance, node) that it hit.
    *quorate*: whether the partition has quorum now. *healing*: the faults are gone. *own* are the nodes of this side
    of a split network, empty for all else. *endless*: what fails goes on failing, and may be tried for ever.
    """

    what: str
    before: Simulation
    transitions: tuple[Simulation, ...]
    lost: frozenset[str] = frozenset()
    failed: frozenset[tuple[str, str]] = frozenset()
    quorate: bool = True
    healing: bool = False
    own: frozenset[str] = frozenset()
    endless: bool = False

    @property
    def final(self) -> Simulation:
        """Where it ends."""
        return self.transitions[-1]

    @property
    def at_rest(self) -> bool:
        """Whether nothing was left to do in the end."""
        return self.final.at_rest

    @property
    def fenced(self) -> frozenset[str]:
        """The nodes that were cut off."""
        return frozenset().union(*(transition.fenced for transition in self.transitions))


@dataclass(frozen=True)
class State:
    """Where a sequence of events has led to: the CIB *after*, the nodes that are *lost*, the (instance, node) *failed*.

    *last* is the simulation that ended there. The nodes *apart* are up, but out of sight of those that it was asked of.
    """

    last: Simulation
    after: str
    lost: frozenset[str] = frozenset()
    failed: frozenset[tuple[str, str]] = frozenset()
    apart: frozenset[str] = frozenset()


class Scheduler:
    """:func:`settle`, with a memory and a limit. Safe to use from several threads."""

    def __init__(self, limit: int | None = None, timeout: float = 60.0) -> None:
        self._limit = limit
        self._timeout = timeout
        self._lock = threading.Lock()
        self._known: dict[tuple[object, ...], tuple[Simulation, ...]] = {}
        self.simulations = 0
        """How many runs of crm_simulate there have been."""

    def settle(
        self,
        cib: str,
        injections: Iterable[Injection] = (),
        lasting: Iterable[Injection] = (),
        most: int = TRANSITIONS,
    ) -> tuple[Simulation, ...]:
        """The transitions until rest, at *most* so many. Raises :class:`Exhausted` when the limit is reached."""
        told, always = tuple(injections), tuple(lasting)
        key = (hashlib.sha256(cib.encode()).digest(), told, always, most)
        with self._lock:
            if key in self._known:
                return self._known[key]
            if self._limit is not None and self.simulations >= self._limit:
                raise Exhausted(f"the limit of {self._limit} simulations is reached")
        found = settle(cib, told, lasting=always, timeout=self._timeout, limit=most)
        with self._lock:
            self.simulations += len(found)
            if len(self._known) >= _REMEMBERED:
                self._known.pop(next(iter(self._known)))
            self._known[key] = found
        return found


class World:
    """One cluster that things happen to."""

    def __init__(self, inventory: Inventory, promises: Promises, scheduler: Scheduler) -> None:
        self._inventory = inventory
        self._promises = promises
        self._scheduler = scheduler

    def happen(self, state: State, event: Event) -> tuple[tuple[Phase, ...], State]:
        """The phases of *event* (two for a split, of the side that goes on first), and the state it leads to."""
        match event:
            case NodeLoss(nodes):
                return self._lose(state, frozenset(nodes), str(event))
            case Split():
                return self._split(state, event)
            case Failure() | FailedStart():
                return self._fail(state, event)

    def heal(self, state: State) -> tuple[Phase, State]:
        """All faults gone: lost nodes boot and join, failures are cleaned up."""
        root = parse(state.after)
        for node in state.lost:
            _boot(root, node)
        for instance, node in state.failed:
            _clean(root, instance, node, state.last)
        told = [*(node_up(node) for node in sorted(state.lost | state.apart)), quorum(True)]
        transitions = self._scheduler.settle(_text(root), told)
        phase = Phase("the fault is gone", state.last, transitions, healing=True)
        return phase, State(phase.final, phase.final.after)

    def _lose(self, state: State, nodes: frozenset[str], what: str) -> tuple[tuple[Phase, ...], State]:
        lost = state.lost | nodes
        present = len([node for node in self._inventory.nodes if node not in lost])
        holds = self._inventory.quorate(present)
        if holds is None:
            holds = self._promises.half_goes_on(len(self._inventory.nodes))
        transitions = self._scheduler.settle(state.after, [*(node_fail(node) for node in sorted(nodes)), quorum(holds)])
        phase = Phase(what, state.last, transitions, lost=nodes, quorate=holds)
        return (phase,), State(phase.final, phase.final.after, lost, state.failed)

    def _fail(self, state: State, event: Failure | FailedStart) -> tuple[tuple[Phase, ...], State]:
        endless = isinstance(event, FailedStart)
        if endless:
            transitions = self._fail_to_start(state, event)
        else:
            told = [op_failed(event.instance, "monitor", event.node, event.rc, interval=event.interval)]
            transitions = self._scheduler.settle(state.after, told)
        hit = frozenset({(event.instance, event.node)})
        phase = Phase(str(event), state.last, transitions, failed=hit, quorate=state.last.quorum, endless=endless)
        # A node that is fenced for a failure comes back by itself.
        return (phase,), State(phase.final, phase.final.after, state.lost | phase.fenced, state.failed | hit)

    def _fail_to_start(self, state: State, event: Failure | FailedStart) -> tuple[Simulation, ...]:
        """The start fails until the cluster gives up; the attempts between the first and the last are skipped."""
        told = [op_failed(event.instance, "monitor", event.node, interval=event.interval)]
        lasting = [op_will_fail(event.instance, "start", event.node, event.rc)]
        first = self._scheduler.settle(state.after, told, lasting, 1)
        root = parse(first[-1].after)
        resource = base_id(event.instance)
        threshold = self._inventory.meta(resource, "migration-threshold")
        if threshold is not None and threshold.isdecimal() and int(threshold) > 1:
            for pair in _failures(root, resource, event.instance, event.node):
                if pair.get("name", "").startswith("fail-count") and pair.get("value", "").isdecimal():
                    pair.set("value", str(max(int(pair.get("value", "0")), int(threshold) - 1)))
        return (*first, *self._scheduler.settle(_text(root), (), lasting, _ATTEMPTS))

    def _split(self, state: State, event: Split) -> tuple[tuple[Phase, ...], State]:
        side, other = frozenset(event.side), frozenset(event.other)
        (mine,), here = self._part(state, other, event, event.quorate)
        (theirs,), there = self._part(state, side, event, False)
        cut = mine.fenced | theirs.fenced
        root, elsewhere = parse(here.after), parse(there.after)
        for node in event.other:
            _replace_state(root, elsewhere, node)
        return (mine, theirs), State(here.last, _text(root), cut, state.failed, (side | other) - cut)

    def _part(self, state: State, others: frozenset[str], event: Split, quorate: bool) -> tuple[tuple[Phase], State]:
        told = [*(node_fail(node) for node in sorted(others)), quorum(quorate)]
        transitions = self._scheduler.settle(state.after, told)
        own = event.side if others == frozenset(event.other) else event.other
        what = f"{event}: {' '.join(own)}"
        phase = Phase(what, state.last, transitions, lost=others, quorate=quorate, own=frozenset(own))
        return (phase,), State(phase.final, phase.final.after, others, state.failed)


def _text(root: etree._Element) -> str:
    return etree.tostring(root, encoding="unicode")


def _states(root: etree._Element, node: str) -> list[etree._Element]:
    return [state for state in root.iterfind("status/node_state") if state.get("uname") == node]


def _boot(root: etree._Element, node: str) -> None:
    """What the cluster remembers of *node* when it joins anew: nothing."""
    for state in _states(root, node):
        for child in list(state):
            state.remove(child)


def _replace_state(root: etree._Element, source: etree._Element, node: str) -> None:
    status = root.find("status")
    assert status is not None, "a simulated CIB has a status"
    for state in _states(root, node):
        status.remove(state)
    status.extend(_states(source, node))


def _clean(root: etree._Element, instance: str, node: str, last: Simulation) -> None:
    """As ``crm_resource --cleanup``: the failure is forgotten; where it left nothing running, it is probed again."""
    resource = base_id(instance)
    healthy = any(active.resource == resource and active.node == node and not active.failed for active in last.active)
    for pair in _failures(root, resource, instance, node):
        _remove(pair)
    for state in _states(root, node):
        for history in list(state.iterfind("lrm/lrm_resources/lrm_resource")):
            if history.get("id") in (resource, instance):
                if not healthy:
                    _remove(history)
                for operation in list(history):
                    if operation.get("id", "").endswith("_last_failure_0"):
                        _remove(operation)


def _failures(root: etree._Element, resource: str, instance: str, node: str) -> list[etree._Element]:
    names = {f"{kind}-{name}" for kind in ("fail-count", "last-failure") for name in (resource, instance)}
    return [
        pair
        for state in _states(root, node)
        for pair in state.iterfind("transient_attributes/instance_attributes/nvpair")
        if pair.get("name", "").partition("#")[0] in names
    ]


def _remove(element: etree._Element) -> None:
    parent = element.getparent()
    if parent is not None:
        parent.remove(element)
