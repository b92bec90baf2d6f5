"""Format numbers for display."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Any

NONE = "\u2013"
"""Placeholder for a missing value."""


def seconds(value: float | None) -> str:
    """Format a duration: ``0.41 s``, ``12.3 s``, ``287 s``."""
    if value is None:
        return NONE
    if abs(value) < 0.005:
        return "0 s"
    if abs(value) < 10:
        return f"{value:.2f} s"
    return f"{value:.1f} s" if abs(value) < 100 else f"{value:.0f} s"


def duration(value: float | None) -> str:
    """Format a failover time or a return time, which is infinite if the requests did not become good again."""
    if value is None:
        return NONE
    if math.isinf(value):
        return "never"
    return f"{value:.1f} s" if 0 < value < 100 else f"{value:.0f} s"


def failover(value: float | None) -> str:
    """Label a failover time: ``failover 4.2 s``, ``no failover``."""
    return "no failover" if value == math.inf else f"failover {duration(value)}"


def latency(value: float | None) -> str:
    """Format a response time that is given in seconds: ``3.4 ms``, ``240 ms``, ``1.20 s``."""
    if value is None:
        return NONE
    if value < 0.01:
        return f"{value * 1000:.1f} ms"
    return f"{value * 1000:.0f} ms" if value < 1 else seconds(value)


def since(value: float) -> str:
    """Format a time relative to the fault, with its sign."""
    return f"{value:+.2f} s" if abs(value) < 10 else f"{value:+.1f} s"


def count(number: int, noun: str) -> str:
    """Format a number with its noun in the singular or plural: ``1 request``, ``12,000 requests``."""
    return f"{number:,} {noun}{'' if number == 1 else 's'}"


def listed(parts: Sequence[str]) -> str:
    """Join *parts* as an English list: ``a``, ``a and b``, ``a, b and c``."""
    if len(parts) <= 1:
        return "".join(parts)
    return f"{', '.join(parts[:-1])} and {parts[-1]}"


def ratio(value: float | None) -> str:
    """Format a factor with a leading multiplication sign."""
    if value is None:
        return NONE
    return f"\u00d7{value:.2f}" if value < 10 else f"\u00d7{value:.0f}"


def _metric(value: Any) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, int):
        return f"{value:,}"
    if isinstance(value, float):
        return f"{value:.4g}"
    if isinstance(value, Mapping):
        return ", ".join(f"{key} {_metric(inner)}" for key, inner in value.items())
    if isinstance(value, Sequence) and not isinstance(value, str):
        return ", ".join(_metric(inner) for inner in value) or NONE
    return NONE if value is None else str(value)


def metrics(values: Mapping[str, Any]) -> str:
    """Format a checker's metrics on one line."""
    return " · ".join(f"{key} {_metric(value)}" for key, value in values.items())
