"""Find interchangeable nodes, so that only one of them needs to be simulated.

The test is conservative. Nodes are interchangeable only if the configuration does not name them (except in resource
parameters that list all of them), their attributes and utilization are equal, and they run the same resources in the
baseline. The scheduler breaks ties by node order and name, so they must also be adjacent in both.
"""

from __future__ import annotations

import itertools
import math
import random
import re
from collections.abc import Iterator, Sequence

from lxml import etree

from quorate.cib.prove.cases import NodeLoss, Split
from quorate.cib.prove.invariants import Invariants
from quorate.cib.query.cluster import CibView
from quorate.cib.scheduler.result import Simulation

Classes = tuple[tuple[str, ...], ...]
"""The nodes in CIB order, grouped into classes of interchangeable ones."""

MAX_SPLITS = 400
"""The maximum number of network partitions to check. If there are more, they are sampled."""

_ORDERING_OPERATIONS = ("lt", "gt", "lte", "gte")


def no_classes(cib: CibView) -> Classes:
    """Put each node in its own class, which disables the reduction."""
    return tuple((node,) for node in cib.members)


def classes(cib: CibView, baseline: Simulation) -> Classes:
    """Return the classes of interchangeable nodes, given the fault-free steady state *baseline*."""
    root = cib.root
    if any(
        expression.get("attribute") in ("#uname", "#id") and expression.get("operation") in _ORDERING_OPERATIONS
        for expression in root.iter("expression")
    ):
        return no_classes(cib)
    named, lists = _references(root, cib.members)
    signatures = {
        node: None
        if node in named
        else (
            tuple(node in hosts for hosts in lists),
            _attributes(cib.node_by_name[node].element),
            frozenset(
                (item.instance, item.role, item.failed, item.managed) for item in baseline.active if item.node == node
            ),
            tuple((n.online, n.standby, n.maintenance, n.unclean) for n in baseline.nodes if n.name == node),
        )
        for node in cib.members
    }
    node_classes: list[tuple[str, ...]] = []
    for signature, run in itertools.groupby(cib.members, key=lambda node: signatures[node]):
        equivalent = tuple(run)
        if signature is None or not _are_adjacent(equivalent, cib.members):
            node_classes += [(node,) for node in equivalent]
        else:
            node_classes.append(equivalent)
    return tuple(node_classes)


def choices(node_classes: Classes, count: int) -> Iterator[tuple[tuple[str, ...], int]]:
    """Yield each distinct way to choose *count* nodes, as (representative, number of equivalent choices)."""
    for numbers in _distributions([len(members) for members in node_classes], count):
        chosen = tuple(node for members, number in zip(node_classes, numbers, strict=True) for node in members[:number])
        yield chosen, math.prod(math.comb(len(members), n) for members, n in zip(node_classes, numbers, strict=True))


def losses(node_classes: Classes, count: int) -> Iterator[tuple[NodeLoss, int]]:
    """Yield (event, weight) for each distinct loss of *count* nodes that leaves at least one node."""
    if count < sum(len(members) for members in node_classes):
        yield from ((NodeLoss(chosen), weight) for chosen, weight in choices(node_classes, count))


