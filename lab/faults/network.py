"""Network faults between nodes: partitions, blocked ports and packet loss."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.lab.faults.base import Injected
from quorate.lab.faults.firewall import Drops, Port, dropping
from quorate.lab.faults.partitions import PartitionShape, all_pairs

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest


@dataclass(frozen=True)
class Partition:
    """Partition the nodes according to *shape*, optionally for a single *port*.

    The node order is random, but begins with the node *first* or, with *dc_first*, with the DC.
    Clients and the fence device still reach every node.
    """

    shape: PartitionShape
    port: Port | None = None
    dc_first: bool = False
    first: str = ""
    needs_machines = False

    @property
    def name(self) -> str:
        port = f"-{self.port.protocol}-{self.port.number}" if self.port else ""
        return f"partition-{self.shape.name}{port}"

    @property
    def description(self) -> str:
        port = f", for {self.port} only" if self.port else ""
        dc = ", with the DC on the smaller side" if self.dc_first else ""
        return f"{self.shape.description}{dc}{port}"

    @property
    def spares_corosync(self) -> bool:
        """Whether the membership stays intact, so that no node is fenced."""
        return self.port is not None and self.port.protocol == "tcp"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        if not self.shape.cut(cluster.nodes):
            return f"{len(cluster.nodes)} nodes are too few for the shape {self.shape.name}"
        return ""

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        nodes = list(cluster.nodes)
        rng.shuffle(nodes)
        first = cluster.health().dc if self.dc_first else self.first
        nodes.sort(key=lambda node: node != first)
        pairs = self.shape.cut(nodes)
        with dropping(cluster, Drops(pairs, self.port)) as summary:
            affected = tuple(node for node in cluster.nodes if node in _most_affected(nodes, pairs))
            links = ", ".join(f"{source} -> {destination}" for source, destination in sorted(pairs))
            yield Injected(affected, f"blocked {links}; {summary}", {"pairs": sorted(pairs)})


def _most_affected(nodes: Sequence[str], pairs: frozenset[tuple[str, str]]) -> set[str]:
    """Return the nodes with the largest number of blocked links."""
    count = {node: sum(node in pair for pair in pairs) for node in nodes}
    return {node for node in nodes if count[node] == max(count.values())}


@dataclass(frozen=True)
class Loss:
    """Randomly drop a *share* (0 to 1) of the packets between all nodes, in both directions."""

    share: float
    needs_machines = False

    @property
    def name(self) -> str:
        return f"loss-{self.share * 100:.0f}"

    @property
    def description(self) -> str:
        return f"drop {self.share:.0%} of the packets between the nodes, in both directions"

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        return "" if len(cluster.nodes) > 1 else "packet loss requires at least two nodes"

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        pairs = all_pairs(cluster.nodes)
        with dropping(cluster, Drops(pairs, share=self.share)) as summary:
            yield Injected(cluster.nodes, f"{self.share:.0%} packet loss; {summary}", {"pairs": sorted(pairs)})
