"""Build the schema model by applying the statements of an SQL file in order.

Each statement is applied, is known not to affect table definitions, or is reported under the rule ``not-checked``.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from itertools import islice

from quorate.admin.workstation.ndb_schema import rules
from quorate.admin.workstation.ndb_schema.altering import alter_table, rename_table
from quorate.admin.workstation.ndb_schema.cursor import Cursor, Unreadable
from quorate.admin.workstation.ndb_schema.edits import Edit
from quorate.admin.workstation.ndb_schema.elements import KEY_KINDS, add_element, add_key, validate_keys
from quorate.admin.workstation.ndb_schema.options import CHARSET_OPTIONS, known_charset, read_options
from quorate.admin.workstation.ndb_schema.rules import Finding
from quorate.admin.workstation.ndb_schema.schema import Key, Schema, Table, Write
from quorate.admin.workstation.ndb_schema.source import Source, Span, Statement
from quorate.admin.workstation.ndb_schema.state import State

_WRITES = ("INSERT", "REPLACE", "LOAD")
_WRITE_MODIFIERS = ("LOW_PRIORITY", "HIGH_PRIORITY", "DELAYED", "IGNORE", "INTO")
_WRITE_HEADER_TOKENS = 12
"""Enough to reach the table's name in the longest form of LOAD DATA."""
_HARMLESS = (
    *("ANALYZE", "BEGIN", "CHANGE MASTER", "CHANGE REPLICATION", "CHECK", "CHECKSUM", "COMMIT", "DEALLOCATE", "DELETE"),
    *("DESC", "DESCRIBE", "DO", "EXPLAIN", "FLUSH", "GRANT", "LOCK", "OPTIMIZE", "PREPARE", "REPAIR", "RESET"),
    *("REVOKE", "ROLLBACK", "SELECT", "SHOW", "START", "STOP", "TRUNCATE", "UNLOCK", "RENAME USER"),
    *(f"{verb} {kind}" for verb in ("CREATE", "CREATE OR REPLACE", "ALTER", "DROP") for kind in ("USER", "ROLE")),
    *(f"{verb} {kind}" for verb in ("CREATE", "ALTER", "DROP") for kind in ("LOGFILE GROUP", "TABLESPACE", "SERVER")),
    *(f"DROP {kind}" for kind in ("EVENT", "FUNCTION", "PREPARE", "PROCEDURE", "TRIGGER", "VIEW")),
)
"""How the statements start that do not affect table definitions."""
_STORED_OBJECTS = ("EVENT", "FUNCTION", "PROCEDURE", "TRIGGER", "VIEW")
_DEFINITION_HINT = re.compile(r"(?:CREATE|ALTER|DROP|RENAME|EXECUTE)\b", re.IGNORECASE)
_DEFINITION = re.compile(
    r"(?<!SHOW )\b(?:(?:CREATE|ALTER|DROP|RENAME)(?: OR REPLACE| UNIQUE| FULLTEXT| SPATIAL)? (?:TABLE|INDEX)"
    r"|EXECUTE IMMEDIATE|; EXECUTE)\b"
)
_REMOVED_MODE = re.compile(r",NO_AUTO_CREATE_USER\b|\bNO_AUTO_CREATE_USER\b,?", re.IGNORECASE)
"""MariaDB's default sql_mode has it, so dumps set it for every trigger and routine. MySQL 8.0 removed it."""


def read_schema(source: Source, charset: str = "utf8mb4") -> Schema:
    """Return the schema that *source* defines. *charset* is the default for databases that it does not create."""
    state = State(charset)
    for statement in source.statements:
        try:
            _apply(state, statement)
        except Unreadable as error:
            excerpt = " ".join(word for word in statement.keywords(2) if word.isascii() and word.isidentifier())
            reason = f"the statement `{excerpt[:40]} …` was not checked: {error}"
            state.findings.append(Finding(rules.NOT_CHECKED, "", "", error.line, reason))
    for offset in source.mariadb_comments:
        reason = "MariaDB executes this comment, but MySQL ignores it"
        state.findings.append(Finding(rules.MARIADB_COMMENT, "", "", source.line(offset), reason))
    return Schema(
        source, tuple(state.tables.values()), tuple(state.findings), tuple(state.earlier), tuple(state.writes)
    )


