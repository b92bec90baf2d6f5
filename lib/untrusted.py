"""Validate and sanitise the data that a node has returned, before it is used or printed."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import is_dataclass
from enum import Enum
from functools import cache
from types import NoneType, UnionType
from typing import Any, TypeVar, cast, get_args, get_origin, get_type_hints

_Record = TypeVar("_Record")
_field_types = cache(get_type_hints)


class _UnknownMember(ValueError):
    """An enumeration lacks the value, which a newer version may have added."""


def printable(text: str, keep: str = "") -> str:
    """Replace each character that is neither printable nor in *keep* with a space.

    That covers ESC and the C1 controls, which drive terminals, the bidirectional overrides, which reorder the visible
    text, and line breaks, with which a value could pose as another line of a report.
    """
    return "".join(character if character.isprintable() or character in keep else " " for character in text)


def is_plain_name(name: str) -> bool:
    """Return whether a node's or resource's *name* is safe as an argument, as a file name and in a shell script."""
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


def decode_dataclass(text: str, record: type[_Record]) -> _Record:
    """Parse the JSON *text* as the dataclass *record*, and check each value against its field's type.

    A field may have a plain type, or be an enumeration, a dataclass, ``list[T]``, ``dict[str, T]`` or ``T | None``.
    The node may have an older or newer version. So a missing field gets its default, an unknown key is dropped, and so
    is an entry of a list or a dictionary that has an unknown member of an enumeration. Raises ValueError.
    """
    try:
        return cast("_Record", _converted(json.loads(text), record))
    except (RecursionError, OverflowError):
        raise ValueError("the JSON is nested too deeply, or has too large a number") from None


def _converted(value: object, wanted: Any) -> object:
    container, arguments = get_origin(wanted), get_args(wanted)
    if container is UnionType:
        (other,) = set(arguments) - {NoneType}
        return None if value is None else _converted(value, other)
    if container is list and isinstance(value, list):
        return [item for _, item in _known_entries(enumerate(value), arguments[0])]
    if container is dict and isinstance(value, dict):
        return dict(_known_entries(value.items(), arguments[1]))
    if is_dataclass(wanted) and isinstance(value, dict):
        return _instance(value, wanted)
    if container is None and issubclass(wanted, Enum) and isinstance(value, str):
        if value not in [member.value for member in wanted]:
            raise _UnknownMember(f"the JSON has an unknown {wanted.__name__}")
        return wanted(value)
    if wanted is float and type(value) is int:
        return float(value)
    if type(value) is wanted:
        return value
    raise ValueError(f"the JSON has an unexpected {type(value).__name__}")


def _known_entries(entries: Iterable[tuple[object, object]], wanted: object) -> Iterator[tuple[object, object]]:
    for key, item in entries:
        with suppress(_UnknownMember):
            yield key, _converted(item, wanted)


def _instance(values: dict[str, object], record: Any) -> object:
    types = _field_types(record)
    fields = {name: _converted(value, types[name]) for name, value in values.items() if name in types}
    try:
        return record(**fields)
    except TypeError:
        raise ValueError(f"the JSON lacks a field of {record.__name__}") from None
