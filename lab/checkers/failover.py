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

# An outage ends after this many seconds and this many good requests in a row. If one request in ten fails, the outage
# never ends.
_QUIET_SECONDS = 5.0
QUIET_REQUESTS = 10
_STRAY_SECONDS = 1.0
"""Stray errors, which are tolerated and begin no outage, must all occur within this many seconds."""
_STRAY_SHARE = 0.01
"""Stray errors may be this share of a client's requests, rounded up.

The share applies separately to the requests during the fault and to the requests after the healing.
"""
_MAX_SILENCE = 5.0
"""Seconds without any request after which a client counts as down. Every workload sends more often."""


class Grade(StrEnum):
    GOOD = "good"
    SLOW = "slow"
    BAD = "bad"


@dataclass(frozen=True, slots=True)
class GradedRequest:
    """A request that was due at *start*. At the time *decided*, the request had ended or missed its deadline.

    *op* is None if the request never started.
    """

    start: float
    decided: float
    grade: Grade
    op: Op | None = None


@dataclass(frozen=True)
class Outage:
    """A period that begins with the first of the *bad* requests.

    The outage ends at the start of the first good request after the last bad request. If the load ended before the
    requests had stayed good, *end* is infinite.
    """

    bad: tuple[GradedRequest, ...]
    end: float

    @property
    def start(self) -> float:
        return self.bad[0].start


@dataclass(frozen=True)
class FaultPeriod:
    """The time for which a fault was in effect.

    Attributes:
        start: When the fault took effect.
        end: When its healing began. A fault that needs no healing, such as a kill, ends a moment after its start.
        is_held: Whether the fault lasted until it was healed.
    """

    start: float
    end: float
    is_held: bool

    def covers(self, request: GradedRequest) -> bool:
        """Return whether *request* belongs to the fault.

        A request in flight at the healing may fail because of the healing.
        """
        return (request.decided if self.is_held else request.start) < self.end


@dataclass(frozen=True)
class Measurement:
    """What one client saw of a fault.

    Attributes:
        failover_outages: The outages that began while the fault lasted.
        return_outages: The later outages, while the node or the instance returned.
        strays: The bad requests that are tolerated, and belong to no outage.
        failover_time: Seconds from the fault to the end of the last failover outage. Infinite if it never ends.
        return_time: Seconds after the fault's end for which the client had an outage. Infinite if it never ends.
    """

    failover_outages: tuple[Outage, ...]
    return_outages: tuple[Outage, ...]
    strays: tuple[GradedRequest, ...]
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
) -> dict[str, list[GradedRequest]]:
    """Grade the requests of *workload*, and return them for each client in the order of their start.

    With *per_node*, the node of an operation is the machine that sent it, and each machine is a client of its own.
    Otherwise there is one client, whose name is empty.

    If the fault hit one node, the requests that were bound to that node are left out, unless *everywhere* is set. Such
    requests come from that node's own services, or bypass the front end to compare the nodes' data. If the fault hit
    several nodes, the clients on rebooted nodes are left out in the same way.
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
    # The load must last until the healing. If a workload stops earlier, the remaining time counts as an outage.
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
        requests += [GradedRequest(start, start, Grade.BAD) for start in never_started]
        clients[client] = sorted(requests, key=lambda request: request.start)
    return clients


def _graded(op: Op, deadline: float, *, per_node: bool) -> GradedRequest:
    # A client machine that refuses a request counts as down, even if the next machine then sends the request.
    was_passed_on = per_node and op.direct_to not in ("", op.node)
    if op.outcome != OK or op.seconds > deadline or was_passed_on:
        grade = Grade.BAD
    elif op.seconds > SLOW:
        grade = Grade.SLOW
    else:
        grade = Grade.GOOD
    return GradedRequest(op.began, min(op.ended, op.began + deadline), grade, op)


def _silent_seconds(starts: Sequence[float]) -> Iterator[float]:
    """Yield each second in which a client was down, given the sorted *starts* of its requests."""
    for earlier, later in pairwise(starts):
        if later - earlier > _MAX_SILENCE:
            yield from (earlier + second for second in range(1, math.ceil(later - earlier)))


def measure(requests: Sequence[GradedRequest], fault: FaultPeriod) -> Measurement:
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


def _outages(requests: Sequence[GradedRequest]) -> Iterator[Outage]:
    bad: list[GradedRequest] = []
    good: list[GradedRequest] = []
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
    """Return whether *outage* began during the fault.

    One stray error just before the healing does not make a later outage belong to the fault.
    """
    early = [request for request in outage.bad if fault.covers(request)]
    if not early:
        return False
    return len(early) == len(outage.bad) or not _could_be_stray(early, fault)


def _could_be_stray(bad: Sequence[GradedRequest], fault: FaultPeriod) -> bool:
    # An error just after the fault is part of the failover, even if the failover is very short.
    return bad[-1].start - bad[0].start < _STRAY_SECONDS and bad[0].start > fault.start + GOAL


def _without_strays(
    outages: Sequence[Outage], *, requests: int, fault: FaultPeriod
) -> tuple[tuple[Outage, ...], tuple[GradedRequest, ...]]:
    """Split *outages* into real outages and stray errors. *requests* is the number of requests in their period."""
    isolated = [outage for outage in outages if _could_be_stray(outage.bad, fault)]
    strays = tuple(request for outage in isolated for request in outage.bad)
    if len(strays) > math.ceil(_STRAY_SHARE * requests):
        return tuple(outages), ()
    return tuple(outage for outage in outages if outage not in isolated), strays
