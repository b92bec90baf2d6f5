"""Add the columns, keys and constraints of CREATE TABLE and ALTER TABLE to a table.

Every word that starts a key or constraint is reserved in MySQL and MariaDB, so any other word starts a column.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import chain, count

from quorate.admin.workstation.ndb_schema.columns import read_attribute, read_type, resolve_length
from quorate.admin.workstation.ndb_schema.cursor import Cursor
from quorate.admin.workstation.ndb_schema.schema import Check, Column, Element, ForeignKey, Key, KeyKind, KeyPart, Table
from quorate.admin.workstation.ndb_schema.source import Span, span
from quorate.admin.workstation.ndb_schema.state import State

KEY_KINDS = {
    "PRIMARY": KeyKind.PRIMARY,
    "UNIQUE": KeyKind.UNIQUE,
    "FULLTEXT": KeyKind.FULLTEXT,
    "SPATIAL": KeyKind.SPATIAL,
    "KEY": KeyKind.INDEX,
    "INDEX": KeyKind.INDEX,
}
_CONSTRAINTS = ("PRIMARY", "UNIQUE", "FOREIGN", "CHECK")
_KEY_SETTINGS = ("USING", "COMMENT", "KEY_BLOCK_SIZE", "WITH PARSER", "ENGINE_ATTRIBUTE", "ALGORITHM", "LOCK")
_ACTIONS = ("CASCADE", "RESTRICT", "SET NULL", "SET DEFAULT", "NO ACTION")


def add_element(state: State, cursor: Cursor, table: Table, index: int | None = None) -> Table:
    """Consume one definition and return *table* with it. *index* is its position in CREATE TABLE, if it is there.

    Raises Unreadable for unsupported syntax, types and character sets.
    """
    if cursor.done:
        cursor.fail()
    element = None
    if index is not None:
        whole = Cursor(cursor.statement, cursor.tokens)
        whole.position = len(whole.tokens)
        element = Element(index, whole.span())
    since, line = cursor.position, cursor.line
    name = _constraint_name(cursor)
    if cursor.peek() == "CHECK":
        table = _add_check(cursor, table, name, since)
    elif cursor.accept("FOREIGN KEY"):
        state.conditional(cursor, "IF NOT EXISTS")
        index_name = "" if cursor.peek() == "(" else cursor.name()
        key = ForeignKey(name or index_name, _names(cursor), "", "", (), "", "", line, element)
        table = _add_reference(cursor, table, key)
    elif word := cursor.accept(*KEY_KINDS):
        cursor.accept("KEY", "INDEX")
        optional = state.conditional(cursor, "IF NOT EXISTS")
        name = name if cursor.peek() in ("(", "USING") else cursor.name()
        added = add_key(state, cursor, table, Key(KEY_KINDS[word], name, (), line, element))
        table = table if optional and table.key(name) else added
    elif cursor.accept("PERIOD FOR"):
        cursor.position = len(cursor.tokens)
        state.mariadb_only(cursor, since, "PERIOD FOR")
    else:
        cursor.accept("COLUMN")
        optional = state.conditional(cursor, "IF NOT EXISTS")
        added, column = read_column(state, cursor, table, element)
        if not table.column(column.name):
            table = place_column(cursor, added, column, len(table.columns))
        elif optional:
            cursor.position = len(cursor.tokens)
        else:
            cursor.fail(f"table {table.name!r} already has a column {column.name!r}")
    cursor.finish()
    return table


def read_column(state: State, cursor: Cursor, table: Table, element: Element | None) -> tuple[Table, Column]:
    """Consume a column definition. Return *table* with the column's inline keys and constraints, and the column."""
    column = read_type(state, cursor, table.charset)
    parts = (KeyPart(column.name),)
    kinds = [KeyKind.UNIQUE] if column.auto_increment else []  # SERIAL
    while not cursor.done and cursor.peek() not in ("FIRST", "AFTER"):
        since = cursor.position
        name = _constraint_name(cursor)
        if cursor.peek() == "CHECK":
            table = _add_check(cursor, table, name, since)
        elif cursor.peek() == "REFERENCES":
            key = ForeignKey(name, (column.name,), "", "", (), "", "", column.line, element, inline=True)
            table = _add_reference(cursor, table, key)
        elif cursor.accept("PRIMARY KEY", "KEY"):
            kinds.insert(0, KeyKind.PRIMARY)
        elif phrase := cursor.accept("UNIQUE KEY", "UNIQUE", "SERIAL DEFAULT VALUE"):
            kinds.append(KeyKind.UNIQUE)
            if phrase.startswith("SERIAL"):
                column = replace(column, auto_increment=True, nullable=False)
        else:
            column = read_attribute(state, cursor, column)
    for kind in dict.fromkeys(kinds):
        table = _with_key(table, Key(kind, "", parts, column.line, element, inline=True))
    nullable = column.nullable and KeyKind.PRIMARY not in kinds
    return table, resolve_length(replace(column, element=element, nullable=nullable))


