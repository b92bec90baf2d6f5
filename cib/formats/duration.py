"""Parse and format Pacemaker durations: ``20``, ``20s``, ``500ms``, ``2m``, ``2min``, ``1h``, ``PT20S``."""

from __future__ import annotations

import re

_UNITS = {
    "": 1000,
    "s": 1000,
    "sec": 1000,
    "ms": 1,
    "msec": 1,
    "us": 0.001,
    "usec": 0.001,
    "m": 60_000,
    "min": 60_000,
    "h": 3_600_000,
    "hr": 3_600_000,
}
_TIME = re.compile(r"(\d{1,12})\s*([a-z]*)", re.ASCII)
# Pacemaker accepts ISO 8601 durations without the T separator.
_ISO = re.compile(r"p(?:(\d+)y)?(?:(\d+)m)?(?:(\d+)w)?(?:(\d+)d)?t?(?:(\d+)h)?(?:(\d+)m)?(?:(\d+)s)?", re.ASCII)
_ISO_SECONDS = (31_536_000, 2_592_000, 604_800, 86_400, 3600, 60, 1)


def milliseconds(text: str | None) -> int | None:
    """Convert a duration to milliseconds, or return None if it is invalid. A bare number is in seconds."""
    normalized = (text or "").strip().lower()
    match = _TIME.fullmatch(normalized)
    if match is not None:
        unit = _UNITS.get(match[2])
        return None if unit is None else int(int(match[1]) * unit)
    iso = _ISO.fullmatch(normalized)
    if iso is None or not any(iso.groups()):
        return None
    return 1000 * sum(
        int(part) * unit_seconds for part, unit_seconds in zip(iso.groups(), _ISO_SECONDS, strict=True) if part
    )


def canonical(value: int) -> str:
    """Format *value* milliseconds in seconds if that is exact (``90s``), otherwise in milliseconds (``1500ms``)."""
    return f"{value // 1000}s" if value % 1000 == 0 else f"{value}ms"
