"""Apply ALTER TABLE statements to the schema model."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from sqlglot import Token, TokenType, exp

from quorate.lib.admin.ndb_schema.elements import Definitions, ElementReader
from quorate.lib.admin.ndb_schema.schema import Column, Key, KeyKind, Table
from quorate.lib.admin.ndb_schema.source import Statement, keyword, matching_paren, split
from quorate.lib.admin.ndb_schema.state import State


def alter(state: State, statement: Statement) -> None:
    """Update *state* with an ALTER TABLE statement. Raises Problem for an unsupported clause."""
    if keyword(statement.tokens[-1]) == "KEYS" and keyword(statement.tokens[-2]) in ("DISABLE", "ENABLE"):
        return
    tree = statement.parse()
    table = state.require_table(statement, tree.this)
    reader = ElementReader(statement, table.database, table.charset)
    for option in tree.args.get("options") or ():
        if isinstance(option, exp.EngineProperty):
            table = replace(table, engine=option.this.name, altered=True)
    state.tables.pop((table.database, table.name))
    state.put(table)
    for action in tree.args.get("actions") or ():
        changed = _apply_action(state, statement, reader, table, action)
        state.tables.pop((table.database, table.name))
        table = replace(changed, altered=True)
        state.put(table)


def _apply_action(
    state: State, statement: Statement, reader: ElementReader, table: Table, action: exp.Expression
) -> Table:
    if isinstance(action, exp.ColumnDef):
        definitions = reader.read(action, statement.tokens, None)
        return _merge(table, replace(definitions, columns=(*table.columns, *definitions.columns)))
    if isinstance(action, exp.ModifyColumn):
        definitions = reader.read(action.this, statement.tokens, None)
        renamed = action.args.get("rename_from")
        columns = _replace_column(table, renamed.name if renamed else action.this.name, definitions.columns[0])
        return _merge(table, replace(definitions, columns=columns))
    if isinstance(action, exp.AddConstraint):
        for tree in action.expressions:
            table = _merge(table, replace(_read_constraint(statement, reader, tree), columns=table.columns))
        return table
    if isinstance(action, exp.Drop):
        for target in action.args["tables"]:
            table = _apply_drop(state, statement, table, action.args["kind"], target.name)
        return table
    if isinstance(action, exp.DropPrimaryKey):
        return replace(table, keys=tuple(key for key in table.keys if key.kind is not KeyKind.PRIMARY))
    if isinstance(action, exp.AlterRename):
        database, name = state.name(action.this)
        return replace(table, database=database, name=name)
    if isinstance(action, exp.AlterColumn) and action.args.get("default") is not None:
        return table
    statement.fail(f"unsupported ALTER TABLE clause for table {table.name!r}")


def _merge(table: Table, definitions: Definitions) -> Table:
    return replace(
        table,
        columns=definitions.columns,
        keys=(*table.keys, *definitions.keys),
        foreign_keys=(*table.foreign_keys, *definitions.foreign_keys),
    )


def _replace_column(table: Table, name: str, new: Column) -> tuple[Column, ...]:
    return tuple(new if column.name.lower() == name.lower() else column for column in table.columns)


def _read_constraint(statement: Statement, reader: ElementReader, tree: exp.Expression) -> Definitions:
    inner = tree.expressions[0] if isinstance(tree, exp.Constraint) and tree.expressions else tree
    if isinstance(inner, (exp.ForeignKey, exp.CheckColumnConstraint)):
        return reader.read(tree, statement.tokens, None)
    # A statement can add several keys. Find this key's tokens by matching its column list.
    definition = inner.this if isinstance(inner, exp.UniqueColumnConstraint) else inner
    column_names = [_column_name(column) for column in definition.expressions]
    for part in split(statement.tokens):
        opening = next((at for at, token in enumerate(part) if token.token_type == TokenType.L_PAREN), None)
        if opening is not None and _listed_columns(part[opening:]) == column_names:
            return reader.read(tree, part[opening:], None)
    statement.fail("unsupported key definition")


def _apply_drop(state: State, statement: Statement, table: Table, kind: str, name: str) -> Table:
    if kind == "INDEX":
        return state.drop_index(statement, table, name)
    if kind in ("FOREIGN KEY", "CONSTRAINT"):
        remaining = tuple(key for key in table.foreign_keys if key.name.lower() != name.lower())
        return replace(table, foreign_keys=remaining)
    if kind == "COLUMN":
        columns = tuple(column for column in table.columns if column.name.lower() != name.lower())
        keys = (_without_column(key, name) for key in table.keys)
        return replace(table, columns=columns, keys=tuple(key for key in keys if key.parts))
    statement.fail(f"unsupported clause DROP {kind}")


def _without_column(key: Key, column: str) -> Key:
    return replace(key, parts=tuple(part for part in key.parts if part.column.lower() != column.lower()))


def _column_name(tree: exp.Expression) -> str:
    inner = tree.this if isinstance(tree, exp.Ordered) else tree
    return inner.this.name if isinstance(inner, exp.ColumnPrefix) else inner.name


def _listed_columns(tokens: Sequence[Token]) -> list[str]:
    return [part[0].text if part else "" for part in split(tokens[1 : matching_paren(tokens, 0)])]
