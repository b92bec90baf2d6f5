"""Inject and heal faults in a simulated cluster, running the scheduler until it settles after each step."""

from __future__ import annotations

import hashlib
import threading
from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import datetime
from functools import cached_property

from lxml import etree

from quorate.cib.prove.cases import ERROR, Event, FailedStart, MonitorFailure, NodeLoss, Split
from quorate.cib.prove.dependencies import members
from quorate.cib.prove.instances import with_remote_nodes
from quorate.cib.prove.invariants import Invariants
from quorate.cib.query.cluster import CibView
from quorate.cib.query.constraints import kind_of
from quorate.cib.query.nvpairs import value
from quorate.cib.query.placement import resource_edges
from quorate.cib.query.resources import base_id
from quorate.cib.scheduler.abort import undo
from quorate.cib.scheduler.graph import TransitionGraph
from quorate.cib.scheduler.result import SimulatedInstance, Simulation
from quorate.cib.scheduler.runner import (
    DEFAULT_TIME,
    MAX_TRANSITIONS,
    Injection,
    node_fail,
    node_up,
    op_failed,
    op_will_fail,
    parse,
    quorum,
    settle,
)
from quorate.cib.scheduler.synthetic_status import (
    erase_node_history,
    node_states,
    remove_element,
)
from quorate.cib.scheduler.time_limit import TimeLimit
from quorate.lib.errors import Failed

NOW = datetime.fromisoformat(DEFAULT_TIME)
"""The time at which a proof evaluates rules."""

_CACHE_SIZE = 64
"""The number of cached results. It is small because each contains complete CIBs."""

_UNREACHABLE = "quorate-prove-unreachable"
"""The id of the constraint that keeps the connection to a lost remote node stopped."""


class SimulationLimitReached(Failed):
    """The maximum number of simulations has been reached."""


@dataclass(frozen=True)
class Phase:
    """The scheduler's response to one event, or to healing, as seen from one partition.

    Attributes:
        lost: The nodes that this partition lost in the event.
        failed: The (instance, node) pairs that failed in the event.
        quorate: The partition has quorum after the event.
        healing: This is the final phase, in which all faults are healed.
        partition: The nodes on this side of a network partition; empty for other events.
        evicted: The node that the failed operation's ``on-fail`` has had fenced or put in standby.
        may_retry_forever: The start keeps failing on the same node, so the cluster is not required to settle.
        resumed: Without quorum, the transitions that follow if the first transition is interrupted between two stops.
    """

    label: str
    before: Simulation
    transitions: tuple[Simulation, ...]
    lost: frozenset[str] = frozenset()
    failed: frozenset[tuple[str, str]] = frozenset()
    quorate: bool = True
    healing: bool = False
    partition: frozenset[str] = frozenset()
    evicted: frozenset[str] = frozenset()
    may_retry_forever: bool = False
    resumed: tuple[Simulation, ...] = ()

    @property
    def final(self) -> Simulation:
        """The last transition."""
        return self.transitions[-1]

    @property
    def settled(self) -> bool:
        """Whether the cluster settled by the end of the phase."""
        return self.final.settled

    @property
    def fenced(self) -> frozenset[str]:
        """The nodes fenced during the phase."""
        return frozenset().union(*(transition.fenced for transition in self.transitions))

    @cached_property
    def waiting_for_fencing(self) -> frozenset[tuple[str, str]]:
        """The (resource id, ``start`` or ``stop``) pairs that never begin if the lost nodes cannot be fenced.

        crm_simulate cannot fail a fencing action. The controller would run every action of the graph that does not wait
        for the fencing.
        """
        first = self.transitions[0]
        if not (self.quorate and self.lost & first.fenced):
            return frozenset()
        return frozenset(TransitionGraph(first.graph).waiting_for_fencing())

    def affects(self, item: SimulatedInstance) -> bool:
        """Return whether the event itself hit *item*, an instance of the state before it."""
        if (item.instance, item.node) in self.failed:
            return True
        return not (self.lost | self.evicted).isdisjoint((item.node, self.before.host(item.node)))


