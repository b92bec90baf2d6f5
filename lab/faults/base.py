"""The interface of a fault: inject it, verify that it took effect, and heal it."""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Protocol, runtime_checkable

from quorate.lab.cluster.under_test import NEEDS_MACHINES
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest
    from quorate.lab.logs.events import Event


class NotInjected(Failed):
    """The fault could not be confirmed, so the run is inconclusive."""


@dataclass(frozen=True)
class Injected:
    """A confirmed fault: the affected *nodes*, a *message* for the report, and JSON-compatible *facts* such as pids.

    A fault that consists of several steps appends to *events* until it is healed. Healing may append to
    *findings* whether the cluster did what this fault expects (an empty string) or what went wrong, and to *set_aside*
    the numbers of the workload ``sql-proxy`` that it found in the kept copy of a rebuilt node.
    *outstanding* describes the effects that remain, and that neither Pacemaker nor a client's connection may show yet.
    """

    nodes: tuple[str, ...]
    message: str
    facts: Mapping[str, Any] = field(default_factory=dict)
    events: list[Event] = field(default_factory=list)
    findings: list[str] = field(default_factory=list)
    set_aside: list[int] = field(default_factory=list)
    outstanding: Callable[[], Sequence[str]] = tuple


class Fault(Protocol):
    """A failure or operator action that can be applied to a cluster and undone."""

    @property
    def name(self) -> str: ...

    @property
    def description(self) -> str:
        """A one-line description for `quorate chaos list`."""

    @property
    def needs_machines(self) -> bool:
        """Whether the fault uses ``cluster.machines``, and therefore runs only in the Docker lab."""

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        """Return why *cluster* does not support this fault, such as a missing service, or an empty string.

        Callers use :func:`unavailable_reason`, which checks :attr:`needs_machines` first.
        """

    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> AbstractContextManager[Injected]:
        """Inject the fault on entry, choosing nodes with *rng*, and heal it on exit.

        Raises :class:`NotInjected` if the fault cannot be confirmed. Healing always runs, and continues if a step
        fails.
        """


@runtime_checkable
class Prepared(Protocol):
    """A fault that needs the cluster in a certain state, which must not disturb the clients that are measured."""

    def prepare(self, cluster: ClusterUnderTest) -> None:
        """Bring the healthy *cluster* into that state, before the clients start. Raises Failed."""


def unavailable_reason(fault: Fault, cluster: ClusterUnderTest) -> str:
    """Return why *fault* cannot be injected into *cluster*, or an empty string."""
    if fault.needs_machines and cluster.machines is None:
        return NEEDS_MACHINES
    return fault.unavailable_reason(cluster)
