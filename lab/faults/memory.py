"""A fault that makes the kernel's OOM killer end a service."""

from __future__ import annotations

import random
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.lab.faults import helpers
from quorate.lab.faults.base import Injected, NotInjected
from quorate.lab.faults.process import Processes
from quorate.lab.faults.selection import ONE_RANDOM_NODE
from quorate.lab.services import service

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest


@dataclass(frozen=True)
class OomKill:
    """Deny new memory to *service* on one node, until the kernel kills one of its processes."""

    service: str
    needs_machines = True

    @property
    def name(self) -> str:
        return f"oom-kill-{self.service}"

    @property
    def description(self) -> str:
        return f"deny memory to {self.service} on one node until the kernel's OOM killer acts"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        if reason := helpers.missing_service_reason(cluster, self.service):
            return reason
        return cluster.require_machines().missing_memory_limit_reason(cluster.any_node())

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        (node,) = ONE_RANDOM_NODE.choose(cluster, rng)
        pids = [pid for pid, _ in Processes.of(service(self.service)).find(cluster, node)]
        if not pids:
            raise NotInjected(f"node {node}: {self.service} is not running")
        cluster.require_machines().exhaust_memory(node, pids)
        yield Injected((node,), f"{node}: the OOM killer has ended a process of {self.service}", {"pids": {node: pids}})