@dataclass(frozen=True)
class SimulatedCluster:
    """The simulated cluster after a sequence of events.

    Attributes:
        last: The most recent transition.
        after: The current CIB as XML.
        lost: The nodes that are down.
        failed: The (instance, node) pairs with recorded failures.
        partitioned: The nodes that are up but must rejoin after a network partition.
    """

    last: Simulation
    after: str
    lost: frozenset[str] = frozenset()
    failed: frozenset[tuple[str, str]] = frozenset()
    partitioned: frozenset[str] = frozenset()


class Scheduler:
    """A thread-safe wrapper of :func:`settle` with a cache and a limit on the number of simulations."""

    def __init__(self, limit: int | None, timeout: float, time_limit: TimeLimit) -> None:
        self._limit = limit
        self._timeout = timeout
        self._time_limit = time_limit
        self._lock = threading.Lock()
        self._cache: dict[tuple[object, ...], tuple[Simulation, ...]] = {}
        self.simulations = 0
        """The number of transitions simulated so far."""

    def settle(
        self,
        cib: str,
        injections: Iterable[Injection] = (),
        persistent: Iterable[Injection] = (),
        max_transitions: int = MAX_TRANSITIONS,
    ) -> tuple[Simulation, ...]:
        """Return the transitions until the cluster settles. Raises SimulationLimitReached or TimeLimitReached."""
        events = tuple(injections)
        always = tuple(persistent)
        key = (hashlib.sha256(cib.encode()).digest(), events, always, max_transitions)
        with self._lock:
            if key in self._cache:
                return self._cache[key]
            if self._limit is not None and self.simulations >= self._limit:
                raise SimulationLimitReached(f"the limit of {self._limit} simulations is reached")
        transitions = settle(
            cib,
            events,
            persistent=always,
            timeout=self._timeout,
            time_limit=self._time_limit,
            limit=max_transitions,
            abort=True,
        )
        with self._lock:
            self.simulations += len(transitions)
            if len(self._cache) >= _CACHE_SIZE:
                self._cache.pop(next(iter(self._cache)))
            self._cache[key] = transitions
        return transitions


