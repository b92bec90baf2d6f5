"""The tables as they are after the statements read so far."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from sqlglot import exp

from quorate.lib.admin.ndb_schema.schema import DroppedIndex, ForeignKey, Key, Savepoint, Table
from quorate.lib.admin.ndb_schema.source import Statement


@dataclass
class State:
    """What the statements so far have left behind. *charset*: of a database whose CREATE DATABASE is not shown."""

    charset: str
    database: str = ""
    charsets: dict[str, str] = field(default_factory=dict)
    tables: dict[tuple[str, str], Table] = field(default_factory=dict)
    dropped: list[DroppedIndex] = field(default_factory=list)
    savepoints: list[Savepoint] = field(default_factory=list)

    def name(self, table: exp.Expression) -> tuple[str, str]:
        """The database and the name of a table as a statement gives them."""
        return table.text("db") or self.database, table.name

    def known(self, statement: Statement, table: exp.Expression) -> Table:
        """The table that *statement* is about; :class:`Problem` if the file does not make it."""
        name = self.name(table)
        if name not in self.tables:
            statement.refuse(f"table {name[1]!r} is not made by this file")
        return self.tables[name]

    def put(self, table: Table) -> None:
        """Keep *table* as it is now."""
        self.tables[table.database, table.name] = table

    def drop_index(self, statement: Statement, table: Table, name: str) -> Table:
        """*table* without an index; notes the foreign keys that have it."""
        key = next((key for key in table.keys if key.name.lower() == name.lower()), None)
        if key is None:
            statement.refuse(f"table {table.name!r} has no index {name!r}")
        left = tuple(other for other in table.keys if other is not key)
        for child in self.tables.values():
            for foreign_key in child.foreign_keys:
                for columns in _needed(table, child, foreign_key):
                    if leads(key, columns):
                        spare = next((other.name for other in left if leads(other, columns)), "")
                        title = foreign_key.name or f"of {child.name}"
                        self.dropped.append(DroppedIndex(table.title, name, title, spare, statement.line))
        return replace(table, keys=left, altered=True)


def leads(key: Key, columns: Sequence[str]) -> bool:
    """Whether *columns* are the first ones of *key*, in any order: what a foreign key needs of an index."""
    first = [part.column.lower() for part in key.parts[: len(columns)]]
    return sorted(first) == sorted(column.lower() for column in columns)


def _needed(table: Table, child: Table, foreign_key: ForeignKey) -> list[tuple[str, ...]]:
    """The columns of *table* that *foreign_key* needs an index of."""
    needed = [foreign_key.columns] if (child.database, child.name) == (table.database, table.name) else []
    if (foreign_key.parent_database, foreign_key.parent) == (table.database, table.name):
        needed.append(foreign_key.target(table))
    return needed
