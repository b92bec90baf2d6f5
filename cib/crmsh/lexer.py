"""Split crmsh text into commands and tokens, handling continuation lines, comments and shell-style quoting.

Tokens keep their source line, for error messages and lint findings.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from quorate.lib.errors import Problem


class Token(str):
    """A string with the 1-based source *line* on which it starts."""

    line: int
    __slots__ = ("line",)


def make_token(text: str, line: int) -> Token:
    """Return *text* as a token that starts on *line*."""
    token = Token(text)
    token.line = line
    return token


@dataclass
class Cursor:
    """A read position in the tokens of one command. It starts after *head*, the command's name."""

    file: str
    tokens: Sequence[Token]
    position: int = 1
    head: Token = field(init=False)

    def __post_init__(self) -> None:
        self.head = self.tokens[0]

    @property
    def line(self) -> int:
        """The line of the next token, or of the last one at the end of the command."""
        return self.tokens[min(self.position, len(self.tokens) - 1)].line

    def peek(self) -> Token | None:
        """Return the next token without consuming it, or None at the end."""
        return self.tokens[self.position] if self.position < len(self.tokens) else None

    def next(self, expected: str) -> Token:
        """Consume the next token. At the end, raise :class:`Problem` naming what was *expected*."""
        token = self.peek()
        if token is None:
            raise self.problem(f"expected {expected}, but the command ends here")
        self.position += 1
        return token

    def accept(self, pattern: str) -> re.Match[str] | None:
        """Consume the next token if it fully matches *pattern*, ignoring case."""
        token = self.peek()
        match = re.fullmatch(pattern, token, re.IGNORECASE | re.DOTALL) if token is not None else None
        if match is not None:
            self.position += 1
        return match

    def expect(self, pattern: str, expected: str) -> re.Match[str]:
        """Like :meth:`accept`, but raise :class:`Problem` if the token does not match."""
        match = self.accept(pattern)
        if match is None:
            token = self.peek()
            if token is None:
                raise self.problem(f"expected {expected}, but the command ends here")
            raise self.problem(f"expected {expected}, found {token!r}")
        return match

    def expect_end(self) -> None:
        """Raise :class:`Problem` if any token remains."""
        if (token := self.peek()) is not None:
            raise self.problem(f"unexpected {str(token)!r}")

    def accept_last(self, pattern: str) -> re.Match[str] | None:
        """Consume the last token of the command if it matches *pattern*."""
        if self.position >= len(self.tokens):
            return None
        match = re.fullmatch(pattern, self.tokens[-1], re.IGNORECASE)
        if match is not None:
            self.tokens = self.tokens[:-1]
        return match

    def rest(self) -> Sequence[Token]:
        """Consume and return all remaining tokens."""
        remaining = self.tokens[self.position :]
        self.position = len(self.tokens)
        return remaining

    def problem(self, message: str) -> Problem:
        """Return an error prefixed with the file, line and command name."""
        return Problem(f"{self.file}:{self.line}: {self.head}: {message}")


@dataclass(frozen=True)
class Command:
    """One command. *line* is its first line (1-based), and *text* has its continuation lines joined."""

    file: str
    line: int
    text: str
    starts: tuple[tuple[int, int], ...]
    """The (offset in *text*, line number) of each source line."""

    def tokens(self) -> Cursor:
        """Tokenize the command. Raises :class:`Problem` for an unclosed quote."""
        return Cursor(self.file, list(_tokenize(self)))


def commands(text: str, file: str) -> Iterator[Command]:
    """Yield the commands in *text*, skipping comments and blank lines. *file* is used in error messages."""
    pieces: list[tuple[int, str]] = []
    lines = text.split("\n")
    for number, raw in enumerate(lines, 1):
        stripped = raw.strip()
        continued = stripped.endswith("\\")
        pieces.append((number, stripped.rstrip("\\") if continued else stripped))
        if continued and number < len(lines):
            continue
        joined = _join(pieces, file)
        pieces = []
        if joined.text.strip() and not joined.text.startswith("#"):
            yield joined


def _join(pieces: list[tuple[int, str]], file: str) -> Command:
    starts = []
    offset = 0
    for number, piece in pieces:
        starts.append((offset, number))
        offset += len(piece)
    return Command(file, pieces[0][0], "".join(piece for _, piece in pieces), tuple(starts))


def _tokenize(command: Command) -> Iterator[Token]:
    """Split like POSIX shlex: in double quotes a backslash escapes a quote or backslash; single quotes are literal."""
    text = command.text
    line = iter(command.starts)
    _, current = next(line)
    following = next(line, None)
    collected: list[str] | None = None
    start_line = current
    quote = ""
    index = 0
    while index < len(text):
        while following is not None and following[0] <= index:
            current = following[1]
            following = next(line, None)
        char = text[index]
        index += 1
        if not quote and char.isspace():
            if collected is not None:
                yield make_token("".join(collected), start_line)
            collected = None
            continue
        if collected is None:
            collected, start_line = [], current
        if char == quote:
            quote = ""
        elif not quote and char in "\"'":
            quote = char
        elif char == "\\" and quote != "'" and index < len(text) and (not quote or text[index] in '"\\'):
            collected.append(text[index])
            index += 1
        else:
            collected.append(char)
    if quote:
        raise Problem(f"{command.file}:{start_line}: unclosed quote ({quote})")
    if collected is not None:
        yield make_token("".join(collected), start_line)
