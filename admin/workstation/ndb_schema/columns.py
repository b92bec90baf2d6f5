"""Read the type and attributes of a column. See "CREATE TABLE" in the MySQL and MariaDB reference manuals."""

from __future__ import annotations

from dataclasses import replace

from quorate.admin.workstation.ndb_schema.cursor import Cursor
from quorate.admin.workstation.ndb_schema.options import known_charset
from quorate.admin.workstation.ndb_schema.schema import Column, Generated
from quorate.admin.workstation.ndb_schema.sizes import BYTES_PER_CHARACTER, KINDS, STRING_TYPES, smallest_blob
from quorate.admin.workstation.ndb_schema.source import Span
from quorate.admin.workstation.ndb_schema.state import State

_SYNONYMS = {
    "VARCHAR": (
        *("CHARACTER VARYING", "CHAR VARYING", "VARCHARACTER", "NVARCHAR", "NCHAR VARCHAR", "NCHAR VARYING"),
        *("NATIONAL VARCHAR", "NATIONAL CHAR VARYING", "NATIONAL CHARACTER VARYING"),
    ),
    "CHAR": ("CHARACTER", "NCHAR", "NATIONAL CHAR", "NATIONAL CHARACTER"),
    "MEDIUMBLOB": ("LONG VARBINARY",),
    "MEDIUMTEXT": ("LONG VARCHAR", "LONG CHAR VARYING", "LONG"),
    "TINYINT": ("BOOL", "BOOLEAN", "INT1"),
    "SMALLINT": ("INT2",),
    "MEDIUMINT": ("INT3", "MIDDLEINT"),
    "INT": ("INTEGER", "INT4"),
    "BIGINT": ("INT8", "SERIAL"),
    "DECIMAL": ("DEC", "FIXED", "NUMERIC"),
    "FLOAT": ("FLOAT4",),
    "DOUBLE": ("DOUBLE PRECISION", "FLOAT8", "REAL"),
    "GEOMETRY": (
        *("POINT", "LINESTRING", "POLYGON", "MULTIPOINT", "MULTILINESTRING", "MULTIPOLYGON"),
        *("GEOMETRYCOLLECTION", "GEOMCOLLECTION"),
    ),
}
_MARIADB_TYPES = {"UUID": 16, "INET6": 16, "INET4": 4}
"""Their sizes in bytes."""
_TYPES = {
    **{name: kind for kind, names in _SYNONYMS.items() for name in names},
    **{kind: kind for kind in KINDS},
    **dict.fromkeys(_MARIADB_TYPES, "BINARY"),
}
"""The canonical type for each spelling. A spelling comes before any shorter one that it starts with."""
_FLAGS = ("UNSIGNED", "SIGNED", "ZEROFILL", "BINARY", "VISIBLE", "INVISIBLE", "NOT SECONDARY")
_SETTINGS = ("COMMENT", "COLUMN_FORMAT", "STORAGE", "SRID", "ENGINE_ATTRIBUTE", "SECONDARY_ENGINE_ATTRIBUTE")
_CHARSET_FLAGS = {"ASCII": "latin1", "UNICODE": "ucs2", "BYTE": "binary"}
_NOW = ("CURRENT_TIMESTAMP", "NOW", "LOCALTIME", "LOCALTIMESTAMP")
_MARIADB_ATTRIBUTES = ("COMPRESSED", "WITH SYSTEM VERSIONING", "WITHOUT SYSTEM VERSIONING")


def read_type(state: State, cursor: Cursor, charset: str) -> Column:
    """Consume a column's name and type. *charset* is the table's default. Raises Unreadable for an unknown type."""
    line, name, since = cursor.line, cursor.name(), cursor.position
    spelling = cursor.accept(*_TYPES) or cursor.fail(f"column {name!r} has the unsupported type {cursor.peek()!r}")
    kind = _TYPES[spelling]
    items = cursor.group().items() if cursor.peek() == "(" else []
    arguments = () if kind in ("ENUM", "SET") else tuple(item.number() for item in items)
    if spelling in _MARIADB_TYPES:
        state.mariadb_only(cursor, since, f"the type {spelling} of column {name!r}")
        arguments = (_MARIADB_TYPES[spelling],)
    if kind == "FLOAT" and len(arguments) == 1 and arguments[0] > 24:
        kind = "DOUBLE"
    if kind not in STRING_TYPES:
        charset = "binary"
    elif spelling.startswith("N"):
        charset = "utf8mb3"
    serial = spelling == "SERIAL"
    return Column(
        name=name,
        kind=kind,
        arguments=arguments,
        members=len(items),
        charset=charset,
        nullable=not serial,
        default=False,
        auto_increment=serial,
        generated=None,
        line=line,
        element=None,
        type_span=cursor.span(since),
    )


