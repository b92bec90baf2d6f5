"""Check that ``quorate status`` was not OK while clients kept failing."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from operator import itemgetter

from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict, quote
from quorate.lab.history import OK, STATUS, History, Op

_MAX_SILENCE = 15.0
"""Seconds without any request after which a run of failures ends, because the node has lost its traffic."""


@dataclass(frozen=True)
class FalseGreen:
    """Invalid if a workload's requests to one node, or to all, only failed for over *limit* seconds of OK samples.

    The OK periods add up as long as the failures continue, so that another fault in between hides nothing.
    A connection that a node refuses is retried on another one, so only requests that reached an instance count.
    """

    limit: float = 15.0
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
            "longest period not OK (s)": round(max(b - a for a, b in zip(edges[::2], edges[1::2], strict=True))),
        }
        seconds, failures = max(
            (
                (_overlap(failures, periods), failures)
                for workload in history.workloads
                for failures in _failure_runs([op for op in history.of(workload) if not op.final])
            ),
            key=itemgetter(0),
            default=(0.0, []),
        )
        metrics["longest failure while OK (s)"] = round(seconds)
        if seconds > self.limit:
            nodes = ", ".join(sorted({op.node or "no node" for op in failures}))
            message = f"the status was OK while {failures[0].workload} failed at {nodes} for {seconds:.0f} s"
            return Verdict(self.name, INVALID, message, metrics=metrics, offending=quote(failures))
        return Verdict(self.name, VALID, f"no false OK in {len(samples)} samples", metrics)


def _overlap(failures: Sequence[Op], periods: Sequence[tuple[float, float]]) -> float:
    """Return for how many seconds the run of *failures* coincides with the *periods*."""
    return sum(max(0.0, min(ended, failures[-1].began) - max(began, failures[0].began)) for began, ended in periods)


def _failure_runs(ops: Sequence[Op]) -> Iterator[list[Op]]:
    """Yield each run of consecutive failures, for every node and for all nodes together."""
    ordered = sorted(ops, key=lambda op: op.began)
    by_node = [[op for op in ordered if op.node == node] for node in sorted({op.node for op in ordered} - {""})]
    for series in (*by_node, ordered):
        run: list[Op] = []
        for op in series:
            if run and (op.outcome == OK or op.began - run[-1].ended > _MAX_SILENCE):
                yield run
                run = []
            if op.outcome != OK:
                run.append(op)
        if run:
            yield run
