"""Values as Pacemaker reads them: booleans, scores, numbers. Times: :mod:`quorate.cib.duration`."""

from __future__ import annotations

import re

INFINITY = 1_000_000
"""The infinite score as a number. Pacemaker knows the word in capitals only."""
_TRUE = ("true", "on", "yes", "y", "1")
_FALSE = ("false", "off", "no", "n", "0")


def boolean(text: str | None) -> bool | None:
    """*text* as a boolean; None for what Pacemaker takes for none."""
    lower = (text or "").strip().lower()
    return True if lower in _TRUE else False if lower in _FALSE else None


def score(text: str | None) -> int | None:
    """*text* as a score between -1000000 and 1000000; None for what is no number."""
    word = (text or "").strip()
    if word.lstrip("+-") == "INFINITY":
        return -INFINITY if word.startswith("-") else INFINITY
    if not re.fullmatch(r"[+-]?\d+", word, re.ASCII):
        return None
    return max(-INFINITY, min(INFINITY, int(word)))


def as_score(text: str | None, otherwise: int = 0) -> int:
    """What Pacemaker counts for the score *text*: *otherwise* where there is none, 0 where it is no number."""
    return (score(text) or 0) if text else otherwise


def format_score(points: int) -> str:
    """A score as a CIB writes it."""
    return {INFINITY: "INFINITY", -INFINITY: "-INFINITY"}.get(points, str(points))


def number(text: str | None) -> int | None:
    """*text* as a whole number."""
    word = (text or "").strip()
    return int(word) if re.fullmatch(r"[+-]?\d{1,12}", word) else None
