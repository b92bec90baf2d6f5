"""Properties of the partition shapes for clusters of two to seven nodes."""

from __future__ import annotations

import random
from itertools import combinations, permutations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.lab.faults import partitions
from quorate.lab.faults.partitions import PartitionShape

clusters = st.integers(2, 7).map(lambda count: [f"n{number}" for number in range(1, count + 1)])
SYMMETRIC = (partitions.ISOLATE, partitions.HALVES, partitions.BRIDGE, partitions.TOTAL)
SHAPES = (*SYMMETRIC, partitions.INBOUND, partitions.OUTBOUND)


def reaches(nodes: list[str], cut: frozenset[partitions.Pair], one: str, other: str) -> bool:
    """Return whether the two nodes can reach each other in both directions."""
    return not {(one, other), (other, one)} & cut


@pytest.mark.parametrize("shape", SHAPES, ids=lambda shape: shape.name)
@given(nodes=clusters, seed=st.integers())
def test_cuts_only_between_different_nodes_of_the_cluster(shape: PartitionShape, nodes: list[str], seed: int) -> None:
    random.Random(seed).shuffle(nodes)
    for source, destination in shape.cut(nodes):
        assert source != destination
        assert {source, destination} <= set(nodes)


@pytest.mark.parametrize("shape", SYMMETRIC, ids=lambda shape: shape.name)
@given(nodes=clusters)
def test_is_symmetric(shape: PartitionShape, nodes: list[str]) -> None:
    cut = shape.cut(nodes)
    assert cut == frozenset((destination, source) for source, destination in cut)


@pytest.mark.parametrize("shape", SHAPES, ids=lambda shape: shape.name)
def test_cuts_something_between_three_nodes(shape: PartitionShape) -> None:
    assert shape.cut(["n1", "n2", "n3"])


@given(nodes=clusters)
def test_isolate_keeps_the_other_nodes_connected(nodes: list[str]) -> None:
    cut = partitions.isolate(nodes)
    assert all(not reaches(nodes, cut, nodes[0], other) for other in nodes[1:])
    assert all(reaches(nodes, cut, one, other) for one, other in combinations(nodes[1:], 2))


@given(nodes=clusters)
def test_halves_are_two_components_and_at_most_one_is_a_majority(nodes: list[str]) -> None:
    cut = partitions.halves(nodes)
    small = nodes[: len(nodes) // 2]
    large = nodes[len(nodes) // 2 :]
    assert len(small) <= len(large)
    assert cut == partitions.between(small, large)


@given(nodes=clusters)
def test_inbound_and_outbound_are_one_way_and_add_up_to_isolate(nodes: list[str]) -> None:
    inbound = partitions.inbound(nodes)
    outbound = partitions.outbound(nodes)
    assert {destination for _, destination in inbound} == {nodes[0]} == {source for source, _ in outbound}
    assert not inbound & outbound
    assert inbound | outbound == partitions.isolate(nodes)


@given(nodes=clusters)
def test_every_node_reaches_the_bridge(nodes: list[str]) -> None:
    cut = partitions.bridge(nodes)
    assert all(reaches(nodes, cut, nodes[-1], other) for other in nodes[:-1])
    if len(nodes) == 3:
        assert cut == {("n1", "n2"), ("n2", "n1")}


@given(nodes=clusters)
def test_total_partition_blocks_every_pair(nodes: list[str]) -> None:
    assert partitions.TOTAL.cut(nodes) == frozenset(permutations(nodes, 2))
