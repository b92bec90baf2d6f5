"""Split an SQL file into tokenized statements that keep their source positions.

MySQL executes versioned comments (``/*!40101 ... */``) if its version is at least the given number. Their delimiters
are replaced with spaces before tokenizing, which exposes the contents and preserves all offsets.
"""

from __future__ import annotations

import logging
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import NoReturn

from sqlglot import Token, TokenType, exp
from sqlglot.dialects.dialect import Dialect
from sqlglot.errors import ParseError, SqlglotError

from quorate.lib.errors import Problem

SERVER_VERSION = 90700
"""MySQL 9.7, on which the limits were measured. Comments for MariaDB 10.1 (100100) and later are not executed."""

_OPEN, _CLOSE = TokenType.L_PAREN, TokenType.R_PAREN


@dataclass(frozen=True)
class Span:
    """A half-open range of character offsets in the file."""

    start: int
    end: int


@dataclass(frozen=True)
class Statement:
    """One statement: its tokens without the semicolon."""

    source: Source
    tokens: tuple[Token, ...]

    @property
    def line(self) -> int:
        """The 1-based line number of the first token."""
        return self.source.line(self.tokens[0].start)

    def keywords(self, count: int) -> tuple[str, ...]:
        """Return the first *count* tokens, normalized by :func:`keyword`."""
        return tuple(keyword(token) for token in self.tokens[:count])

    def fail(self, message: str, token: Token | None = None) -> NoReturn:
        """Raise Problem with *message*, prefixed by the file, the line and the start of this statement."""
        line = self.line if token is None else self.source.line(token.start)
        excerpt = " ".join(token.text for token in self.tokens[:3])
        raise Problem(f"{self.source.name}:{line}: in the statement `{excerpt} …`: {message}")

    def parse(self, tokens: Sequence[Token] | None = None) -> exp.Expression:
        """Parse this statement, or *tokens* if given. Raises Problem if sqlglot does not support the syntax."""
        selected = list(self.tokens if tokens is None else tokens)
        try:
            with _suppress_sqlglot_logging():
                trees = _dialect().parser().parse(selected, self.source.executable_text)
        except ParseError as error:
            first = error.errors[0] if error.errors else {}
            near = f" near {first['highlight']!r}" if first.get("highlight") else ""
            line = first.get("line") or self.line
            self.fail(f"unsupported syntax at line {line}{near}; use the form printed by SHOW CREATE TABLE")
        tree = trees[0] if trees else None
        if not isinstance(tree, exp.Expression) or isinstance(tree, exp.Command):
            self.fail("unsupported syntax; use the form printed by SHOW CREATE TABLE")
        return tree


@dataclass(frozen=True)
class Source:
    """An SQL file. *text* is unmodified. In *executable_text*, versioned comment delimiters are blanked out."""

    name: str
    text: str
    executable_text: str
    line_starts: tuple[int, ...]
    statements: tuple[Statement, ...]

    def line(self, offset: int) -> int:
        """Return the 1-based line number of a character offset."""
        return bisect_right(self.line_starts, offset)


def keyword(token: Token) -> str:
    """Return the token's text in upper case, or "" for a quoted identifier or string."""
    quoted = token.token_type in (TokenType.IDENTIFIER, TokenType.STRING)
    # "PRIMARY KEY" is a single token and may contain any whitespace.
    return "" if quoted else " ".join(token.text.upper().split())


def split(tokens: Sequence[Token]) -> list[list[Token]]:
    """Split *tokens* at the commas outside parentheses."""
    parts: list[list[Token]] = [[]]
    depth = 0
    for token in tokens:
        depth += (token.token_type == _OPEN) - (token.token_type == _CLOSE)
        if depth == 0 and token.token_type == TokenType.COMMA:
            parts.append([])
        else:
            parts[-1].append(token)
    return parts


