"""What a file of SQL makes: tables, columns, keys and foreign keys, each with its place. Values only."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum

from quorate.lib.admin.ndb_schema.source import Source, Span, Statement


class KeyKind(StrEnum):
    """What sort of key."""

    PRIMARY = "primary key"
    UNIQUE = "unique key"
    INDEX = "index"
    FULLTEXT = "FULLTEXT index"
    SPATIAL = "SPATIAL index"


class Generated(StrEnum):
    """How a generated column is kept."""

    VIRTUAL = "VIRTUAL"
    STORED = "STORED"


@dataclass(frozen=True)
class Element:
    """Where a column, key or foreign key of a CREATE TABLE stands: its number in the list, and its text."""

    index: int
    span: Span


@dataclass(frozen=True)
class Column:
    """A column. *kind* is MySQL's type word in capitals, *arguments* what stands in its parentheses."""

    name: str
    kind: str
    arguments: tuple[int, ...]
    members: int
    """How many members an ENUM or a SET has."""
    charset: str
    """What its characters are encoded in, with the defaults of table and database applied; `binary` for bytes."""
    nullable: bool
    default: bool
    """Whether it has a default that is not NULL."""
    auto_increment: bool
    generated: Generated | None
    line: int
    element: Element | None
    """None: it came by ALTER TABLE."""
    type_span: Span | None = None
    """The type with its parentheses, where that is one word: ``varchar(255)``."""
    stored_span: Span | None = None
    """Of a virtual column: the word VIRTUAL, or the (empty) place where STORED would stand."""


@dataclass(frozen=True)
class KeyPart:
    """A column of a key; *prefix*: how many characters of it. An expression has no column."""

    column: str
    prefix: int | None = None
    span: Span | None = None
    descending: Span | None = None
    """The word DESC, with the blank before it."""


@dataclass(frozen=True)
class Key:
    """A key or an index. *inline*: written at its column."""

    kind: KeyKind
    name: str
    parts: tuple[KeyPart, ...]
    line: int
    element: Element | None
    inline: bool = False

    @property
    def unique(self) -> bool:
        """Whether two rows cannot have the same."""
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
    def title(self) -> str:
        """Its name, or its columns while it has none."""
        return self.name or ", ".join(self.columns)

    def target(self, parent: Table | None) -> tuple[str, ...]:
        """The columns of *parent* that it means; empty if they are not known."""
        primary = parent.primary if parent else None
        return self.parent_columns or tuple(part.column for part in (primary.parts if primary else ()))


@dataclass(frozen=True)
class Check:
    """A CHECK of a CREATE TABLE that has a *name*, which stands with its word CONSTRAINT at *name_span*."""

    name: str
    line: int
    name_span: Span


@dataclass(frozen=True)
class Table:
    """A table as the file leaves it. *engine* is empty if none is named; *create* is the statement that made it."""

    database: str
    name: str
    engine: str
    columns: tuple[Column, ...]
    keys: tuple[Key, ...]
    foreign_keys: tuple[ForeignKey, ...]
    checks: tuple[Check, ...]
    temporary: bool
    partitions: str
    """How it is partitioned, as words (``HASH``, ``LINEAR KEY``); empty if not."""
    line: int
    create: Statement
    elements: tuple[Span, ...]
    """The elements of the CREATE TABLE, in order."""
    engine_span: Span | None
    """The engine's name; None if there is none, then ``ENGINE=`` would stand at *options_at*."""
    options_at: int
    comment_span: Span | None = None
    """The table's comment, in its quotation marks."""
    charset: str = "utf8mb4"
    """What a column has that says nothing of it."""
    altered: bool = False
    """Whether a later statement changed it."""

    @property
    def title(self) -> str:
        """Its name, with the database's if the file says which."""
        return f"{self.database}.{self.name}" if self.database else self.name

    def column(self, name: str) -> Column | None:
        """A column by its name, in any case."""
        return next((column for column in self.columns if column.name.lower() == name.lower()), None)

    @property
    def primary(self) -> Key | None:
        """The primary key."""
        return next((key for key in self.keys if key.kind is KeyKind.PRIMARY), None)


@dataclass(frozen=True)
class DroppedIndex:
    """An index that a statement of the file drops while a foreign key has those columns."""

    table: str
    index: str
    foreign_key: str
    spare: str
    """Another index of the same columns, which would do for InnoDB; empty if there is none."""
    line: int


@dataclass(frozen=True)
class Savepoint:
    """A SAVEPOINT, ROLLBACK TO or RELEASE SAVEPOINT of the file."""

    words: str
    line: int


@dataclass(frozen=True)
class Schema:
    """Everything that the file leaves behind, and what it did on the way that NDB would not do."""

    source: Source
    tables: tuple[Table, ...]
    dropped: tuple[DroppedIndex, ...]
    savepoints: tuple[Savepoint, ...]

    def table(self, database: str, name: str) -> Table | None:
        """A table by name."""
        return next((table for table in self.tables if (table.database, table.name) == (database, name)), None)

    def parent(self, foreign_key: ForeignKey) -> Table | None:
        """The table that a foreign key refers to, if the file makes it."""
        return self.table(foreign_key.parent_database, foreign_key.parent)

    def children(self, table: Table) -> Iterator[tuple[Table, ForeignKey]]:
        """The foreign keys that refer to *table*."""
        for child in self.tables:
            for foreign_key in child.foreign_keys:
                if self.parent(foreign_key) is table:
                    yield child, foreign_key
