"""Apply ALTER TABLE and RENAME TABLE statements to the schema model."""

from __future__ import annotations

from dataclasses import replace

from quorate.admin.workstation.ndb_schema.columns import read_default
from quorate.admin.workstation.ndb_schema.cursor import Cursor
from quorate.admin.workstation.ndb_schema.elements import (
    add_element,
    place_column,
    read_column,
    require_column,
    validate_keys,
)
from quorate.admin.workstation.ndb_schema.options import known_charset, read_options
from quorate.admin.workstation.ndb_schema.schema import Column, Table
from quorate.admin.workstation.ndb_schema.sizes import (
    BLOB_CAPACITY,
    BYTES_PER_CHARACTER,
    STRING_TYPES,
    TEXTS,
    smallest_blob,
)
from quorate.admin.workstation.ndb_schema.state import State

_NO_EFFECT = ("DISABLE KEYS", "ENABLE KEYS", "FORCE", "WITH VALIDATION", "WITHOUT VALIDATION")


def alter_table(state: State, cursor: Cursor) -> None:
    """Apply the rest of a statement that starts with ALTER TABLE. Raises Unreadable for an unsupported clause."""
    if [token.keyword for token in cursor.tokens[-2:]] in (["DISABLE", "KEYS"], ["ENABLE", "KEYS"]):
        return  # Also appears in dumps without table definitions.
    table = state.require_table(cursor)
    clauses = cursor.items()
    if any(clause.peek() != "ADD" for clause in clauses):
        state.supersede(table, cursor.statement.line)
    # The server drops before it adds, so a statement can reuse a name.
    for clause in sorted(clauses, key=lambda clause: clause.peek() != "DROP"):
        table = _apply_clause(state, clause, table)
        clause.finish()
        state.put(table)
    validate_keys(cursor, table)


def rename_table(state: State, cursor: Cursor, table: Table) -> Table:
    """Consume the new name of *table* and rename it, also in the foreign keys that reference it."""
    old, new = (table.database, table.name), cursor.qualified_name(state.database)
    if new in state.tables and new != old:
        cursor.fail(f"table {new[1]!r} is already defined")
    del state.tables[old]
    state.put(replace(table, database=new[0], name=new[1]))
    for child in list(state.tables.values()):
        keys = tuple(
            replace(key, parent_database=new[0], parent=new[1]) if (key.parent_database, key.parent) == old else key
            for key in child.foreign_keys
        )
        state.put(replace(child, foreign_keys=keys))
    return state.tables[new]


def _apply_clause(state: State, cursor: Cursor, table: Table) -> Table:
    if cursor.accept("ADD"):
        if cursor.peek() != "(" and (cursor.peek(), cursor.peek(1)) != ("COLUMN", "("):
            return add_element(state, cursor, table)
        cursor.accept("COLUMN")
        for item in cursor.group().items():
            table = add_element(state, item, table)
        return table
    if verb := cursor.accept("MODIFY", "CHANGE"):
        return _redefine_column(state, cursor, table, renames=verb == "CHANGE")
    if cursor.accept("DROP"):
        return _drop(state, cursor, table)
    if cursor.accept("RENAME"):
        return _rename(state, cursor, table)
    if cursor.accept("ALTER"):
        return _alter_element(state, cursor, table)
    if cursor.accept("CONVERT TO CHARACTER SET", "CONVERT TO CHARSET"):
        charset = known_charset(cursor, cursor.name(), state.charsets.get(table.database, state.charset))
        table = replace(table, charset=charset, columns=tuple(_recode(column, charset) for column in table.columns))
    cursor.accept(*_NO_EFFECT)
    # A comment that replaces the one of CREATE TABLE is not edited.
    return replace(read_options(state, cursor, table), comment_span=table.comment_span)


def _redefine_column(state: State, cursor: Cursor, table: Table, *, renames: bool) -> Table:
    cursor.accept("COLUMN")
    state.conditional(cursor, "IF EXISTS")
    old = require_column(cursor, table)
    if not renames:
        cursor.position -= 1
    table, new = read_column(state, cursor, table, None)
    position = table.columns.index(old)
    table = replace(table, columns=tuple(column for column in table.columns if column is not old))
    return _rename_references(state, place_column(cursor, table, new, position), old.name, new.name)


