"""What stands behind the parentheses of a CREATE TABLE, read from its tokens.

sqlglot gives up on a whole statement for one table option that it does not know; the few that matter are read here.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from sqlglot import Token, TokenType

from quorate.lib.admin.ndb_schema.elements import charset_of_collation
from quorate.lib.admin.ndb_schema.sizes import CHARACTER
from quorate.lib.admin.ndb_schema.source import Statement, word

_READ = ("ENGINE", "CHARSET", "COLLATE", "COMMENT")


def options_of(tokens: Sequence[Token]) -> dict[str, Token]:
    """The values of the options ENGINE, CHARSET, COLLATE and COMMENT; of each the last."""
    found: dict[str, Token] = {}
    index = 0
    while index < len(tokens):
        name = word(tokens[index])
        if name == "CHARACTER" and index + 1 < len(tokens) and word(tokens[index + 1]) == "SET":
            name, index = "CHARSET", index + 1
        name = "CHARSET" if name == "CHARACTER SET" else name
        value = index + 1
        if value < len(tokens) and tokens[value].token_type == TokenType.EQ:
            value += 1
        if name in _READ and value < len(tokens):
            found[name] = tokens[value]
            index = value
        index += 1
    return found


def charset_of(statement: Statement, options: Mapping[str, Token], default: str) -> str:
    """The character set that *options* name, or the *default*; :class:`Problem` if its width is not known here."""
    charset = default
    if "CHARSET" in options:
        charset = options["CHARSET"].text.lower()
    elif "COLLATE" in options:
        charset = charset_of_collation(options["COLLATE"].text)
    if charset not in CHARACTER:
        statement.refuse(f"character set {charset!r} is not known here")
    return charset


def partitions_of(options: Sequence[Token]) -> str:
    """The words between PARTITION BY and the parenthesis: ``LINEAR KEY``; empty without partitions."""
    words = [word(token) for token in options]
    for at, name in enumerate(words):
        if name in ("PARTITION", "PARTITION BY"):
            rest = words[at + (1 if name == "PARTITION BY" else 2) :]
            return " ".join(rest[: rest.index("(")] if "(" in rest else rest)
    return ""
