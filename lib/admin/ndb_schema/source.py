"""A file of SQL as statements that know their place: the tokens of sqlglot's MySQL tokenizer, cut at semicolons.

MySQL runs what stands in ``/*!40101 … */`` when its version is at least that number, so those comments are read as what
they contain. Their marks become blanks before the text is cut, which keeps every offset where it was.
"""

from __future__ import annotations

import logging
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import NoReturn

from sqlglot import Token, TokenType, exp
from sqlglot.dialects.dialect import Dialect
from sqlglot.errors import ParseError, SqlglotError

from quorate.lib.errors import Problem

SERVER = 90700
"""The server whose limits were measured, 9.7, as versioned comments count: 100100 is MariaDB's 10.1, and not run."""

_OPEN, _CLOSE = TokenType.L_PAREN, TokenType.R_PAREN


@dataclass(frozen=True)
class Span:
    """A part of the file: offsets in characters, the end not included."""

    start: int
    end: int


@dataclass(frozen=True)
class Statement:
    """One statement: its tokens without the semicolon."""

    source: Source
    tokens: tuple[Token, ...]

    @property
    def line(self) -> int:
        """The line (from 1) on which it begins."""
        return self.source.line(self.tokens[0].start)

    def words(self, count: int) -> tuple[str, ...]:
        """Its first *count* words, in capitals; a quoted name is no word."""
        return tuple(word(token) for token in self.tokens[:count])

    def refuse(self, sentence: str, token: Token | None = None) -> NoReturn:
        """Raise the :class:`Problem` of this statement: file, line, its first words, and *sentence*."""
        line = self.line if token is None else self.source.line(token.start)
        shown = " ".join(token.text for token in self.tokens[:3])
        raise Problem(f"{self.source.name}:{line}: in the statement `{shown} …`: {sentence}")

    def parse(self, tokens: Sequence[Token] | None = None) -> exp.Expression:
        """What sqlglot makes of it, or of *tokens* in its place; :class:`Problem` if it does not know the syntax."""
        told = list(self.tokens if tokens is None else tokens)
        try:
            with _silent():
                trees = _dialect().parser().parse(told, self.source.runs)
        except ParseError as error:
            first = error.errors[0] if error.errors else {}
            near = f" near {first['highlight']!r}" if first.get("highlight") else ""
            line = first.get("line") or self.line
            self.refuse(f"line {line}{near} is not understood; write it as SHOW CREATE TABLE does")
        tree = trees[0] if trees else None
        if not isinstance(tree, exp.Expression) or isinstance(tree, exp.Command):
            self.refuse("this form is not understood; write it as SHOW CREATE TABLE does")
        return tree


@dataclass(frozen=True)
class Source:
    """A file of SQL: its text, byte for byte as it was read, and the same text as MySQL runs it."""

    name: str
    text: str
    runs: str
    starts: tuple[int, ...]
    statements: tuple[Statement, ...]

    def line(self, offset: int) -> int:
        """The line (from 1) of a character."""
        return bisect_right(self.starts, offset)


def word(token: Token) -> str:
    """A token as a keyword, in capitals; empty for a quoted name or a string."""
    quoted = token.token_type in (TokenType.IDENTIFIER, TokenType.STRING)
    # "PRIMARY KEY" is one token, whatever blanks it has.
    return "" if quoted else " ".join(token.text.upper().split())


def split(tokens: Sequence[Token]) -> list[list[Token]]:
    """*tokens* cut at the commas that stand in no parentheses."""
    parts: list[list[Token]] = [[]]
    depth = 0
    for token in tokens:
        depth += (token.token_type == _OPEN) - (token.token_type == _CLOSE)
        if depth == 0 and token.token_type == TokenType.COMMA:
            parts.append([])
        else:
            parts[-1].append(token)
    return parts


def closing(tokens: Sequence[Token], opening: int) -> int | None:
    """The index of the parenthesis that closes the one at *opening*."""
    depth = 0
    for index in range(opening, len(tokens)):
        depth += (tokens[index].token_type == _OPEN) - (tokens[index].token_type == _CLOSE)
        if depth == 0:
            return index
    return None


def span(tokens: Sequence[Token]) -> Span:
    """From the first of *tokens* to the last."""
    return Span(tokens[0].start, tokens[-1].end + 1)


def load_source(path: str) -> Source:
    """Read a file of SQL (UTF-8); :class:`Problem` if it cannot be read or cut into statements."""
    try:
        text = Path(path).read_bytes().decode("utf-8")
    except OSError as error:
        raise Problem(f"{path}: cannot be read: {error.strerror or error}") from None
    except UnicodeDecodeError as error:
        raise Problem(f"{path}: is not UTF-8 at byte {error.start}") from None
    return read_source(text, path)


def read_source(text: str, name: str) -> Source:
    """The statements of *text*; *name* is what complaints call it."""
    starts = (0, *(offset + 1 for offset, letter in enumerate(text) if letter == "\n"))
    runs = text
    tokens = _tokens(runs, name)
    while marks := list(_marks(runs, tokens)):
        letters = list(runs)
        for mark in marks:
            letters[mark.start : mark.end] = " " * (mark.end - mark.start)
        runs = "".join(letters)
        tokens = _tokens(runs, name)
    statements: list[Statement] = []
    source = Source(name, text, runs, starts, ())
    current: list[Token] = []
    for token in tokens:
        if token.token_type != TokenType.SEMICOLON:
            current.append(token)
        elif current:
            statements.append(Statement(source, tuple(current)))
            current = []
    if current:
        statements.append(Statement(source, tuple(current)))
    return Source(name, text, runs, starts, tuple(statements))


def _tokens(text: str, name: str) -> list[Token]:
    try:
        return list(_dialect().tokenize(text))
    except SqlglotError as error:
        said = str(error).splitlines()[0]
        raise Problem(f"{name}: cannot be cut into words (an open quote or comment?): {said}") from None


def _marks(text: str, tokens: Sequence[Token]) -> Iterator[Span]:
    """The marks of the comments that the server runs: ``/*!40101`` and its ``*/``."""
    end = 0
    for begin, after in [*((token.start, token.end + 1) for token in tokens), (len(text), len(text))]:
        yield from _marks_between(text, end, begin)
        end = after


def _marks_between(text: str, start: int, end: int) -> Iterator[Span]:
    # Between two tokens stand only blanks and comments.
    here = start
    while here < end:
        if text.startswith("/*", here):
            close = text.find("*/", here + 2, end)
            if text.startswith("/*!", here) and close >= 0:
                digits = here + 3
                while digits < close and text[digits].isdigit():
                    digits += 1
                if int(text[here + 3 : digits] or "0") <= SERVER:
                    yield Span(here, digits)
                    yield Span(close, close + 2)
            here = end if close < 0 else close + 2
        elif text.startswith(("--", "#"), here):
            newline = text.find("\n", here, end)
            here = end if newline < 0 else newline
        else:
            here += 1


@lru_cache(maxsize=1)
def _dialect() -> Dialect:
    return Dialect.get_or_raise("mysql")


class _silent:
    """sqlglot logs a warning where it gives up on a statement; the caller gets a :class:`Problem` instead."""

    def __enter__(self) -> None:
        self._logger = logging.getLogger("sqlglot")
        self._was = self._logger.disabled
        self._logger.disabled = True

    def __exit__(self, *_error: object) -> None:
        self._logger.disabled = self._was
