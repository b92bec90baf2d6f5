"""The failover time: from a fault until the requests of a client are good again, and stay good while it lasts.

The lab, the drill and the comparison all use this one measure. :func:`judged_requests` grades the requests of a
history, and :func:`measure` finds the outages among them. All times are in seconds since the start of the run.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from itertools import pairwise

from quorate.lab.history import FAULT, HEALING, INJECTED, MISSED, OK, History, Op

GOAL = 10.0
"""Seconds within which the cloud should work again after any fault of one controller."""
DEADLINE = 5.0
"""Seconds within which a request must succeed, unless the scenario says otherwise."""
SLOW = 1.0
"""Seconds above which a request that meets its deadline is shown as slow. It still counts as good."""

# An outage has ended after this long and this many good requests in a row. So one error in ten never ends it.
_QUIET_SECONDS = 5.0
QUIET_REQUESTS = 10
_STRAY_SECONDS = 1.0
"""Stray errors all occur within this time."""
_STRAY_SHARE = 0.01
"""Stray errors may be this share of a client's requests, rounded up.

That applies separately to the time of the fault and to that of the return.
"""
_MAX_SILENCE = 5.0
"""Seconds without any request after which a client counts as down. Every workload sends more often."""


class Grade(StrEnum):
    GOOD = "good"
    SLOW = "slow"
    BAD = "bad"


@dataclass(frozen=True, slots=True)
class Request:
    """A request that was due at *start*. At *decided*, it had ended or missed its deadline.

    *op* is None if it never started.
    """

    start: float
    decided: float
    grade: Grade
    op: Op | None = None


@dataclass(frozen=True)
class Outage:
    """A period that begins with the first of the *bad* requests.

    It ends at the start of the next good request after the last one. If the load ended before the requests had
    stayed good, *end* is infinite.
    """

    bad: tuple[Request, ...]
    end: float

    @property
    def start(self) -> float:
        return self.bad[0].start


@dataclass(frozen=True)
class FaultPeriod:
    """The time for which a fault was in effect.

    Attributes:
        start: When it took effect.
        end: When its healing began. A fault that needs no healing, such as a kill, ends a moment after its start.
        is_held: Whether the fault lasted until it was healed.
    """

    start: float
    end: float
    is_held: bool

    def covers(self, request: Request) -> bool:
        """Return whether *request* belongs to the fault. One that is in flight at the healing may be hit by that."""
        return (request.decided if self.is_held else request.start) < self.end


@dataclass(frozen=True)
class Measurement:
    """What one client saw of a fault.

    Attributes:
        failover_outages: The outages that began while the fault lasted.
        return_outages: The later ones, while the node or the instance returned.
        strays: The bad requests that are tolerated, and belong to no outage.
        failover_time: Seconds from the fault to the end of the last of the first kind. Infinite if it has none.
        return_time: Seconds after the fault's end for which the client had an outage. Infinite if one has no end.
    """

    failover_outages: tuple[Outage, ...]
    return_outages: tuple[Outage, ...]
    strays: tuple[Request, ...]
    failover_time: float
    return_time: float


def fault_period(history: History) -> FaultPeriod | None:
    """Return when the fault of *history* was in effect, or None if there was none.

    An injection can take many seconds, for example through a BMC. The fault takes effect with the first request that
    is bad in that time, and at the latest when the injection is confirmed.
    """
    fault, injected, healing = (history.mark(name) for name in (FAULT, INJECTED, HEALING))
    if fault is None:
        return None
    confirmed = injected.t if injected else fault.t
    bad = [op.began for op in history.ops if op.ended > fault.t and (op.outcome != OK or op.seconds > DEADLINE)]
    start = max(fault.t, min([confirmed, *bad]))
    if healing:
        return FaultPeriod(start, healing.t, is_held=True)
    return FaultPeriod(start, confirmed + GOAL, is_held=False)


def judged_requests(
    history: History, workload: str, *, deadline: float = DEADLINE, per_node: bool = False, everywhere: bool = False
) -> dict[str, list[Request]]:
    """Grade the requests of *workload*, and return them for each client in the order of their start.

    With *per_node*, the node of an operation is the machine that sent it, and each machine is a client of its own.
    Otherwise there is one client, whose name is empty.

    If the fault hit one node, the requests that were bound to it are left out, unless *everywhere* is set. They come
    from that node's own services, or a workload sent them there past the front end to compare the nodes' data.
    If it hit several, the same applies to the clients that have ended with a reboot of their node.
    """
    ops = [op for op in history.of(workload) if not op.final]
    if not ops:
        return {}
    injected = history.mark(INJECTED)
    affected = list(injected.detail.get("nodes", ())) if injected else []
    ignored: Sequence[str] = ()
    if len(affected) == 1 and not everywhere:
        ignored = affected
    elif per_node and not everywhere:
        ignored = history.rebooted or ()
    missed = [mark.t for mark in history.all(MISSED) if mark.detail["workload"] == workload]
    # The load lasts at least until the healing, so a workload that stops earlier is silent.
    load_end = max([*(op.began for op in ops), *missed, *(mark.t for mark in history.all(HEALING))])
    by_client: dict[str, list[Op]] = {}
    for op in ops:
        by_client.setdefault((op.direct_to or op.node) if per_node else "", []).append(op)
    clients = {}
    for client, own in sorted(by_client.items()):
        if client in ignored:
            continue
        starts = sorted([*(op.began for op in own), *missed, load_end])
        never_started = [*missed, *_silent_seconds(starts)] if client or not per_node else []
        requests = [_graded(op, deadline, per_node=per_node) for op in own if op.direct_to not in ignored]
        requests += [Request(start, start, Grade.BAD) for start in never_started]
        clients[client] = sorted(requests, key=lambda request: request.start)
    return clients


def _graded(op: Op, deadline: float, *, per_node: bool) -> Request:
    # A machine that refuses a request is down, even though the next one then sends it.
    was_passed_on = per_node and op.direct_to not in ("", op.node)
    if op.outcome != OK or op.seconds > deadline or was_passed_on:
        grade = Grade.BAD
    elif op.seconds > SLOW:
        grade = Grade.SLOW
    else:
        grade = Grade.GOOD
    return Request(op.began, min(op.ended, op.began + deadline), grade, op)


def _silent_seconds(starts: Sequence[float]) -> Iterator[float]:
    """Yield each second in which a client was down, given the sorted *starts* of its requests."""
    for earlier, later in pairwise(starts):
        if later - earlier > _MAX_SILENCE:
            yield from (earlier + second for second in range(1, math.ceil(later - earlier)))


def measure(requests: Sequence[Request], fault: FaultPeriod) -> Measurement:
    """Return what the client with these *requests*, sorted by their start, saw of the *fault*."""
    since_fault = [request for request in requests if request.decided >= fault.start]
    outages = list(_outages(since_fault))
    during = sum(fault.covers(request) for request in since_fault)
    failover, early_strays = _without_strays(
        [outage for outage in outages if _belongs_to_fault(outage, fault)], requests=during, fault=fault
    )
    returning, late_strays = _without_strays(
        [outage for outage in outages if not _belongs_to_fault(outage, fault)],
        requests=len(since_fault) - during,
        fault=fault,
    )
    return_time = sum(outage.end - outage.start for outage in returning)
    if failover and fault.is_held:
        return_time += max(0.0, failover[-1].end - fault.end)
    return Measurement(
        failover_outages=failover,
        return_outages=returning,
        strays=early_strays + late_strays,
        failover_time=max(0.0, failover[-1].end - fault.start) if failover else 0.0,
        return_time=return_time,
    )


def _outages(requests: Sequence[Request]) -> Iterator[Outage]:
    bad: list[Request] = []
    good: list[Request] = []
    for request in requests:
        if request.grade != Grade.BAD:
            good.append(request)
            continue
        if bad and len(good) >= QUIET_REQUESTS and request.start - bad[-1].start >= _QUIET_SECONDS:
            yield Outage(tuple(bad), good[0].start)
            bad = []
        bad.append(request)
        good = []
    if bad:
        yield Outage(tuple(bad), good[0].start if len(good) >= QUIET_REQUESTS else math.inf)


def _belongs_to_fault(outage: Outage, fault: FaultPeriod) -> bool:
    """Return whether *outage* began while the fault lasted, and not only with a stray error before the return."""
    early = [request for request in outage.bad if fault.covers(request)]
    if not early:
        return False
    return len(early) == len(outage.bad) or not _could_be_stray(early, fault)


def _could_be_stray(bad: Sequence[Request], fault: FaultPeriod) -> bool:
    # An error right after the fault is part of the failover, however short that is.
    return bad[-1].start - bad[0].start < _STRAY_SECONDS and bad[0].start > fault.start + GOAL


def _without_strays(
    outages: Sequence[Outage], *, requests: int, fault: FaultPeriod
) -> tuple[tuple[Outage, ...], tuple[Request, ...]]:
    """Split the *outages* of a period with so many *requests* into real ones and stray errors."""
    isolated = [outage for outage in outages if _could_be_stray(outage.bad, fault)]
    strays = tuple(request for outage in isolated for request in outage.bad)
    if len(strays) > math.ceil(_STRAY_SHARE * requests):
        return tuple(outages), ()
    return tuple(outage for outage in outages if outage not in isolated), strays