def place_column(cursor: Cursor, table: Table, column: Column, position: int) -> Table:
    """Insert *column* at *position*, unless FIRST or AFTER follows."""
    if cursor.accept("FIRST"):
        position = 0
    elif cursor.accept("AFTER"):
        position = table.columns.index(require_column(cursor, table)) + 1
    return replace(table, columns=(*table.columns[:position], column, *table.columns[position:]))


def require_column(cursor: Cursor, table: Table) -> Column:
    """Consume the name of a column of *table*, and return that column."""
    name = cursor.name()
    return table.column(name) or cursor.fail(f"table {table.name!r} has no column {name!r}")


def add_key(state: State, cursor: Cursor, table: Table, key: Key) -> Table:
    """Consume the column list and options of *key*, and return *table* with it."""
    if cursor.accept("USING"):
        cursor.value()
    parts = tuple(_key_part(item) for item in cursor.group().items())
    while not cursor.done:
        since = cursor.position
        if cursor.accept("IGNORED"):
            state.mariadb_only(cursor, since, "IGNORED", "INVISIBLE")
        elif not cursor.accept("VISIBLE", "INVISIBLE"):
            cursor.expect(*_KEY_SETTINGS)
            cursor.accept("=")
            cursor.value()
    return _with_key(table, replace(key, parts=parts))


def validate_keys(cursor: Cursor, table: Table) -> None:
    """Raise Unreadable if a key has an unknown column, which the checks would mistake for an expression."""
    used = [(f"{key.kind} {key.name!r}", part.column) for key in table.keys for part in key.parts if part.column]
    used += [(f"foreign key {key.label!r}", name) for key in table.foreign_keys for name in key.columns]
    for label, name in used:
        if table.column(name) is None:
            cursor.fail(f"{label} of table {table.name!r} uses the unknown column {name!r}")


def _with_key(table: Table, key: Key) -> Table:
    """Add *key*. Like the server, name an unnamed key after its first column, with _2, _3 and so on if necessary."""
    base = "PRIMARY" if key.kind is KeyKind.PRIMARY else key.name or key.parts[0].column or "functional_index"
    name = next(name for name in chain((base,), (f"{base}_{number}" for number in count(2))) if not table.key(name))
    return replace(table, keys=(*table.keys, replace(key, name=name)))


def _key_part(cursor: Cursor) -> KeyPart:
    column, prefix = "", None
    if cursor.peek() == "(":
        cursor.group()
    else:
        column = cursor.name()
        prefix = cursor.group().number() if cursor.peek() == "(" else None
    end = cursor.span().end
    descending = Span(end, cursor.span().end) if cursor.accept("ASC", "DESC") == "DESC" else None
    cursor.finish()
    return KeyPart(column, prefix, span(cursor.tokens), descending)


def _constraint_name(cursor: Cursor) -> str:
    return cursor.name() if cursor.accept("CONSTRAINT") and cursor.peek() not in _CONSTRAINTS else ""


def _add_check(cursor: Cursor, table: Table, name: str, since: int) -> Table:
    name_span = Span(cursor.tokens[since].start, cursor.value().start)
    cursor.group()
    cursor.accept("ENFORCED", "NOT ENFORCED")
    check = Check(name, cursor.statement.source.line(name_span.start), name_span)
    return replace(table, checks=(*table.checks, check)) if name else table


def _add_reference(cursor: Cursor, table: Table, key: ForeignKey) -> Table:
    cursor.expect("REFERENCES")
    database, parent = cursor.qualified_name(table.database)
    columns = _names(cursor) if cursor.peek() == "(" else ()
    key = replace(key, parent_database=database, parent=parent, parent_columns=columns)
    cursor.accept("MATCH FULL", "MATCH PARTIAL", "MATCH SIMPLE")
    while event := cursor.accept("ON DELETE", "ON UPDATE"):
        action = cursor.expect(*_ACTIONS)
        key = replace(key, on_delete=action) if event == "ON DELETE" else replace(key, on_update=action)
    return replace(table, foreign_keys=(*table.foreign_keys, key))


def _names(cursor: Cursor) -> tuple[str, ...]:
    return tuple(item.name() for item in cursor.group().items())
