"""Parsing of version numbers for comparison."""

from __future__ import annotations


def version_tuple(text: str) -> tuple[int, ...]:
    """Return the leading numeric components, for example (3, 13, 7) for ``3.13.7-rc.1``."""
    found: list[int] = []
    for part in text.partition("-")[0].partition("+")[0].split("."):
        if not part.isdigit():
            break
        found.append(int(part))
    return tuple(found)