def read_attribute(state: State, cursor: Cursor, column: Column) -> Column:
    """Consume one attribute other than a key or constraint, and return *column* with it. Raises Unreadable."""
    since = cursor.position
    if phrase := cursor.accept("NOT NULL", "NULL"):
        return replace(column, nullable=phrase == "NULL")
    if cursor.accept("DEFAULT"):
        return replace(column, default=read_default(state, cursor))
    if cursor.accept("AUTO_INCREMENT"):
        return replace(column, auto_increment=True, nullable=False)
    if phrase := cursor.accept("CHARACTER SET", "CHAR SET", "CHARSET", "COLLATE", *_CHARSET_FLAGS):
        charset = _CHARSET_FLAGS.get(phrase) or known_charset(cursor, cursor.name(), column.charset)
        return replace(column, charset=charset) if column.kind in STRING_TYPES else column
    if cursor.accept("GENERATED ALWAYS AS", "AS"):
        return _read_generated(state, cursor, column)
    if cursor.accept("ON UPDATE"):
        read_default(state, cursor)
    elif cursor.accept(*_SETTINGS):
        cursor.accept("=")
        cursor.value()
    elif phrase := cursor.accept(*_MARIADB_ATTRIBUTES):
        state.mariadb_only(cursor, since, f"{phrase} for column {column.name!r}")
    else:
        cursor.expect(*_FLAGS)
    return column


def resolve_length(column: Column) -> Column:
    """Replace ``TEXT(n)`` and ``BLOB(n)`` with the type that the server chooses, once the character set is known."""
    if column.kind not in ("TEXT", "BLOB") or not any(column.arguments):
        return column
    size = column.arguments[0] * BYTES_PER_CHARACTER[column.charset]
    return replace(column, kind=smallest_blob(column.kind, size), arguments=())


def read_default(state: State, cursor: Cursor) -> bool:
    """Consume the value after DEFAULT, and return whether it is other than NULL."""
    since = cursor.position
    if cursor.peek() == "(":
        return cursor.group().peek() != "NULL"
    cursor.accept("-", "+")
    word = cursor.value().keyword
    # A literal can have several tokens: _utf8mb4'a', b'1', DATE '2000-01-01' or 'a' 'b'.
    while not cursor.done and (cursor.tokens[cursor.position].kind == "string" or cursor.peek().startswith("0X")):
        cursor.value()
    if cursor.peek() == "(":
        cursor.group()
        if word not in _NOW:
            span = cursor.span(since)
            call = cursor.statement.source.text[span.start : span.end]
            replacement = None if word == "NEXTVAL" else f"({call})"
            state.mariadb_only(cursor, since, f"DEFAULT {word}() without enclosing parentheses", replacement)
    return word != "NULL"


def _read_generated(state: State, cursor: Cursor, column: Column) -> Column:
    if cursor.accept("ROW START", "ROW END"):
        return column  # The table's WITH SYSTEM VERSIONING is reported.
    cursor.group()
    since, end = cursor.position, cursor.tokens[cursor.position - 1].end
    storage = cursor.accept("VIRTUAL", "STORED", "PERSISTENT")
    if storage == "PERSISTENT":
        state.mariadb_only(cursor, since, "PERSISTENT", "STORED")
    if storage in ("STORED", "PERSISTENT"):
        return replace(column, generated=Generated.STORED)
    return replace(column, generated=Generated.VIRTUAL, stored_span=cursor.span(since) if storage else Span(end, end))
