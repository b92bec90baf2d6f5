"""From the statements of a file to the tables that they leave behind."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from itertools import chain, count

from sqlglot import TokenType, exp

from quorate.lib.admin.ndb_schema.altering import alter
from quorate.lib.admin.ndb_schema.elements import Reader
from quorate.lib.admin.ndb_schema.options import charset_of, options_of, partitions_of
from quorate.lib.admin.ndb_schema.schema import Key, KeyKind, Savepoint, Schema, Table
from quorate.lib.admin.ndb_schema.source import Source, Statement, closing, span, split, word
from quorate.lib.admin.ndb_schema.state import State

_PASSED = frozenset(
    (
        *("ANALYZE", "BEGIN", "CALL", "COMMIT", "DELETE", "DO", "FLUSH", "GRANT", "INSERT", "LOCK", "OPTIMIZE"),
        *("REPLACE", "REVOKE", "ROLLBACK", "SELECT", "SET", "START", "TRUNCATE", "UNLOCK", "UPDATE", "WITH"),
    )
)
"""Statements that make no table, by their first word."""
_OTHERS = frozenset(("EVENT", "FUNCTION", "PROCEDURE", "ROLE", "TRIGGER", "USER", "VIEW"))
"""What else CREATE and ALTER are about, behind at most some options."""
_DATABASE = ("DATABASE", "SCHEMA")
_INDEX_KINDS = {"UNIQUE": KeyKind.UNIQUE, "FULLTEXT": KeyKind.FULLTEXT, "SPATIAL": KeyKind.SPATIAL}


def read_schema(source: Source, charset: str = "utf8mb4") -> Schema:
    """What *source* makes. *charset* is what a database has whose CREATE DATABASE the file does not show.

    Raises :class:`~quorate.lib.errors.Problem`, which names statement and line, for what is not understood.
    """
    state = State(charset)
    for statement in source.statements:
        _apply(state, statement)
    for table in state.tables.values():
        _columns_exist(table)
    return Schema(source, tuple(state.tables.values()), tuple(state.dropped), tuple(state.savepoints))


def _columns_exist(table: Table) -> None:
    # A key's column that is not there would look like an expression.
    used = [(f"{key.kind} {key.name!r}", part.column) for key in table.keys for part in key.parts if part.column]
    used += [(f"foreign key {one.name!r}", name) for one in table.foreign_keys for name in one.columns]
    for title, name in used:
        if table.column(name) is None:
            table.create.refuse(f"{title} of table {table.name!r} has the column {name!r}, which the table has not")


def _apply(state: State, statement: Statement) -> None:
    first, second, *rest = (*statement.words(5), "", "")
    # Some statements are one token up to their semicolon, or two words in one ("LOCK TABLES").
    begin = first.split(" ")[0]
    if first == "CREATE" and "TABLE" in (second, *rest) and not _OTHERS.intersection((second, *rest)):
        _create_table(state, statement)
    elif first == "CREATE" and "INDEX" in (second, *rest[:1]):
        _create_index(state, statement)
    elif first in ("CREATE", "ALTER") and second in _DATABASE:
        _database(state, statement)
    elif first == "ALTER" and second == "TABLE":
        alter(state, statement)
    elif first == "DROP":
        _drop(state, statement)
    elif first == "USE":
        state.database = statement.tokens[-1].text
    elif begin in ("SAVEPOINT", "RELEASE") or (first == "ROLLBACK" and "TO" in (second, *rest[:1])):
        state.savepoints.append(Savepoint(" ".join(token.text for token in statement.tokens), statement.line))
    elif first == "DELIMITER":
        statement.refuse("DELIMITER is the client's, not SQL; leave triggers and routines out of the dump")
    elif begin not in _PASSED and not (first in ("CREATE", "ALTER") and _OTHERS.intersection(statement.words(40))):
        statement.refuse("this kind of statement is not known here")


def _database(state: State, statement: Statement) -> None:
    named = next((token for token in statement.tokens[2:] if word(token) not in ("IF", "NOT", "EXISTS")), None)
    if named is not None:
        state.charsets[named.text] = charset_of(statement, options_of(statement.tokens), state.charset)


def _create_table(state: State, statement: Statement) -> None:
    tokens = statement.tokens
    opening = next((at for at, token in enumerate(tokens) if token.token_type == TokenType.L_PAREN), None)
    end = None if opening is None else closing(tokens, opening)
    if opening is None or end is None:
        statement.refuse("only a table whose columns are written out can be judged")
    options = tokens[end + 1 :]
    if any(word(token) in ("SELECT", "AS", "WITH") for token in options):
        statement.refuse("CREATE TABLE … SELECT does not say its columns")
    shape = statement.parse(tokens[: end + 1]).this
    places = split(tokens[opening + 1 : end])
    if not isinstance(shape, exp.Schema) or len(places) != len(shape.expressions):
        statement.refuse("only a table whose columns are written out can be judged")
    named = options_of(options)
    database, name = state.name(shape.this)
    if (database, name) in state.tables:
        statement.refuse(f"table {name!r} is made a second time")
    charset = charset_of(statement, named, state.charsets.get(database, state.charset))
    reader = Reader(statement, database, charset)
    elements = enumerate(zip(shape.expressions, places, strict=True))
    found = [reader.read(element, place, index) for index, (element, place) in elements]
    engine = named.get("ENGINE")
    state.put(
        Table(
            database=database,
            name=name,
            engine=engine.text if engine else "",
            columns=tuple(column for one in found for column in one.columns),
            keys=_named(key for one in found for key in one.keys),
            foreign_keys=tuple(foreign_key for one in found for foreign_key in one.foreign_keys),
            checks=tuple(check for one in found for check in one.checks),
            temporary="TEMPORARY" in statement.words(opening),
            partitions=partitions_of(options),
            line=statement.line,
            create=statement,
            elements=tuple(span(place) for place in places),
            engine_span=span([engine]) if engine else None,
            options_at=tokens[end].end + 1,
            comment_span=span([named["COMMENT"]]) if "COMMENT" in named else None,
            charset=charset,
        )
    )


def _named(keys: Iterable[Key]) -> tuple[Key, ...]:
    """*keys* as the server names them: one without a name has its first column's, with _2 if that is taken."""
    done: list[Key] = []
    for key in keys:
        taken = {other.name.lower() for other in done}
        numbered = (f"{key.name}_{number}" for number in count(2))
        free = next(name for name in chain((key.name,), numbered) if name.lower() not in taken)
        done.append(replace(key, name=free))
    return tuple(done)