def _apply(state: State, statement: Statement) -> None:
    verb = statement.keywords(1)[0]
    if verb in ("UPDATE", "WITH"):
        _record_update(state, statement)
        return
    if verb in _WRITES:
        _record_write(state, statement)
        return
    cursor = Cursor(statement)
    if phrase := cursor.accept(*_HANDLERS):
        before = dict(state.tables)
        try:
            _HANDLERS[phrase](state, cursor)
        except Unreadable:
            state.tables = before
            raise
    elif cursor.accept(*_HARMLESS):
        _reject_embedded_definitions(statement)
    elif cursor.accept("CREATE OR REPLACE", "CREATE", "ALTER"):
        _stored_object(state, cursor)
    elif cursor.accept("SOURCE", "\\ ."):
        cursor.fail("included files are not read; concatenate them")
    elif cursor.accept("EXECUTE"):
        cursor.fail("a prepared statement may change tables")
    else:
        cursor.fail("unsupported statement type")


def _reject_embedded_definitions(statement: Statement) -> None:
    """Raise Unreadable for DDL inside another statement, such as in a routine or after a missing delimiter."""
    if _DEFINITION_HINT.search(statement.source.text, statement.span.start, statement.span.end) and (
        match := _DEFINITION.search(" ".join(token.keyword or "?" for token in statement.scan()))
    ):
        raise Unreadable(statement.line, f"it contains {match[0].lstrip('; ')}, which may change tables")


def _record_write(state: State, statement: Statement) -> None:
    _reject_embedded_definitions(statement)
    cursor = Cursor(statement, tuple(islice(statement.scan(), _WRITE_HEADER_TOKENS)))
    if cursor.expect(*_WRITES) == "LOAD":
        while not cursor.accept("INTO TABLE"):
            cursor.value()
    while cursor.accept(*_WRITE_MODIFIERS):
        pass
    for table in _possible_tables(state, cursor.qualified_name(state.database)):
        state.writes.append(Write(statement, table, cursor.position))


def _record_update(state: State, statement: Statement) -> None:
    """Record an UPDATE as a write to each table that it names before SET. Aliases are not resolved."""
    _reject_embedded_definitions(statement)
    cursor, names = Cursor(statement), []
    while not cursor.done and cursor.peek() != "SET":
        if cursor.peek() == "(" and cursor.peek(1) in ("SELECT", "WITH"):
            cursor.group()
        elif cursor.tokens[cursor.position].kind == "symbol":
            cursor.position += 1
        else:
            with suppress(Unreadable):  # Such as `t.*`.
                names.append(cursor.qualified_name(state.database))
    for name in () if cursor.done else dict.fromkeys(names):
        state.writes += [Write(statement, table, cursor.position) for table in _possible_tables(state, name)]


def _possible_tables(state: State, name: tuple[str, str]) -> list[Table]:
    """Return the tables that *name* may refer to. The client's default database and case folding are unknown."""
    if name in state.tables:
        return [state.tables[name]]
    database, wanted = (part.lower() for part in name)
    return [
        table
        for table in state.tables.values()
        if table.name.lower() == wanted and (not database or table.database.lower() in ("", database))
    ]


