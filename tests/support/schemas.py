"""Schemas for the tests of ``quorate ndb``, read by a real server."""

from __future__ import annotations

import atexit
from contextlib import ExitStack
from functools import cache
from pathlib import Path

from quorate.admin.workstation.ndb_schema.check import check
from quorate.admin.workstation.ndb_schema.connection import Connection, quoted
from quorate.admin.workstation.ndb_schema.convert import Conversion, convert
from quorate.admin.workstation.ndb_schema.loading import loadable
from quorate.admin.workstation.ndb_schema.rules import Finding, Severity
from quorate.admin.workstation.ndb_schema.schema import Schema, Table
from quorate.admin.workstation.ndb_schema.server import Server, temporary_server

SQL_FILES = Path(__file__).parent / "sql"


@cache
def server() -> Server:
    """Return the server that the tests of this process share. Each load replaces its databases."""
    stack = ExitStack()
    atexit.register(stack.close)
    return stack.enter_context(temporary_server())


def schema(sql: str, charset: str = "utf8mb4") -> Schema:
    return server().load(sql.encode(errors="surrogateescape"), charset)


def table(sql: str, charset: str = "utf8mb4") -> Table:
    (only,) = schema(sql, charset).tables
    return only


def findings(sql: str, charset: str = "utf8mb4") -> tuple[Finding, ...]:
    return check(schema(sql, charset))


def rule_ids(sql: str) -> list[str]:
    return [finding.rule.id for finding in findings(sql)]


def error_ids(sql: str) -> list[str]:
    return [finding.rule.id for finding in findings(sql) if finding.rule.severity is Severity.ERROR]


def conversion(sql: str, *, small: bool = False) -> Conversion:
    return convert(schema(sql), server().connection, small=small)


def converted(sql: str, *, small: bool = False) -> str:
    result = conversion(sql, small=small)
    assert result.refusals == ()
    return loadable(result.after, server().connection)


def shown(connection: Connection) -> dict[str, str]:
    """Return the server's own CREATE statement for each table and view."""
    statements = "".join(f"SHOW CREATE TABLE {quoted(name)};" for (name,) in connection.rows("SHOW TABLES"))
    return {name: definition for name, definition, *_ in connection.rows(statements)}


def contents(sql: str) -> dict[str, tuple[str, str]]:
    """Load *sql*, and return the definition and checksum of each table. The server substitutes InnoDB for NDB."""
    assert [finding for finding in schema(sql).findings if not finding.fix] == []
    tables = shown(server().connection)
    checksums = server().connection.rows(f"CHECKSUM TABLE {', '.join(map(quoted, tables))}")
    return {name: (tables[name], checksum) for name, (_, checksum) in zip(tables, checksums, strict=True)}


def assert_converts(before: str, after: str, *, small: bool = False) -> None:
    assert contents(converted(before, small=small)) == contents(after)


def refusal_reasons(sql: str) -> list[tuple[str, str]]:
    """Return the rule ID and reason for each error that cannot be fixed automatically."""
    result = conversion(sql)
    assert result.changes == ()
    return [(refusal.finding.rule.id, refusal.reason) for refusal in result.refusals]


def table_signature(table: Table) -> tuple[object, ...]:
    """Return the properties of *table* that matter to an application.

    Ignores integer display widths, which MySQL drops, and index prefixes, which NDB drops (rule index-prefix).
    """
    return (
        *(
            (
                *(column.name, column.kind, column.arguments, column.members),
                *(column.charset, column.nullable, bool(column.default), column.auto_increment, column.generated),
            )
            for column in table.columns
        ),
        sorted((key.kind, key.name, [part.column for part in key.parts]) for key in table.keys),
        sorted(
            (key.name, key.columns, key.parent, key.parent_columns, key.on_delete.replace("NO ACTION", ""))
            for key in table.foreign_keys
        ),
    )
