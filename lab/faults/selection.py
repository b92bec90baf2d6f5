"""The nodes that a fault hits: ``RandomNodes(2)`` is any two nodes, and ``NodesAt(2)`` is the second node."""

from __future__ import annotations

import random
from dataclasses import dataclass
from typing import Protocol

from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults.roles import TITLES, Role, node_in_role

Position = int | Role
"""One node, by its 1-based position in ``cluster.nodes`` or by its role when the fault begins."""
_NUMBER_WORDS = {2: "two"}


class NodeSelection(Protocol):
    """A rule that selects nodes when a fault is injected."""

    @property
    def is_one_node(self) -> bool:
        """Whether exactly one node is selected."""

    @property
    def suffix(self) -> str:
        """The end of a fault's name, such as ``-on-two``, ``-on-1-3`` or ``-on-writer``."""

    @property
    def description(self) -> str:
        """The selection in a fault's description, such as ``two nodes``."""

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        """Return a message if *cluster* has too few nodes, or an empty string."""

    def choose(self, cluster: ClusterUnderTest, rng: random.Random) -> tuple[str, ...]:
        """Return the names of the selected nodes, in the topology's order. Raises Failed if no node has a role."""


@dataclass(frozen=True)
class RandomNodes:
    """Selects *count* nodes at random."""

    count: int

    @property
    def is_one_node(self) -> bool:
        return self.count == 1

    @property
    def suffix(self) -> str:
        return "" if self.is_one_node else f"-on-{_NUMBER_WORDS.get(self.count, f'any-{self.count}')}"

    @property
    def description(self) -> str:
        return "one node" if self.is_one_node else f"{_NUMBER_WORDS.get(self.count, self.count)} nodes"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        return too_few_nodes_reason(cluster, required=self.count)

    def choose(self, cluster: ClusterUnderTest, rng: random.Random) -> tuple[str, ...]:
        chosen = rng.sample(cluster.nodes, self.count)
        return tuple(node for node in cluster.nodes if node in chosen)


@dataclass(frozen=True)
class AllNodes:
    """Selects every node."""

    is_one_node = False
    suffix = "-on-all"
    description = "all nodes"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        return ""

    def choose(self, cluster: ClusterUnderTest, rng: random.Random) -> tuple[str, ...]:
        # Draw from rng even for all nodes. With a recorded seed, the order of a staggered fault depends on this draw.
        return RandomNodes(len(cluster.nodes)).choose(cluster, rng)


@dataclass(frozen=True, init=False)
class NodesAt:
    """Selects the nodes at *positions*, which are either numbers or one role."""

    positions: tuple[Position, ...]

    def __init__(self, *positions: Position) -> None:
        object.__setattr__(self, "positions", positions)

    @property
    def is_one_node(self) -> bool:
        return len(self.positions) == 1

    @property
    def suffix(self) -> str:
        return f"-on-{'-'.join(map(str, self.positions))}"

    @property
    def description(self) -> str:
        *others, last = self.positions
        if isinstance(last, Role):
            return TITLES[last]
        return f"nodes {', '.join(map(str, others))} and {last}" if others else f"node {last}"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        numbers = [position for position in self.positions if isinstance(position, int)]
        return too_few_nodes_reason(cluster, required=max(numbers, default=1))

    def choose(self, cluster: ClusterUnderTest, rng: random.Random) -> tuple[str, ...]:
        return tuple(node_at(cluster, position) for position in sorted(self.positions))


ONE_RANDOM_NODE = RandomNodes(1)
ALL_NODES = AllNodes()


def too_few_nodes_reason(cluster: ClusterUnderTest, *, required: int) -> str:
    """Return a message if *cluster* has fewer than *required* nodes, or an empty string."""
    if required > len(cluster.nodes):
        return f"requires {required} nodes, but the {cluster.kind} has {len(cluster.nodes)}"
    return ""


def node_at(cluster: ClusterUnderTest, position: Position) -> str:
    """Return the node at *position*. Raises Failed if no node has that role."""
    return node_in_role(cluster, position) if isinstance(position, Role) else cluster.nodes[position - 1]
