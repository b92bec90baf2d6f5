"""Make Pacemaker move the floating addresses off a node on which clients cannot use them."""

from __future__ import annotations

from collections.abc import Collection
from functools import partial

from quorate.agents.sentinel.background import Tasks
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf import Log
from quorate.lib.ocf.declare import NodeAttribute

UNREACHABLE = NodeAttribute(
    "quorate-unreachable",
    purpose="The other nodes cannot reach this node, one of its instances, or a floating address on it. "
    "Their sentinels set the attribute. It is in the CIB, where a location rule makes the floating addresses prefer "
    "the other nodes.",
    lifetime="Until they have reached it again for some seconds.",
    if_lost="It is set again within 3 s.",
)
COMMAND_TIMEOUT = 5.0
REPEAT_INTERVAL = 3.0
"""Seconds after which the attribute is set again, because Pacemaker deletes it when its node reboots."""


class UnreachableNodes:
    """Keeps the attribute UNREACHABLE of all nodes up to date, in the background."""

    def __init__(self, cluster: Cluster, log: Log) -> None:
        self._cluster = cluster
        self._tasks = Tasks(log)
        self._set_at: dict[str, float] = {}
        # The nodes on which this process has deleted the attribute. An earlier sentinel may have set the attribute on
        # any node, so each node needs one deletion.
        self._cleared: set[str] = set()

    def update(self, now: float, *, unreachable: Collection[str], reachable: Collection[str]) -> None:
        """Set the attribute on the *unreachable* nodes and delete it on the *reachable*. A later call retries."""
        for node in unreachable:
            if node not in self._set_at or now - self._set_at[node] >= REPEAT_INTERVAL:
                self._tasks.start(f"update {UNREACHABLE.pattern} of {node}", partial(self._set, node, now))
        for node in reachable:
            if node not in self._cleared:
                self._tasks.start(f"update {UNREACHABLE.pattern} of {node}", partial(self._clear, node))

    def _set(self, node: str, now: float) -> None:
        self._cleared.discard(node)
        self._run(node, "--update", "true")
        self._set_at[node] = now

    def _clear(self, node: str) -> None:
        self._set_at.pop(node, None)
        self._run(node, "--delete")
        self._cleared.add(node)

    def _run(self, node: str, *change: str) -> None:
        argv = ["attrd_updater", "--name", UNREACHABLE.pattern, "--node", node, *change]
        self._cluster.output(argv, COMMAND_TIMEOUT)
