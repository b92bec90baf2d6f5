"""Find the columns that a conversion narrows, and check that their rows still fit."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from quorate.admin.workstation.ndb_schema import rules
from quorate.admin.workstation.ndb_schema.connection import Connection, quoted
from quorate.admin.workstation.ndb_schema.fixes import Refusal
from quorate.admin.workstation.ndb_schema.rules import Finding
from quorate.admin.workstation.ndb_schema.schema import Column, Schema, Table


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
        table = quoted(self.table.database, self.table.name)
        return f"FROM {table} WHERE CHAR_LENGTH({quoted(self.column.name)}) > {self.length}"

    @property
    def finding(self) -> Finding:
        """The warning about this column."""
        reason = (
            f"narrowed from {self.column.kind} (65535 bytes) to {self.kind}({self.length}); "
            f"to find live rows that do not fit: SELECT COUNT(*) {self.overlong_rows}"
        )
        return Finding(rules.NARROWED, self.table.label, self.column.name, reason)


def narrowed_columns(before: Schema, after: Schema) -> tuple[Narrowing, ...]:
    """Return the TEXT and BLOB columns of the schema *before* that are VARCHAR or VARBINARY in the schema *after*."""
    return tuple(
        Narrowing(table, old, new.kind, new.arguments[0])
        for table, converted in zip(before.tables, after.tables, strict=True)
        for old, new in zip(table.columns, converted.columns, strict=True)
        if old.kind in ("TEXT", "BLOB") and new.kind in ("VARCHAR", "VARBINARY")
    )


def check_rows(connection: Connection, narrowings: Sequence[Narrowing]) -> Iterator[Refusal]:
    """Yield a refusal for each narrowed column that has a longer value in the server."""
    for narrowing in narrowings:
        name = narrowing.column.name
        ((length,),) = connection.rows(f"SELECT MAX(CHAR_LENGTH({quoted(name)})) {narrowing.overlong_rows}")
        if length != "NULL":
            reason = f"a value of length {length} does not fit (limit {narrowing.capacity})"
            finding = Finding(rules.DATA_TOO_LONG, narrowing.table.label, name, reason)
            yield Refusal(finding, "shorten the value, or remove ON DELETE CASCADE from the table")
