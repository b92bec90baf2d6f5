"""Parsing of version numbers for comparison."""

from __future__ import annotations


def version_tuple(text: str) -> tuple[int, ...]:
    """Return the leading numeric components, for example (3, 13, 7) for ``3.13.7-rc.1``."""
    numbers: list[int] = []
    for part in text.partition("-")[0].partition("+")[0].split("."):
        if not part.isdigit():
            break
        numbers.append(int(part))
    return tuple(numbers)
