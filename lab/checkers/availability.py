"""Judge a workload by its failover time, and measure its errors and latency before, during and after the fault."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from quorate.lab.checkers import failover
from quorate.lab.checkers.base import UNKNOWN, VALID, Verdict, quote, too_slow
from quorate.lab.checkers.failover import DEADLINE, FaultPeriod, Grade, GradedRequest, Measurement
from quorate.lab.checkers.violations import low_traffic_reason
from quorate.lab.history import FAULT, INFO, INJECTED, OK, RECOVERED, History, Op

PERCENTILES = (50, 95, 99)
# The names of two metrics. Each is None if the requests did not become good again.
FAILOVER_TIME = "failover time (s)"
RETURN_TIME = "return time (s)"


@dataclass(frozen=True)
class Availability:
    """Invalid if a limit is exceeded, unknown if there was too little traffic or CPU time, otherwise valid.

    Attributes:
        max_failover: The limit in seconds for the failover time, and separately for the return time. None is no limit.
        max_failed: The most operations that may fail since the fault, or None.
        uninterrupted: Whether no operation that starts after the injection may fail.
        fails_over: Whether the requests must be good again before a fault that is held gets healed.
        deadline, per_node, everywhere: See :func:`quorate.lab.checkers.failover.judged_requests`.

    Metrics:
        failover time, return time: The times of the worst client. See
            :class:`quorate.lab.checkers.failover.Measurement`.
        judged, slow, bad, stray: The requests since the fault that count for these times. A stray request also counts
            as bad.
        failed in flight, failed late: Failures that started before, and after, the injection completed.
        p50, p95, p99: Latency of successes before the fault, during fault and recovery, and afterwards.
    """

    workload: str
    max_failover: float | None = None
    max_failed: int | None = None
    uninterrupted: bool = False
    fails_over: bool = False
    deadline: float = DEADLINE
    per_node: bool = False
    everywhere: bool = False

    @property
    def name(self) -> str:
        return f"availability of {self.workload}"

    def requests(self, history: History) -> dict[str, list[GradedRequest]]:
        """Return the graded requests of each client that is judged."""
        return failover.judged_requests(
            history, self.workload, deadline=self.deadline, per_node=self.per_node, everywhere=self.everywhere
        )

    def check(self, history: History) -> Verdict:
        fault = history.mark(FAULT)
        period = failover.fault_period(history)
        clients = self.requests(history)
        if fault is None or period is None:
            return Verdict(self.name, UNKNOWN, "there was no fault")
        if not any(clients.values()):
            return Verdict(self.name, UNKNOWN, "there was no load")
        ops = sorted((op for op in history.of(self.workload) if not op.final), key=lambda op: op.began)
        injected = history.mark(INJECTED)
        failed = [op for op in ops if op.ended >= fault.t and op.outcome != OK]
        late = [op for op in failed if injected is not None and op.began > injected.t]
        measurements = {client: failover.measure(requests, period) for client, requests in clients.items()}
        failover_times = {client: self._failover_time(own, period) for client, own in measurements.items()}
        failover_time = max(failover_times.values())
        return_time = max(own.return_time for own in measurements.values())
        judged = [request for own in clients.values() for request in own if request.decided >= period.start]
        bad = [request for request in judged if request.grade == Grade.BAD]
        strays = sum(len(own.strays) for own in measurements.values())
        metrics: dict[str, float | None] = {
            FAILOVER_TIME: _rounded(failover_time),
            RETURN_TIME: _rounded(return_time),
            **{f"failover time of {client} (s)": _rounded(own) for client, own in failover_times.items() if client},
            "judged": len(judged),
            "slow": sum(request.grade == Grade.SLOW for request in judged),
            "bad": len(bad),
            "stray": strays,
            "operations": len(ops),
            "rate (/s)": round(len(ops) / max(max(op.ended for op in ops) - ops[0].began, 0.001), 2),
            "failed": len(failed),
            "failed before the fault": sum(op.outcome != OK and op.ended < fault.t for op in ops),
            "failed in flight": len(failed) - len(late),
            "failed late": len(late),
            "indeterminate": sum(op.outcome == INFO for op in failed),
            **_latencies(_phases(history, ops, fault.t)),
            **_per_node(failed),
        }
        counts = f"{len(bad)} of {len(judged)} requests since the fault were bad"
        if strays:
            counts += f", {strays} of them stray"
        offending = quote([request.op for request in bad if request.op] or late or failed)
        observed = ops[-1].began - period.start
        # An interrupted run can end its load at any time.
        ended_early = math.isinf(failover_time) and not period.is_held and observed < (self.max_failover or 0)
        exceeded = [] if ended_early else list(self._exceeded_limits(failover_times, return_time))
        if self.max_failed is not None and len(failed) > self.max_failed:
            exceeded.append(f"more than {self.max_failed} operations failed")
        if self.uninterrupted and late:
            exceeded.append(f"no operation may fail after the injection, but {len(late)} did")
        if exceeded:
            return Verdict(self.name, *too_slow(history, "; ".join([*exceeded, counts])), metrics, offending)
        reason = low_traffic_reason(history, self.workload)
        if ended_early:
            reason = reason or f"the load ended {observed:.0f} s after the fault"
        if not any(request.start > fault.t for request in judged):
            reason = reason or "no operation began after the fault"
        if reason:
            return Verdict(self.name, UNKNOWN, reason, metrics=metrics, offending=offending)
        times = f"failover time {_seconds(failover_time)}, return time {_seconds(return_time)}"
        return Verdict(self.name, VALID, f"{times}; {counts}", metrics=metrics, offending=offending)

    def _failover_time(self, measurement: Measurement, period: FaultPeriod) -> float:
        """Return the failover time.

        The time is infinite if the client had to fail over, but worked again only after the healing.
        """
        # A request that starts shortly before the healing can wait for the healing, and still meet its deadline.
        latest = period.end - self.deadline
        outages = measurement.failover_outages
        if self.fails_over and period.is_held and outages and outages[-1].end > latest:
            return math.inf
        return measurement.failover_time

    def _exceeded_limits(self, failover_times: Mapping[str, float], return_time: float) -> Iterator[str]:
        limit = self.max_failover
        if limit is None:
            return
        if never := [client for client, seconds in failover_times.items() if math.isinf(seconds)]:
            yield f"no failover{_on(never)}: the requests did not become good again while the fault lasted"
        if slow := {client: seconds for client, seconds in failover_times.items() if limit < seconds < math.inf}:
            yield f"the failover time{_on(slow)} of {max(slow.values()):.1f} s is above the limit of {limit:g} s"
        if math.isinf(return_time):
            yield "the requests were still bad at the end of the run"
        elif return_time > limit:
            yield f"the return time of {return_time:.1f} s is above the limit of {limit:g} s"


def _on(clients: Iterable[str]) -> str:
    machines = ", ".join(filter(None, clients))
    return f" on {machines}" if machines else ""


def _rounded(seconds: float) -> float | None:
    return round(seconds, 3) if math.isfinite(seconds) else None


def _seconds(seconds: float) -> str:
    return f"{seconds:.1f} s" if math.isfinite(seconds) else "unknown"


def _phases(history: History, ops: Sequence[Op], fault: float) -> dict[str, list[Op]]:
    recovered = history.mark(RECOVERED)
    recovered_at = recovered.t if recovered else math.inf
    return {
        "before": [op for op in ops if op.ended < fault],
        "during": [op for op in ops if op.ended >= fault and op.began < recovered_at],
        "after": [op for op in ops if op.ended >= fault and op.began >= recovered_at],
    }


def _latencies(phases: Mapping[str, Sequence[Op]]) -> dict[str, float]:
    """Return the number of successes in each phase and their latency percentiles (s)."""
    metrics: dict[str, float] = {}
    for phase, ops in phases.items():
        seconds = sorted(op.seconds for op in ops if op.outcome == OK)
        metrics[f"ok {phase}"] = len(seconds)
        for percent in PERCENTILES if seconds else ():
            # Nearest-rank method, so the result is a measured value.
            rank = math.ceil(percent * len(seconds) / 100)
            metrics[f"p{percent} {phase} (s)"] = round(seconds[rank - 1], 6)
    return metrics


def _per_node(failed: Sequence[Op]) -> dict[str, float]:
    counts = Counter(op.node or "no node" for op in failed)
    return {f"failed at {node}": count for node, count in sorted(counts.items())}