def _create_index(state: State, statement: Statement) -> None:
    tokens = statement.tokens
    kind = _INDEX_KINDS.get(word(tokens[1]), KeyKind.INDEX)
    # sqlglot knows no FULLTEXT and SPATIAL here; what they are of is written the same.
    told = (tokens[0], *tokens[2:]) if kind in (KeyKind.FULLTEXT, KeyKind.SPATIAL) else tokens
    index = statement.parse(told).this
    parameters = index.args.get("params") if isinstance(index, exp.Index) else None
    if parameters is None:
        statement.refuse("this index is not understood")
    table = state.known(statement, index.args["table"])
    reader = Reader(statement, table.database, table.charset)
    key = reader.key(kind, index.name, parameters.args.get("columns") or (), tokens, None)
    state.put(replace(table, keys=(*table.keys, key), altered=True))


def _drop(state: State, statement: Statement) -> None:
    what = statement.words(3)[1:]
    if "TABLE" in what:
        for dropped in statement.parse().args.get("tables") or ():
            state.tables.pop(state.name(dropped), None)
    elif what[:1] == ("INDEX",):
        tree = statement.parse()
        cluster = tree.args.get("cluster")
        if cluster is None:
            statement.refuse("DROP INDEX needs the table's name: DROP INDEX … ON …")
        table = state.known(statement, cluster.this)
        state.put(state.drop_index(statement, table, tree.args["tables"][0].name))
    elif what[:1] and what[0] in _DATABASE:
        gone = statement.tokens[-1].text
        state.tables = {name: table for name, table in state.tables.items() if name[0] != gone}
