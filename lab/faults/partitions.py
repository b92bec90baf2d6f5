"""Network partition shapes: pure functions from an ordered list of nodes to the blocked links."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import permutations

Pair = tuple[str, str]
"""A blocked one-way link: (source, destination)."""


def between(some: Sequence[str], others: Sequence[str]) -> frozenset[Pair]:
    """Block all traffic between *some* and *others*, in both directions."""
    return frozenset(pair for a in some for b in others for pair in ((a, b), (b, a)))


def isolate(nodes: Sequence[str]) -> frozenset[Pair]:
    """Isolate the first node."""
    return between(nodes[:1], nodes[1:])


def halves(nodes: Sequence[str]) -> frozenset[Pair]:
    """Separate the first half of *nodes*, rounded down, from the rest."""
    middle = len(nodes) // 2
    return between(nodes[:middle], nodes[middle:])


def inbound(nodes: Sequence[str]) -> frozenset[Pair]:
    """Block traffic to the first node, but not from it."""
    return frozenset((other, nodes[0]) for other in nodes[1:])


def outbound(nodes: Sequence[str]) -> frozenset[Pair]:
    """Block traffic from the first node, but not to it."""
    return frozenset((nodes[0], other) for other in nodes[1:])


def bridge(nodes: Sequence[str]) -> frozenset[Pair]:
    """Split the nodes into two halves, except for the last node, which still reaches both."""
    rest = nodes[:-1]
    middle = len(rest) // 2
    return between(rest[:middle], rest[middle:])


def all_pairs(nodes: Sequence[str]) -> frozenset[Pair]:
    """Block every link, so that no node has quorum."""
    return frozenset(permutations(nodes, 2))


@dataclass(frozen=True)
class PartitionShape:
    """A named partition shape. *cut* maps an ordered list of nodes to the blocked links."""

    name: str
    description: str
    cut: Callable[[Sequence[str]], frozenset[Pair]]


ISOLATE = PartitionShape("isolate", "isolate one node from all others", isolate)
HALVES = PartitionShape("halves", "split the nodes into two halves", halves)
INBOUND = PartitionShape("inbound", "one node can send to its peers but not receive", inbound)
OUTBOUND = PartitionShape("outbound", "one node can receive from its peers but not send", outbound)
BRIDGE = PartitionShape("bridge", "two nodes cannot reach each other, but both reach the third", bridge)
TOTAL = PartitionShape("total", "isolate every node from all others", all_pairs)
ONE_NODE = (ISOLATE, INBOUND, OUTBOUND)
"""The shapes that cut off only the first node."""
