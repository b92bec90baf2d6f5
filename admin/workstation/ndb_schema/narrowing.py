"""Find the columns that a conversion narrows, and check that the rows in the file still fit."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from quorate.admin.workstation.ndb_schema import rules
from quorate.admin.workstation.ndb_schema.cursor import Cursor, Unreadable
from quorate.admin.workstation.ndb_schema.fixes import Refusal
from quorate.admin.workstation.ndb_schema.rewriting import quoted, quoted_table
from quorate.admin.workstation.ndb_schema.rules import Finding
from quorate.admin.workstation.ndb_schema.schema import Column, Schema, Table, Write
from quorate.admin.workstation.ndb_schema.source import Token

_ESCAPE = r"\\[^%_]|{0}{0}"
"""Two characters in a string literal that stand for one. The backslash before % and _ is kept."""


@dataclass(frozen=True)
class Narrowing:
    """A TEXT or BLOB *column* of *table* that becomes a *kind* of *length* characters, or bytes if it is binary."""

    table: Table
    column: Column
    kind: str
    length: int

    @property
    def capacity(self) -> str:
        """The new length with its unit."""
        return f"{self.length} {'bytes' if self.column.charset == 'binary' else 'characters'}"

    @property
    def overlong_rows(self) -> str:
        """The FROM and WHERE clauses of a query for the rows that do not fit."""
        return f"FROM {quoted_table(self.table)} WHERE CHAR_LENGTH({quoted(self.column.name)}) > {self.length}"

    @property
    def finding(self) -> Finding:
        """The warning about this column."""
        reason = (
            f"narrowed from {self.column.kind} (65535 bytes) to {self.kind}({self.length}); "
            f"to find live rows that do not fit: SELECT COUNT(*) {self.overlong_rows}"
        )
        return Finding(rules.NARROWED, self.table.label, self.column.name, self.column.line, reason)


def narrowed_columns(before: Schema, after: Schema) -> tuple[Narrowing, ...]:
    """Compare a schema with its conversion."""
    return tuple(
        Narrowing(table, old, new.kind, new.arguments[0])
        for table, converted in zip(before.tables, after.tables, strict=True)
        for old, new in zip(table.columns, converted.columns, strict=True)
        if old.kind in ("TEXT", "BLOB") and new.kind in ("VARCHAR", "VARBINARY")
    )


def check_rows(schema: Schema, narrowings: Sequence[Narrowing]) -> list[Refusal]:
    """Return a refusal for the first value of each narrowed column that is too long, or whose length is unknown."""
    # The position of its type identifies a column across renames.
    by_definition = {narrowing.column.type_span: narrowing for narrowing in narrowings}
    refusals: dict[tuple[str, str], Refusal] = {}
    for write in schema.writes:
        narrowed = {
            column.name.lower(): by_definition[column.type_span]
            for column in write.table.columns
            if column.type_span in by_definition
        }
        for narrowing, line, length in _written_lengths(write, narrowed) if narrowed else ():
            if length is None:
                reason = "this statement writes a value whose length is unknown"
                advice = "convert a dump of the resulting database instead"
            elif length > narrowing.length:
                reason = f"a value of length {length} does not fit"
                advice = "shorten the value, or remove ON DELETE CASCADE from the table"
            else:
                continue
            label, name = write.table.label, narrowing.column.name
            finding = Finding(rules.DATA_TOO_LONG, label, name, line, f"{reason} (limit {narrowing.capacity})")
            refusals.setdefault((label, name), Refusal(finding, advice))
    return list(refusals.values())


def _written_lengths(write: Write, narrowed: Mapping[str, Narrowing]) -> Iterator[tuple[Narrowing, int, int | None]]:
    """Yield the column, line and length of each value that *write* stores in the *narrowed* columns."""
    cursor = Cursor(write.statement, tuple(write.statement.scan()))
    cursor.position = write.position
    names = [column.name.lower() for column in write.table.columns]
    try:
        if cursor.peek() == "(" and cursor.peek(1) != ")":
            names = [_column_name(item) for item in cursor.group().items()]
        for name, value in _values(cursor, names):
            if name in narrowed:
                yield narrowed[name], value.line, _length(value, narrowed[name].column.charset == "binary")
    except Unreadable:
        yield from ((narrowed[name], write.statement.line, None) for name in names if name in narrowed)


def _values(cursor: Cursor, names: Sequence[str]) -> Iterator[tuple[str, Cursor]]:
    """Yield the lower-case column name and the expression of each value in a VALUES or SET clause."""
    cursor.accept("( )")
    if cursor.expect("VALUES", "VALUE", "SET") != "SET":
        while cursor.peek() == "(":
            row = cursor.group()
            values = [] if row.done else row.items()
            if values and len(values) != len(names):
                cursor.fail()
            yield from zip(names, values, strict=False)
            cursor.accept(",")
        if cursor.done:
            return
        cursor.expect("ON DUPLICATE KEY UPDATE")
    for item in cursor.items():
        name = _column_name(item)
        if item.accept("=", ": =") and not item.accept(f"VALUES ( {name.upper()} )"):
            yield name, item


def _column_name(cursor: Cursor) -> str:
    """Consume ``[[database.]table.]column``, and return the column in lower case."""
    name = cursor.name()
    while cursor.accept("."):
        name = cursor.name()
    return name.lower()


def _length(value: Cursor, binary: bool) -> int | None:
    """Return the length of a literal in characters, or in bytes if *binary*. Return None for other expressions."""
    if value.peek().startswith("_"):
        value.accept(value.peek())  # A character set introducer.
    hexadecimal = value.accept("X")
    if value.done or value.peek() == "(":
        return None
    value.accept("-")
    token = value.tokens[min(value.position, len(value.tokens) - 1)]
    if value.position + 1 < len(value.tokens) and value.peek(1) not in ("WHERE", "ORDER", "LIMIT"):
        return None
    if hexadecimal or token.keyword.startswith("0X"):
        try:
            data = bytes.fromhex(token.text if hexadecimal else token.text[2:])
        except ValueError:
            return None
        return len(data if binary else data.decode(errors="surrogateescape"))
    if token.kind == "string":
        text = _unescaped(value, token)
        return len(text.encode(errors="surrogateescape") if binary else text)
    return len(token.text) if token.keyword in ("NULL", "DEFAULT") or token.keyword[:1].isdigit() else None


def _unescaped(cursor: Cursor, token: Token) -> str:
    """Return a string that is as long as the value of the literal *token*."""
    quote = cursor.statement.source.text[token.start]
    return re.sub(_ESCAPE.format(quote), lambda match: match[0][1], token.text)
