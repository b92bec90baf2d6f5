"""Which nodes are interchangeable, so that one of them is asked for all.

Conservative: nodes are alike only if nothing in the configuration names one of them (a resource's parameter aside, when
it names them all), their own attributes and utilisation are equal, and at rest the same runs on them.
The scheduler breaks ties by the nodes' order and names: nodes are alike only if no other stands between them there.
"""

from __future__ import annotations

import itertools
import math
import random
import re
from collections.abc import Iterator, Sequence

from lxml import etree

from quorate.cib.prove.cases import NodeLoss, Split
from quorate.cib.prove.invariants import Promises
from quorate.cib.prove.inventory import Inventory
from quorate.cib.scheduler.result import Simulation

Classes = tuple[tuple[str, ...], ...]
"""The nodes, in order, in classes of interchangeable ones."""

MOST_SPLITS = 400
"""Splits of the network that are asked about; of more, as many are drawn by lot."""

_ORDERED = ("lt", "gt", "lte", "gte")


def no_classes(inventory: Inventory) -> Classes:
    """Every node for itself."""
    return tuple((node,) for node in inventory.nodes)


def classes(inventory: Inventory, rest: Simulation) -> Classes:
    """The classes of interchangeable nodes of a cluster that is at rest in *rest*."""
    root = inventory.root
    if any(
        expression.get("attribute") in ("#uname", "#id") and expression.get("operation") in _ORDERED
        for expression in root.iter("expression")
    ):
        return no_classes(inventory)
    named, lists = _references(root, inventory.nodes)
    signatures = {
        node: None
        if node in named
        else (
            tuple(node in hosts for hosts in lists),
            _attributes(root, node),
            frozenset(
                (item.instance, item.role, item.failed, item.managed) for item in rest.active if item.node == node
            ),
            tuple((n.online, n.standby, n.maintenance, n.unclean) for n in rest.nodes if n.name == node),
        )
        for node in inventory.nodes
    }
    found: list[tuple[str, ...]] = []
    for signature, run in itertools.groupby(inventory.nodes, key=lambda node: signatures[node]):
        alike = tuple(run)
        if signature is None or not _together(alike, inventory.nodes):
            found += [(node,) for node in alike]
        else:
            found.append(alike)
    return tuple(found)


def choices(found: Classes, count: int) -> Iterator[tuple[tuple[str, ...], int]]:
    """The ways to choose *count* nodes that differ: the first of its kind, and for how many choices it stands."""
    for numbers in _numbers([len(members) for members in found], count):
        chosen = tuple(node for members, number in zip(found, numbers, strict=True) for node in members[:number])
        yield chosen, math.prod(math.comb(len(members), n) for members, n in zip(found, numbers, strict=True))


def losses(found: Classes, count: int) -> Iterator[tuple[NodeLoss, int]]:
    """The losses of *count* nodes that differ and leave a node, each with the number that it stands for."""
    if count < sum(len(members) for members in found):
        yield from ((NodeLoss(chosen), weight) for chosen, weight in choices(found, count))


def splits(found: Classes, nodes: Sequence[str], promises: Promises, seed: int) -> tuple[list[tuple[Split, int]], int]:
    """The splits into two that differ, each with the number that it stands for; and how many there are in all.

    The side that goes on comes first; of an even split with ``even_split: one`` either half goes on.
    """
    total = len(nodes)
    half = promises.half_goes_on(total)
    # A choice of the smaller side is a split; of an even one each is chosen twice, as itself and as its complement.
    everything = sum(math.comb(total, size) for size in range(1, (total + 1) // 2))
    if total % 2 == 0:
        everything += math.comb(total, total // 2) // (1 if half else 2)
    drawn = math.prod(len(members) + 1 for members in found) > 2 * MOST_SPLITS + 2
    smaller = _drawn(nodes, seed) if drawn else _every(found, total)
    split: dict[tuple[str, ...], tuple[Split, int]] = {}
    for chosen, weight in smaller:
        rest = tuple(node for node in nodes if node not in chosen)
        if len(chosen) < len(rest):
            split[chosen] = Split(rest, chosen, True), weight
        elif half:
            split[chosen] = Split(chosen, rest, True), weight
        elif (mirror := _mirror(found, rest)) not in split:
            # Its complement is the same split, and of the same kind or another.
            split[chosen] = Split(chosen, rest, False), weight if mirror != chosen else weight // 2
    return list(split.values()), everything


def _every(found: Classes, total: int) -> Iterator[tuple[tuple[str, ...], int]]:
    for size in range(1, total // 2 + 1):
        yield from choices(found, size)


def _drawn(nodes: Sequence[str], seed: int) -> Iterator[tuple[tuple[str, ...], int]]:
    # Single nodes first: a cable is likelier than anything else.
    lot = random.Random(f"splits-{seed}")
    seen = {frozenset([node]) for node in nodes}
    yield from (((node,), 1) for node in nodes)
    for _ in range(20 * MOST_SPLITS):
        if len(seen) >= MOST_SPLITS:
            return
        chosen = frozenset(lot.sample(list(nodes), lot.randint(2, len(nodes) // 2)))
        if chosen not in seen:
            seen.add(chosen)
            yield tuple(node for node in nodes if node in chosen), 1


def _mirror(found: Classes, chosen: Sequence[str]) -> tuple[str, ...]:
    numbers = [sum(node in chosen for node in members) for members in found]
    return tuple(node for members, number in zip(found, numbers, strict=True) for node in members[:number])


def _numbers(sizes: list[int], count: int) -> Iterator[tuple[int, ...]]:
    if not sizes:
        if count == 0:
            yield ()
        return
    for first in range(min(sizes[0], count), -1, -1):
        yield from ((first, *others) for others in _numbers(sizes[1:], count - first))


def _references(root: etree._Element, nodes: Sequence[str]) -> tuple[set[str], list[frozenset[str]]]:
    named: set[str] = set()
    lists: list[frozenset[str]] = []
    pattern = re.compile("|".join(rf"(?<![\w.-]){re.escape(node)}(?![\w.-])" for node in nodes) or r"(?!)")
    for section in root.iterfind("configuration/*"):
        if section.tag == "nodes":
            continue
        for element in section.iter(etree.Element):
            values = [str(value) for key, value in element.items() if key != "id"]
            found = {name for text in (*values, element.text or "") for name in pattern.findall(text)}
            parent = element.getparent()
            if element.tag == "nvpair" and parent is not None and parent.tag == "instance_attributes":
                # A parameter is the agent's: the scheduler does not read it. One that lists all nodes sets none apart.
                lists.append(frozenset(found))
            else:
                named |= found
    return named, lists


def _attributes(root: etree._Element, node: str) -> tuple[object, ...]:
    element = next((item for item in root.iterfind("configuration/nodes/node") if item.get("uname") == node), None)
    if element is None:
        return ()
    return tuple(
        (item.tag, *sorted((str(k), str(v)) for k, v in item.items() if k not in ("id", "uname")))
        for item in element.iter(etree.Element)
    )


def _together(alike: Sequence[str], nodes: Sequence[str]) -> bool:
    for key in (str, _natural):
        places = [place for place, node in enumerate(sorted(nodes, key=key)) if node in alike]
        if places[-1] - places[0] != len(places) - 1:
            return False
    return True


def _natural(name: str) -> tuple[tuple[int, str], ...]:
    return tuple((int(part), "") if part.isdigit() else (-1, part) for part in re.split(r"(\d+)", name))
