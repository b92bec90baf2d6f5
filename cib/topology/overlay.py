"""One topology on top of another: an environment as the few lines in which it differs from the base.

Mappings merge key by key. A list of things with names merges by name: the overlay lists those that it changes or
adds, or gives a mapping from names to changes. An empty value (``null``) removes. Anything else replaces.
Every entry keeps its own place, so that a complaint names the file that holds the mistake.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

from quorate.cib import yaml_source
from quorate.cib.yaml_source import Entry, suggest
from quorate.lib.errors import Problem

BASE = "base"
_NAMED = ("nodes", "remotes", "fencing", "defaults", "alerts")
"""The top-level lists whose elements have names."""


def load(path: str | Path, overlays: Iterable[str | Path] = ()) -> Entry:
    """The topology in *path*, on its own ``base`` if it has one, under *overlays* from the first to the last."""
    root = stacked(yaml_source.load(path), (str(path),))
    for overlay in overlays:
        root = merge(root, yaml_source.load(overlay))
    return root


def stacked(root: Entry, files: tuple[str, ...]) -> Entry:
    """*root* on top of the file that its key ``base`` names, if any. *files* are those that led here."""
    if root.kind != "map" or BASE not in root.items:
        return root
    entry = root.items[BASE]
    path = str(Path(files[-1]).parent / entry.string("a file name"))
    if any(Path(path).resolve() == Path(file).resolve() for file in files):
        raise entry.place.problem(f"{path} is its own base")
    try:
        below = yaml_source.load(path)
    except Problem as problem:
        # What is wrong with the base itself names the base; that there is none is this file's mistake.
        raise problem if Path(path).is_file() else entry.place.problem(str(problem)) from None
    return merge(stacked(below, (*files, path)), replace(root, items=_without_base(root)))


def merge(base: Entry, overlay: Entry) -> Entry:
    """*overlay* on top of *base*; both are whole topologies."""
    if base.kind != "map" or overlay.kind != "map":
        raise (base if base.kind != "map" else overlay).wrong("a mapping")
    if BASE in overlay.items:
        raise overlay.items[BASE].place.problem("an overlay has no base of its own: it changes what is below it")
    return replace(base, items=_mapping(base.items, overlay.items, top=True))


def _without_base(root: Entry) -> dict[str, Entry]:
    return {key: item for key, item in root.items.items() if key != BASE}


def _mapping(below: dict[str, Entry], above: dict[str, Entry], *, top: bool = False) -> dict[str, Entry]:
    merged = dict(below)
    for key, item in above.items():
        if item.kind == "null":
            if key not in below:
                raise item.place.problem(
                    f"removes {key!r}, which the base does not have{suggest(key, below)}; for an empty value write {{}}"
                )
            del merged[key]
        elif key in below:
            named = key in _NAMED if top else key == "group"
            merged[key] = _value(below[key], item, named=named)
        else:
            merged[key] = item
    return merged


def _value(below: Entry, above: Entry, *, named: bool) -> Entry:
    if named and below.kind == "seq" and above.kind in ("seq", "map"):
        return replace(above, kind="seq", items={}, elements=_list(below, above))
    if above.kind == "map" and below.kind in ("map", "null"):
        return replace(above, items=_mapping(below.items, above.items))
    return above


def _list(below: Entry, above: Entry) -> tuple[Entry, ...]:
    merged = {_name(element, index): element for index, element in enumerate(below.elements)}
    for key, item in _changes(above):
        if item.kind == "null":
            if key not in merged:
                raise item.place.problem(f"removes {key!r}, which the base does not have{suggest(key, merged)}")
            del merged[key]
        elif key in merged:
            merged[key] = _value(merged[key], item, named=False)
        else:
            merged[key] = item
    return tuple(merged.values())


def _changes(above: Entry) -> list[tuple[str, Entry]]:
    """The overlay's elements by name. In a mapping from names, each value gets its name as the key ``name``."""
    if above.kind == "seq":
        return [(_name(element, index), element) for index, element in enumerate(above.elements)]
    changes = []
    for key, item in above.items.items():
        if item.kind == "map" and "name" not in item.items:
            name = Entry(item.place.below("name", item.place.line), "str", text=key)
            item = replace(item, items={"name": name, **item.items})
        changes.append((key, item))
    return changes


def _name(element: Entry, index: int) -> str:
    """What an element is merged by: its name, or for want of one its position, which no name equals."""
    name = element.items.get("name")
    return name.text if name is not None and name.kind == "str" else f"[{index}] of {element.place}"
