"""An immutable model of the tables in a database server."""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import StrEnum

from quorate.admin.workstation.ndb_schema.rules import Finding


class KeyKind(StrEnum):
    """The type of an index. The values appear in messages."""

    PRIMARY = "primary key"
    UNIQUE = "unique key"
    INDEX = "index"
    FULLTEXT = "FULLTEXT index"
    SPATIAL = "SPATIAL index"


class Generated(StrEnum):
    """How a generated column is stored."""

    VIRTUAL = "VIRTUAL"
    STORED = "STORED"


@dataclass(frozen=True)
class Column:
    """A column. For ``varchar(255)``, *kind* is ``VARCHAR`` and *arguments* is ``(255,)``."""

    name: str
    kind: str
    arguments: tuple[int, ...]
    sql_type: str
    """The complete type, such as ``int(10) unsigned``."""
    members: int
    """The number of ENUM or SET members."""
    charset: str
    """The character set after applying table and database defaults. ``binary`` for non-character types."""
    collation: str
    nullable: bool
    default: str
    """The default as SQL. Empty if there is none, or if it is NULL."""
    auto_increment: bool
    generated: Generated | None
    expression: str
    attributes: tuple[str, ...]
    """The clauses that no rule looks at, such as COMMENT and ON UPDATE."""


@dataclass(frozen=True)
class KeyPart:
    """One column of an index, with an optional *prefix* length. *column* is empty for an expression."""

    column: str
    prefix: int | None = None
    descending: bool = False
    expression: str = ""


@dataclass(frozen=True)
class Key:
    """A key or index."""

    kind: KeyKind
    name: str
    parts: tuple[KeyPart, ...]
    hashed: bool
    invisible: bool
    comment: str

    @property
    def unique(self) -> bool:
        """Whether the key enforces uniqueness."""
        return self.kind in (KeyKind.PRIMARY, KeyKind.UNIQUE)


@dataclass(frozen=True)
class ForeignKey:
    """A foreign key. An action is empty if it is the server's default."""

    name: str
    columns: tuple[str, ...]
    parent_database: str
    parent: str
    parent_columns: tuple[str, ...]
    on_delete: str
    on_update: str


@dataclass(frozen=True)
class Check:
    """A CHECK constraint. If *name* is empty, the server generates one."""

    name: str
    expression: str
    enforced: bool
    column: str = ""
    """The column whose definition includes the constraint, if any."""


@dataclass(frozen=True)
class Table:
    """A table. *database* is empty for the connection's default database."""

    database: str
    name: str
    engine: str
    collation: str
    columns: tuple[Column, ...]
    keys: tuple[Key, ...]
    foreign_keys: tuple[ForeignKey, ...]
    checks: tuple[Check, ...]
    comment: str
    options: tuple[str, ...]
    """The options that no rule looks at, such as ``MAX_ROWS=100``."""
    partitions: str
    """The partitioning type, such as ``HASH`` or ``LINEAR KEY``. Empty if there is no PARTITION BY clause."""
    partition_columns: str
    partition_count: int

    def with_column(self, column: Column) -> Table:
        """Return a copy in which *column* replaces the one of the same name."""
        return replace(self, columns=tuple(column if old.name == column.name else old for old in self.columns))

    def with_key(self, key: Key) -> Table:
        """Return a copy in which *key* replaces the one of the same name. A key without parts is removed."""
        keys = (key if old.name == key.name else old for old in self.keys)
        return replace(self, keys=tuple(kept for kept in keys if kept.parts))

    @property
    def label(self) -> str:
        """The table name, qualified with the database if that is known."""
        return f"{self.database}.{self.name}" if self.database else self.name

    def column(self, name: str) -> Column | None:
        """Look up a column by name, ignoring case."""
        return next((column for column in self.columns if column.name.lower() == name.lower()), None)

    def key(self, name: str) -> Key | None:
        """Look up a key by name, ignoring case."""
        return next((key for key in self.keys if key.name.lower() == name.lower()), None)

    @property
    def primary(self) -> Key | None:
        """The primary key."""
        return next((key for key in self.keys if key.kind is KeyKind.PRIMARY), None)


@dataclass(frozen=True)
class Database:
    """A database other than the connection's default one."""

    name: str
    collation: str


@dataclass(frozen=True)
class StoredObject:
    """A view or stored program. *kind* is its keyword, such as ``TRIGGER``. Only a view has *columns*."""

    kind: str
    database: str
    name: str
    columns: tuple[str, ...] = ()


@dataclass(frozen=True)
class Schema:
    """The contents of some databases, and the *findings* from loading and inspecting them."""

    tables: tuple[Table, ...]
    findings: tuple[Finding, ...] = ()
    databases: tuple[Database, ...] = ()
    objects: tuple[StoredObject, ...] = ()

    def table(self, database: str, name: str) -> Table | None:
        """Look up a table by database and name."""
        return next((table for table in self.tables if (table.database, table.name) == (database, name)), None)

    def parent(self, foreign_key: ForeignKey) -> Table | None:
        """Return the referenced table, or None if the file does not define it."""
        return self.table(foreign_key.parent_database, foreign_key.parent)
