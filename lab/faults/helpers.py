"""Helpers shared by the faults: node selection, power state, and waiting."""

from __future__ import annotations

import random
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from quorate.lab.cluster.power import OFF, PAUSED, RUNNING
from quorate.lab.faults.base import NotInjected
from quorate.lab.faults.roles import TITLES, Role, node_in_role
from quorate.lab.healing import HEALING_TIMEOUT, retry
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest

Position = int | Role
"""One node, by its 1-based position in ``cluster.nodes`` or by its role when the fault begins."""
NodeSelection = int | tuple[Position, ...]
"""A number of randomly chosen nodes, or a tuple of certain ones."""
ALL = 0
"""Selects every node."""
WRITER = Role.WRITER
_SUFFIX = {1: "", 2: "-on-two", ALL: "-on-all"}
_DESCRIPTIONS = {1: "one node", 2: "two nodes", ALL: "all nodes"}


def is_one_node(which: NodeSelection) -> bool:
    """Return whether the selection has exactly one node."""
    return which == 1 if isinstance(which, int) else len(which) == 1


def suffix(which: NodeSelection) -> str:
    """Return the suffix of a fault's name for this selection, such as ``-on-two``, ``-on-1-3`` or ``-on-writer``."""
    return _SUFFIX[which] if isinstance(which, int) else f"-on-{'-'.join(map(str, which))}"


def describe_nodes(which: NodeSelection) -> str:
    """Describe the selection, for example "two nodes"."""
    if isinstance(which, int):
        return _DESCRIPTIONS[which]
    if isinstance(which[0], Role):
        return TITLES[which[0]]
    *others, last = map(str, which)
    return f"nodes {', '.join(others)} and {last}" if others else f"node {last}"


def node_count_problem(cluster: ClusterUnderTest, which: NodeSelection) -> str:
    """Return a message if *cluster* has too few nodes for the selection, or an empty string."""
    numbers = [which] if isinstance(which, int) else [position for position in which if isinstance(position, int)]
    required = max(numbers, default=1)
    if required > len(cluster.nodes):
        return f"requires {required} nodes, but the {cluster.kind} has {len(cluster.nodes)}"
    return ""


def node_at(cluster: ClusterUnderTest, position: Position) -> str:
    """Return the node at *position*. Raises Failed if no node has that role."""
    return node_in_role(cluster, position) if isinstance(position, Role) else cluster.nodes[position - 1]


def choose(cluster: ClusterUnderTest, rng: random.Random, which: NodeSelection) -> tuple[str, ...]:
    """Return the names of the selected nodes, in the topology's order."""
    if not isinstance(which, int):
        return tuple(node_at(cluster, position) for position in sorted(which))
    chosen = rng.sample(cluster.nodes, which or len(cluster.nodes))
    return tuple(node for node in cluster.nodes if node in chosen)


def missing_service_reason(cluster: ClusterUnderTest, name: str) -> str:
    """Return a message if the live CIB has no clone of the service *name*, or an empty string."""
    return "" if cluster.clone_of(name) in cluster.clones() else f"{name} is not in the {cluster.kind}'s topology"


def is_off(cluster: ClusterUnderTest, node: str) -> bool:
    """Return whether *node* is powered off. A paused node counts as on."""
    return cluster.power.state(node).status == OFF


def power_on_if_off(cluster: ClusterUnderTest, node: str) -> None:
    """Power on *node*, unless fencing has already done so."""

    def step() -> None:
        if is_off(cluster, node):
            cluster.power.on(node)

    retry(step)


def freeze(cluster: ClusterUnderTest, node: str) -> None:
    """Pause *node* if it is running.

    Retries, because Docker can fail to freeze a container that keeps forking.
    """

    def step() -> None:
        if cluster.power.state(node).status == RUNNING:
            cluster.require_machines().pause(node)

    retry(step)


def unfreeze(cluster: ClusterUnderTest, node: str) -> None:
    """Unpause *node* if it is still paused. It may have been fenced in the meantime."""

    def step() -> None:
        if cluster.power.state(node).status == PAUSED:
            cluster.require_machines().resume(node)

    retry(step)


def wait_until(description: str, condition: Callable[[], bool], timeout: float, interval: float = 0.1) -> None:
    """Poll *condition* every *interval* seconds. Raises :class:`NotInjected` after *timeout* seconds."""
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            raise NotInjected(f"timed out after {timeout:.0f} s waiting for: {description}")
        time.sleep(interval)


def retry_while_powered(
    cluster: ClusterUnderTest, node: str, step: Callable[[], object], timeout: float = HEALING_TIMEOUT
) -> None:
    """Retry *step* until it succeeds or *node* is powered off. Re-raises after *timeout* seconds.

    Use it to undo a fault that does not survive a power-off. *step* may fail while the node is still booting.
    """

    def unless_off() -> None:
        try:
            step()
        except Failed:
            if not is_off(cluster, node):
                raise

    retry(unless_off, timeout)
