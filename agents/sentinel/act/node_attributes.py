"""The node attributes that tell Pacemaker where the floating addresses should move."""

from __future__ import annotations

from functools import partial

from quorate.agents.sentinel.background import Tasks
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf.declare import NodeAttribute

UNREACHABLE = NodeAttribute(
    "quorate-unreachable",
    purpose="The other nodes cannot reach this node, one of its instances, or a floating address on it. "
    "Their sentinels set the attribute. It is in the CIB, where a location rule makes the floating addresses prefer "
    "the other nodes.",
    lifetime="Until they have reached it again for some seconds.",
    if_lost="It is set again within 3 s.",
)
STANDS_IN = NodeAttribute(
    "quorate-stands-in-{id}",
    purpose="This node's sentinel answers for a floating address whose holder is withdrawn. The name ends with that "
    "address. This attribute is in the CIB, where a location rule makes Pacemaker move the address here.",
    lifetime="Until Pacemaker has moved the address.",
    if_lost="Pacemaker may choose another node, which closes the clients' connections once more.",
)
COMMAND_TIMEOUT = 5.0
REPEAT_INTERVAL = 3.0
"""Seconds after which an attribute is set again, because Pacemaker deletes it when its node reboots."""


class NodeAttributes:
    """Keeps transient node attributes up to date, in the background."""

    def __init__(self, cluster: Cluster, tasks: Tasks) -> None:
        self._cluster = cluster
        self._tasks = tasks
        # The last value and its time, by name and node. An earlier sentinel may have set a missing attribute.
        self._written: dict[tuple[str, str], tuple[str, float]] = {}

    def update(self, name: str, node: str, value: str, now: float) -> None:
        """Give the attribute this *value*, or delete it if that is empty. After an error, a later call retries."""
        last, at = self._written.get((name, node), (None, now))
        if value != last or (value and now - at >= REPEAT_INTERVAL):
            self._tasks.start(f"update {name} of {node}", partial(self.write, name, node, value, now), interval=0.2)

    def write(self, name: str, node: str, value: str, now: float = 0.0) -> None:
        """Like :meth:`update`, but wait for the result. Raises OSError."""
        self._written.pop((name, node), None)
        change = ("--update", value) if value else ("--delete",)
        self._cluster.output(["attrd_updater", "--name", name, "--node", node, *change], COMMAND_TIMEOUT)
        self._written[name, node] = (value, now)
