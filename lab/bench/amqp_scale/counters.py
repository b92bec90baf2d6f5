"""What a swarm did and saw, and what that comes to: recorded while it happens, summed up purely afterwards."""

from __future__ import annotations

import statistics
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

OK, TIMEOUT = "ok", "timeout"
UP, DOWN = "up", "down"
"""From a hypervisor to a conductor, and from a conductor to a hypervisor."""


class Call(NamedTuple):
    """One RPC with hypervisor *host*. Times are seconds of one clock; *outcome* is one of those above."""

    host: int
    way: str
    begun: float
    ended: float
    outcome: str


class Change(NamedTuple):
    """A connection of hypervisor *host* (below 0: of a conductor) that is ready (*up*), or lost, at a moment."""

    host: int
    role: str
    at: float
    up: bool
    node: str = ""


class Tally:
    """Takes everything down."""

    def __init__(self) -> None:
        self.calls: list[Call] = []
        self.changes: list[Change] = []
        self.errors: Counter[str] = Counter()
        """Why connections were not made or lost, in words."""

    def call(self, call: Call) -> None:
        self.calls.append(call)

    def change(self, change: Change) -> None:
        self.changes.append(change)

    def error(self, words: str) -> None:
        self.errors[words] += 1


@dataclass(frozen=True)
class Latency:
    """Calls that *began* in one phase: how many were answered and how many were not, and seconds until the answer."""

    ok: int
    timeout: int
    median: float
    p99: float
    worst: float


@dataclass(frozen=True)
class Recovery:
    """What a kill did. *lost* connections, the hypervisors' only; seconds count from the kill.

    *reconnected*: until the last of them was ready again (None: some never were). *answering*: until the last pair of
    hypervisor and way that was hurt had a call answered that began after all of its connections were ready, and after
    its last call that failed. *silent* are the hurt pairs of which none ever was.
    """

    lost: int
    reconnected: float | None
    answering: float | None
    silent: tuple[tuple[int, str], ...]


def latency(calls: Iterable[Call]) -> Latency:
    """The figures of *calls*; all times 0 when none was ok."""
    outcomes: Counter[str] = Counter()
    took: list[float] = []
    for call in calls:
        outcomes[call.outcome] += 1
        if call.outcome == OK:
            took.append(call.ended - call.begun)
    took.sort()
    return Latency(
        outcomes[OK],
        outcomes[TIMEOUT],
        statistics.median(took) if took else 0.0,
        took[min(len(took) - 1, int(0.99 * len(took)))] if took else 0.0,
        took[-1] if took else 0.0,
    )


def connected(changes: Iterable[Change], wanted: int) -> float | None:
    """The moment at which *wanted* connections of hypervisors were ready for the first time; None: never."""
    ready: set[tuple[int, str]] = set()
    for change in changes:
        if change.host < 0:
            continue
        if change.up:
            ready.add((change.host, change.role))
        else:
            ready.discard((change.host, change.role))
        if len(ready) >= wanted:
            return change.at
    return None


def recovery(calls: Sequence[Call], changes: Sequence[Change], killed: float) -> Recovery:
    """What became of the swarm after the moment *killed*."""
    down: dict[tuple[int, str], float] = {}
    back: dict[int, float] = defaultdict(lambda: killed)
    lost: set[tuple[int, str]] = set()
    last_up = killed
    for change in changes:
        key = (change.host, change.role)
        if change.at < killed or change.host < 0:
            continue
        if change.up:
            if down.pop(key, None) is not None:
                last_up = max(last_up, change.at)
                back[change.host] = max(back[change.host], change.at)
        else:
            down[key] = change.at
            lost.add(key)
    silent, answered = [], killed
    hurt = {(host, way) for host, _ in lost for way in (UP, DOWN)}
    failed: dict[tuple[int, str], float] = {}
    for call in calls:
        # What was under way at the kill counts too; it is over when it failed, whenever it began.
        if call.outcome != OK and call.ended >= killed:
            failed[call.host, call.way] = max(failed.get((call.host, call.way), killed), call.begun)
    hurt |= set(failed)
    good: dict[tuple[int, str], list[Call]] = defaultdict(list)
    for call in calls:
        if call.outcome == OK and (call.host, call.way) in hurt:
            good[call.host, call.way].append(call)
    gone = {host for host, _ in down}
    for host, way in sorted(hurt):
        since = max(back[host], failed.get((host, way), killed))
        ends = [call.ended for call in good[host, way] if call.begun >= since]
        if not ends or host in gone:
            silent.append((host, way))
        else:
            answered = max(answered, min(ends))
    return Recovery(
        len(lost),
        None if down else last_up - killed,
        None if silent else answered - killed,
        tuple(silent),
    )
