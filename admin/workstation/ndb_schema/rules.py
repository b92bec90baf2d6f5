"""NDB's schema restrictions, each with its rule ID, error code and evidence."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class Severity(StrEnum):
    """The severity of a finding. ERROR: NDB rejects the statement. WARNING: NDB behaves differently from InnoDB."""

    ERROR = "error"
    WARNING = "warning"
    UNKNOWN = "unknown"
    """The statement may affect tables, but was not checked."""


class Evidence(StrEnum):
    """The source of a rule."""

    MEASURED = "measured"
    """Reproduced on MySQL Cluster 9.7."""
    MANUAL = "manual"
    """Documented in the MySQL 9.7 reference manual."""


@dataclass(frozen=True)
class Rule:
    """One restriction. *error* is ``MYSQL_CODE`` or ``MYSQL_CODE/NDB_CODE``, or empty if no code is known."""

    id: str
    severity: Severity
    error: str
    evidence: Evidence
    summary: str


def _error(name: str, error: str, evidence: Evidence, summary: str) -> Rule:
    return Rule(id=name, severity=Severity.ERROR, error=error, evidence=evidence, summary=summary)


def _warning(name: str, error: str, evidence: Evidence, summary: str) -> Rule:
    return Rule(id=name, severity=Severity.WARNING, error=error, evidence=evidence, summary=summary)


ROW_SIZE = _error("row-size", "1005/738 or 1296/140", Evidence.MEASURED, "a row of more than 30,000 bytes")
COLUMNS = _error("columns", "1005/4318", Evidence.MEASURED, "more than 512 columns")
FIXED_WIDTH = _error("fixed-width", "1005/851", Evidence.MANUAL, "a fixed-width column at an offset above 8,188 bytes")
BIT_WIDTH = _error("bit-width", "", Evidence.MANUAL, "BIT columns totalling more than 4,096 bits")
JSON_COLUMNS = _error("json-columns", "", Evidence.MANUAL, "more than three JSON columns")
BLOB_DEFAULT = _error("blob-default", "1101", Evidence.MANUAL, "a default other than NULL for TEXT, BLOB or JSON")
NAME_LENGTH = _error("name-length", "1059", Evidence.MANUAL, "a name of more than 64 characters")
COLLATION = _error("collation", "1273", Evidence.MEASURED, "a MariaDB-only collation")
CHECK_NAME = _error("check-name", "3822", Evidence.MEASURED, "a CHECK constraint name that another table also uses")
KEY_SIZE = _error("key-size", "1071", Evidence.MEASURED, "a key of more than 3,072 bytes, ignoring prefix lengths")
KEY_PARTS = _error("key-parts", "1070", Evidence.MANUAL, "a key of more than 16 columns (NDB's own limit is 32)")
KEYS = _error("keys", "1069", Evidence.MANUAL, "more than 64 keys")
KEY_BLOB = _error("key-blob", "1073", Evidence.MEASURED, "a key with a TEXT, BLOB or JSON column")
KEY_BIT = _error("key-bit", "", Evidence.MANUAL, "a key with a BIT column")
KEY_DESCENDING = _error("key-descending", "1178", Evidence.MEASURED, "a key with a column in descending order")
UNIQUE_PREFIX = _error("unique-prefix", "1089", Evidence.MEASURED, "a primary or unique key on a column prefix")
FULLTEXT = _error("fulltext", "1214", Evidence.MEASURED, "a FULLTEXT index")
SPATIAL = _error("spatial", "", Evidence.MANUAL, "a SPATIAL index")
VIRTUAL_KEY = _error("virtual-key", "1478", Evidence.MEASURED, "a key with a VIRTUAL column or an expression")
AUTO_INCREMENT_KEY = _error(
    "auto-increment-key", "1075", Evidence.MANUAL, "a second or unindexed AUTO_INCREMENT column"
)
AUTO_INCREMENT_PRIMARY = _error(
    "auto-increment-primary", "1296/4335", Evidence.MANUAL, "an AUTO_INCREMENT column in a table without a primary key"
)
FK_UPDATE_CASCADE = _error("fk-update-cascade", "21000", Evidence.MEASURED, "ON UPDATE CASCADE to a primary key")
FK_CASCADE_BLOB = _error(
    "fk-cascade-blob", "21034", Evidence.MEASURED, "ON DELETE CASCADE when the child has TEXT, BLOB or JSON"
)
FK_NOT_UNIQUE = _error(
    "fk-not-unique", "6125", Evidence.MEASURED, "a foreign key that references no primary or unique key"
)
FK_WIDTH = _error("fk-width", "3780", Evidence.MEASURED, "a foreign key between strings of different type or length")
FK_ENGINE = _error("fk-engine", "1824", Evidence.MEASURED, "a foreign key between NDB and another engine")
FK_SET_DEFAULT = _error("fk-set-default", "", Evidence.MANUAL, "ON DELETE or ON UPDATE SET DEFAULT")
FK_INDEX_DROPPED = _error("fk-index-dropped", "1553", Evidence.MEASURED, "dropping an index that a foreign key uses")
TEMPORARY = _error("temporary", "1478", Evidence.MANUAL, "a temporary table")
PARTITIONS = _error("partitions", "", Evidence.MANUAL, "partitioning other than by KEY")
SAVEPOINT = _error("savepoint", "1178", Evidence.MEASURED, "SAVEPOINT")
MARIADB_SYNTAX = _error("mariadb-syntax", "", Evidence.MEASURED, "a type, option or clause that MySQL does not have")
DATA_TOO_LONG = _error(
    "data-too-long", "1406", Evidence.MEASURED, "`convert` only: a row that does not fit a narrowed column"
)
NOT_CHECKED = Rule(
    id="not-checked",
    severity=Severity.UNKNOWN,
    error="",
    evidence=Evidence.MANUAL,
    summary="a statement that the temporary server rejects",
)
NARROWED = _warning("narrowed", "", Evidence.MEASURED, "`convert` only: a TEXT or BLOB column that now holds less")
STORED_OBJECT = _warning(
    "stored-object", "", Evidence.MANUAL, "a view, trigger, routine or event, which is not distributed"
)
INDEX_PREFIX = _warning("index-prefix", "", Evidence.MEASURED, "a prefix index, which NDB extends to the full column")
OTHER_ENGINE = _warning("other-engine", "", Evidence.MANUAL, "a table that keeps its engine and is not replicated")
FK_OUTSIDE = _warning("fk-outside", "", Evidence.MANUAL, "a foreign key to a table that is not defined in the file")
OMITTED_CLAUSE = _warning(
    "omitted-clause", "", Evidence.MANUAL, "a clause that `convert` leaves out, such as TABLESPACE"
)

RULES = (
    *(ROW_SIZE, COLUMNS, FIXED_WIDTH, BIT_WIDTH, JSON_COLUMNS, BLOB_DEFAULT, NAME_LENGTH),
    *(COLLATION, CHECK_NAME, KEY_SIZE, KEY_PARTS, KEYS),
    *(KEY_BLOB, KEY_BIT, KEY_DESCENDING, UNIQUE_PREFIX, FULLTEXT, SPATIAL, VIRTUAL_KEY),
    *(AUTO_INCREMENT_KEY, AUTO_INCREMENT_PRIMARY),
    *(FK_UPDATE_CASCADE, FK_CASCADE_BLOB, FK_NOT_UNIQUE, FK_WIDTH, FK_ENGINE, FK_SET_DEFAULT, FK_INDEX_DROPPED),
    *(TEMPORARY, PARTITIONS, SAVEPOINT, MARIADB_SYNTAX, DATA_TOO_LONG, NOT_CHECKED),
    *(INDEX_PREFIX, OTHER_ENGINE, FK_OUTSIDE, NARROWED, STORED_OBJECT, OMITTED_CLAUSE),
)


@dataclass(frozen=True)
class Finding:
    """One violation of a rule."""

    rule: Rule
    table: str
    column: str
    """The affected column, key or foreign key. Empty if the finding concerns the whole table."""
    reason: str
    line: int = 0
    """The line of a statement that the server rejected, or where an omitted clause first occurs. Otherwise 0."""
    fix: str = ""
    """What a conversion does about the violation, if that is a plain replacement that does not depend on the table."""
