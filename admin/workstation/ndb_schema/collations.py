"""MariaDB collations that MySQL rejects with error 1273: UCA 14.0 (the default since MariaDB 11.5) and NOPAD."""

from __future__ import annotations

_MARIADB_ONLY = ("uca1400", "nopad")
_REPLACEMENTS = {"uca1400_ai_ci": "unicode_520_ci"}
"""The MySQL replacement for a MariaDB collation. Both collations ignore accents, case and trailing spaces."""


def is_supported(collation: str) -> bool:
    """Whether MySQL has *collation*."""
    return not any(marker in collation for marker in _MARIADB_ONLY)


def closest_collation(collation: str) -> str:
    """Return the closest MySQL equivalent of a MariaDB collation, or else *collation* itself."""
    charset, _, order = collation.partition("_")
    return f"{charset}_{_REPLACEMENTS[order]}" if order in _REPLACEMENTS else collation
