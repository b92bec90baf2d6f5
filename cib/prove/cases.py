"""What can happen: events, and the cases that a proof asks about, each a sequence of events.

Pure values; :mod:`quorate.cib.prove.simulator` lets them happen.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from dataclasses import dataclass

from quorate.cib.prove.invariants import Promises
from quorate.cib.prove.inventory import Inventory
from quorate.cib.scheduler.result import Active, Simulation

NOT_RUNNING = 7
ERROR = 1


@dataclass(frozen=True)
class NodeLoss:
    """*nodes* are lost at once without a word: a power cut, a hang, a cable."""

    nodes: tuple[str, ...]

    def __str__(self) -> str:
        return f"loss of {' and '.join(self.nodes)}"


@dataclass(frozen=True)
class Failure:
    """The recurring monitor (*interval*, ms) of *instance* on *node* ends with *rc*; starting it again works."""

    instance: str
    node: str
    interval: int
    rc: int = NOT_RUNNING

    def __str__(self) -> str:
        return f"failure of {self.instance} on {self.node}"


@dataclass(frozen=True)
class FailedStart:
    """As :class:`Failure`, and every start of *instance* on *node* ends with *rc* from then on."""

    instance: str
    node: str
    interval: int
    rc: int = ERROR

    def __str__(self) -> str:
        return f"failed start of {self.instance} on {self.node}"


@dataclass(frozen=True)
class Split:
    """The network falls into *side* and *other*. *quorate*: ``side`` goes on with quorum, or ``none`` of them."""

    side: tuple[str, ...]
    other: tuple[str, ...]
    quorate: bool

    def __str__(self) -> str:
        ends = "" if self.quorate else ", no quorum"
        return f"split {' '.join(self.side)} | {' '.join(self.other)}{ends}"


Event = NodeLoss | Failure | FailedStart | Split


@dataclass(frozen=True)
class Case:
    """A sequence of *events*, each after the cluster has come to rest from the one before."""

    events: tuple[Event, ...]

    @property
    def kind(self) -> str:
        """loss, loss of two, failure, failed start, split or sequence."""
        if len(self.events) > 1:
            return "sequence"
        match self.events[0]:
            case NodeLoss(nodes):
                return "loss" if len(nodes) == 1 else f"loss of {len(nodes)}"
            case Failure():
                return "failure"
            case FailedStart():
                return "failed start"
            case Split():
                return "split"

    def __str__(self) -> str:
        return ", then ".join(str(event) for event in self.events)


def losses(nodes: tuple[str, ...], count: int) -> Iterator[NodeLoss]:
    """Every loss of *count* nodes that leaves one."""
    if count < len(nodes):
        yield from (NodeLoss(chosen) for chosen in itertools.combinations(nodes, count))


def failures(inventory: Inventory, state: Simulation) -> Iterator[Failure | FailedStart]:
    """Every failure and failed start of an instance that is active in *state* and watched by a monitor."""
    for active in judged(inventory, state):
        resource = inventory.resources[active.resource]
        monitor = resource.monitor(active.role)
        if monitor is not None:
            yield Failure(active.instance, active.node, monitor.interval)
            yield FailedStart(active.instance, active.node, monitor.interval)


def judged(inventory: Inventory, state: Simulation) -> list[Active]:
    """The instances whose failure can be simulated: on a full member, managed, not part of a bundle."""
    return [
        active
        for active in sorted(state.active, key=lambda item: (item.resource, item.node, item.instance))
        if active.resource in inventory.resources
        and active.node in inventory.nodes
        and active.managed
        and inventory.services[inventory.resources[active.resource].owner].kind != "bundle"
    ]


def passed_over(inventory: Inventory, state: Simulation) -> Iterator[str]:
    """What is active and yet not asked about, a sentence each."""
    asked = set(judged(inventory, state))
    for active in sorted(state.active - asked, key=lambda item: (item.instance, item.node)):
        if not active.managed:
            reason = "it is not managed"
        elif active.resource not in inventory.resources and active.owner not in inventory.services:
            reason = "it is a connection to a guest node, which falls with what runs the guest"
        elif active.node not in inventory.nodes:
            reason = "it runs on a remote or guest node, where crm_simulate cannot be told of a failure"
        else:
            reason = "it is a part of a bundle, whose parts fall together"
        yield f"failure of {active.instance} on {active.node}: not judged, because {reason}"
    for active in judged(inventory, state):
        if inventory.resources[active.resource].monitor(active.role) is None:
            yield (
                f"failure of {active.instance} on {active.node}: not judged, because no recurring monitor "
                f"would notice it ({active.role})"
            )
    for remote in inventory.remotes:
        yield f"loss of {remote}: not judged, because it is a remote node, whose loss crm_simulate cannot be told of"


def splits(nodes: tuple[str, ...], promises: Promises) -> Iterator[Split]:
    """Every split into two. The side that goes on comes first; an even one may have either half go on."""
    for size in range(1, len(nodes) // 2 + 1):
        for chosen in itertools.combinations(nodes, size):
            rest = tuple(node for node in nodes if node not in chosen)
            if size < len(rest):
                yield Split(rest, chosen, True)
            elif promises.half_goes_on(len(nodes)):
                yield Split(chosen, rest, True)
            elif nodes[0] in chosen:
                yield Split(chosen, rest, False)
