"""MariaDB collations that MySQL rejects with error 1273: UCA 14.0 (the default since MariaDB 11.5) and NOPAD."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.admin.workstation.ndb_schema.source import Statement, Token

_COLLATION_KEYWORDS = ("COLLATE", "COLLATION_CONNECTION")
_MARIADB_ONLY = ("uca1400", "nopad")
_REPLACEMENTS = {"uca1400_ai_ci": "unicode_520_ci"}
"""Both collations ignore accents, case and trailing spaces."""


def unsupported_collations(statement: Statement) -> Iterator[Token]:
    """Yield the tokens of *statement* that name a MariaDB-only collation."""
    expect_name = False
    for token in statement.tokens:
        if expect_name and token.keyword != "=":
            if any(marker in token.text.lower() for marker in _MARIADB_ONLY):
                yield token
            expect_name = False
        expect_name = expect_name or token.keyword in _COLLATION_KEYWORDS


def closest_collation(collation: str) -> str:
    """Return the closest MySQL equivalent of a MariaDB collation, or "" if there is none."""
    charset, _, order = collation.lower().partition("_")
    return f"{charset}_{_REPLACEMENTS[order]}" if order in _REPLACEMENTS else ""
