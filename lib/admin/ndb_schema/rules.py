"""The rules of NDB, each with its id, its error number and where it is known from. One explicit list."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class Severity(StrEnum):
    """Whether NDB refuses it, or takes it and behaves differently."""

    REFUSES = "refuses"
    DIFFERS = "differs"


class Known(StrEnum):
    """Where a rule is known from."""

    MEASURED = "measured"
    """Seen on MySQL Cluster 9.7."""
    MANUAL = "manual"
    """The reference manual of MySQL 9.7 says so."""


@dataclass(frozen=True)
class Rule:
    """One rule. *error*: MySQL's number, with NDB's own after a slash; empty if there is none or it is unknown."""

    id: str
    severity: Severity
    error: str
    known: Known
    summary: str


def _refuses(name: str, error: str, known: Known, summary: str) -> Rule:
    return Rule(name, Severity.REFUSES, error, known, summary)


def _differs(name: str, error: str, known: Known, summary: str) -> Rule:
    return Rule(name, Severity.DIFFERS, error, known, summary)


_M, _D = Known.MEASURED, Known.MANUAL

ROW_SIZE = _refuses("row-size", "1005/738 or 1296/140", _M, "a row of more than 30,000 bytes")
COLUMNS = _refuses("columns", "1005/4318", _M, "more than 512 columns")
FIXED_WIDTH = _refuses("fixed-width", "1005/851", _D, "a column of fixed width behind more than 8,188 bytes of others")
BIT_WIDTH = _refuses("bit-width", "", _D, "BIT columns of more than 4,096 bits together")
JSON_COLUMNS = _refuses("json-columns", "", _D, "more than three JSON columns")
BLOB_DEFAULT = _refuses("blob-default", "1101", _D, "a default other than NULL for TEXT, BLOB or JSON")
NAME_LENGTH = _refuses("name-length", "1059", _D, "a name of more than 64 characters")
COLLATION = _refuses("collation", "1273", _M, "a collation that only MariaDB has")
CHECK_NAME = _refuses("check-name", "3822", _M, "a CHECK with the name of another table's")
KEY_SIZE = _refuses("key-size", "1071", _M, "a key of more than 3,072 bytes, prefixes not counted")
KEY_PARTS = _refuses("key-parts", "1070", _D, "a key of more than 16 columns (NDB's own limit is 32)")
KEYS = _refuses("keys", "1069", _D, "more than 64 keys")
KEY_BLOB = _refuses("key-blob", "1073", _M, "a key with a TEXT, BLOB or JSON column")
KEY_BIT = _refuses("key-bit", "", _D, "a key with a BIT column")
KEY_DESCENDING = _refuses("key-descending", "1178", _M, "a key with a column in descending order")
UNIQUE_PREFIX = _refuses("unique-prefix", "1089", _M, "a primary or unique key of the first characters of a column")
FULLTEXT = _refuses("fulltext", "1214", _M, "a FULLTEXT index")
SPATIAL = _refuses("spatial", "", _D, "a SPATIAL index")
VIRTUAL_KEY = _refuses("virtual-key", "1478", _M, "a key with a VIRTUAL column or an expression")
AUTO_INCREMENT_KEY = _refuses("auto-increment-key", "1075", _D, "two AUTO_INCREMENT columns, or one that is no key")
AUTO_INCREMENT_PRIMARY = _refuses(
    "auto-increment-primary", "1296/4335", _D, "an AUTO_INCREMENT column in a table without a primary key"
)
FK_UPDATE_CASCADE = _refuses("fk-update-cascade", "21000", _M, "ON UPDATE CASCADE to a primary key")
FK_CASCADE_BLOB = _refuses("fk-cascade-blob", "21034", _M, "ON DELETE CASCADE when the child has TEXT, BLOB or JSON")
FK_NOT_UNIQUE = _refuses("fk-not-unique", "6125", _M, "a foreign key to columns that are no primary or unique key")
FK_WIDTH = _refuses("fk-width", "3780", _M, "a foreign key between strings of different type or length")
FK_ENGINE = _refuses("fk-engine", "1824", _M, "a foreign key between NDB and another engine")
FK_SET_DEFAULT = _refuses("fk-set-default", "", _D, "ON DELETE or ON UPDATE SET DEFAULT")
FK_INDEX_DROPPED = _refuses("fk-index-dropped", "1553", _M, "dropping an index that a foreign key has")
TEMPORARY = _refuses("temporary", "1478", _D, "a temporary table")
PARTITIONS = _refuses("partitions", "", _D, "partitions other than by KEY")
SAVEPOINT = _refuses("savepoint", "1178", _M, "SAVEPOINT")
INDEX_PREFIX = _differs("index-prefix", "", _M, "an index of the first characters of a column holds the whole column")
OTHER_ENGINE = _differs("other-engine", "", _D, "a table of another engine stays outside NDB")
FK_OUTSIDE = _differs("fk-outside", "", _D, "a foreign key to a table that the file does not make")

RULES = (
    *(ROW_SIZE, COLUMNS, FIXED_WIDTH, BIT_WIDTH, JSON_COLUMNS, BLOB_DEFAULT, NAME_LENGTH),
    *(COLLATION, CHECK_NAME, KEY_SIZE, KEY_PARTS, KEYS),
    *(KEY_BLOB, KEY_BIT, KEY_DESCENDING, UNIQUE_PREFIX, FULLTEXT, SPATIAL, VIRTUAL_KEY),
    *(AUTO_INCREMENT_KEY, AUTO_INCREMENT_PRIMARY),
    *(FK_UPDATE_CASCADE, FK_CASCADE_BLOB, FK_NOT_UNIQUE, FK_WIDTH, FK_ENGINE, FK_SET_DEFAULT, FK_INDEX_DROPPED),
    *(TEMPORARY, PARTITIONS, SAVEPOINT, INDEX_PREFIX, OTHER_ENGINE, FK_OUTSIDE),
)


@dataclass(frozen=True)
class Finding:
    """One thing of a schema that NDB will not take, or will treat differently."""

    rule: Rule
    table: str
    column: str
    """The column, key or foreign key that it is about; empty for the whole table."""
    line: int
    reason: str
