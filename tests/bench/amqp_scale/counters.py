"""Record RPC calls and connection events, and derive latency and recovery times from them."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from tests.bench.results import Stats

OK, TIMEOUT = "ok", "timeout"
TO_CONDUCTOR, TO_HYPERVISOR = "to-conductor", "to-hypervisor"


class Call(NamedTuple):
    """One RPC call to or from hypervisor *host*. Times are event loop seconds. *outcome* is OK or TIMEOUT."""

    host: int
    direction: str
    started: float
    ended: float
    outcome: str


class ConnectionEvent(NamedTuple):
    """A connection to the broker on *node* came up or was lost.

    *host* is the number of the simulated hypervisor, or negative for a conductor. *role* is one of ``settings.ROLES``.
    """

    host: int
    role: str
    at: float
    up: bool
    node: str = ""


class EventLog:
    """Everything recorded during a run."""

    def __init__(self) -> None:
        self.calls: list[Call] = []
        self.changes: list[ConnectionEvent] = []
        self.errors: Counter[str] = Counter()
        """The number of occurrences of each connection error message."""


@dataclass(frozen=True)
class Latency:
    """The number of successful and timed-out calls, and the latency of the successful ones in seconds."""

    ok: int
    timeout: int
    median: float
    p99: float
    max: float


@dataclass(frozen=True)
class Recovery:
    """The effect of killing a broker. Times are seconds since the kill, or None if recovery was incomplete.

    An RPC path is a (hypervisor, direction) pair. It has recovered when a call succeeds that started after the
    hypervisor reconnected and after the path's last failed call.

    Attributes:
        lost: The number of hypervisor connections lost.
        reconnected_s: When the last of those connections was up again.
        rpc_recovered_s: When the last affected RPC path recovered.
        unreachable: The RPC paths that did not recover.
    """

    lost: int
    reconnected_s: float | None
    rpc_recovered_s: float | None
    unreachable: tuple[tuple[int, str], ...]


def latency(calls: Iterable[Call]) -> Latency:
    """Summarize *calls*. All latencies are 0 if none succeeded."""
    durations: dict[str, list[float]] = {OK: [], TIMEOUT: []}
    for call in calls:
        durations[call.outcome].append(call.ended - call.started)
    stats = Stats.of(durations[OK])
    return Latency(len(durations[OK]), len(durations[TIMEOUT]), stats.median, stats.p99, stats.max)


def all_connected_at(changes: Iterable[ConnectionEvent], expected: int) -> float | None:
    """Return the first time at which *expected* hypervisor connections were up, or None if they never were."""
    ready: set[tuple[int, str]] = set()
    for change in changes:
        if change.host < 0:
            continue
        if change.up:
            ready.add((change.host, change.role))
        else:
            ready.discard((change.host, change.role))
        if len(ready) >= expected:
            return change.at
    return None


def recovery(calls: Sequence[Call], changes: Sequence[ConnectionEvent], killed_at: float) -> Recovery:
    """Compute how the fleet recovered from a broker kill at *killed_at* (event loop time)."""
    down: dict[tuple[int, str], float] = {}
    reconnected_at: dict[int, float] = defaultdict(lambda: killed_at)
    lost: set[tuple[int, str]] = set()
    last_up = killed_at
    for change in changes:
        key = (change.host, change.role)
        if change.at < killed_at or change.host < 0:
            continue
        if change.up:
            if down.pop(key, None) is not None:
                last_up = max(last_up, change.at)
                reconnected_at[change.host] = max(reconnected_at[change.host], change.at)
        else:
            down[key] = change.at
            lost.add(key)
    unreachable, recovered_at = [], killed_at
    affected = {(host, direction) for host, _ in lost for direction in (TO_CONDUCTOR, TO_HYPERVISOR)}
    failed: dict[tuple[int, str], float] = {}
    for call in calls:
        # Include calls that were already in flight when the broker was killed.
        if call.outcome != OK and call.ended >= killed_at:
            failed[call.host, call.direction] = max(failed.get((call.host, call.direction), killed_at), call.started)
    affected |= set(failed)
    succeeded: dict[tuple[int, str], list[Call]] = defaultdict(list)
    for call in calls:
        if call.outcome == OK and (call.host, call.direction) in affected:
            succeeded[call.host, call.direction].append(call)
    disconnected = {host for host, _ in down}
    for host, direction in sorted(affected):
        since = max(reconnected_at[host], failed.get((host, direction), killed_at))
        ends = [call.ended for call in succeeded[host, direction] if call.started >= since]
        if not ends or host in disconnected:
            unreachable.append((host, direction))
        else:
            recovered_at = max(recovered_at, min(ends))
    return Recovery(
        len(lost),
        None if down else last_up - killed_at,
        None if unreachable else recovered_at - killed_at,
        tuple(unreachable),
    )
