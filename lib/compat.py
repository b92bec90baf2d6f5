"""Parts of the standard library that Python 3.9, the oldest version supported on nodes, does not have."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from enum import Enum
from typing import TypeVar

_First = TypeVar("_First")
_Second = TypeVar("_Second")


class StrEnum(str, Enum):
    """An enumeration whose members are strings and print as their values. ``auto()`` is not supported."""

    def __str__(self) -> str:
        return str(self.value)


def zip_strict(first: Collection[_First], second: Collection[_Second]) -> Iterator[tuple[_First, _Second]]:
    """Pair the items of two collections. Raises ValueError if their lengths differ."""
    if len(first) != len(second):
        raise ValueError(f"cannot pair {len(first)} items with {len(second)}")
    return zip(first, second)
