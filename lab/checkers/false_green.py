"""Check that ``quorate status`` was not OK while clients kept failing."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby

from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict, quote
from quorate.lab.history import OK, STATUS, History, Op


@dataclass(frozen=True)
class FalseGreen:
    """Invalid if a workload's requests to one node, or to all, only failed for over *limit* seconds of OK samples.

    A connection that a node refuses is retried on another one, so only requests that reached an instance count.
    """

    limit: float = 60.0
    name: str = "status"

    def check(self, history: History) -> Verdict:
        samples = history.all(STATUS)
        if not samples:
            return Verdict(self.name, UNKNOWN, "the status was not sampled")
        runs = (list(run) for healthy, run in groupby(samples, lambda mark: mark.detail["healthy"]) if healthy)
        periods = [(run[0].t, run[-1].t) for run in runs]
        edges = [samples[0].t, *(t for period in periods for t in period), samples[-1].t]
        metrics = {
            "samples": len(samples),
            "healthy samples": sum(mark.detail["healthy"] for mark in samples),
            "OK periods above the limit": sum(ended - began > self.limit for began, ended in periods),
            "longest period not OK (s)": round(max(b - a for a, b in zip(edges[::2], edges[1::2], strict=True))),
        }
        for began, ended in periods:
            for workload in history.workloads:
                ops = [op for op in history.of(workload) if began <= op.began <= ended]
                for failures in _failure_runs(ops):
                    if (seconds := failures[-1].began - failures[0].began) > self.limit:
                        nodes = ", ".join(sorted({op.node or "no node" for op in failures}))
                        message = f"the status was OK while {workload} failed at {nodes} for {seconds:.0f} s"
                        return Verdict(self.name, INVALID, message, metrics, quote(failures))
        return Verdict(self.name, VALID, f"no false OK in {len(samples)} samples", metrics)


def _failure_runs(ops: Sequence[Op]) -> Iterator[list[Op]]:
    """Yield each run of consecutive failures, for every node and for all nodes together."""
    ordered = sorted(ops, key=lambda op: op.began)
    by_node = [[op for op in ordered if op.node == node] for node in sorted({op.node for op in ordered} - {""})]
    for series in (*by_node, ordered):
        yield from (list(run) for succeeded, run in groupby(series, lambda op: op.outcome == OK) if not succeeded)