def _stored_object(state: State, cursor: Cursor) -> None:
    """Read a view or stored program, after CREATE or ALTER."""
    if cursor.accept("ALGORITHM ="):
        cursor.value()
    if cursor.accept("DEFINER ="):
        cursor.value()
        while cursor.accept("@", ".", "-"):
            cursor.value()
        cursor.accept("( )")
    cursor.accept("SQL SECURITY DEFINER", "SQL SECURITY INVOKER", "AGGREGATE")
    kind = cursor.accept(*_STORED_OBJECTS) or cursor.fail("unsupported statement type")
    if kind != "VIEW" and cursor.tokens[1].keyword == "OR":
        state.mariadb_only(cursor, 0, f"CREATE OR REPLACE {kind}")
    cursor.accept("IF NOT EXISTS")
    database, name = cursor.qualified_name(state.database)
    if (kind, database, name.lower()) not in state.stored_objects:
        state.stored_objects.add((kind, database, name.lower()))
        reason = f"NDB does not distribute {kind.lower()} {name!r}, and its body is not checked"
        reason += "" if kind == "EVENT" else "; create it on every SQL node"
        state.findings.append(Finding(rules.STORED_OBJECT, "", "", cursor.statement.line, reason))
    _reject_embedded_definitions(cursor.statement)


def _call(state: State, cursor: Cursor) -> None:
    database, name = cursor.qualified_name(state.database)
    if ("PROCEDURE", database, name.lower()) not in state.stored_objects:
        cursor.fail(f"procedure {name!r} is not defined in this file, and may change tables")


def _set(state: State, cursor: Cursor) -> None:
    statement = cursor.statement
    _reject_embedded_definitions(statement)
    if not any(token.keyword == "SQL_MODE" for token in cursor.tokens):
        return
    if any("NO_BACKSLASH_ESCAPES" in token.text.upper() for token in cursor.tokens):
        cursor.fail("with NO_BACKSLASH_ESCAPES, the strings that follow may be misread")
    for match in _REMOVED_MODE.finditer(statement.source.text, statement.span.start, statement.span.end):
        reason, edit = "MySQL does not support the SQL mode NO_AUTO_CREATE_USER", Edit(Span(*match.span()), "")
        state.findings.append(Finding(rules.MARIADB_SYNTAX, "", "", statement.line, reason, edit))


def _savepoint(state: State, cursor: Cursor) -> None:
    reason = f"`{' '.join(token.text for token in cursor.tokens)}`: NDB does not support savepoints"
    state.findings.append(Finding(rules.SAVEPOINT, "", "", cursor.statement.line, reason))


def _sequence(state: State, cursor: Cursor) -> None:
    state.mariadb_only(cursor, 0, "sequences")


def _use(state: State, cursor: Cursor) -> None:
    state.database = cursor.name()
    cursor.finish()


def _define_database(state: State, cursor: Cursor) -> None:
    cursor.accept("IF NOT EXISTS")
    unnamed = cursor.tokens[0].keyword == "ALTER" and cursor.peek() in ("DEFAULT", "CHARACTER", "CHARSET", "COLLATE")
    name = state.database if unnamed else cursor.name()
    while not cursor.done:
        cursor.accept("DEFAULT")
        option = cursor.expect(*CHARSET_OPTIONS, "ENCRYPTION", "COMMENT", "READ ONLY")
        cursor.accept("=")
        value = cursor.name()
        if option in CHARSET_OPTIONS:
            state.charsets[name] = known_charset(cursor, value, state.charsets.get(name, state.charset))


def _drop_database(state: State, cursor: Cursor) -> None:
    cursor.accept("IF EXISTS")
    database = cursor.name()
    cursor.finish()
    state.charsets.pop(database, None)
    state.tables = {name: table for name, table in state.tables.items() if name[0] != database}


