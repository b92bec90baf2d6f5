"""Split an SQL file into statements as the ``mysql`` client does, and each statement into tokens as the server does.

No word is reserved here: its position in the statement decides whether it is a name. The contents of a versioned
comment (``/*!40101 ... */``) are tokens, unless only MariaDB executes it (``/*M! ... */``, or a six-digit version).
See "Comments" and "mysql Client Commands" in the MySQL reference manual.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property, lru_cache
from itertools import islice
from typing import NamedTuple

from quorate.lib.errors import Problem

_EXECUTED = r"!(?:(?!99)\d{5})?(?!\d)"
_COMMENT = rf"#[^\n]*|--(?!\S)[^\n]*|/\*(?!{_EXECUTED}).*?\*/"
_STRING = "|".join(rf"{quote}[^{quote}\\]*(?:(?:\\.|{quote}{quote})[^{quote}\\]*)*{quote}" for quote in "'\"")
_NAME = r"`[^`]*(?:``[^`]*)*`"
_LETTER = r"[\w$\x80-\uffff]"
_TOKEN = re.compile(
    rf"\s+|(?P<comment>{_COMMENT})|(?P<open>/\*{_EXECUTED})|(?P<close>\*/(?!\*))|(?P<string>{_STRING})|(?P<name>{_NAME})"
    rf"|(?P<word>(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?(?!{_LETTER})|{_LETTER}+)|(?P<symbol>.)",
    re.DOTALL,
)
# Between statements, the client does not require a space after "--".
_GAP = re.compile(rf"[\s\ufeff]+|--[^\n]*|{_COMMENT}", re.DOTALL)
_DELIMITER_COMMAND = re.compile(r"""delimiter[ \t]+(['"`]?)(\S+?)\1(?!\S)[^\n]*""", re.IGNORECASE)
_LINE_COMMAND = re.compile(r"(?:use|source|\\[.u])[ \t]+[^\s;]+(?=[ \t\r]*$)", re.IGNORECASE | re.MULTILINE)
"""Client commands that need no delimiter."""
_MARIADB_COMMENT = re.compile(r"/\*(?:M!\d*|!1\d{5})(?!\d|\\-|\s*SET\b)", re.IGNORECASE)
_PROGRAM_WORDS = frozenset(("OR", "DEFINER", "AGGREGATE", "EVENT", "FUNCTION", "PROCEDURE", "TRIGGER"))
"""The words that can follow CREATE in a statement with semicolons in its body."""


@dataclass(frozen=True)
class Span:
    """A half-open range of character offsets in the file."""

    start: int
    end: int


class Token(NamedTuple):
    """A ``word`` (including numbers), backquoted ``name``, ``string`` or ``symbol``.

    *text* has no enclosing quotes. *comment* is the offset of the enclosing versioned comment, or -1.
    """

    kind: str
    text: str
    start: int
    end: int
    comment: int = -1

    @property
    def keyword(self) -> str:
        """The text in upper case, or "" if it is quoted."""
        return self.text.upper() if self.kind in ("word", "symbol") else ""


@dataclass(frozen=True, eq=False)
class Statement:
    """One statement. *span* excludes the delimiter, which ends at offset *end*."""

    source: Source
    span: Span
    end: int

    @property
    def line(self) -> int:
        """The 1-based number of its first line."""
        return self.source.line(self.span.start)

    @cached_property
    def tokens(self) -> tuple[Token, ...]:
        """All tokens. For a statement that may hold many rows, use :meth:`scan`, which does not keep them."""
        return tuple(self.scan())

    def scan(self) -> Iterator[Token]:
        """Yield the tokens."""
        comment = -1
        for match in _TOKEN.finditer(self.source.text, self.span.start, self.span.end):
            kind, text = match.lastgroup, match.group()
            if kind in ("open", "close"):
                comment = match.start() if kind == "open" else -1
            elif kind and kind != "comment":
                if kind in ("name", "string"):
                    text = text[1:-1].replace("``", "`") if kind == "name" else text[1:-1]
                yield Token(kind, text, match.start(), match.end(), comment)

    def keywords(self, count: int) -> tuple[str, ...]:
        """Return the keywords of the first *count* tokens, padded with empty strings."""
        words = tuple(token.keyword for token in islice(self.scan(), count))
        return words + ("",) * (count - len(words))


@dataclass(eq=False)
class Source:
    """An SQL file. *mariadb_comments* has the offsets of the comments that only MariaDB executes, except SET."""

    name: str
    text: str = field(repr=False)
    statements: list[Statement] = field(default_factory=list, repr=False)
    mariadb_comments: list[int] = field(default_factory=list)

    @cached_property
    def _line_starts(self) -> list[int]:
        return [0, *(match.end() for match in re.finditer("\n", self.text))]

    def line(self, offset: int) -> int:
        """Return the 1-based line number of a character offset."""
        return bisect_right(self._line_starts, offset)


def span(tokens: Sequence[Token]) -> Span:
    """Return the span from the first token to the last."""
    return Span(tokens[0].start, tokens[-1].end)


def read_source(text: str, name: str) -> Source:
    """Split *text* into statements. Raises Problem, naming the file *name*, for an unterminated quote or comment."""
    source = Source(name, text)
    delimiter, offset = ";", 0
    while offset < len(text):
        if gap := _GAP.match(text, offset):
            _note_comment(source, offset)
            offset = gap.end()
        elif command := _DELIMITER_COMMAND.match(text, offset):
            delimiter, offset = command[2], command.end()
        else:
            statement = _next_statement(source, offset, delimiter)
            if statement.keywords(1) != ("",) or statement.tokens:
                source.statements.append(statement)
            offset = statement.end
    return source


def _next_statement(source: Source, start: int, delimiter: str) -> Statement:
    text = source.text
    command = _LINE_COMMAND.match(text, start)
    if command and delimiter not in command[0]:
        return Statement(source, Span(start, command.end()), command.end())
    rest = Statement(source, Span(start, len(text)), len(text))
    delimiters = {delimiter}
    if delimiter != ";":
        # The server splits what the client sends at semicolons, except in the body of a stored program.
        verb, following = rest.keywords(2)
        if verb not in ("CREATE", "ALTER") or following not in _PROGRAM_WORDS:
            delimiters.add(";")
    for match in _boundaries(frozenset(delimiters)).finditer(text, start):
        if match.lastgroup == "end":
            return Statement(source, Span(start, match.start()), match.end())
        if match.lastgroup == "comment":
            _note_comment(source, match.start())
        elif match.lastgroup == "unterminated":
            raise Problem(f"{source.name}:{source.line(match.start())}: unterminated quote or comment")
    return rest


@lru_cache(maxsize=8)
def _boundaries(delimiters: frozenset[str]) -> re.Pattern[str]:
    ends = "|".join(map(re.escape, sorted(delimiters, key=len, reverse=True)))
    return re.compile(
        rf"(?P<end>{ends}|\\[gG])|{_STRING}|{_NAME}|(?P<comment>{_COMMENT})|(?P<unterminated>['\"`]|/\*(?!{_EXECUTED}))",
        re.DOTALL,
    )


def _note_comment(source: Source, offset: int) -> None:
    if _MARIADB_COMMENT.match(source.text, offset):
        source.mariadb_comments.append(offset)
