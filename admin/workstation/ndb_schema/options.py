"""Read the options of tables and databases."""

from __future__ import annotations

from dataclasses import replace

from quorate.admin.workstation.ndb_schema.cursor import Cursor
from quorate.admin.workstation.ndb_schema.schema import Table
from quorate.admin.workstation.ndb_schema.sizes import BYTES_PER_CHARACTER
from quorate.admin.workstation.ndb_schema.source import span
from quorate.admin.workstation.ndb_schema.state import State

CHARSET_OPTIONS = ("CHARACTER SET", "CHAR SET", "CHARSET", "COLLATE")
_OTHER_OPTIONS = (
    *("AUTOEXTEND_SIZE", "AUTO_INCREMENT", "AVG_ROW_LENGTH", "CHECKSUM", "COMPRESSION", "CONNECTION", "DATA DIRECTORY"),
    *("DELAY_KEY_WRITE", "ENCRYPTION", "ENGINE_ATTRIBUTE", "INDEX DIRECTORY", "INSERT_METHOD", "KEY_BLOCK_SIZE"),
    *("MAX_ROWS", "MIN_ROWS", "PACK_KEYS", "PASSWORD", "ROW_FORMAT", "SECONDARY_ENGINE", "STATS_AUTO_RECALC"),
    *("STATS_PERSISTENT", "STATS_SAMPLE_PAGES", "STORAGE", "TABLESPACE", "UNION", "ALGORITHM", "LOCK"),
)
_MARIADB_TUNING = ("PAGE_CHECKSUM", "TRANSACTIONAL", "PAGE_COMPRESSED", "PAGE_COMPRESSION_LEVEL")
"""MariaDB's options that applications cannot observe, so they can be removed."""
_MARIADB_OPTIONS = (*_MARIADB_TUNING, "ENCRYPTED", "ENCRYPTION_KEY_ID", "SEQUENCE")
_PARTITIONING = ("LINEAR KEY", "LINEAR HASH", "KEY", "HASH", "RANGE COLUMNS", "RANGE", "LIST COLUMNS", "LIST")


def read_options(state: State, cursor: Cursor, table: Table) -> Table:
    """Consume the remaining tokens as table options, and return *table* with them. Raises Unreadable."""
    while not cursor.done:
        since = cursor.position
        if cursor.peek() in ("AS", "SELECT", "IGNORE", "REPLACE", "("):
            cursor.fail("the columns of CREATE TABLE ... SELECT depend on the query")
        if cursor.accept("PARTITION BY"):
            table = replace(table, partitions=cursor.expect(*_PARTITIONING, "SYSTEM_TIME"))
            while not cursor.done and cursor.peek() != "SELECT":
                cursor.group() if cursor.peek() == "(" else cursor.accept("=") or cursor.value()
        elif cursor.accept("REMOVE PARTITIONING"):
            table = replace(table, partitions="")
        elif cursor.accept("WITH SYSTEM VERSIONING"):
            state.mariadb_only(cursor, since, "system-versioned tables")
        elif not cursor.accept(",", "DEFAULT"):
            table = _read_option(state, cursor, table)
    return table


def _read_option(state: State, cursor: Cursor, table: Table) -> Table:
    since = cursor.position
    # MariaDB prints the options that an engine defines in backquotes.
    quoted = cursor.tokens[since].text.upper()
    if quoted in _MARIADB_OPTIONS:
        name = cursor.name().upper()
    else:
        name = cursor.expect("ENGINE", "COMMENT", *CHARSET_OPTIONS, *_OTHER_OPTIONS)
    cursor.accept("=")
    if name == "UNION":
        cursor.group()
        return table
    value = cursor.value()
    if name == "ENGINE":
        return replace(table, engine=value.text, engine_spans=(*table.engine_spans, span([value])))
    if name == "COMMENT":
        return replace(table, comment_span=span([value]))
    if name in CHARSET_OPTIONS:
        return replace(table, charset=known_charset(cursor, value.text, table.charset))
    if name in _MARIADB_OPTIONS:
        state.mariadb_only(cursor, since, f"the table option {name}", "" if name in _MARIADB_TUNING else None)
    elif (name, value.keyword) == ("ROW_FORMAT", "PAGE"):
        state.mariadb_only(cursor, since, "ROW_FORMAT=PAGE", "")
    return table


def known_charset(cursor: Cursor, name: str, default: str) -> str:
    """Return the character set that *name*, a character set or collation, selects. Raises Unreadable if it is unknown.

    ``DEFAULT`` and MariaDB's collations without a character set, such as ``uca1400_ai_ci``, select *default*.
    """
    charset = name.lower().partition("_")[0]
    if charset in ("default", "uca1400"):
        return default
    if charset == "utf8":
        return "utf8mb3"
    return charset if charset in BYTES_PER_CHARACTER else cursor.fail(f"unknown character set {charset!r}")
