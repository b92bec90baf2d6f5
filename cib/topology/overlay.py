"""Merge overlays into a base topology, so that each environment lists only its differences.

Mappings are merged by key. Lists of named items are merged by name; the overlay may give them as a list or as a mapping
from names to changes. ``null`` removes an entry, and any other value replaces it. Entries keep their source position,
so errors name the correct file.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

from quorate.cib.formats import yaml_source
from quorate.cib.formats.yaml_source import Entry, suggest
from quorate.lib.errors import Problem

BASE = "base"
_NAMED_LISTS = ("nodes", "remotes", "fencing")
"""The top-level lists whose elements have names."""


def load(path: str | Path, overlays: Iterable[str | Path] = ()) -> Entry:
    """Load *path*, resolve its ``base`` key, and merge *overlays* into it in order."""
    root = resolve_base(yaml_source.load(path), (str(path),))
    for overlay in overlays:
        root = merge(root, yaml_source.load(overlay))
    return root


def resolve_base(root: Entry, files: tuple[str, ...]) -> Entry:
    """Merge *root* into the file named by its ``base`` key, if any. *files* is the chain of files read so far."""
    if root.kind != "map" or BASE not in root.items:
        return root
    entry = root.items[BASE]
    path = str(Path(files[-1]).parent / entry.string("a file name"))
    if any(Path(path).resolve() == Path(file).resolve() for file in files):
        raise entry.place.problem(f"circular base reference to {path}")
    try:
        base = yaml_source.load(path)
    except Problem as problem:
        # Report a missing base at the key that refers to it, and other errors in the base file itself.
        raise problem if Path(path).is_file() else entry.place.problem(str(problem)) from None
    return merge(resolve_base(base, (*files, path)), replace(root, items=_without_base(root)))


def merge(base: Entry, overlay: Entry) -> Entry:
    """Merge *overlay* into *base*. Both are root entries."""
    if base.kind != "map" or overlay.kind != "map":
        raise (base if base.kind != "map" else overlay).type_error("a mapping")
    if BASE in overlay.items:
        raise overlay.items[BASE].place.problem("is not allowed in a file passed with --overlay")
    return replace(base, items=_merge_mappings(base.items, overlay.items, top=True))


def _without_base(root: Entry) -> dict[str, Entry]:
    return {key: item for key, item in root.items.items() if key != BASE}


def _merge_mappings(base: dict[str, Entry], overlay: dict[str, Entry], *, top: bool = False) -> dict[str, Entry]:
    merged = dict(base)
    for key, item in overlay.items():
        if item.kind == "null":
            if key not in base:
                raise item.place.problem(
                    f"cannot remove {key!r}: it is not in the base topology{suggest(key, base)} (for an empty value, "
                    f"write {{}})"
                )
            del merged[key]
        elif key in base:
            named = key in _NAMED_LISTS if top else key == "group"
            merged[key] = _merge_values(base[key], item, named=named)
        else:
            merged[key] = item
    return merged


def _merge_values(base: Entry, overlay: Entry, *, named: bool) -> Entry:
    if named and base.kind == "seq" and overlay.kind in ("seq", "map"):
        return replace(overlay, kind="seq", items={}, elements=_merge_named_lists(base, overlay))
    if overlay.kind == "map" and base.kind in ("map", "null"):
        return replace(overlay, items=_merge_mappings(base.items, overlay.items))
    return overlay


def _merge_named_lists(base: Entry, overlay: Entry) -> tuple[Entry, ...]:
    merged = {_merge_key(element, index): element for index, element in enumerate(base.elements)}
    for key, item in _elements_by_name(overlay):
        if item.kind == "null":
            if key not in merged:
                raise item.place.problem(f"cannot remove {key!r}: it is not in the base topology{suggest(key, merged)}")
            del merged[key]
        elif key in merged:
            merged[key] = _merge_values(merged[key], item, named=False)
        else:
            merged[key] = item
    return tuple(merged.values())


def _elements_by_name(overlay: Entry) -> list[tuple[str, Entry]]:
    """Return (name, element) pairs. If *overlay* is a mapping, each key becomes the ``name`` of its value."""
    if overlay.kind == "seq":
        return [(_merge_key(element, index), element) for index, element in enumerate(overlay.elements)]
    changes = []
    for key, item in overlay.items.items():
        if item.kind == "map" and "name" not in item.items:
            name = Entry(item.place.child("name", item.place.line), "str", text=key)
            item = replace(item, items={"name": name, **item.items})
        changes.append((key, item))
    return changes


def _merge_key(element: Entry, index: int) -> str:
    """Return the element's name or, if it has none, a unique key that matches no other element."""
    name = element.items.get("name")
    return name.text if name is not None and name.kind == "str" else f"[{index}] of {element.place}"
