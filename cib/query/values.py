"""Parse booleans, scores and integers as Pacemaker does. For durations see :mod:`quorate.cib.formats.duration`."""

from __future__ import annotations

import re

INFINITY = 1_000_000
"""The numeric value of an infinite score. Pacemaker accepts the keyword in upper case only."""
_TRUE = ("true", "on", "yes", "y", "1")
_FALSE = ("false", "off", "no", "n", "0")


def boolean(text: str | None) -> bool | None:
    """Parse a boolean. Return None if *text* is missing or invalid."""
    lower = (text or "").strip().lower()
    if lower in _TRUE:
        return True
    if lower in _FALSE:
        return False
    return None


def score(text: str | None) -> int | None:
    """Parse a score and clamp it to ±INFINITY. Return None if *text* is missing or invalid."""
    stripped = (text or "").strip()
    if stripped.lstrip("+-") == "INFINITY":
        return -INFINITY if stripped.startswith("-") else INFINITY
    if not re.fullmatch(r"[+-]?\d+", stripped, re.ASCII):
        return None
    return max(-INFINITY, min(INFINITY, int(stripped)))


def as_score(text: str | None, default: int = 0) -> int:
    """Return the score that Pacemaker uses for *text*: *default* if it is missing, 0 if it is invalid."""
    return (score(text) or 0) if text else default


def format_score(value: int) -> str:
    """Format a score as it is written in a CIB."""
    return {INFINITY: "INFINITY", -INFINITY: "-INFINITY"}.get(value, str(value))


def number(text: str | None) -> int | None:
    """Parse an integer. Return None if *text* is missing or invalid."""
    stripped = (text or "").strip()
    return int(stripped) if re.fullmatch(r"[+-]?\d{1,12}", stripped) else None
