"""The workload and session protocols, and the exceptions that classify a failed operation.

A workload generates operations, opens sessions that execute them, and provides the checkers for its invariants.
Recording is left to :mod:`quorate.lab.chaos.recorder`.
"""

from __future__ import annotations

import math
from collections.abc import Generator, Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol, runtime_checkable

from quorate.lab.cluster.clients import Endpoint

if TYPE_CHECKING:
    from quorate.lab.checkers.base import Checker
    from quorate.lab.cluster.under_test import ClusterUnderTest
    from quorate.lab.history import Op

CONNECT_TIMEOUT = 1.0
"""Seconds to wait for a TCP connection before trying the next node."""
_MAX_IN_FLIGHT = 128
"""Each client has connections of its own, and the connections of all workloads must fit the servers' limits."""


class Refused(Exception):
    """The node is unreachable or not ready. Nothing was executed, so another node can be tried."""


class NoConnection(Refused):
    """Not even a TCP connection was established."""


class Rejected(Exception):
    """The service's response shows that the operation definitely had no effect."""


class Uncertain(Exception):
    """The operation is indeterminate. If it took effect, *result* is its result."""

    def __init__(self, reason: str, result: Any) -> None:
        super().__init__(reason)
        self.result = result


@dataclass(frozen=True, slots=True)
class Call:
    """An operation to invoke: function *f* with *value*, which must be JSON-serializable and not secret.

    *node* is tried first. With *pinned*, no other node is tried.
    """

    f: str
    value: Any = None
    node: str = ""
    pinned: bool = False


@dataclass(frozen=True)
class LoadProfile:
    """How many operations start, and how long a client waits for each.

    Attributes:
        rate: Operations per second. At 0, each starts as soon as a client is free.
        workers: The most operations in flight. The default is high enough for each operation to wait until its timeout.
        timeout: Seconds after which a client gives up. An operation misses its deadline long before this timeout, but
            its outcome still counts for the checks of the data.
        min_rate: How far a busy host may lower the rate. The checker takes a pause of 5 s for an outage.
    """

    rate: float
    workers: int | None = None
    timeout: float = 10.0
    min_rate: float = 0.3

    @property
    def max_in_flight(self) -> int:
        """The number of operations in flight at which no further operation can start."""
        return self.workers or min(_MAX_IN_FLIGHT, max(1, math.ceil(self.rate * (self.timeout + 1))))


class WorkloadSession(Protocol):
    """One client's connections. Used by one thread at a time."""

    def invoke(self, call: Call, endpoint: Endpoint, timeout: float) -> Any:
        """Execute *call* on *endpoint* within *timeout* seconds and return a JSON-serializable result.

        Raises :class:`Refused`, :class:`Rejected` or :class:`Uncertain`. Any other exception makes the operation
        indeterminate, or failed if it is in :attr:`Workload.pure`.
        """

    def close(self) -> None:
        """Close all connections."""


@runtime_checkable
class Interruptible(Protocol):
    """A session that another thread can unblock."""

    def interrupt(self) -> None:
        """Shut down all connections without blocking, so that a call in progress fails."""


@runtime_checkable
class Follower(Protocol):
    """A workload whose next operations depend on the outcome of earlier ones."""

    def ended(self, op: Op) -> None:
        """Handle a completed operation. Must not block. Never called concurrently with :meth:`Workload.ops`."""


@runtime_checkable
class Hosted(Protocol):
    """A workload whose clients run on other machines."""

    def hosts(self, cluster: ClusterUnderTest) -> AbstractContextManager[Sequence[Endpoint]]:
        """Run the clients during the block, and provide where they take requests. Raises Failed."""


@runtime_checkable
class Pooled(Protocol):
    """A workload whose sessions share their connections."""

    def close(self) -> None:
        """Close the connections after the run."""


class Workload(Protocol):
    """One kind of traffic to one service. *pure* names the functions that have no effect when they fail."""

    @property
    def name(self) -> str: ...

    @property
    def description(self) -> str:
        """One line stating what the clients do and what is checked."""

    @property
    def service(self) -> str:
        """The service whose availability this workload measures."""

    @property
    def pure(self) -> frozenset[str]: ...

    @property
    def profile(self) -> LoadProfile:
        """The load profile, unless the scenario overrides it."""

    def prepare(self, cluster: ClusterUnderTest) -> None:
        """Create the empty tables, queues and users that the clients need. The cluster must be healthy."""

    def open(self) -> WorkloadSession:
        """Create a session without connecting yet."""

    def ops(self) -> Iterator[Call]:
        """Generate calls endlessly, without blocking. Only one thread advances the iterator at a time."""

    def final(self) -> Generator[Call, Op, None]:
        """Generate the final reads. Each is retried until it succeeds, and then sent back into the generator."""

    def checkers(self) -> tuple[Checker, ...]:
        """Return the checkers that verify this workload's invariants."""
