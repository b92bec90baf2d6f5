"""Sample the CPU and memory usage of each broker's Erlang VM."""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from dataclasses import dataclass

from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lib.errors import Failed
from tests.bench import processes

_SAMPLE_TIMEOUT = 10.0


@dataclass(frozen=True)
class Sample:
    """A broker's cumulative CPU seconds and resident memory in bytes at time *at*."""

    node: str
    at: float
    pid: int
    cpu: float
    rss: int


@dataclass(frozen=True)
class Usage:
    """A broker's usage during one phase: mean CPU in cores, and final and peak resident memory in bytes."""

    node: str
    phase: str
    seconds: float
    cpu: float
    rss: int
    peak_rss: int
    restarted: bool


def sample(lab: ClusterUnderTest, node: str, at: float) -> Sample | None:
    """Sample the broker on *node*. Return None if it is not running or the node does not respond."""
    try:
        running = processes.sample(lab, node, _SAMPLE_TIMEOUT).processes
    except Failed:
        return None
    # rabbitmqctl also runs as beam.smp. The broker is the largest such process.
    erlang_vms = [process for process in running if process.command == "beam.smp"]
    broker = max(erlang_vms, key=lambda process: process.rss, default=None)
    return Sample(node=node, at=at, pid=broker.pid, cpu=broker.own, rss=broker.rss) if broker else None


def usage(phase: str, samples: Sequence[Sample]) -> tuple[Usage, ...]:
    """Compute each node's usage from the chronologically ordered *samples* of one phase."""
    usages = []
    for node in dict.fromkeys(entry.node for entry in samples):
        series = [entry for entry in samples if entry.node == node]
        seconds = series[-1].at - series[0].at
        # A new PID means that the broker restarted, so its CPU counter began again at 0.
        used = 0.0
        for earlier, later in itertools.pairwise(series):
            used += later.cpu - (earlier.cpu if later.pid == earlier.pid else 0.0)
        usages.append(
            Usage(
                node=node,
                phase=phase,
                seconds=seconds,
                cpu=used / seconds if seconds > 0 else 0.0,
                rss=series[-1].rss,
                peak_rss=max(entry.rss for entry in series),
                restarted=series[-1].pid != series[0].pid,
            )
        )
    return tuple(usages)
