"""Read the tokens of a statement from left to right."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NoReturn

from quorate.admin.workstation.ndb_schema.source import Span, Statement, Token


class Unreadable(Exception):
    """A statement is invalid or not understood, so its effect is unknown."""

    def __init__(self, line: int, reason: str) -> None:
        super().__init__(reason)
        self.line = line


class Cursor:
    """A position in *tokens*, by default those of the whole *statement*. Methods raise :class:`Unreadable`."""

    def __init__(self, statement: Statement, tokens: Sequence[Token] | None = None) -> None:
        self.statement = statement
        self.tokens = statement.tokens if tokens is None else tokens
        self.position = 0

    @property
    def done(self) -> bool:
        """Whether all tokens have been consumed."""
        return self.position >= len(self.tokens)

    @property
    def line(self) -> int:
        """The line of the next token, or of the last one at the end."""
        if not self.tokens:
            return self.statement.line
        return self.statement.source.line(self.tokens[min(self.position, len(self.tokens) - 1)].start)

    def fail(self, reason: str = "") -> NoReturn:
        """Give up on the statement. The default reason names the next token, unless it is a string."""
        if not reason and self.done:
            reason = "incomplete definition"
        elif not reason:
            token = self.tokens[self.position]
            reason = f"unsupported syntax near {'a string' if token.kind == 'string' else repr(token.text[:64])}"
        raise Unreadable(self.line, reason)

    def peek(self, ahead: int = 0) -> str:
        """Return the keyword of an upcoming token, or "" if it is quoted or there is none."""
        index = self.position + ahead
        return self.tokens[index].keyword if index < len(self.tokens) else ""

    def accept(self, *phrases: str) -> str:
        """Consume and return the first of *phrases* that comes next, such as ``NOT NULL``. Return "" if none does."""
        first = self.peek()
        for phrase in phrases:
            if phrase.startswith(first):
                words = phrase.split()
                if all(self.peek(ahead) == word for ahead, word in enumerate(words)):
                    self.position += len(words)
                    return phrase
        return ""

    def expect(self, *phrases: str) -> str:
        """Like :meth:`accept`, but one of *phrases* is required."""
        return self.accept(*phrases) or self.fail()

    def finish(self) -> None:
        """Require that no tokens are left."""
        if not self.done:
            self.fail()

    def value(self) -> Token:
        """Consume a word, name or string."""
        if self.done or self.tokens[self.position].kind == "symbol":
            self.fail()
        self.position += 1
        return self.tokens[self.position - 1]

    def name(self) -> str:
        """Consume an identifier. A string is accepted too, for ``sql_mode=ANSI_QUOTES``."""
        return self.value().text

    def qualified_name(self, database: str) -> tuple[str, str]:
        """Consume ``[database.]name``, and return both parts. *database* is the default."""
        name = self.name()
        return (name, self.name()) if self.accept(".") else (database, name)

    def number(self) -> int:
        """Consume a non-negative integer."""
        if not self.peek().isdecimal():
            self.fail()
        return int(self.name())

    def items(self) -> list[Cursor]:
        """Consume the remaining tokens, and return a cursor for each comma-separated item."""
        items, start = [], self.position
        while not self.done:
            if self.peek() == "(":
                self.group()
            elif self.accept(","):
                items.append(Cursor(self.statement, self.tokens[start : self.position - 1]))
                start = self.position
            else:
                self.position += 1
        return [*items, Cursor(self.statement, self.tokens[start:])]

    def group(self) -> Cursor:
        """Consume a pair of parentheses, and return a cursor for their contents."""
        self.expect("(")
        start, depth = self.position, 1
        while depth:
            if self.done:
                self.fail("a parenthesis is not closed")
            depth += {"(": 1, ")": -1}.get(self.peek(), 0)
            self.position += 1
        return Cursor(self.statement, self.tokens[start : self.position - 1])

    def span(self, since: int = 0) -> Span:
        """Return the span of the tokens consumed since a position. It closes a versioned comment that it opens."""
        first, last = self.tokens[since], self.tokens[self.position - 1]
        if last.comment > first.start:
            closing = self.statement.source.text.find("*/", last.end)
            if closing >= 0 and not self.statement.source.text[last.end : closing].strip():
                return Span(first.start, closing + 2)
        return Span(first.start, last.end)
