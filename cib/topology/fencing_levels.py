"""Read the ``levels`` section of a topology, which becomes Pacemaker's fencing topology."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from quorate.cib.formats.yaml_source import Entry, suggest
from quorate.cib.generate.model import GeneratedLevel, TargetKind
from quorate.cib.topology import keys
from quorate.cib.topology.fencing import Fencing
from quorate.cib.topology.fencing_templates import WATCHDOG
from quorate.cib.topology.nodes import expand

_PLAIN = re.compile(r"[A-Za-z0-9_-]+")
"""The attribute names and values that crmsh's ``fencing_topology`` syntax accepts."""

_PATTERN = re.compile(r"[!#-&(-\[\]-~]+")


class _Device(NamedTuple):
    """A device's id in the CIB, and the nodes that it can fence."""

    id: str
    targets: frozenset[str]


def read_levels(entry: Entry, nodes: tuple[str, ...], fencing: Fencing) -> tuple[GeneratedLevel, ...]:
    """Return the fencing levels. Each device must exist and, if the target is a named node, be able to fence it."""
    levels: list[GeneratedLevel] = []
    seen: set[tuple[TargetKind, str, str]] = set()
    known_nodes = dict.fromkeys(nodes)
    usable = {device.name: _Device(device.name, frozenset(device.nodes)) for device in fencing.devices}
    if fencing.watchdog:
        # Pacemaker knows the watchdog only by its own name for it.
        usable[WATCHDOG] = _Device(WATCHDOG, frozenset(nodes))
        usable.setdefault(fencing.watchdog_name, usable[WATCHDOG])
    for element in entry.sequence("a list of targets with their devices"):
        items = keys.LEVEL.read(element)
        for kind, attribute, target, source in _read_targets(element, items, known_nodes):
            if (kind, attribute, target) in seen:
                raise source.place.problem(f"fencing levels for {target!r} are defined twice")
            seen.add((kind, attribute, target))
            for index, devices in enumerate(_read_device_lists(items["devices"], kind, target, usable), start=1):
                levels.append(
                    GeneratedLevel(kind=kind, target=target, index=index, devices=devices, attribute=attribute)
                )
    return tuple(levels)


def _read_targets(
    element: Entry, items: dict[str, Entry], nodes: Collection[str]
) -> Iterator[tuple[TargetKind, str, str, Entry]]:
    """Yield (kind, attribute name, target, source entry) for each target. The default is every node."""
    given = [key for key in ("nodes", "pattern", "attribute") if key in items]
    if len(given) > 1:
        raise items[given[1]].place.problem(f"cannot be combined with {given[0]!r}; use a separate list item")
    if ("attribute" in items) != ("value" in items):
        raise element.place.problem("the keys 'attribute' and 'value' must be used together")
    if "pattern" in items:
        yield TargetKind.PATTERN, "", _read_pattern(items["pattern"]), items["pattern"]
    elif "attribute" in items:
        yield TargetKind.ATTRIBUTE, _read_plain(items["attribute"]), _read_plain(items["value"]), items["attribute"]
    elif "nodes" in items:
        for item in items["nodes"].sequence("a list of node names"):
            for name in expand(item):
                if name not in nodes:
                    raise item.place.problem(f"unknown node {name!r}{suggest(name, nodes)}")
                yield TargetKind.NODE, "", name, item
    else:
        for name in nodes:
            yield TargetKind.NODE, "", name, element


def _read_pattern(entry: Entry) -> str:
    pattern = entry.string("a regular expression")
    try:
        re.compile(pattern)
    except re.error as error:
        raise entry.place.problem(f"{pattern!r} is not a regular expression: {error.msg}") from None
    if _PATTERN.fullmatch(pattern) is None:
        raise entry.place.problem("must be ASCII without spaces, quotes or backslashes")
    return pattern


def _read_plain(entry: Entry) -> str:
    text = entry.string()
    if _PLAIN.fullmatch(text) is None:
        raise entry.place.problem(f"{text!r} may contain only letters, digits, '_' and '-'")
    return text


def _read_device_lists(
    entry: Entry, kind: TargetKind, target: str, usable: Mapping[str, _Device]
) -> Iterator[tuple[str, ...]]:
    levels = entry.sequence("a list of levels, each a list of devices")
    if not levels:
        raise entry.place.problem("must list at least one level")
    for element in levels:
        names = []
        for item in element.sequence("a list of devices"):
            name = item.string("the name of a device").replace(
                "{node}", target if kind == TargetKind.NODE else "{node}"
            )
            if name not in usable:
                raise item.place.problem(f"unknown fencing device {name!r}{suggest(name, usable)}")
            if kind == TargetKind.NODE and target not in usable[name].targets:
                raise item.place.problem(f"{name} cannot fence {target}")
            if usable[name].id in names:
                raise item.place.problem(f"{name!r} is listed twice")
            names.append(usable[name].id)
        if not names:
            raise element.place.problem("must list at least one device")
        yield tuple(names)
