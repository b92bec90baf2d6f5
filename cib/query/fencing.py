"""Who can fence whom, as far as the CIB tells."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass

from lxml import etree

from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import Primitive

WATCHDOG = "watchdog"
"""The device that Pacemaker makes by itself for sbd."""


@dataclass(frozen=True)
class Device:
    """A fencing device. *hosts* are the nodes that it says it fences; None when only the device itself knows."""

    primitive: Primitive
    hosts: frozenset[str] | None

    @property
    def id(self) -> str:
        """The primitive's id."""
        return self.primitive.id

    def can_fence(self, node: str) -> bool | None:
        """Whether it fences *node*; None when not known."""
        return None if self.hosts is None else node in self.hosts


@dataclass(frozen=True)
class Level:
    """One level of the fencing topology. *target* is a node's name, or None for a pattern or an attribute."""

    element: etree._Element
    id: str
    index: str
    target: str | None
    pattern: str | None
    attribute: tuple[str, str] | None
    devices: tuple[str, ...]

    @property
    def key(self) -> tuple[str, ...]:
        """What its index must be unique among."""
        return (self.target or "", self.pattern or "", *(self.attribute or ()))


def device(primitive: Primitive) -> Device:
    """The device that *primitive* is.

    ``pcmk_host_check`` decides where the list comes from: without it, from ``pcmk_host_list`` or ``pcmk_host_map``
    if there is one, and from the device otherwise.
    """
    parameters = primitive.parameters
    listed = value(parameters, "pcmk_host_list", "hostlist")
    mapped = value(parameters, "pcmk_host_map")
    check = (value(parameters, "pcmk_host_check") or "").lower()
    hosts = _words(listed or "") | _mapped(mapped or "")
    if check == "none":
        return Device(primitive, None)
    if check in ("dynamic-list", "status") or (not check and listed is None and mapped is None):
        return Device(primitive, None)
    return Device(primitive, frozenset(hosts))


def _words(text: str) -> set[str]:
    return {word for word in re.split(r"[\s,;]+", text) if word}


def _mapped(text: str) -> set[str]:
    """The names before the colon (or the equals sign) in ``n1:1;n2:2,3``."""
    return {match[1] for match in re.finditer(r"(?:^|[;\s])\s*([^\s;:=]+)\s*[:=]", text)}


def levels(configuration: etree._Element) -> Iterator[Level]:
    """The levels, in the order of the CIB."""
    for element in configuration.iterfind("fencing-topology/fencing-level"):
        name, wanted = element.get("target-attribute"), element.get("target-value")
        yield Level(
            element,
            element.get("id", ""),
            element.get("index", ""),
            element.get("target"),
            element.get("target-pattern"),
            (name, wanted or "") if name is not None else None,
            tuple(name.strip() for name in element.get("devices", "").split(",") if name.strip()),
        )
