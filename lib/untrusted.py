"""Make what a node has returned safe to use and to print."""

from __future__ import annotations

import json
import re
from typing import Any


def printable(text: str, keep: str = "") -> str:
    """Replace each character that is neither printable nor in *keep* with a space.

    That covers ESC and the C1 controls, which drive terminals, the bidirectional overrides, which reorder the visible
    text, and line breaks, with which a value could pose as another line of a report.
    """
    return "".join(character if character.isprintable() or character in keep else " " for character in text)


def is_plain_name(name: str) -> bool:
    """Return whether the *name* of a node or a resource means nothing special as an argument, a file or shell text."""
    return re.fullmatch(r"[\w:][\w.:@-]{0,254}", name) is not None


def is_safe_path(path: str) -> bool:
    """Return whether *path*, which a node supplied, is printable and stays below the directory it is joined to."""
    return path.isprintable() and not {"", ".", ".."} & set(path.split("/"))


def decode_json(text: str, shape: object) -> Any:
    """Parse *text* as JSON of the given *shape*. Raises ValueError.

    A shape is one of these:

    - a type or a tuple of types, as for ``isinstance``;
    - a frozenset of the allowed strings;
    - ``[SHAPE]`` for a list, or ``{str: SHAPE}`` for an object with any keys;
    - ``{"name": SHAPE, ...}`` for an object with these keys. They may be missing, and other keys are dropped, because
      the node may have an older or newer version during an upgrade.
    """
    try:
        return _checked(json.loads(text), shape)
    except RecursionError:
        raise ValueError("the JSON is nested too deeply") from None


def _checked(value: object, shape: object) -> object:
    if isinstance(shape, list) and isinstance(value, list):
        return [_checked(item, shape[0]) for item in value]
    if isinstance(shape, dict) and isinstance(value, dict):
        shapes = dict.fromkeys(value, shape[str]) if str in shape else shape
        return {key: _checked(item, shapes[key]) for key, item in value.items() if key in shapes}
    if isinstance(shape, frozenset) and isinstance(value, str) and value in shape:
        return value
    if isinstance(shape, (type, tuple)) and isinstance(value, shape):
        return value
    raise ValueError(f"the JSON has an unexpected {type(value).__name__}")