class FaultSimulator:
    """Applies events to immutable cluster states."""

    def __init__(self, cib: CibView, invariants: Invariants, scheduler: Scheduler) -> None:
        self._cib = cib
        self._invariants = invariants
        self._scheduler = scheduler

    def inject(self, state: SimulatedCluster, event: Event) -> tuple[tuple[Phase, ...], SimulatedCluster]:
        """Return the phases of *event* and the resulting state. A split has two phases, that of ``side`` first."""
        match event:
            case NodeLoss((node,)) if node in self._cib.remotes:
                return self._lose_remote(state, node, str(event))
            case NodeLoss(nodes):
                return self._lose_nodes(state, frozenset(nodes), str(event))
            case Split():
                return self._split(state, event)
            case MonitorFailure() | FailedStart():
                return self._fail(state, event)

    def heal(self, state: SimulatedCluster) -> tuple[Phase, SimulatedCluster]:
        """Heal all faults: lost nodes reboot and rejoin, and failures are cleaned up."""
        root = parse(state.after)
        for node in with_remote_nodes(state.last, state.lost):
            erase_node_history(root, node)
        for ban in root.findall(f"configuration/constraints/rsc_location[@id='{_UNREACHABLE}']"):
            remove_element(ban)
        for instance, node in state.failed:
            _cleanup(root, instance, node, state.last)
        returning = (state.lost | state.partitioned).intersection(self._cib.members)
        events = [*(node_up(node) for node in sorted(returning)), quorum(quorate=True)]
        transitions = self._scheduler.settle(_text(root), events)
        phase = Phase("recovery", state.last, transitions, healing=True)
        return phase, SimulatedCluster(phase.final, phase.final.after)

    def _lose_nodes(
        self, state: SimulatedCluster, nodes: frozenset[str], label: str
    ) -> tuple[tuple[Phase, ...], SimulatedCluster]:
        lost = state.lost | nodes
        present = len([node for node in self._cib.members if node not in lost])
        total = len(self._cib.members)
        quorate = self._invariants.half_keeps_quorum(total) if 2 * present == total else 2 * present > total
        transitions = self._scheduler.settle(
            state.after, [*(node_fail(node) for node in sorted(nodes)), quorum(quorate)]
        )
        phase = self._with_interruptions(state, Phase(label, state.last, transitions, lost=nodes, quorate=quorate))
        return (phase,), SimulatedCluster(phase.final, phase.final.after, lost, state.failed)

    def _lose_remote(
        self, state: SimulatedCluster, node: str, label: str
    ) -> tuple[tuple[Phase, ...], SimulatedCluster]:
        """Fail the connection to the remote *node*, and ban it everywhere because no attempt to reconnect succeeds."""
        root = parse(state.after)
        for constraints in root.iterfind("configuration/constraints"):
            ban = etree.SubElement(constraints, "rsc_location", id=_UNREACHABLE, rsc=node)
            rule = etree.SubElement(ban, "rule", id=f"{_UNREACHABLE}-rule", score="-INFINITY")
            etree.SubElement(rule, "expression", id=f"{_UNREACHABLE}-all", attribute="#uname", operation="defined")
        interval = self._cib.remotes[node].monitor_interval("Started") or 0
        failed = frozenset((node, host) for host in state.last.where(node))
        events = [op_failed(node, "monitor", host, ERROR, interval=interval) for _, host in failed]
        transitions = self._scheduler.settle(_text(root), events)
        phase = Phase(label, state.last, transitions, lost=frozenset({node}), failed=failed)
        return (phase,), SimulatedCluster(
            phase.final, phase.final.after, state.lost | phase.lost, state.failed | failed
        )

    def _fail(
        self, state: SimulatedCluster, event: MonitorFailure | FailedStart
    ) -> tuple[tuple[Phase, ...], SimulatedCluster]:
        if not any((item.instance, item.node) == (event.instance, event.node) for item in state.last.active):
            raise Failed(f"{event.instance} is not active on {event.node}")
        if isinstance(event, FailedStart):
            transitions = self._fail_to_start(state, event)
        else:
            events = [op_failed(event.instance, "monitor", event.node, event.rc, interval=event.interval)]
            transitions = self._scheduler.settle(state.after, events)
        failed = frozenset({(event.instance, event.node)})
        phase = Phase(
            str(event),
            state.last,
            transitions,
            failed=failed,
            quorate=state.last.quorum,
            evicted=frozenset({event.node} if self._evicts(event) else ()),
            may_retry_forever=any(
                item.failed and (item.instance, item.node) in failed for item in transitions[-1].active
            ),
        )
        # A node that was fenced because of the failure rejoins when the faults are healed.
        return (phase,), SimulatedCluster(
            phase.final, phase.final.after, state.lost | phase.fenced, state.failed | failed
        )

    def _evicts(self, event: MonitorFailure | FailedStart) -> bool:
        """Return whether the operator has asked for the node to be fenced or put in standby after *event*."""
        operations = self._cib.by_id[base_id(event.instance)].operations
        policies = [
            operation.on_fail
            for operation in operations
            if operation.recurring and operation.interval == event.interval
        ]
        if isinstance(event, FailedStart):
            starts = [operation.on_fail for operation in operations if operation.name == "start"]
            policies += starts or [value(self._cib.op_defaults, "on-fail") or ""]
        return "fence" in policies or "standby" in policies

    def _fail_to_start(self, state: SimulatedCluster, event: MonitorFailure | FailedStart) -> tuple[Simulation, ...]:
        """Fail the start until migration-threshold is reached, raising the fail count to skip intermediate retries."""
        events = [op_failed(event.instance, "monitor", event.node, interval=event.interval)]
        persistent = [op_will_fail(event.instance, "start", event.node, event.rc)]
        first = self._scheduler.settle(state.after, events, persistent, 1)
        root = parse(first[-1].after)
        resource = base_id(event.instance)
        setting = self._cib.meta(resource, "migration-threshold")
        threshold = setting.value if setting else ""
        if threshold.isdecimal() and int(threshold) > 1:
            for pair in _failure_attributes(root, resource, event.instance, event.node):
                if pair.get("name", "").startswith("fail-count") and pair.get("value", "").isdecimal():
                    pair.set("value", str(max(int(pair.get("value", "0")), int(threshold) - 1)))
        return (*first, *self._scheduler.settle(_text(root), (), persistent))

    def _split(self, state: SimulatedCluster, event: Split) -> tuple[tuple[Phase, ...], SimulatedCluster]:
        side = frozenset(event.side)
        other = frozenset(event.other)
        (side_phase,), side_state = self._simulate_partition(state, other, event, event.quorate)
        (other_phase,), other_state = self._simulate_partition(state, side, event, quorate=False)
        fenced = side_phase.fenced | other_phase.fenced
        root = parse(side_state.after)
        other_root = parse(other_state.after)
        for node in sorted(with_remote_nodes(state.last, other - side_phase.fenced)):
            _replace_state(root, other_root, node)
        return (side_phase, other_phase), SimulatedCluster(
            last=side_state.last,
            after=_text(root),
            lost=fenced,
            failed=state.failed,
            partitioned=(side | other) - fenced,
        )

    def _simulate_partition(
        self, state: SimulatedCluster, others: frozenset[str], event: Split, quorate: bool
    ) -> tuple[tuple[Phase], SimulatedCluster]:
        events = [*(node_fail(node) for node in sorted(others)), quorum(quorate)]
        transitions = self._scheduler.settle(state.after, events)
        partition = event.side if others == frozenset(event.other) else event.other
        label = f"{event}: {' '.join(partition)}"
        phase = Phase(label, state.last, transitions, lost=others, quorate=quorate, partition=frozenset(partition))
        return (self._with_interruptions(state, phase),), SimulatedCluster(
            phase.final, phase.final.after, others, state.failed
        )

    def _with_interruptions(self, state: SimulatedCluster, phase: Phase) -> Phase:
        """Return *phase* with ``resumed``. Any monitor result or node attribute can interrupt a transition.

        The next transition can stall although the first transition would not, because a clone is then active only on
        unclean nodes. Such a stall needs a mandatory order, so only the stops of the resources in mandatory orders are
        tried.
        """
        if phase.quorate or phase.final.stalls:
            return phase
        first = phase.transitions[0]
        orders = (order for order in self._cib.orders if kind_of(order.element) == "Mandatory")
        ends = {name for edge in resource_edges(self._cib, orders) for name in (edge.first, edge.then)}
        ordered = {primitive for name in ends for primitive in members(self._cib, name)}
        times = TransitionGraph(first.graph).finish_times()
        stops = {action: time for action, time in times.items() if action.operation in ("stop", "demote")}
        resumed: list[Simulation] = []
        # No mandatory order remains after the last of these stops, so a later interruption cannot cause a stall.
        for moment in sorted({time for action, time in stops.items() if action.resource in ordered})[:-1]:
            interrupted = undo(first, parse(state.after), {action for action, time in stops.items() if time > moment})
            resumed.append(self._scheduler.settle(interrupted.after)[-1])
        return replace(phase, resumed=tuple(resumed))


