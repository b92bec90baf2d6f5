"""ALTER TABLE: the table as it is afterwards."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from sqlglot import Token, TokenType, exp

from quorate.lib.admin.ndb_schema.elements import Found, Reader
from quorate.lib.admin.ndb_schema.schema import Column, Key, KeyKind, Table
from quorate.lib.admin.ndb_schema.source import Statement, closing, split, word
from quorate.lib.admin.ndb_schema.state import State


def alter(state: State, statement: Statement) -> None:
    """Do what an ALTER TABLE does. Raises :class:`Problem` for a change that is not understood."""
    if word(statement.tokens[-1]) == "KEYS" and word(statement.tokens[-2]) in ("DISABLE", "ENABLE"):
        return
    tree = statement.parse()
    table = state.known(statement, tree.this)
    reader = Reader(statement, table.database, table.charset)
    for option in tree.args.get("options") or ():
        if isinstance(option, exp.EngineProperty):
            table = replace(table, engine=option.this.name, altered=True)
    state.tables.pop((table.database, table.name))
    state.put(table)
    for action in tree.args.get("actions") or ():
        changed = _changed(state, statement, reader, table, action)
        state.tables.pop((table.database, table.name))
        table = replace(changed, altered=True)
        state.put(table)


def _changed(state: State, statement: Statement, reader: Reader, table: Table, action: exp.Expression) -> Table:
    if isinstance(action, exp.ColumnDef):
        found = reader.read(action, statement.tokens, None)
        return _with(table, replace(found, columns=(*table.columns, *found.columns)))
    if isinstance(action, exp.ModifyColumn):
        found = reader.read(action.this, statement.tokens, None)
        renamed = action.args.get("rename_from")
        columns = _replaced(table, renamed.name if renamed else action.this.name, found.columns[0])
        return _with(table, replace(found, columns=columns))
    if isinstance(action, exp.AddConstraint):
        for tree in action.expressions:
            table = _with(table, replace(_added(statement, reader, tree), columns=table.columns))
        return table
    if isinstance(action, exp.Drop):
        for named in action.args["tables"]:
            table = _dropped(state, statement, table, action.args["kind"], named.name)
        return table
    if isinstance(action, exp.DropPrimaryKey):
        return replace(table, keys=tuple(key for key in table.keys if key.kind is not KeyKind.PRIMARY))
    if isinstance(action, exp.AlterRename):
        database, name = state.name(action.this)
        return replace(table, database=database, name=name)
    if isinstance(action, exp.AlterColumn) and action.args.get("default") is not None:
        return table
    statement.refuse(f"this change of table {table.name!r} is not understood")


def _with(table: Table, found: Found) -> Table:
    return replace(
        table,
        columns=found.columns,
        keys=(*table.keys, *found.keys),
        foreign_keys=(*table.foreign_keys, *found.foreign_keys),
    )


def _replaced(table: Table, name: str, new: Column) -> tuple[Column, ...]:
    return tuple(new if column.name.lower() == name.lower() else column for column in table.columns)


def _added(statement: Statement, reader: Reader, tree: exp.Expression) -> Found:
    inner = tree.expressions[0] if isinstance(tree, exp.Constraint) and tree.expressions else tree
    if isinstance(inner, exp.ForeignKey | exp.CheckColumnConstraint):
        return reader.read(tree, statement.tokens, None)
    # Each key of the statement stands in parentheses of its own; its columns say which it is.
    shape = inner.this if isinstance(inner, exp.UniqueColumnConstraint) else inner
    wanted = [_column_name(column) for column in shape.expressions]
    for part in split(statement.tokens):
        opening = next((at for at, token in enumerate(part) if token.token_type == TokenType.L_PAREN), None)
        if opening is not None and _names(part[opening:]) == wanted:
            return reader.read(tree, part[opening:], None)
    statement.refuse("a key that it adds is not understood")


def _dropped(state: State, statement: Statement, table: Table, kind: str, name: str) -> Table:
    if kind == "INDEX":
        return state.drop_index(statement, table, name)
    if kind in ("FOREIGN KEY", "CONSTRAINT"):
        left = tuple(one for one in table.foreign_keys if one.name.lower() != name.lower())
        return replace(table, foreign_keys=left)
    if kind == "COLUMN":
        columns = tuple(column for column in table.columns if column.name.lower() != name.lower())
        keys = (_without(key, name) for key in table.keys)
        return replace(table, columns=columns, keys=tuple(key for key in keys if key.parts))
    statement.refuse(f"DROP {kind} is not understood")


def _without(key: Key, column: str) -> Key:
    return replace(key, parts=tuple(part for part in key.parts if part.column.lower() != column.lower()))


def _column_name(tree: exp.Expression) -> str:
    inner = tree.this if isinstance(tree, exp.Ordered) else tree
    return inner.this.name if isinstance(inner, exp.ColumnPrefix) else inner.name


def _names(tokens: Sequence[Token]) -> list[str]:
    return [place[0].text if place else "" for place in split(tokens[1 : closing(tokens, 0)])]
