"""Faults that fill, freeze or throttle a service's data disk."""

from __future__ import annotations

import random
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from quorate.lab.cluster.power import DataDisk
from quorate.lab.faults import helpers
from quorate.lab.faults.base import Injected, NotInjected
from quorate.lab.faults.selection import ONE_RANDOM_NODE, NodeSelection
from quorate.lab.healing import healed_by
from quorate.lab.services import service
from quorate.lib.errors import Failed
from quorate.lib.scripts import read_script

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest

_FULL_THRESHOLD = 65536
"""A disk with at most this many free bytes counts as full."""

_WRITE_SCRIPT = read_script(__name__, "try_write.py")
_COUNT_SCRIPT = read_script(__name__, "count_writes.py")
MAX_SECONDS = 90.0
"""Seconds after which a hung or slow disk recovers by itself. No scenario may hold one for longer."""
SLOW_WRITES = 10
"""Writes per second of a slow disk."""


def _missing_disk_reason(cluster: ClusterUnderTest, name: str) -> str:
    if reason := helpers.missing_service_reason(cluster, name):
        return reason
    for node in cluster.nodes:
        if reason := cluster.require_machines().missing_disk_reason(node, service(name)):
            return f"{name} on {node} has no separate data disk ({reason})"
    return ""


def _confirm_write_rate(cluster: ClusterUnderTest, node: str, name: str, limit: int) -> int:
    """Return how many writes the disk of the service *name* finishes in a second. Raises NotInjected above *limit*."""
    script = ["/usr/bin/python3", "-I", "-S", "-", service(name).data]
    writes = int(cluster.exec(node, script, stdin=_COUNT_SCRIPT, timeout=20).out)
    if writes > limit:
        raise NotInjected(f"node {node}: the disk of {name} still finished {writes} writes in a second")
    return writes


@dataclass(frozen=True)
class HungDisk:
    """Freeze the data disk of *service* on one node, so that every writer waits in state D."""

    service: str
    which: NodeSelection = ONE_RANDOM_NODE
    needs_machines = True

    @property
    def name(self) -> str:
        return f"hung-disk-{self.service}"

    @property
    def description(self) -> str:
        return f"freeze the data disk of {self.service} on {self.which.description}"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        return _missing_disk_reason(cluster, self.service) or self.which.unavailable_reason(cluster)

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        (node,) = self.which.choose(cluster, rng)
        with cluster.require_machines().hang_disk(node, service(self.service), MAX_SECONDS):
            _confirm_write_rate(cluster, node, self.service, 0)
            yield Injected((node,), f"{node}: writes to {service(self.service).data} hang")


@dataclass(frozen=True)
class SlowDisk:
    """Limit the data disk of *service* on one node to :data:`SLOW_WRITES` writes per second."""

    service: str
    needs_machines = True

    @property
    def name(self) -> str:
        return f"slow-disk-{self.service}"

    @property
    def description(self) -> str:
        return f"limit the data disk of {self.service} on one node to {SLOW_WRITES} writes per second"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        machines = cluster.require_machines()
        return _missing_disk_reason(cluster, self.service) or machines.missing_throttle_reason(cluster.any_node())

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        (node,) = ONE_RANDOM_NODE.choose(cluster, rng)
        with cluster.require_machines().slow_disk(node, service(self.service), SLOW_WRITES, MAX_SECONDS):
            # The kernel allows short bursts.
            writes = _confirm_write_rate(cluster, node, self.service, 2 * SLOW_WRITES)
            yield Injected((node,), f"{node}: {writes} writes to {service(self.service).data} finished in a second")


@dataclass(frozen=True)
class DiskFull:
    """Fill the data disk of *service* on the selected nodes until writes fail with ENOSPC."""

    service: str
    which: NodeSelection = ONE_RANDOM_NODE
    needs_machines = True

    @property
    def name(self) -> str:
        return f"disk-full-{self.service}{self.which.suffix}"

    @property
    def description(self) -> str:
        where = self.which.description
        return f"fill the data disk of {self.service} on {where} until writes fail"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        return _missing_disk_reason(cluster, self.service) or self.which.unavailable_reason(cluster)

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        nodes = self.which.choose(cluster, rng)
        # The disk is filled from the host, so healing works even if the node is powered off.
        with healed_by(*(partial(self._unfill, cluster, node) for node in nodes)):
            messages = []
            for node in nodes:
                disk = self._disk(cluster, node)
                before = disk.free()
                disk.fill()
                left = disk.free()
                result = self._try_write(cluster, node)
                if left > _FULL_THRESHOLD or result != "ENOSPC":
                    raise NotInjected(f"node {node}: {self.service} disk not full ({left} bytes free, write: {result})")
                messages.append(
                    f"{node}: {before >> 20} MiB free before, {left >> 10} KiB now, writes fail with ENOSPC"
                )
            yield Injected(nodes, "; ".join(messages))

    def _disk(self, cluster: ClusterUnderTest, node: str) -> DataDisk:
        return cluster.require_machines().disk(node, service(self.service))

    def _unfill(self, cluster: ClusterUnderTest, node: str) -> None:
        try:
            self._disk(cluster, node).unfill()
        except OSError as error:
            raise Failed(f"node {node}: the disk of {self.service} is still full: {error}") from error

    def _try_write(self, cluster: ClusterUnderTest, node: str) -> str:
        folder = service(self.service).data
        script = ["/usr/bin/python3", "-I", "-S", "-", folder]
        return cluster.exec(node, script, stdin=_WRITE_SCRIPT, timeout=20).out.strip()
