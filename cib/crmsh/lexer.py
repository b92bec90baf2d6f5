"""crmsh text as words: lines joined at a trailing backslash, comments left out, quotes resolved as a shell does.

Each word knows its line, so that every complaint and every element made from it can name one.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from quorate.lib.errors import Problem


class Word(str):
    """A word of the text; *line* is where it starts, from 1."""

    line: int
    __slots__ = ("line",)


def word(text: str, line: int) -> Word:
    """*text* as a word of *line*."""
    made = Word(text)
    made.line = line
    return made


@dataclass
class Cursor:
    """One command's words, and how far they have been read: at first, up to the command itself (*head*)."""

    file: str
    words: Sequence[Word]
    position: int = 1
    head: Word = field(init=False)

    def __post_init__(self) -> None:
        self.head = self.words[0]

    @property
    def line(self) -> int:
        """The line of the next word; of the last one at the end."""
        return self.words[min(self.position, len(self.words) - 1)].line

    def peek(self) -> Word | None:
        """The next word, not consumed; None at the end."""
        return self.words[self.position] if self.position < len(self.words) else None

    def next(self, wanted: str) -> Word:
        """Consume a word. Raises :class:`Problem` at the end, saying what was *wanted*."""
        found = self.peek()
        if found is None:
            raise self.problem(f"the command ends where {wanted} is expected")
        self.position += 1
        return found

    def take(self, pattern: str) -> re.Match[str] | None:
        """Consume the next word if all of it matches *pattern* (case does not matter)."""
        found = self.peek()
        match = re.fullmatch(pattern, found, re.IGNORECASE | re.DOTALL) if found is not None else None
        if match is not None:
            self.position += 1
        return match

    def need(self, pattern: str, wanted: str) -> re.Match[str]:
        """The same, and :class:`Problem` if it does not."""
        match = self.take(pattern)
        if match is None:
            found = self.peek()
            if found is None:
                raise self.problem(f"the command ends where {wanted} is expected")
            raise self.problem(f"{found!r} stands where {wanted} is expected")
        return match

    def take_last(self, pattern: str) -> re.Match[str] | None:
        """Consume the last word of the command if it matches *pattern*."""
        if self.position >= len(self.words):
            return None
        match = re.fullmatch(pattern, self.words[-1], re.IGNORECASE)
        if match is not None:
            self.words = self.words[:-1]
        return match

    def rest(self) -> Sequence[Word]:
        """All the words that are left, consumed."""
        left = self.words[self.position :]
        self.position = len(self.words)
        return left

    def problem(self, sentence: str) -> Problem:
        """A complaint that names the file, the line and the command."""
        return Problem(f"{self.file}:{self.line}: {self.head}: {sentence}")


@dataclass(frozen=True)
class Command:
    """One command of the text: *line* from 1, *text* with the continuation lines joined."""

    file: str
    line: int
    text: str
    starts: tuple[tuple[int, int], ...]
    """(offset in *text*, line) of each piece that was joined."""

    def words(self) -> Cursor:
        """The command's words. Raises :class:`Problem` for an open quote."""
        return Cursor(self.file, list(_split(self)))

    def line_at(self, offset: int) -> int:
        """The line of the source that *offset* of the joined text stands on."""
        return max((line for start, line in self.starts if start <= offset), default=self.line)


def commands(text: str, file: str) -> Iterator[Command]:
    """The commands of crmsh *text*; *file* is the name for complaints."""
    pieces: list[tuple[int, str]] = []
    lines = text.split("\n")
    for number, raw in enumerate(lines, 1):
        stripped = raw.strip()
        goes_on = stripped.endswith("\\")
        pieces.append((number, stripped.rstrip("\\") if goes_on else stripped))
        if goes_on and number < len(lines):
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


def _split(command: Command) -> Iterator[Word]:
    """The words as POSIX shlex splits them: ``"`` keeps ``\\"`` and ``\\\\`` as escapes, ``'`` keeps all."""
    text = command.text
    line = iter(command.starts)
    _, current = next(line)
    following = next(line, None)
    collected: list[str] | None = None
    started = current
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
                yield word("".join(collected), started)
            collected = None
            continue
        if collected is None:
            collected, started = [], current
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
        raise Problem(f"{command.file}:{started}: a quote ({quote}) is not closed")
    if collected is not None:
        yield word("".join(collected), started)
