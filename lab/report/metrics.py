"""Extract a report's metrics from a history, reusing the checkers' calculations."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from quorate.lab.checkers.availability import FAILOVER_TIME, RETURN_TIME, Availability
from quorate.lab.checkers.base import Verdict, run_checker
from quorate.lab.checkers.recovery import Recovery
from quorate.lab.history import END, EVENT, FAULT, FINAL, HEALED, HEALING, INJECTED, OK, RECOVERED, History
from quorate.lab.report.model import ClusterEvent, Latencies, WorkloadStats
from quorate.lab.workloads import PER_NODE

PHASES = (FAULT, INJECTED, HEALING, HEALED, RECOVERED, FINAL, END)


def marks(history: History) -> dict[str, float]:
    """Return the start time (s) of each phase that the run reached."""
    phase_marks = ((name, history.mark(name)) for name in PHASES)
    return {name: mark.t for name, mark in phase_marks if mark}


def workload_stats(history: History, workload: str, verdicts: Sequence[Verdict] = ()) -> WorkloadStats:
    """Return the :class:`Availability` metrics of *workload*, from *verdicts* if they include them."""
    checker = Availability(workload, per_node=workload in PER_NODE)
    verdict = next((candidate for candidate in verdicts if candidate.checker == checker.name), None) or run_checker(
        checker, history
    )
    metrics = verdict.metrics
    fault = history.mark(FAULT)
    ops = [op for op in history.of(workload) if not op.final]
    indeterminate = int(metrics.get("indeterminate", 0))
    return WorkloadStats(
        workload=workload,
        requests=len(ops),
        failed=int(metrics.get("failed", 0)) - indeterminate,
        unknown=indeterminate,
        failed_before_fault=sum(op.outcome != OK and (fault is None or op.ended < fault.t) for op in ops),
        judged=int(metrics.get("judged", 0)),
        slow=int(metrics.get("slow", 0)),
        bad=int(metrics.get("bad", 0)),
        stray=int(metrics.get("stray", 0)),
        failover_s=metrics.get(FAILOVER_TIME),
        return_s=metrics.get(RETURN_TIME),
        before=_latencies(metrics, "before"),
        during=_latencies(metrics, "during"),
        after=_latencies(metrics, "after"),
    )


def _latencies(metrics: Mapping[str, Any], phase: str) -> Latencies:
    p50, p95, p99 = (metrics.get(f"p{percent} {phase} (s)") for percent in (50, 95, 99))
    return Latencies(int(metrics.get(f"ok {phase}", 0)), p50, p95, p99)


def cluster_events(history: History) -> tuple[ClusterEvent, ...]:
    """Return the cluster's events in time order."""
    return tuple(
        ClusterEvent(mark.t, *(str(mark.detail.get(key, "")) for key in ("kind", "node", "text")))
        for mark in history.all(EVENT)
    )


class RecoveryTimes(NamedTuple):
    """Seconds from the fault until each event, or None if it was not seen."""

    detected: float | None
    first_recovered: float | None
    all_recovered: float | None


def recovery(history: History) -> RecoveryTimes:
    """Return the seconds from the fault until detection, until the first instance recovered, and until all had."""
    metrics = run_checker(Recovery(), history).metrics
    return RecoveryTimes(
        detected=metrics.get("fault to detected (s)"),
        first_recovered=metrics.get("fault to first instance (s)"),
        all_recovered=metrics.get("fault to recovered (s)"),
    )
