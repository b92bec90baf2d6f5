"""Version numbers, to be compared."""

from __future__ import annotations


def version_tuple(text: str) -> tuple[int, ...]:
    """``3.13.7-rc.1`` as (3, 13, 7): up to the first part that is no number."""
    found: list[int] = []
    for part in text.partition("-")[0].partition("+")[0].split("."):
        if not part.isdigit():
            break
        found.append(int(part))
    return tuple(found)
