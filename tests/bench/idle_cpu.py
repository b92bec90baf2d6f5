"""Measure each node's CPU usage without client load, broken down by component."""

from __future__ import annotations

import statistics
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

from quorate.admin.workstation.progress import Progress
from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from quorate.lab.faults.daemons import DAEMONS
from quorate.lib.errors import Failed
from tests.bench.processes import Process, Sample, sample
from tests.bench.results import MIB, Table
from tests.support.lab import sentinels

_COMM_LENGTH = 15
"""The kernel truncates command names to this length."""
_EXECUTOR = "pacemaker-execd"
_FENCER = "pacemaker-fenced"[:_COMM_LENGTH]
_CLUSTER_DAEMONS = frozenset(name[:_COMM_LENGTH] for name in DAEMONS)


@dataclass(frozen=True)
class Cost:
    """CPU usage of one idle node, in cores (0.01 is 1% of a core).

    Attributes:
        total: The whole container. This includes short-lived processes that no other field accounts for.
        actions: Resource agent actions run by pacemaker-execd.
        sentinel: The sentinel and its child processes.
        cluster: The Pacemaker and Corosync daemons, and fence agents.
        services: All other processes that ran throughout the measurement.
        sentinel_rss: The sentinel's resident memory in bytes.
    """

    node: str
    seconds: float
    total: float
    actions: float
    sentinel: float
    cluster: float
    services: float
    sentinel_rss: int


def is_sentinel(process: Process) -> bool:
    """Return whether *process* runs ``quorate-sentinel daemon``, ignoring interpreter options."""
    names = [arg.rpartition("/")[2] for arg in process.argv]
    program = sentinels.PROGRAM.rpartition("/")[2]
    return program in names and "daemon" in names[names.index(program) + 1 :]


def attribute_cpu(node: str, before: Sample, after: Sample, total: float) -> Cost:
    """Break down the CPU usage between two samples by component. *total* is the container's usage in cores.

    Raises Failed if pacemaker-execd or the sentinel exited in between, because their counters are then lost.
    """
    seconds = max(after.at - before.at, 1e-9)
    initial = {(process.pid, process.start): process for process in before.processes}
    survivors = [
        (initial[key], process) for process in after.processes if (key := (process.pid, process.start)) in initial
    ]
    if not any(process.command == _EXECUTOR for process in before.processes):
        raise Failed(f"node {node}: {_EXECUTOR} is not running")
    for exited in set(before.processes) - {first for first, _ in survivors}:
        if exited.command == _EXECUTOR or is_sentinel(exited):
            name = "the sentinel" if is_sentinel(exited) else _EXECUTOR
            raise Failed(f"node {node}: {name} exited during the measurement; run the benchmark again")
    actions = sentinel = cluster = services = 0.0
    rss = 0
    for first, last in survivors:
        own = last.own - first.own
        children = last.children - first.children
        if is_sentinel(last):
            sentinel += own + children
            rss = last.rss
        elif last.command == _EXECUTOR:
            cluster += own
            actions += children
        elif last.command in _CLUSTER_DAEMONS:
            # The fencer's children are fence agents. Other children are daemons, which are counted separately.
            cluster += own + (children if last.command == _FENCER else 0.0)
        else:
            services += own
    return Cost(
        node=node,
        seconds=seconds,
        total=total,
        actions=actions / seconds,
        sentinel=sentinel / seconds,
        cluster=cluster / seconds,
        services=services / seconds,
        sentinel_rss=rss,
    )


def table(costs: Sequence[Cost]) -> Table:
    """Return one row per node, followed by the mean."""
    headings = ("node", "total", "agents", "sentinel", "Pacemaker and Corosync", "services", "sentinel RSS (MiB)")
    rows = [*(_row(cost.node, [cost]) for cost in costs), _row("mean", costs)]
    return Table(f"Idle CPU usage over {costs[0].seconds:.0f} s (% of a core)", headings, rows)


def _row(title: str, costs: Sequence[Cost]) -> list[str]:
    def mean(name: str) -> float:
        return statistics.mean(float(getattr(cost, name)) for cost in costs)

    percentages = [f"{100 * mean(name):.2f}" for name in ("total", "actions", "sentinel", "cluster", "services")]
    rss = mean("sentinel_rss") / MIB
    return [title, *percentages, f"{rss:.1f}" if rss else "-"]


def measure(lab: Lab, seconds: float, progress: Progress | None = None) -> list[Cost]:
    """Measure all nodes in parallel for *seconds*.

    Raises Failed if the lab is unhealthy before or afterwards, or if a measured daemon exited.
    """
    progress = progress or Progress()
    health.wait_serving(lab)
    with progress.step(f"{seconds:.0f} s without clients"), ThreadPoolExecutor(len(lab.nodes)) as pool:
        costs = list(pool.map(lambda node: _measure_node(lab, node, seconds), lab.nodes))
    if problems := lab.health_problems():
        raise Failed(f"lab {lab.name!r} became unhealthy during the measurement: {'; '.join(problems)}")
    return costs


def _measure_node(lab: Lab, node: str, seconds: float) -> Cost:
    """Sample the processes outside the timed interval, so that sampling does not add to the total."""
    before = sample(lab, node)
    began = time.monotonic()
    used = _container_cpu_seconds(lab, node)
    time.sleep(seconds)
    ended = time.monotonic()
    later = _container_cpu_seconds(lab, node)
    return attribute_cpu(node, before, sample(lab, node), (later - used) / (ended - began))


def _container_cpu_seconds(lab: Lab, node: str) -> float:
    """Return the container's CPU time since it started. Asking Docker works with both cgroup versions."""
    stats: Mapping[str, Any] = lab.client.api.stats(lab.layout.container(node), stream=False, one_shot=True)
    try:
        return int(stats["cpu_stats"]["cpu_usage"]["total_usage"]) / 1e9
    except (KeyError, TypeError, ValueError):
        raise Failed(f"node {node}: Docker's container statistics include no CPU time") from None
