"""The mutable schema state while an SQL file is being read."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from quorate.admin.workstation.ndb_schema import rules
from quorate.admin.workstation.ndb_schema.cursor import Cursor
from quorate.admin.workstation.ndb_schema.edits import Edit
from quorate.admin.workstation.ndb_schema.rules import Finding
from quorate.admin.workstation.ndb_schema.schema import EarlierTable, ForeignKey, Key, Table, Write


@dataclass
class State:
    """The effect of the statements read so far. *charset* is the default for databases not listed in *charsets*."""

    charset: str
    database: str = ""
    charsets: dict[str, str] = field(default_factory=dict)
    tables: dict[tuple[str, str], Table] = field(default_factory=dict)
    findings: list[Finding] = field(default_factory=list)
    earlier: list[EarlierTable] = field(default_factory=list)
    writes: list[Write] = field(default_factory=list)
    stored_objects: set[tuple[str, str, str]] = field(default_factory=set)
    """The type, database and lower-case name of each view and stored program."""

    def require_table(self, cursor: Cursor) -> Table:
        """Consume a table's name and return the table. Raises Unreadable if it has not been defined."""
        name = cursor.qualified_name(self.database)
        return self.tables.get(name) or cursor.fail(f"table {name[1]!r} is not defined in this file")

    def put(self, table: Table) -> None:
        """Add or replace *table*."""
        self.tables[table.database, table.name] = table

    def supersede(self, table: Table, line: int) -> None:
        """Record that *table* exists in this form until the statement at *line*."""
        parents = (self.tables.get((key.parent_database, key.parent)) for key in table.foreign_keys)
        self.earlier.append(EarlierTable(table, tuple(parent for parent in parents if parent), line))

    def mariadb_only(self, cursor: Cursor, since: int, what: str, replacement: str | None = None) -> None:
        """Report the tokens consumed since a position. *replacement* is MySQL's equivalent, if there is one."""
        span = cursor.span(since)
        edit = None if replacement is None else Edit(span, replacement)
        line = cursor.statement.source.line(span.start)
        self.findings.append(Finding(rules.MARIADB_SYNTAX, "", "", line, f"MySQL does not support {what}", edit))

    def conditional(self, cursor: Cursor, phrase: str) -> bool:
        """Consume MariaDB's ``IF EXISTS`` or ``IF NOT EXISTS`` for a column or key, and return whether it was there."""
        since = cursor.position
        if accepted := cursor.accept(phrase):
            self.mariadb_only(cursor, since, f"{phrase} for columns and keys")
        return bool(accepted)

    def drop_index(self, cursor: Cursor, table: Table, name: str) -> Table:
        """Return *table* without the index *name*. Report each foreign key that depends on the index."""
        key = table.key(name) or cursor.fail(f"table {table.name!r} has no index {name!r}")
        remaining = tuple(other for other in table.keys if other is not key)
        for child in self.tables.values():
            for foreign_key in child.foreign_keys:
                for columns in _required_indexes(table, child, foreign_key):
                    if covers_columns(key, columns):
                        label = foreign_key.name or f"of {child.name}"
                        reason = f"cannot drop this index, because foreign key {label!r} uses it"
                        if other := next((other.name for other in remaining if covers_columns(other, columns)), ""):
                            reason += f"; unlike InnoDB, NDB does not switch to the equivalent index {other!r}"
                        line = cursor.statement.line
                        self.findings.append(Finding(rules.FK_INDEX_DROPPED, table.label, name, line, reason))
        return replace(table, keys=remaining)


def covers_columns(key: Key, columns: Sequence[str]) -> bool:
    """Whether *columns* are the leading columns of *key*, in any order, as a foreign key requires."""
    first = [part.column.lower() for part in key.parts[: len(columns)]]
    return sorted(first) == sorted(column.lower() for column in columns)


def _required_indexes(table: Table, child: Table, foreign_key: ForeignKey) -> list[tuple[str, ...]]:
    """Return the column lists of *table* that must be indexed for *foreign_key*."""
    needed = [foreign_key.columns] if (child.database, child.name) == (table.database, table.name) else []
    if (foreign_key.parent_database, foreign_key.parent) == (table.database, table.name):
        needed.append(foreign_key.target(table))
    return needed
