"""Fault events, and the cases (event sequences) that a proof checks. :mod:`.simulator` injects them."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from quorate.cib.query.cluster import CibView
from quorate.cib.scheduler.result import SimulatedInstance, Simulation

NOT_RUNNING = 7
ERROR = 1


@dataclass(frozen=True)
class NodeLoss:
    """*nodes* are lost simultaneously and uncleanly, for example by a power failure."""

    nodes: tuple[str, ...]

    def __str__(self) -> str:
        return f"loss of {' and '.join(self.nodes)}"


@dataclass(frozen=True)
class MonitorFailure:
    """The recurring monitor (*interval* in ms) of *instance* on *node* returns *rc*. The restart succeeds."""

    instance: str
    node: str
    interval: int
    rc: int = NOT_RUNNING

    def __str__(self) -> str:
        return f"failure of {self.instance} on {self.node}"


@dataclass(frozen=True)
class FailedStart:
    """A monitor failure after which every start of *instance* on *node* returns *rc*."""

    instance: str
    node: str
    interval: int
    rc: int = ERROR

    def __str__(self) -> str:
        return f"failed start of {self.instance} on {self.node}"


@dataclass(frozen=True)
class Split:
    """A network partition into *side* and *other*. If *quorate*, *side* keeps quorum; otherwise neither has it."""

    side: tuple[str, ...]
    other: tuple[str, ...]
    quorate: bool

    def __str__(self) -> str:
        suffix = "" if self.quorate else ", no quorum"
        return f"split {' '.join(self.side)} | {' '.join(self.other)}{suffix}"


Event = NodeLoss | MonitorFailure | FailedStart | Split


@dataclass(frozen=True)
class Case:
    """A sequence of events. The cluster settles after each one."""

    events: tuple[Event, ...]

    @property
    def kind(self) -> str:
        """The category: loss, loss of 2, failure, failed start, split or sequence."""
        if len(self.events) > 1:
            return "sequence"
        match self.events[0]:
            case NodeLoss(nodes):
                return "loss" if len(nodes) == 1 else f"loss of {len(nodes)}"
            case MonitorFailure():
                return "failure"
            case FailedStart():
                return "failed start"
            case Split():
                return "split"

    def __str__(self) -> str:
        return ", then ".join(str(event) for event in self.events)


def failures(cib: CibView, state: Simulation) -> Iterator[MonitorFailure | FailedStart]:
    """Yield a monitor failure and a failed start for each monitored instance that is active in *state*."""
    for active in _injectable_instances(cib, state):
        interval = cib.by_id[active.resource].monitor_interval(active.role)
        if interval is not None:
            yield MonitorFailure(active.instance, active.node, interval)
            yield FailedStart(active.instance, active.node, interval)


def remote_losses(cib: CibView, state: Simulation) -> Iterator[NodeLoss]:
    """Yield the loss of each online remote node whose connection is monitored."""
    for name, connection in cib.remotes.items():
        if connection.id == name and name in state.online and connection.monitor_interval("Started"):
            yield NodeLoss((name,))


def _injectable_instances(cib: CibView, state: Simulation) -> list[SimulatedInstance]:
    """Return the managed instances of configured primitives. A failed remote connection counts as a node loss."""
    return [
        active
        for active in sorted(state.active, key=lambda item: (item.resource, item.node, item.instance))
        if active.resource in cib.by_id and active.resource not in cib.remotes and active.managed
    ]


def skipped_faults(cib: CibView, state: Simulation) -> Iterator[str]:
    """Yield a message for each fault that cannot be simulated."""
    for active in sorted(state.active, key=lambda item: (item.instance, item.node)):
        if not active.managed:
            reason = "it is not managed"
        elif active.resource not in cib.by_id:
            reason = "it is an implicit resource of a bundle or guest node"
        elif cib.by_id[active.resource].monitor_interval(active.role) is None:
            reason = f"no recurring monitor is configured for role {active.role}"
        else:
            continue
        yield f"failure of {active.instance} on {active.node}: not checked, because {reason}"