def matching_paren(tokens: Sequence[Token], opening: int) -> int | None:
    """Return the index of the parenthesis that closes the one at *opening*, or None."""
    depth = 0
    for index in range(opening, len(tokens)):
        depth += (tokens[index].token_type == _OPEN) - (tokens[index].token_type == _CLOSE)
        if depth == 0:
            return index
    return None


def span(tokens: Sequence[Token]) -> Span:
    """Return the span from the first token to the last."""
    return Span(tokens[0].start, tokens[-1].end + 1)


def load_source(path: str) -> Source:
    """Read and tokenize a UTF-8 SQL file. Raises Problem if either step fails."""
    try:
        text = Path(path).read_bytes().decode("utf-8")
    except OSError as error:
        raise Problem(f"{path}: cannot be read: {error.strerror or error}") from None
    except UnicodeDecodeError as error:
        raise Problem(f"{path}: invalid UTF-8 at byte {error.start}") from None
    return read_source(text, path)


def read_source(text: str, name: str) -> Source:
    """Split *text* into statements. *name* is the file name to use in error messages."""
    line_starts = (0, *(offset + 1 for offset, char in enumerate(text) if char == "\n"))
    executable_text = text
    tokens = _tokenize(executable_text, name)
    while delimiters := list(_comment_delimiters(executable_text, tokens)):
        chars = list(executable_text)
        for delimiter in delimiters:
            chars[delimiter.start : delimiter.end] = " " * (delimiter.end - delimiter.start)
        executable_text = "".join(chars)
        tokens = _tokenize(executable_text, name)
    statements: list[Statement] = []
    source = Source(name, text, executable_text, line_starts, ())
    current: list[Token] = []
    for token in tokens:
        if token.token_type != TokenType.SEMICOLON:
            current.append(token)
        elif current:
            statements.append(Statement(source, tuple(current)))
            current = []
    if current:
        statements.append(Statement(source, tuple(current)))
    return Source(name, text, executable_text, line_starts, tuple(statements))


def _tokenize(text: str, name: str) -> list[Token]:
    try:
        return list(_dialect().tokenize(text))
    except SqlglotError as error:
        detail = str(error).splitlines()[0]
        raise Problem(
            f"{name}: cannot tokenize the SQL; check for an unterminated quote or comment: {detail}"
        ) from None


def _comment_delimiters(text: str, tokens: Sequence[Token]) -> Iterator[Span]:
    """Yield the spans of ``/*!40101`` and ``*/`` for each comment that the server would execute."""
    end = 0
    for begin, after in [*((token.start, token.end + 1) for token in tokens), (len(text), len(text))]:
        yield from _comment_delimiters_between(text, end, begin)
        end = after


def _comment_delimiters_between(text: str, start: int, end: int) -> Iterator[Span]:
    # The text between two tokens contains only whitespace and comments.
    offset = start
    while offset < end:
        if text.startswith("/*", offset):
            close = text.find("*/", offset + 2, end)
            if text.startswith("/*!", offset) and close >= 0:
                digits = offset + 3
                while digits < close and text[digits].isdigit():
                    digits += 1
                if int(text[offset + 3 : digits] or "0") <= SERVER_VERSION:
                    yield Span(offset, digits)
                    yield Span(close, close + 2)
            offset = end if close < 0 else close + 2
        elif text.startswith(("--", "#"), offset):
            newline = text.find("\n", offset, end)
            offset = end if newline < 0 else newline
        else:
            offset += 1


@lru_cache(maxsize=1)
def _dialect() -> Dialect:
    return Dialect.get_or_raise("mysql")


@contextmanager
def _suppress_sqlglot_logging() -> Iterator[None]:
    """Hide sqlglot's warning about unsupported syntax, which is reported as a Problem instead."""
    logger = logging.getLogger("sqlglot")
    was_disabled, logger.disabled = logger.disabled, True
    try:
        yield
    finally:
        logger.disabled = was_disabled
