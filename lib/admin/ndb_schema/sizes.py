"""How many bytes NDB counts for a column, a row and a key.

A row may have 30,000 bytes. What is measured is that 39 columns of VARCHAR(255) in utf8mb3 and 29 in utf8mb4 fit, and
one more does not; the manual's storage requirements say the rest, and both agree when counted like this:

* every column takes a multiple of 4 bytes;
* VARCHAR(n) and VARBINARY(n) take n times the bytes of a character, and 1 byte of length, or 2 if that is over 255;
* TEXT and BLOB take 264: 256 bytes that stay in the row, and 8 that say where the rest is. JSON takes 4,008;
* one bit for each column that can be NULL, and the bits of the BIT columns, together in words of 4 bytes;
* a table without a primary key has a hidden one of 8 bytes; a VIRTUAL column is not stored.

A key counts the whole width of its columns, without bytes of length, whatever prefix is asked for.
"""

from __future__ import annotations

from collections.abc import Iterable

from quorate.lib.admin.ndb_schema.schema import Column, Generated, Key, Table

ROW_LIMIT = 30_000
KEY_LIMIT = 3072
FIXED_LIMIT = 8188
"""Bytes of columns of fixed width that may stand before the last one of them (the manual; not measured)."""

CHARACTER = {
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
"""The most bytes of one character, by character set."""

TEXTS = frozenset({"TINYTEXT", "TEXT", "MEDIUMTEXT", "LONGTEXT"})
BLOBS = frozenset({"TINYBLOB", "BLOB", "MEDIUMBLOB", "LONGBLOB"})
SHAPES = frozenset({"GEOMETRY"})
OUTSIDE = TEXTS | BLOBS | SHAPES | {"JSON"}
"""The types that NDB keeps in a table of their own, but for the first bytes."""
STRINGS = frozenset({"CHAR", "VARCHAR", "ENUM", "SET"}) | TEXTS
SIZED = frozenset({"CHAR", "VARCHAR", "BINARY", "VARBINARY"})
"""The types with a length of their own."""
VARIABLE = OUTSIDE | {"VARCHAR", "VARBINARY", "BIT"}

_INLINE = 264
_JSON = 4008
_BYTES = {
    **dict.fromkeys(("BOOLEAN", "TINYINT", "YEAR"), 1),
    "SMALLINT": 2,
    "MEDIUMINT": 3,
    **dict.fromkeys(("INT", "FLOAT"), 4),
    **dict.fromkeys(("BIGINT", "DOUBLE"), 8),
    "DATE": 3,
}
_TIMES = {"TIME": 3, "TIMESTAMP": 4, "DATETIME": 5}
_DIGITS = (0, 1, 1, 2, 2, 3, 3, 4, 4, 4)
KINDS = frozenset(_BYTES) | frozenset(_TIMES) | STRINGS | OUTSIDE | {"DECIMAL", "BIT", "BINARY", "VARBINARY"}
"""Every type whose size is known here."""


def characters(column: Column) -> int:
    """The length of a CHAR, VARCHAR, BINARY or VARBINARY, in characters or bytes."""
    return column.arguments[0] if column.arguments else 1


def width(column: Column) -> int:
    """Bytes that a value takes at most, without bytes of length: what a key counts."""
    kind = column.kind
    if kind in ("CHAR", "VARCHAR"):
        return characters(column) * CHARACTER[column.charset]
    if kind in ("BINARY", "VARBINARY"):
        return characters(column)
    if kind == "DECIMAL":
        digits, scale = (*column.arguments, 0, 0)[:2] if column.arguments else (10, 0)
        whole = digits - scale
        return whole // 9 * 4 + _DIGITS[whole % 9] + scale // 9 * 4 + _DIGITS[scale % 9]
    if kind in _TIMES:
        return _TIMES[kind] + ((column.arguments[0] if column.arguments else 0) + 1) // 2
    if kind == "ENUM":
        return 1 if column.members < 256 else 2
    if kind == "SET":
        needed = (column.members + 7) // 8
        return needed if needed <= 4 else 8
    if kind == "BIT":
        return (characters(column) + 7) // 8
    if kind == "JSON":
        return _JSON
    return _INLINE if kind in OUTSIDE else _BYTES[kind]


def variable_size(content: int) -> int:
    """Bytes in the row of a VARCHAR or VARBINARY of at most *content* bytes."""
    return _words(content + (1 if content <= 255 else 2))


def column_size(column: Column) -> int:
    """Bytes that the column takes of the row, a multiple of 4. The bits of a BIT column are the row's: 0."""
    if column.generated is Generated.VIRTUAL or column.kind == "BIT":
        return 0
    content = width(column)
    return variable_size(content) if column.kind in ("VARCHAR", "VARBINARY") else _words(content)


def row_size(table: Table) -> int:
    """Bytes that NDB counts for a row of *table*."""
    stored = [column for column in table.columns if column.generated is not Generated.VIRTUAL]
    primary = {part.column.lower() for part in table.primary.parts} if table.primary else set()
    bits = sum(column.nullable and column.name.lower() not in primary for column in stored)
    bits += sum(characters(column) for column in stored if column.kind == "BIT")
    hidden = 0 if table.primary else 8
    return sum(map(column_size, stored)) + _words((bits + 7) // 8) + hidden


def fixed_offset(columns: Iterable[Column]) -> int:
    """Bytes of fixed width before the last column of fixed width."""
    sizes = [column_size(column) for column in columns if column.kind not in VARIABLE]
    return sum(sizes[:-1])


def key_size(table: Table, key: Key) -> int:
    """Bytes that NDB counts for a key: whole columns. What has no width there (an expression, a TEXT) counts 0."""
    columns = (table.column(part.column) for part in key.parts)
    return sum(width(column) for column in columns if column is not None and column.kind not in OUTSIDE)


def _words(octets: int) -> int:
    return (octets + 3) // 4 * 4