def _text(root: etree._Element) -> str:
    return etree.tostring(root, encoding="unicode")


def _replace_state(root: etree._Element, source: etree._Element, node: str) -> None:
    status = root.find("status")
    assert status is not None, "a simulated CIB has a status"
    for state in node_states(root, node):
        status.remove(state)
    status.extend(node_states(source, node))


def _cleanup(root: etree._Element, instance: str, node: str, last: Simulation) -> None:
    """Emulate ``crm_resource --cleanup``: clear the failure, and force a probe unless the instance has recovered."""
    resource = base_id(instance)
    healthy = any(active.resource == resource and active.node == node and not active.failed for active in last.active)
    for pair in _failure_attributes(root, resource, instance, node):
        remove_element(pair)
    for state in node_states(root, node):
        for history in list(state.iterfind("lrm/lrm_resources/lrm_resource")):
            if history.get("id") in (resource, instance):
                if not healthy:
                    remove_element(history)
                for operation in list(history):
                    if operation.get("id", "").endswith("_last_failure_0"):
                        remove_element(operation)


def _failure_attributes(root: etree._Element, resource: str, instance: str, node: str) -> list[etree._Element]:
    names = {f"{kind}-{name}" for kind in ("fail-count", "last-failure") for name in (resource, instance)}
    return [
        pair
        for state in node_states(root, node)
        for pair in state.iterfind("transient_attributes/instance_attributes/nvpair")
        if pair.get("name", "").partition("#")[0] in names
    ]