def splits(
    node_classes: Classes, nodes: Sequence[str], invariants: Invariants, seed: int
) -> tuple[list[tuple[Split, int]], int]:
    """Return (event, weight) for each distinct two-way partition, and the total number of partitions.

    With ``even_split: one``, an even split counts twice, because either half may keep quorum.
    """
    total = len(nodes)
    half = invariants.half_keeps_quorum(total)
    # A partition is identified by its smaller side. An even split appears twice, once for each half.
    total_splits = sum(math.comb(total, size) for size in range(1, (total + 1) // 2))
    if total % 2 == 0:
        total_splits += math.comb(total, total // 2) // (1 if half else 2)
    sampled = math.prod(len(members) + 1 for members in node_classes) > 2 * MAX_SPLITS + 2
    smaller = _sampled_sides(nodes, seed) if sampled else _all_sides(node_classes, total)
    split: dict[tuple[str, ...], tuple[Split, int]] = {}
    for chosen, weight in smaller:
        others = tuple(node for node in nodes if node not in chosen)
        if len(chosen) < len(others):
            split[chosen] = Split(others, chosen, quorate=True), weight
        elif half:
            split[chosen] = Split(chosen, others, quorate=True), weight
        elif (complement := _representative(node_classes, others)) not in split:
            # The other half describes the same partition. If both halves have the same representative, the weight
            # counts the partition twice.
            split[chosen] = Split(chosen, others, quorate=False), weight if complement != chosen else weight // 2
    return list(split.values()), total_splits


def _all_sides(node_classes: Classes, total: int) -> Iterator[tuple[tuple[str, ...], int]]:
    for size in range(1, total // 2 + 1):
        yield from choices(node_classes, size)


def _sampled_sides(nodes: Sequence[str], seed: int) -> Iterator[tuple[tuple[str, ...], int]]:
    # Always include the isolation of each single node, which is the most likely partition.
    rng = random.Random(f"splits-{seed}")
    seen = {frozenset([node]) for node in nodes}
    yield from (((node,), 1) for node in nodes)
    for _ in range(20 * MAX_SPLITS):
        if len(seen) >= MAX_SPLITS:
            return
        chosen = frozenset(rng.sample(list(nodes), rng.randint(2, len(nodes) // 2)))
        if chosen not in seen:
            seen.add(chosen)
            yield tuple(node for node in nodes if node in chosen), 1


def _representative(node_classes: Classes, chosen: Sequence[str]) -> tuple[str, ...]:
    numbers = [sum(node in chosen for node in members) for members in node_classes]
    return tuple(node for members, number in zip(node_classes, numbers, strict=True) for node in members[:number])


def _distributions(sizes: list[int], count: int) -> Iterator[tuple[int, ...]]:
    """Yield each way to take *count* items from classes of the given *sizes*, as a count per class."""
    if not sizes:
        if count == 0:
            yield ()
        return
    for first in range(min(sizes[0], count), -1, -1):
        yield from ((first, *others) for others in _distributions(sizes[1:], count - first))


def _references(root: etree._Element, nodes: Sequence[str]) -> tuple[set[str], list[frozenset[str]]]:
    """Return the nodes named outside resource parameters, and the set of nodes that each parameter names."""
    named: set[str] = set()
    lists: list[frozenset[str]] = []
    pattern = re.compile("|".join(rf"(?<![\w.-]){re.escape(node)}(?![\w.-])" for node in nodes) or r"(?!)")
    for section in root.iterfind("configuration/*"):
        if section.tag == "nodes":
            continue
        for element in section.iter(etree.Element):
            values = [str(value) for key, value in element.items() if key != "id"]
            mentioned = {name for text in (*values, element.text or "") for name in pattern.findall(text)}
            parent = element.getparent()
            if element.tag == "nvpair" and parent is not None and parent.tag == "instance_attributes":
                # The scheduler does not interpret parameters, so nodes listed in the same parameters stay
                # interchangeable.
                lists.append(frozenset(mentioned))
            else:
                named |= mentioned
    return named, lists


def _attributes(element: etree._Element) -> tuple[object, ...]:
    return tuple(
        (item.tag, *sorted((str(k), str(v)) for k, v in item.items() if k not in ("id", "uname")))
        for item in element.iter(etree.Element)
    )


def _are_adjacent(equivalent: Sequence[str], nodes: Sequence[str]) -> bool:
    for key in (str, _natural_sort_key):
        positions = [position for position, node in enumerate(sorted(nodes, key=key)) if node in equivalent]
        if positions[-1] - positions[0] != len(positions) - 1:
            return False
    return True


def _natural_sort_key(name: str) -> tuple[tuple[int, str], ...]:
    return tuple((int(part), "") if part.isdigit() else (-1, part) for part in re.split(r"(\d+)", name))
