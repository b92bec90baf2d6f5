"""Calculate NDB's storage size of columns, rows and keys.

A row is limited to 30,000 bytes. In tests, at most 39 VARCHAR(255) columns fit in utf8mb3, and 29 in utf8mb4. These
rules agree with those results and with "Data Type Storage Requirements" in the MySQL manual:

* Every column is padded to a multiple of 4 bytes.
* VARCHAR(n) and VARBINARY(n) use n times the character size, plus 1 length byte, or 2 above 255 bytes.
* TEXT and BLOB use 264 bytes: 256 inline and 8 that locate the rest. JSON uses 4,008.
* One bit per nullable column and the bits of all BIT columns are packed into 4-byte words.
* A table without a primary key has a hidden 8-byte key. VIRTUAL columns are not stored.

A key's size is the full width of its columns, without length bytes and regardless of prefix lengths.
"""

from __future__ import annotations

from collections.abc import Iterable

from quorate.admin.workstation.ndb_schema.schema import Column, Generated, Key, Table

ROW_LIMIT = 30_000
KEY_LIMIT = 3072
FIXED_LIMIT = 8188
"""The maximum byte offset of a fixed-width column, according to the manual (not measured)."""

BYTES_PER_CHARACTER = {
    **dict.fromkeys(("big5", "cp932", "euckr", "gb2312", "gbk", "sjis", "ucs2"), 2),
    **dict.fromkeys(("eucjpms", "ujis", "utf8", "utf8mb3"), 3),
    **dict.fromkeys(("gb18030", "utf16", "utf16le", "utf32", "utf8mb4"), 4),
    **dict.fromkeys(
        (
            *("armscii8", "ascii", "binary", "cp1250", "cp1251", "cp1256", "cp1257", "cp850", "cp852", "cp866", "dec8"),
            *("geostd8", "greek", "hebrew", "hp8", "keybcs2", "koi8r", "koi8u", "latin1", "latin2", "latin5", "latin7"),
            *("macce", "macroman", "swe7", "tis620"),
        ),
        1,
    ),
}
"""The maximum size of one character, by character set."""

TEXTS = frozenset({"TINYTEXT", "TEXT", "MEDIUMTEXT", "LONGTEXT"})
BLOBS = frozenset({"TINYBLOB", "BLOB", "MEDIUMBLOB", "LONGBLOB"})
SPATIAL_TYPES = frozenset({"GEOMETRY"})
BLOB_TYPES = TEXTS | BLOBS | SPATIAL_TYPES | {"JSON"}
"""The types that NDB stores in a separate blob table, except for an inline prefix."""
STRING_TYPES = frozenset({"CHAR", "VARCHAR", "ENUM", "SET"}) | TEXTS
SIZED_TYPES = frozenset({"CHAR", "VARCHAR", "BINARY", "VARBINARY"})
"""The string types that have a declared length."""
VARIABLE_WIDTH_TYPES = BLOB_TYPES | {"VARCHAR", "VARBINARY", "BIT"}

_BLOB_INLINE_BYTES = 264
_JSON_INLINE_BYTES = 4008
_BYTES = {
    **dict.fromkeys(("TINYINT", "YEAR"), 1),
    "SMALLINT": 2,
    "MEDIUMINT": 3,
    **dict.fromkeys(("INT", "FLOAT"), 4),
    **dict.fromkeys(("BIGINT", "DOUBLE"), 8),
    "DATE": 3,
}
_TIMES = {"TIME": 3, "TIMESTAMP": 4, "DATETIME": 5}
_DIGITS = (0, 1, 1, 2, 2, 3, 3, 4, 4, 4)
KINDS = frozenset(_BYTES) | frozenset(_TIMES) | STRING_TYPES | BLOB_TYPES | {"DECIMAL", "BIT", "BINARY", "VARBINARY"}
"""All supported column types."""


def declared_length(column: Column) -> int:
    """Return the type's length argument, which is in characters, bytes or bits. It defaults to 1."""
    return column.arguments[0] if column.arguments else 1


def width(column: Column) -> int:
    """Return the maximum size of a value in bytes, without length bytes or padding."""
    kind = column.kind
    if kind in ("CHAR", "VARCHAR"):
        return declared_length(column) * BYTES_PER_CHARACTER[column.charset]
    if kind in ("BINARY", "VARBINARY"):
        return declared_length(column)
    if kind == "DECIMAL":
        digits, scale = (*column.arguments, 0, 0)[:2] if column.arguments else (10, 0)
        integer = digits - scale
        return integer // 9 * 4 + _DIGITS[integer % 9] + scale // 9 * 4 + _DIGITS[scale % 9]
    if kind in _TIMES:
        return _TIMES[kind] + ((column.arguments[0] if column.arguments else 0) + 1) // 2
    if kind == "ENUM":
        return 1 if column.members < 256 else 2
    if kind == "SET":
        needed = (column.members + 7) // 8
        return needed if needed <= 4 else 8
    if kind == "BIT":
        return (declared_length(column) + 7) // 8
    if kind == "JSON":
        return _JSON_INLINE_BYTES
    return _BLOB_INLINE_BYTES if kind in BLOB_TYPES else _BYTES[kind]


def variable_size(content: int) -> int:
    """Return the bytes that a VARCHAR or VARBINARY of up to *content* bytes uses in a row."""
    return _align(content + (1 if content <= 255 else 2))


def column_size(column: Column) -> int:
    """Return the bytes that *column* uses in a row. BIT columns return 0; :func:`row_size` accounts for them."""
    if column.generated is Generated.VIRTUAL or column.kind == "BIT":
        return 0
    content = width(column)
    return variable_size(content) if column.kind in ("VARCHAR", "VARBINARY") else _align(content)


def row_size(table: Table) -> int:
    """Return the row size in bytes."""
    stored = [column for column in table.columns if column.generated is not Generated.VIRTUAL]
    primary = {part.column.lower() for part in table.primary.parts} if table.primary else set()
    bits = sum(column.nullable and column.name.lower() not in primary for column in stored)
    bits += sum(declared_length(column) for column in stored if column.kind == "BIT")
    hidden = 0 if table.primary else 8
    return sum(map(column_size, stored)) + _align((bits + 7) // 8) + hidden


def fixed_offset(columns: Iterable[Column]) -> int:
    """Return the byte offset of the last fixed-width column."""
    sizes = [column_size(column) for column in columns if column.kind not in VARIABLE_WIDTH_TYPES]
    return sum(sizes[:-1])


def key_size(table: Table, key: Key) -> int:
    """Return the key size in bytes. Expressions and blob columns count as 0."""
    columns = (table.column(part.column) for part in key.parts)
    return sum(width(column) for column in columns if column is not None and column.kind not in BLOB_TYPES)


def _align(size: int) -> int:
    return (size + 3) // 4 * 4
