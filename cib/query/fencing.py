"""Fencing devices, their targets, and fencing topology levels."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

from lxml import etree

from quorate.cib.query import host_map
from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import Primitive

WATCHDOG = "watchdog"
"""The id of the implicit device that Pacemaker registers for sbd."""


@dataclass(frozen=True)
class Device:
    """A fencing device. *hosts* is its static target list, or None if the targets are determined at run time."""

    primitive: Primitive
    hosts: frozenset[str] | None

    @property
    def id(self) -> str:
        """The primitive's id."""
        return self.primitive.id

    def can_fence(self, node: str) -> bool | None:
        """Return whether the device can fence *node*, or None if the CIB does not specify it."""
        return None if self.hosts is None else node in self.hosts


@dataclass(frozen=True)
class Level:
    """A fencing topology level. Its target is given by node name (*target*), *pattern* or node *attribute*."""

    element: etree._Element
    id: str
    index: str
    target: str | None
    pattern: str | None
    attribute: tuple[str, str] | None
    devices: tuple[str, ...]

    @property
    def key(self) -> tuple[str, ...]:
        """The target specification. Levels with the same key must have different indexes."""
        return (self.target or "", self.pattern or "", *(self.attribute or ()))


def device(primitive: Primitive) -> Device:
    """Read the target list of a stonith primitive.

    ``pcmk_host_check`` selects the source. By default it is ``pcmk_host_list`` or ``pcmk_host_map`` if either is set;
    otherwise Pacemaker queries the device.
    """
    parameters = primitive.parameters
    listed = value(parameters, "pcmk_host_list", "hostlist")
    mapped = value(parameters, "pcmk_host_map")
    check = (value(parameters, "pcmk_host_check") or "").lower()
    hosts = _parse_host_list(listed or "") | host_map.read(mapped or "").keys()
    if check == "none":
        return Device(primitive, None)
    if check in ("dynamic-list", "status") or (not check and listed is None and mapped is None):
        return Device(primitive, None)
    return Device(primitive, frozenset(hosts))


def nodes_without_device(nodes: Iterable[str], targets: Iterable[Collection[str] | None]) -> list[str]:
    """Return the *nodes* that no device can fence, in their order.

    *targets* has the target list of each device. None stands for a device that finds its targets at run time, and is
    assumed to reach every node.
    """
    covered: set[str] = set()
    for hosts in targets:
        if hosts is None:
            return []
        covered.update(hosts)
    return [node for node in nodes if node not in covered]


def _parse_host_list(text: str) -> set[str]:
    return {name for name in re.split(r"[\s,;]+", text) if name}


def levels(configuration: etree._Element) -> Iterator[Level]:
    """Yield the fencing levels in document order."""
    for element in configuration.iterfind("fencing-topology/fencing-level"):
        name = element.get("target-attribute")
        target_value = element.get("target-value")
        yield Level(
            element=element,
            id=element.get("id", ""),
            index=element.get("index", ""),
            target=element.get("target"),
            pattern=element.get("target-pattern"),
            attribute=(name, target_value or "") if name is not None else None,
            devices=tuple(name.strip() for name in element.get("devices", "").split(",") if name.strip()),
        )
