"""An immutable model of the tables defined by an SQL file, with the source position of each definition."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from quorate.admin.workstation.ndb_schema.rules import Finding
from quorate.admin.workstation.ndb_schema.source import Source, Span, Statement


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
class Element:
    """The position of a definition within CREATE TABLE: its index in the list, and its source span."""

    index: int
    span: Span


@dataclass(frozen=True)
class Column:
    """A column. For ``varchar(255)``, *kind* is ``VARCHAR`` and *arguments* is ``(255,)``."""

    name: str
    kind: str
    arguments: tuple[int, ...]
    members: int
    """The number of ENUM or SET members."""
    charset: str
    """The character set after applying table and database defaults. ``binary`` for non-character types."""
    nullable: bool
    default: bool
    """Whether it has a default that is not NULL."""
    auto_increment: bool
    generated: Generated | None
    line: int
    element: Element | None
    """None if the column was defined or changed by ALTER TABLE."""
    type_span: Span | None = None
    """The span of the type name and its arguments, such as ``varchar(255)``."""
    stored_span: Span | None = None
    """For a virtual column, the span of the VIRTUAL keyword, or the empty span where STORED can be inserted."""


@dataclass(frozen=True)
class KeyPart:
    """One column of an index, with an optional *prefix* length. *column* is empty for an expression."""

    column: str
    prefix: int | None = None
    span: Span | None = None
    descending: Span | None = None
    """The span of the DESC keyword, including the preceding whitespace."""


@dataclass(frozen=True)
class Key:
    """A key or index. It is *inline* if it is declared as part of a column definition."""

    kind: KeyKind
    name: str
    parts: tuple[KeyPart, ...]
    line: int
    element: Element | None
    inline: bool = False
    statement: Span | None = None
    """The CREATE INDEX statement with its delimiter, if that defines the key."""

    @property
    def unique(self) -> bool:
        """Whether the key enforces uniqueness."""
        return self.kind in (KeyKind.PRIMARY, KeyKind.UNIQUE)


@dataclass(frozen=True)
class ForeignKey:
    """A foreign key; no *parent_columns* means the parent's primary key."""

    name: str
    columns: tuple[str, ...]
    parent_database: str
    parent: str
    parent_columns: tuple[str, ...]
    on_delete: str
    on_update: str
    line: int
    element: Element | None
    inline: bool = False

    @property
    def label(self) -> str:
        """The constraint name, or the column list if it is unnamed."""
        return self.name or ", ".join(self.columns)

    def target(self, parent: Table | None) -> tuple[str, ...]:
        """Return the referenced columns of *parent*, or an empty tuple if they are unknown."""
        primary = parent.primary if parent else None
        return self.parent_columns or tuple(part.column for part in (primary.parts if primary else ()))


@dataclass(frozen=True)
class Check:
    """A named CHECK constraint. *name_span* covers ``CONSTRAINT name``."""

    name: str
    line: int
    name_span: Span


@dataclass(frozen=True)
class Table:
    """A table after all statements have been applied. *engine* is empty if none was specified."""

    database: str
    name: str
    line: int
    create: Statement
    options_at: int
    """The offset at which a table option can be inserted into CREATE TABLE."""
    engine: str = ""
    columns: tuple[Column, ...] = ()
    keys: tuple[Key, ...] = ()
    foreign_keys: tuple[ForeignKey, ...] = ()
    checks: tuple[Check, ...] = ()
    temporary: bool = False
    partitions: str = ""
    """The partitioning type, such as ``HASH`` or ``LINEAR KEY``. Empty if there is no PARTITION BY clause."""
    elements: tuple[Span, ...] = ()
    """The spans of the definitions in CREATE TABLE, in order."""
    engine_span: Span | None = None
    """The span of the engine name in CREATE TABLE."""
    engine_spans: tuple[Span, ...] = ()
    """The spans of all engine names, including those in ALTER TABLE."""
    comment_span: Span | None = None
    """The span of the table comment, including its quotes."""
    charset: str = "utf8mb4"
    """The default character set for columns."""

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
class EarlierTable:
    """A table and its *parents* as they were before the statement at line *until* changed it."""

    table: Table
    parents: tuple[Table, ...]
    until: int


@dataclass(frozen=True)
class Write:
    """A statement that stores values in *table*. *position* is the index of the token after the table references."""

    statement: Statement
    table: Table
    position: int


@dataclass(frozen=True)
class Schema:
    """The tables that an SQL file defines, and the *findings* about its statements."""

    source: Source
    tables: tuple[Table, ...]
    findings: tuple[Finding, ...] = ()
    earlier: tuple[EarlierTable, ...] = ()
    writes: tuple[Write, ...] = ()

    def table(self, database: str, name: str) -> Table | None:
        """Look up a table by database and name."""
        return next((table for table in self.tables if (table.database, table.name) == (database, name)), None)

    def parent(self, foreign_key: ForeignKey) -> Table | None:
        """Return the referenced table, or None if the file does not define it."""
        return self.table(foreign_key.parent_database, foreign_key.parent)
