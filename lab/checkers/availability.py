"""Measure a workload's errors, downtime and latency before, during and after the fault."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise

from quorate.lab.checkers.base import UNKNOWN, VALID, Verdict, quote, too_slow
from quorate.lab.checkers.violations import low_traffic_reason
from quorate.lab.history import FAULT, HEALING, INFO, INJECTED, OK, RECOVERED, History, Op

PERCENTILES = (50, 95, 99)


@dataclass(frozen=True)
class Availability:
    """Invalid if a limit is exceeded, unknown if there was too little traffic or CPU time, otherwise valid.

    *max_gap* limits the longest gap (s) and *max_failed* the failures since the fault; None means no limit. With
    *uninterrupted*, no operation that starts after the injection may fail. With *fails_over*, one of those must
    succeed before a fault that lasts is healed.

    With *per_node*, the node of an operation is its client's machine. The gap is then that of the worst machine which
    the fault has not hit, so that clients of a surviving server cannot hide the others.

    Metrics:
        downtime: From the start of the first failure since the fault to the end of the last, as in the OpenStack
            reliability tests.
        longest gap: Longest time between two successes, from the last one before the fault to the end of the load.
        failed in flight, failed late: Failures that started before, and after, the injection completed.
        p50, p95, p99: Latency of successes before the fault, during fault and recovery, and afterwards.
    """

    workload: str
    max_gap: float | None = None
    max_failed: int | None = None
    uninterrupted: bool = False
    fails_over: bool = False
    per_node: bool = False

    @property
    def name(self) -> str:
        return f"availability of {self.workload}"

    def check(self, history: History) -> Verdict:
        ops = sorted((op for op in history.of(self.workload) if not op.final), key=lambda op: op.began)
        fault, injected, recovered = (history.mark(name) for name in (FAULT, INJECTED, RECOVERED))
        if fault is None or not ops:
            return Verdict(self.name, UNKNOWN, "there was no fault" if fault is None else "there was no load")
        recovered_at = recovered.t if recovered else float("inf")
        phases = {
            "before": [op for op in ops if op.ended < fault.t],
            "during": [op for op in ops if op.ended >= fault.t and op.began < recovered_at],
            "after": [op for op in ops if op.ended >= fault.t and op.began >= recovered_at],
        }
        since_fault = [*phases["during"], *phases["after"]]
        failed = [op for op in since_fault if op.outcome != OK]
        late = [op for op in failed if injected is not None and op.began > injected.t]
        clients = self._clients(ops, injected.detail.get("nodes", ()) if injected else ())
        gaps = {node: _longest_gap(own, fault.t, ops[-1].began) for node, own in clients.items()}
        gap, gap_at = max(gaps.values())
        is_stranded = self.fails_over and not all(_works_during_fault(own, history) for own in clients.values())
        seconds = max(op.ended for op in ops) - ops[0].began
        metrics: dict[str, float] = {
            "operations": len(ops),
            "rate (/s)": round(len(ops) / max(seconds, 0.001), 2),
            "failed": len(failed),
            "failed before the fault": sum(op.outcome != OK for op in phases["before"]),
            "failed in flight": len(failed) - len(late),
            "failed late": len(late),
            "indeterminate": sum(op.outcome == INFO for op in failed),
            "downtime (s)": round(max(op.ended for op in failed) - failed[0].began, 3) if failed else 0.0,
            "longest gap (s)": round(gap, 3),
            "longest gap from fault (s)": round(gap_at - fault.t, 3),
            **{f"longest gap of {node} (s)": round(own, 3) for node, (own, _) in gaps.items() if node},
            **_latencies(phases),
            **_per_node(failed),
        }
        message = (
            f"{len(failed)} of {len(since_fault)} operations failed since the fault "
            f"({len(late)} started after the injection)"
            f", {metrics['downtime (s)']:.2f} s from first to last error, longest gap {gap:.2f} s"
        )
        offending = quote(late or failed)
        exceeded = [
            *(["it did not fail over: clients had no success while the fault lasted"] if is_stranded else []),
            *([f"the longest gap is above {self.max_gap:g} s"] if _above(gap, self.max_gap) else []),
            *([f"more than {self.max_failed} operations failed"] if _above(len(failed), self.max_failed) else []),
            *(["no operation may fail after the injection"] if self.uninterrupted and late else []),
        ]
        if exceeded:
            return Verdict(self.name, *too_slow(history, "; ".join([*exceeded, message])), metrics, offending)
        reason = low_traffic_reason(history, self.workload)
        if not any(op.began > fault.t for op in ops):
            reason = reason or "no operation began after the fault"
        if reason:
            return Verdict(self.name, UNKNOWN, reason, metrics, offending)
        return Verdict(self.name, VALID, message, metrics, offending)

    def _clients(self, ops: Sequence[Op], affected: Sequence[str]) -> Mapping[str, Sequence[Op]]:
        """Group *ops* by the machines that are judged, or else return all under an empty name."""
        nodes = sorted({op.node for op in ops} - {"", *affected}) if self.per_node else []
        return {node: [op for op in ops if op.node == node] for node in nodes} or {"": ops}


def _works_during_fault(ops: Sequence[Op], history: History) -> bool:
    injected, healing = history.mark(INJECTED), history.mark(HEALING)
    if injected is None or healing is None:
        return True
    return any(op.outcome == OK and op.began > injected.t and op.ended < healing.t for op in ops)


def _above(value: float, limit: float | None) -> bool:
    return limit is not None and value > limit


def _longest_gap(ops: Sequence[Op], fault: float, end: float) -> tuple[float, float]:
    """Return the length and the start of the longest gap between successes, in seconds.

    The last gap ends at *end*, the last invocation, so that an operation that hangs after that does not count.
    """
    successes = sorted(op.ended for op in ops if op.outcome == OK)
    first = max((t for t in successes if t <= fault), default=ops[0].began)
    times = [first, *(t for t in successes if t > fault), max(end, fault)]
    return max((later - earlier, earlier) for earlier, later in pairwise(sorted(times)))


def _latencies(phases: Mapping[str, Sequence[Op]]) -> dict[str, float]:
    """Return the number of successes in each phase and their latency percentiles (s)."""
    metrics: dict[str, float] = {}
    for phase, ops in phases.items():
        seconds = sorted(op.seconds for op in ops if op.outcome == OK)
        metrics[f"ok {phase}"] = len(seconds)
        for percent in PERCENTILES if seconds else ():
            # Nearest-rank method, so the result is a measured value.
            metrics[f"p{percent} {phase} (s)"] = round(seconds[-(-percent * len(seconds) // 100) - 1], 6)
    return metrics


def _per_node(failed: Sequence[Op]) -> dict[str, float]:
    counts = Counter(op.node or "no node" for op in failed)
    return {f"failed at {node}": count for node, count in sorted(counts.items())}
