"""The ``levels`` of a topology: which fencing devices are tried in turn, for a node, a pattern or an attribute."""

from __future__ import annotations

import re
from collections.abc import Iterator

from quorate.cib.generate.model import Level
from quorate.cib.topology import keys
from quorate.cib.topology.fencing import Fencing
from quorate.cib.topology.fencing_templates import WATCHDOG
from quorate.cib.topology.nodes import expand
from quorate.cib.yaml_source import Entry, suggest

_PLAIN = re.compile(r"[A-Za-z0-9_-]+")
"""What crmsh's text can carry as an attribute's name and value in a level."""

_PATTERN = re.compile(r"[!#-&(-\[\]-~]+")


def read_levels(entry: Entry, nodes: tuple[str, ...], fencing: Fencing) -> tuple[Level, ...]:
    """The levels under *entry*. Every device must exist and, for a target that is a node, be able to fence it."""
    levels: list[Level] = []
    seen: set[tuple[str, str, str]] = set()
    for element in entry.sequence("a list of targets with their devices"):
        items = keys.LEVEL.read(element)
        for kind, attribute, target, place in _targets(element, items, nodes):
            if (kind, attribute, target) in seen:
                raise place.place.problem(f"a second list of levels for {target!r}")
            seen.add((kind, attribute, target))
            for index, devices in enumerate(_devices(items["devices"], kind, target, fencing), start=1):
                levels.append(Level(kind, target, index, devices, attribute))
    return tuple(levels)


def _targets(element: Entry, items: dict[str, Entry], nodes: tuple[str, ...]) -> Iterator[tuple[str, str, str, Entry]]:
    given = [key for key in ("nodes", "pattern", "attribute") if key in items]
    if len(given) > 1:
        raise items[given[1]].place.problem(f"a second target beside {given[0]}: write a list element for each")
    if ("attribute" in items) != ("value" in items):
        raise element.place.problem("the keys 'attribute' and 'value' go together")
    if "pattern" in items:
        pattern = items["pattern"].string("a regular expression")
        try:
            re.compile(pattern)
        except re.error as error:
            raise items["pattern"].place.problem(f"{pattern!r} is not a regular expression: {error.msg}") from None
        if _PATTERN.fullmatch(pattern) is None:
            raise items["pattern"].place.problem("must be one word without blanks and quotes")
        yield "pattern", "", pattern, items["pattern"]
    elif "attribute" in items:
        words = [items[key].string("a word") for key in ("attribute", "value")]
        for key, word in zip(("attribute", "value"), words, strict=True):
            if _PLAIN.fullmatch(word) is None:
                raise items[key].place.problem(f"{word!r} is not made of letters, digits, '_' and '-' alone")
        yield "attribute", words[0], words[1], items["attribute"]
    elif "nodes" in items:
        for item in items["nodes"].sequence("a list of node names"):
            for name in expand(item):
                if name not in nodes:
                    raise item.place.problem(f"unknown node {name!r}{suggest(name, nodes)}")
                yield "node", "", name, item
    else:
        for name in nodes:
            yield "node", "", name, element


def _devices(entry: Entry, kind: str, target: str, fencing: Fencing) -> Iterator[tuple[str, ...]]:
    known = {device.name: frozenset(device.nodes) for device in fencing.devices}
    lists = entry.sequence("a list of levels, each a list of devices")
    if not lists:
        raise entry.place.problem("lists no level")
    for element in lists:
        names = []
        for item in element.sequence("a list of devices"):
            name = item.string("the name of a device").replace("{node}", target if kind == "node" else "{node}")
            if name == WATCHDOG and fencing.watchdog:
                names.append(name)
                continue
            if name not in known:
                raise item.place.problem(f"unknown fencing device {name!r}{suggest(name, known)}")
            if kind == "node" and target not in known[name]:
                raise item.place.problem(f"{name} cannot fence {target}")
            if name in names:
                raise item.place.problem(f"{name!r} is listed twice")
            names.append(name)
        if not names:
            raise element.place.problem("lists no device")
        yield tuple(names)
