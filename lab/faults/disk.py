"""A fault that fills a service's data disk."""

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
from quorate.lab.healing import healed_by
from quorate.lab.services import service
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest

_FULL_THRESHOLD = 65536
"""A disk with at most this many free bytes counts as full."""

# Runs on the node as root, who may use the reserved blocks: if root cannot write, no user can.
_WRITE_SCRIPT = """
import errno, os, sys
path = os.path.join(sys.argv[1], ".quorate-chaos")
try:
    with open(path, "wb", buffering=0) as file:
        for _ in range(256):
            file.write(bytes(4096))
    print("written")
except OSError as error:
    print(errno.errorcode[error.errno])
finally:
    try:
        os.unlink(path)
    except OSError:
        pass
"""


@dataclass(frozen=True)
class DiskFull:
    """Fill the data disk of *service* on *count* nodes until writes fail with ENOSPC."""

    service: str
    count: int = 1
    needs_machines = True

    @property
    def name(self) -> str:
        return f"disk-full-{self.service}{helpers.suffix(self.count)}"

    @property
    def description(self) -> str:
        where = helpers.describe_nodes(self.count)
        return f"fill the data disk of {self.service} on {where} until writes fail"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        if reason := helpers.missing_service_reason(cluster, self.service):
            return reason
        for node in cluster.nodes:
            if reason := cluster.require_machines().missing_disk_reason(node, service(self.service)):
                return f"{self.service} on {node} has no separate data disk to fill ({reason})"
        return helpers.node_count_problem(cluster, self.count)

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        nodes = helpers.choose(cluster, rng, self.count)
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