def _create_table(state: State, cursor: Cursor) -> None:
    header = [token.keyword for token in cursor.tokens[: cursor.position]]
    if "REPLACE" in header:
        state.mariadb_only(cursor, 0, "CREATE OR REPLACE TABLE")
    optional = cursor.accept("IF NOT EXISTS")
    database, name = cursor.qualified_name(state.database)
    if (database, name) in state.tables and "REPLACE" not in header:
        if optional:
            return
        cursor.fail(f"table {name!r} is already defined")
    statement, temporary = cursor.statement, "TEMPORARY" in header
    body = cursor.group() if cursor.peek() == "(" else cursor
    if body.accept("LIKE"):
        # The copy keeps the source positions of the original, because it inherits any edit made there.
        original = state.require_table(body)
        body.finish()
        cursor.finish()
        if temporary or original.temporary:
            cursor.fail("CREATE TABLE ... LIKE is not supported for temporary tables")
        state.put(replace(original, database=database, name=name, line=statement.line, foreign_keys=(), checks=()))
        return
    if body is cursor or body.peek() in ("SELECT", "WITH"):
        cursor.fail("CREATE TABLE must have an explicit column list")
    table = Table(database, name, statement.line, statement, cursor.span().end, temporary=temporary)
    table = read_options(state, cursor, replace(table, charset=state.charsets.get(database, state.charset)))
    table = replace(table, engine_span=next(reversed(table.engine_spans), None))
    items = body.items()
    for index, item in enumerate(items):
        table = add_element(state, item, table, index)
    validate_keys(cursor, table)
    state.put(replace(table, elements=tuple(item.span() for item in items)))


def _create_index(state: State, cursor: Cursor) -> None:
    statement, kind = cursor.statement, KEY_KINDS[cursor.tokens[1].keyword]
    optional = state.conditional(cursor, "IF NOT EXISTS")
    name = cursor.name()
    if cursor.accept("USING"):
        cursor.value()
    cursor.expect("ON")
    table = state.require_table(cursor)
    if not (optional and table.key(name)):
        whole = Span(statement.span.start, statement.end)
        table = add_key(state, cursor, table, Key(kind, name, (), statement.line, None, statement=whole))
        validate_keys(cursor, table)
        state.put(table)


def _drop_index(state: State, cursor: Cursor) -> None:
    optional = state.conditional(cursor, "IF EXISTS")
    name = cursor.name()
    cursor.expect("ON")
    table = state.require_table(cursor)
    read_options(state, cursor, table)
    if table.key(name) or not optional:
        state.supersede(table, cursor.statement.line)
        state.put(state.drop_index(cursor, table, name))


def _drop_tables(state: State, cursor: Cursor) -> None:
    only_temporary = cursor.tokens[1].keyword == "TEMPORARY"
    cursor.accept("IF EXISTS")
    for item in cursor.items():
        name = item.qualified_name(state.database)
        item.accept("RESTRICT", "CASCADE")
        item.finish()
        if name in state.tables and (state.tables[name].temporary or not only_temporary):
            del state.tables[name]


def _rename_tables(state: State, cursor: Cursor) -> None:
    for item in cursor.items():
        table = state.require_table(item)
        item.expect("TO")
        rename_table(state, item, table)
        item.finish()


_HANDLERS: dict[str, Callable[[State, Cursor], None]] = {
    phrase: handler
    for handler, phrases in (
        (_create_table, ("CREATE TABLE", "CREATE TEMPORARY TABLE", "CREATE OR REPLACE TABLE")),
        (_create_index, ("CREATE INDEX", "CREATE UNIQUE INDEX", "CREATE FULLTEXT INDEX", "CREATE SPATIAL INDEX")),
        (alter_table, ("ALTER TABLE",)),
        (_rename_tables, ("RENAME TABLE", "RENAME TABLES")),
        (_drop_tables, ("DROP TABLE", "DROP TABLES", "DROP TEMPORARY TABLE")),
        (_drop_index, ("DROP INDEX",)),
        (_define_database, ("CREATE DATABASE", "CREATE SCHEMA", "ALTER DATABASE", "ALTER SCHEMA")),
        (_drop_database, ("DROP DATABASE", "DROP SCHEMA")),
        (_use, ("USE", "\\ U")),
        (_savepoint, ("SAVEPOINT", "RELEASE SAVEPOINT", "ROLLBACK TO", "ROLLBACK WORK TO")),
        (_sequence, ("CREATE SEQUENCE", "CREATE OR REPLACE SEQUENCE", "ALTER SEQUENCE", "DROP SEQUENCE")),
        (_call, ("CALL",)),
        (_set, ("SET",)),
    )
    for phrase in phrases
}
"""The function that reads the rest of a statement, by its first keywords."""
