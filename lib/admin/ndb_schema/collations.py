"""Collations of MariaDB that MySQL does not know (1273): its newer Unicode ones, its default since 11.5, and NOPAD."""

from __future__ import annotations

from collections.abc import Iterator

from sqlglot import Token, TokenType

from quorate.lib.admin.ndb_schema.source import Statement, word

_NAMES = ("COLLATE", "COLLATION_CONNECTION")
_UNKNOWN = ("uca1400", "nopad")
_NEAREST = {"uca1400_ai_ci": "unicode_520_ci"}
"""Both ignore accents, case and blanks at the end."""


def unknown(statement: Statement) -> Iterator[Token]:
    """The names of such collations in *statement*."""
    named = False
    for token in statement.tokens:
        if named and token.token_type != TokenType.EQ:
            if any(mark in token.text.lower() for mark in _UNKNOWN):
                yield token
            named = False
        named = named or word(token) in _NAMES


def nearest(collation: str) -> str:
    """MySQL's collation in place of MariaDB's *collation*; empty where none comes close."""
    charset, _, order = collation.lower().partition("_")
    return f"{charset}_{_NEAREST[order]}" if order in _NEAREST else ""
