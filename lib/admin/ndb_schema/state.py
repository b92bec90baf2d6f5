"""The mutable schema state while an SQL file is being read."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from sqlglot import exp

from quorate.lib.admin.ndb_schema.schema import DroppedIndex, ForeignKey, Key, Savepoint, Table
from quorate.lib.admin.ndb_schema.source import Statement


@dataclass
class State:
    """The effect of the statements read so far. *charset* is the default for databases not listed in *charsets*."""

    charset: str
    database: str = ""
    charsets: dict[str, str] = field(default_factory=dict)
    tables: dict[tuple[str, str], Table] = field(default_factory=dict)
    dropped: list[DroppedIndex] = field(default_factory=list)
    savepoints: list[Savepoint] = field(default_factory=list)

    def name(self, table: exp.Expression) -> tuple[str, str]:
        """Resolve a table reference to (database, name), defaulting to the current database."""
        return table.text("db") or self.database, table.name

    def require_table(self, statement: Statement, table: exp.Expression) -> Table:
        """Look up a table reference. Raises Problem if the table has not been defined."""
        name = self.name(table)
        if name not in self.tables:
            statement.fail(f"table {name[1]!r} is not defined in this file")
        return self.tables[name]

    def put(self, table: Table) -> None:
        """Add or replace *table*."""
        self.tables[table.database, table.name] = table

    def drop_index(self, statement: Statement, table: Table, name: str) -> Table:
        """Return *table* without the index *name*. Record in *dropped* each foreign key that depends on the index."""
        key = next((key for key in table.keys if key.name.lower() == name.lower()), None)
        if key is None:
            statement.fail(f"table {table.name!r} has no index {name!r}")
        remaining = tuple(other for other in table.keys if other is not key)
        for child in self.tables.values():
            for foreign_key in child.foreign_keys:
                for columns in _required_indexes(table, child, foreign_key):
                    if covers_columns(key, columns):
                        alternative = next((other.name for other in remaining if covers_columns(other, columns)), "")
                        label = foreign_key.name or f"of {child.name}"
                        self.dropped.append(DroppedIndex(table.label, name, label, alternative, statement.line))
        return replace(table, keys=remaining, altered=True)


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
