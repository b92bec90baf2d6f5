"""Build the schema model by applying the statements of an SQL file in order."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from itertools import chain, count

from sqlglot import TokenType, exp

from quorate.lib.admin.ndb_schema.altering import alter
from quorate.lib.admin.ndb_schema.elements import ElementReader
from quorate.lib.admin.ndb_schema.options import charset_of, options_of, partitions_of
from quorate.lib.admin.ndb_schema.schema import Key, KeyKind, Savepoint, Schema, Table
from quorate.lib.admin.ndb_schema.source import Source, Statement, keyword, matching_paren, span, split
from quorate.lib.admin.ndb_schema.state import State
from quorate.lib.compat import zip_strict

_IGNORED_STATEMENTS = frozenset(
    (
        *("ANALYZE", "BEGIN", "CALL", "COMMIT", "DELETE", "DO", "FLUSH", "GRANT", "INSERT", "LOCK", "OPTIMIZE"),
        *("REPLACE", "REVOKE", "ROLLBACK", "SELECT", "SET", "START", "TRUNCATE", "UNLOCK", "UPDATE", "WITH"),
    )
)
"""The first keywords of statements that do not affect table definitions."""
_IGNORED_OBJECTS = frozenset(("EVENT", "FUNCTION", "PROCEDURE", "ROLE", "TRIGGER", "USER", "VIEW"))
"""Object types whose CREATE and ALTER statements are ignored."""
_DATABASE = ("DATABASE", "SCHEMA")
_INDEX_KINDS = {"UNIQUE": KeyKind.UNIQUE, "FULLTEXT": KeyKind.FULLTEXT, "SPATIAL": KeyKind.SPATIAL}


def read_schema(source: Source, charset: str = "utf8mb4") -> Schema:
    """Return the schema that *source* defines. *charset* is the default for databases that it does not create.

    Raises Problem, naming the line and statement, for unsupported SQL.
    """
    state = State(charset)
    for statement in source.statements:
        _apply(state, statement)
    for table in state.tables.values():
        _validate_key_columns(table)
    return Schema(source, tuple(state.tables.values()), tuple(state.dropped), tuple(state.savepoints))


def _validate_key_columns(table: Table) -> None:
    # Otherwise, the checks would mistake an unknown column for an expression.
    used = [(f"{key.kind} {key.name!r}", part.column) for key in table.keys for part in key.parts if part.column]
    used += [(f"foreign key {key.name!r}", name) for key in table.foreign_keys for name in key.columns]
    for label, name in used:
        if table.column(name) is None:
            table.create.fail(f"{label} of table {table.name!r} uses the unknown column {name!r}")


def _apply(state: State, statement: Statement) -> None:
    first, second, *rest = (*statement.keywords(5), "", "")
    # One token can hold several keywords ("LOCK TABLES") or even the whole statement.
    verb = first.split(" ")[0]
    if first == "CREATE" and "TABLE" in (second, *rest) and not _IGNORED_OBJECTS.intersection((second, *rest)):
        _create_table(state, statement)
    elif first == "CREATE" and "INDEX" in (second, *rest[:1]):
        _create_index(state, statement)
    elif first in ("CREATE", "ALTER") and second in _DATABASE:
        _set_database_charset(state, statement)
    elif first == "ALTER" and second == "TABLE":
        alter(state, statement)
    elif first == "DROP":
        _drop(state, statement)
    elif first == "USE":
        state.database = statement.tokens[-1].text
    elif verb in ("SAVEPOINT", "RELEASE") or (first == "ROLLBACK" and "TO" in (second, *rest[:1])):
        state.savepoints.append(Savepoint(" ".join(token.text for token in statement.tokens), statement.line))
    elif first == "DELIMITER":
        statement.fail("DELIMITER is not supported; dump without triggers and routines (--skip-triggers)")
    elif verb not in _IGNORED_STATEMENTS and not (
        first in ("CREATE", "ALTER") and _IGNORED_OBJECTS.intersection(statement.keywords(40))
    ):
        statement.fail("unsupported statement type")


def _set_database_charset(state: State, statement: Statement) -> None:
    name = next((token for token in statement.tokens[2:] if keyword(token) not in ("IF", "NOT", "EXISTS")), None)
    if name is not None:
        state.charsets[name.text] = charset_of(statement, options_of(statement.tokens), state.charset)


def _create_table(state: State, statement: Statement) -> None:
    tokens = statement.tokens
    opening = next((index for index, token in enumerate(tokens) if token.token_type == TokenType.L_PAREN), None)
    end = None if opening is None else matching_paren(tokens, opening)
    if opening is None or end is None:
        statement.fail("CREATE TABLE must have an explicit column list")
    options = tokens[end + 1 :]
    if any(keyword(token) in ("SELECT", "AS", "WITH") for token in options):
        statement.fail("CREATE TABLE ... SELECT is not supported")
    tree = statement.parse(tokens[: end + 1]).this
    token_groups = split(tokens[opening + 1 : end])
    if not isinstance(tree, exp.Schema) or len(token_groups) != len(tree.expressions):
        statement.fail("CREATE TABLE must have an explicit column list")
    option_values = options_of(options)
    database, name = state.name(tree.this)
    if (database, name) in state.tables:
        statement.fail(f"table {name!r} is already defined")
    charset = charset_of(statement, option_values, state.charsets.get(database, state.charset))
    reader = ElementReader(statement, database, charset)
    elements = enumerate(zip_strict(tree.expressions, token_groups))
    definitions = [reader.read(element, group, index) for index, (element, group) in elements]
    engine = option_values.get("ENGINE")
    state.put(
        Table(
            database=database,
            name=name,
            engine=engine.text if engine else "",
            columns=tuple(column for item in definitions for column in item.columns),
            keys=_assign_key_names(key for item in definitions for key in item.keys),
            foreign_keys=tuple(foreign_key for item in definitions for foreign_key in item.foreign_keys),
            checks=tuple(check for item in definitions for check in item.checks),
            temporary="TEMPORARY" in statement.keywords(opening),
            partitions=partitions_of(options),
            line=statement.line,
            create=statement,
            elements=tuple(span(group) for group in token_groups),
            engine_span=span([engine]) if engine else None,
            options_at=tokens[end].end + 1,
            comment_span=span([option_values["COMMENT"]]) if "COMMENT" in option_values else None,
            charset=charset,
        )
    )


def _assign_key_names(keys: Iterable[Key]) -> tuple[Key, ...]:
    """Make key names unique as MySQL does for unnamed keys, by appending _2, _3 and so on."""
    result: list[Key] = []
    for key in keys:
        taken = {other.name.lower() for other in result}
        numbered = (f"{key.name}_{number}" for number in count(2))
        unique_name = next(name for name in chain((key.name,), numbered) if name.lower() not in taken)
        result.append(replace(key, name=unique_name))
    return tuple(result)


def _create_index(state: State, statement: Statement) -> None:
    tokens = statement.tokens
    kind = _INDEX_KINDS.get(keyword(tokens[1]), KeyKind.INDEX)
    # sqlglot cannot parse FULLTEXT or SPATIAL here. Without that keyword, the syntax is that of a plain index.
    parsable = (tokens[0], *tokens[2:]) if kind in (KeyKind.FULLTEXT, KeyKind.SPATIAL) else tokens
    index = statement.parse(parsable).this
    parameters = index.args.get("params") if isinstance(index, exp.Index) else None
    if parameters is None:
        statement.fail("unsupported index definition")
    table = state.require_table(statement, index.args["table"])
    reader = ElementReader(statement, table.database, table.charset)
    key = reader.key(kind, index.name, parameters.args.get("columns") or (), tokens, None)
    state.put(replace(table, keys=(*table.keys, key), altered=True))


def _drop(state: State, statement: Statement) -> None:
    target = statement.keywords(3)[1:]
    if "TABLE" in target:
        for dropped in statement.parse().args.get("tables") or ():
            state.tables.pop(state.name(dropped), None)
    elif target[:1] == ("INDEX",):
        tree = statement.parse()
        cluster = tree.args.get("cluster")
        if cluster is None:
            statement.fail("DROP INDEX needs the table's name: DROP INDEX … ON …")
        table = state.require_table(statement, cluster.this)
        state.put(state.drop_index(statement, table, tree.args["tables"][0].name))
    elif target[:1] and target[0] in _DATABASE:
        database = statement.tokens[-1].text
        state.tables = {name: table for name, table in state.tables.items() if name[0] != database}
