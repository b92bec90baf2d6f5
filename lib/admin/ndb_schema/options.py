"""Read the table options of CREATE TABLE directly from its tokens.

sqlglot rejects a whole statement because of one unknown option, so the options are not passed to it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from sqlglot import Token, TokenType

from quorate.lib.admin.ndb_schema.elements import charset_of_collation
from quorate.lib.admin.ndb_schema.sizes import BYTES_PER_CHARACTER
from quorate.lib.admin.ndb_schema.source import Statement, keyword

_RELEVANT_OPTIONS = ("ENGINE", "CHARSET", "COLLATE", "COMMENT")


def options_of(tokens: Sequence[Token]) -> dict[str, Token]:
    """Return the value tokens of ENGINE, CHARSET, COLLATE and COMMENT. The last occurrence of each wins."""
    values: dict[str, Token] = {}
    index = 0
    while index < len(tokens):
        name = keyword(tokens[index])
        if name == "CHARACTER" and index + 1 < len(tokens) and keyword(tokens[index + 1]) == "SET":
            name, index = "CHARSET", index + 1
        name = "CHARSET" if name == "CHARACTER SET" else name
        value = index + 1
        if value < len(tokens) and tokens[value].token_type == TokenType.EQ:
            value += 1
        if name in _RELEVANT_OPTIONS and value < len(tokens):
            values[name] = tokens[value]
            index = value
        index += 1
    return values


def charset_of(statement: Statement, options: Mapping[str, Token], default: str) -> str:
    """Return the character set that *options* select, or *default*. Raises Problem if it is unknown."""
    charset = default
    if "CHARSET" in options:
        charset = options["CHARSET"].text.lower()
    elif "COLLATE" in options:
        charset = charset_of_collation(options["COLLATE"].text)
    if charset not in BYTES_PER_CHARACTER:
        statement.fail(f"unknown character set {charset!r}")
    return charset


def partitions_of(options: Sequence[Token]) -> str:
    """Return the partitioning type, such as ``LINEAR KEY``, or "" if there is no PARTITION BY clause."""
    keywords = [keyword(token) for token in options]
    for index, name in enumerate(keywords):
        if name in ("PARTITION", "PARTITION BY"):
            rest = keywords[index + (1 if name == "PARTITION BY" else 2) :]
            return " ".join(rest[: rest.index("(")] if "(" in rest else rest)
    return ""
