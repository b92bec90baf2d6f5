"""Seeded lines of printable ASCII, full of what shells and configuration files treat specially."""

from __future__ import annotations

import random
import string
from collections.abc import Callable

from quorate.lib.errors import Problem

_FRAGMENTS = (
    "$(touch ran)",
    "`touch ran`",
    "$HOME",
    "${HOME}",
    "%n",
    "%[src]",
    "\\n",
    "\\x41",
    " #",
    "@(x)",
    "a",
    "b7",
)


def texts(count: int) -> list[str]:
    """Return each special character and fragment alone and inside a word, and *count* random mixtures of them."""
    parts = (*string.punctuation, " ", *_FRAGMENTS)
    generator = random.Random(1)
    mixtures = ["".join(generator.choices(parts, k=generator.randint(2, 6))) for _ in range(count)]
    return [*parts, *(f"a{part}b" for part in parts), "'a'", '"a"', " a ", *mixtures]


def written(write: Callable[[str], str], count: int = 300) -> dict[str, str]:
    """Return the result of *write* for each of the generated texts that it does not refuse."""
    results = {}
    for text in texts(count):
        try:
            results[text] = write(text)
        except Problem:
            continue
    assert results, "every text was refused"
    return results
