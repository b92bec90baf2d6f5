"""Keep or report the clauses of a file that information_schema does not show.

The server accepts some clauses but does not store them, so only a search of the file's text can find them.
"""

from __future__ import annotations

import re
from collections import defaultdict
from dataclasses import replace

from quorate.admin.workstation.ndb_schema import rules
from quorate.admin.workstation.ndb_schema.connection import Connection, quoted
from quorate.admin.workstation.ndb_schema.rules import Finding
from quorate.admin.workstation.ndb_schema.schema import KeyKind, Schema, Table

# The first two lines skip strings, quoted names and comments. The server executes a comment that begins with "!".
_CLAUSES = re.compile(
    rb"""
      '(?:[^'\\]++|\\.)*+'? | "(?:[^"\\]++|\\.)*+"? | `[^`]*+`?
    | (?:\#|--(?=\s))[^\n]*+ | /\*(?!M?!).*?(?:\*/|\Z)
    | \b(?:
          (?P<hash> USING\s++HASH )
        | (?P<period> PERIOD\s++(?:IF\s++NOT\s++EXISTS\s++)?FOR )
        | (?P<storage> TABLESPACE | COLUMN_FORMAT | STORAGE\s++(?:DISK|MEMORY) | (?:DATA|INDEX)\s++DIRECTORY )
        | (?P<mysql_action> ON\s++(?:DELETE|UPDATE)\s++SET\s++DEFAULT )
      )\b
    | /\*!8\d{4}\s++(?P<mysql_comment> INVISIBLE | NOT\s++ENFORCED | SRID )
    """,
    re.IGNORECASE | re.DOTALL | re.VERBOSE,
)


def with_hidden_clauses(schema: Schema, sql: bytes, connection: Connection) -> Schema:
    """Return *schema* with its hash-only keys, and with a finding for each kind of clause in *sql* that it lacks.

    *connection* leads to the server that has loaded *sql*. Raises Failed.
    """
    offsets: dict[tuple[str, str], list[int]] = defaultdict(list)
    for match in _CLAUSES.finditer(sql):
        if kind := match.lastgroup:
            offsets[kind, " ".join(match[kind].decode().upper().split())].append(match.start())
    if not offsets or not schema.tables:
        return schema
    statements = "".join(f"SHOW CREATE TABLE {quoted(table.database, table.name)};" for table in schema.tables)
    (version,), *shown = connection.rows(f"SELECT VERSION(); {statements}")
    tables = []
    findings = []
    for table, (_, definition) in zip(schema.tables, shown, strict=True):
        tables.append(_with_hash_keys(table, definition))
        if "\n  PERIOD FOR `" in definition:
            findings.append(Finding(rules.MARIADB_SYNTAX, table.label, "", "MySQL does not support PERIOD FOR"))
    for (kind, clause), places in offsets.items():
        omitted = len(places)
        advice = "add it to the output if you need it"
        if kind == "hash":
            omitted -= sum(key.hashed for table in tables for key in table.keys)
            advice = "such a key gets an ordered index"
        elif kind.startswith("mysql"):
            omitted = omitted if "MariaDB" in version else 0
            advice = "MariaDB ignores it, so name a mysqld with --server"
        if omitted > 0 and kind != "period":
            reason = f"{clause} is neither checked nor converted in {omitted} of {len(places)} places; {advice}"
            findings.append(
                Finding(
                    rule=rules.OMITTED_CLAUSE,
                    table="",
                    column="",
                    reason=reason,
                    line=sql.count(b"\n", 0, places[0]) + 1,
                )
            )
    return replace(schema, tables=tuple(tables), findings=(*schema.findings, *findings))


def _with_hash_keys(table: Table, definition: str) -> Table:
    """Return *table* with the keys that its *definition* declares as hash-only.

    Only a primary or unique key can be hash-only in NDB.
    """
    for key in table.keys:
        name = "PRIMARY KEY" if key.kind is KeyKind.PRIMARY else f"UNIQUE KEY {quoted(key.name)}"
        if re.search(rf"\n  {re.escape(name)} \([^'\n]*\) USING HASH", definition):
            table = table.with_key(replace(key, hashed=True))
    return table
