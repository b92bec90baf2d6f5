"""Faults that can look like a sick controller, but for which no node must be evicted."""

from __future__ import annotations

import random
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass

from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults.base import Injected, NotInjected
from quorate.lab.faults.composed.effect import MAX_SECONDS
from quorate.lab.faults.operations import Standby, await_state
from quorate.lab.guard.processes import StopProcesses
from quorate.lab.interrupt import is_interrupted

_BUSY_PROCESSES = 4
_STALL_SECONDS = 2.0
_SECONDS_BETWEEN_STALLS = 5.0


@dataclass(frozen=True)
class BusyHost:
    """Saturate the host's CPUs. The busy processes end by themselves if this program dies."""

    name = "busy-processes"
    description = f"run {_BUSY_PROCESSES} busy processes on the lab's host"
    needs_machines = True

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        return ""

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        argv = ["timeout", f"{MAX_SECONDS:g}", "sh", "-c", "while :; do :; done"]
        with ExitStack() as running:
            processes = []
            for _ in range(_BUSY_PROCESSES):
                process = running.enter_context(subprocess.Popen(argv))
                running.callback(process.terminate)
                processes.append(process)
            yield Injected(cluster.nodes, f"{len(processes)} processes are busy")
            if any(process.poll() is not None for process in processes):
                raise NotInjected("a busy process has ended early")


@dataclass(frozen=True)
class Stalls:
    """Repeated short stalls, which all happen during the injection."""

    name = "stalls"
    description = f"everything but Corosync stalls for {_STALL_SECONDS:g} s, twice on each node in turn"
    needs_machines = True

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        return cluster.require_machines().missing_mechanism_reason(cluster.any_node(), StopProcesses())

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        for node in sorted(2 * cluster.nodes):
            if is_interrupted():
                break
            with cluster.require_machines().hold(node, StopProcesses(), _STALL_SECONDS):
                time.sleep(_STALL_SECONDS)
            time.sleep(_SECONDS_BETWEEN_STALLS)
        yield Injected(cluster.nodes, self.description)


@dataclass(frozen=True)
class HangDuringStandby:
    """Hang one node while another is in standby. Clients fail, but an eviction would leave only one member."""

    name = "hang-during-standby"
    description = "put one node in standby, and then let a second one hang"
    needs_machines = True

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        if len(cluster.nodes) < 3:
            return "requires three nodes"
        return cluster.require_machines().missing_mechanism_reason(cluster.any_node(), StopProcesses())

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        with Standby().inject(cluster, rng) as standby:
            (idle,) = standby.nodes
            await_state(
                f"node {idle} without services",
                lambda: all(instance.node != idle for instance in cluster.health().instances),
            )
            hung = rng.choice([node for node in cluster.nodes if node != idle])
            with cluster.require_machines().hold(hung, StopProcesses(), MAX_SECONDS):
                yield Injected((idle, hung), f"{idle} is in standby, and {hung} hangs")