def _alter_element(state: State, cursor: Cursor, table: Table) -> Table:
    if cursor.accept("INDEX", "CHECK", "CONSTRAINT"):
        cursor.name()
        cursor.expect("VISIBLE", "INVISIBLE", "ENFORCED", "NOT ENFORCED")
        return table
    cursor.accept("COLUMN")
    column = require_column(cursor, table)
    action = cursor.expect("SET DEFAULT", "DROP DEFAULT", "SET VISIBLE", "SET INVISIBLE")
    if not action.endswith("DEFAULT"):
        return table
    default = action == "SET DEFAULT" and read_default(state, cursor)
    return _replace_column(table, column, replace(column, default=default, element=None))


def _rename(state: State, cursor: Cursor, table: Table) -> Table:
    if cursor.accept("COLUMN"):
        column = require_column(cursor, table)
        cursor.expect("TO")
        name = cursor.name()
        table = _replace_column(table, column, replace(column, name=name, element=None))
        return _rename_references(state, table, column.name, name)
    if cursor.accept("INDEX", "KEY"):
        name = cursor.name()
        old = table.key(name) or cursor.fail(f"table {table.name!r} has no index {name!r}")
        cursor.expect("TO")
        new = replace(old, name=cursor.name(), element=None, statement=None)
        return replace(table, keys=tuple(new if key is old else key for key in table.keys))
    cursor.accept("TO", "AS")
    return rename_table(state, cursor, table)


def _drop(state: State, cursor: Cursor, table: Table) -> Table:
    kind = cursor.accept("PRIMARY KEY", "FOREIGN KEY", "INDEX", "KEY", "CHECK", "CONSTRAINT", "COLUMN") or "COLUMN"
    optional = state.conditional(cursor, "IF EXISTS")
    name = "PRIMARY" if kind == "PRIMARY KEY" else cursor.name()
    if kind == "COLUMN" and (column := table.column(name)):
        cursor.accept("RESTRICT", "CASCADE")
        return _without_column(table, column)
    if kind in ("FOREIGN KEY", "CHECK", "CONSTRAINT"):
        foreign_keys = tuple(key for key in table.foreign_keys if key.name.lower() != name.lower())
        checks = tuple(check for check in table.checks if check.name.lower() != name.lower())
        if (foreign_keys, checks) != (table.foreign_keys, table.checks):
            return replace(table, foreign_keys=foreign_keys, checks=checks)
    if kind in ("PRIMARY KEY", "INDEX", "KEY", "CONSTRAINT") and table.key(name):
        return state.drop_index(cursor, table, name)
    return table if optional else cursor.fail(f"table {table.name!r} has no {kind.lower()} {name!r}")


def _without_column(table: Table, column: Column) -> Table:
    keys = []
    for key in table.keys:
        parts = tuple(part for part in key.parts if part.column.lower() != column.name.lower())
        if parts:
            keys.append(key if parts == key.parts else replace(key, parts=parts, element=None, statement=None))
    return replace(table, columns=tuple(other for other in table.columns if other is not column), keys=tuple(keys))


def _replace_column(table: Table, old: Column, new: Column) -> Table:
    return replace(table, columns=tuple(new if column is old else column for column in table.columns))


def _rename_references(state: State, table: Table, old: str, new: str) -> Table:
    """Rename a column of *table* in its keys, and in all foreign keys."""
    if old.lower() == new.lower():
        return table

    def renamed(name: str) -> str:
        return new if name.lower() == old.lower() else name

    keys = []
    for key in table.keys:
        parts = tuple(replace(part, column=renamed(part.column)) for part in key.parts)
        keys.append(key if parts == key.parts else replace(key, parts=parts, element=None, statement=None))
    own = tuple(replace(key, columns=tuple(map(renamed, key.columns))) for key in table.foreign_keys)
    state.put(replace(table, keys=tuple(keys), foreign_keys=own))
    name = (table.database, table.name)
    for child in list(state.tables.values()):
        foreign_keys = tuple(
            replace(key, parent_columns=tuple(map(renamed, key.parent_columns)))
            if (key.parent_database, key.parent) == name
            else key
            for key in child.foreign_keys
        )
        state.put(replace(child, foreign_keys=foreign_keys))
    return state.tables[name]


def _recode(column: Column, charset: str) -> Column:
    """Apply CONVERT TO CHARACTER SET, which enlarges a TEXT type so that it holds as many characters as before."""
    if column.kind not in STRING_TYPES or column.charset in ("binary", charset):
        return column
    kind = column.kind
    if kind in TEXTS and BYTES_PER_CHARACTER[charset] > BYTES_PER_CHARACTER[column.charset]:
        kind = smallest_blob("TEXT", BLOB_CAPACITY.get(kind.removesuffix("TEXT"), 2**32) + 1)
    return replace(column, kind=kind, charset=charset, element=None)
