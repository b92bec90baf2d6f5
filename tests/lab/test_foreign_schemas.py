"""Compare ``quorate ndb`` with real servers, on schemas that Debian packages ship. No cluster is needed."""

from __future__ import annotations

import re
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from quorate.admin.workstation.cluster import File
from quorate.admin.workstation.ndb_schema import rules
from quorate.admin.workstation.ndb_schema.convert import Conversion
from quorate.admin.workstation.ndb_schema.edits import Edit, apply_edits
from quorate.admin.workstation.ndb_schema.live import alters
from quorate.admin.workstation.ndb_schema.loading import loadable
from quorate.admin.workstation.ndb_schema.rewriting import remove_elements
from quorate.admin.workstation.ndb_schema.schema import Schema
from quorate.admin.workstation.ndb_schema.sizes import SIZED_TYPES, declared_length
from quorate.admin.workstation.ndb_schema.source import Span
from quorate.cib.formats.input_formats import decode
from quorate.lab.docker import archive, engine
from tests.support.lab.sandbox import Outcome, Sandbox, open_sandbox
from tests.support.schemas import SQL_FILES, conversion, schema

PACKAGES = {
    "mediawiki": "./usr/share/mediawiki/maintenance/tables-generated.sql",
    "roundcube-core": "./usr/share/roundcube/SQL/mysql.initial.sql",
    "zabbix-server-mysql": "./usr/share/zabbix-server-mysql/schema.sql.gz",
}
SCHEMAS = (*PACKAGES, "dialect")
START_MARIADB = """
mariadb-install-db --no-defaults --user=mysql --datadir=/var/lib/plain --skip-test-db >/dev/null
install -d -o mysql /run/mysqld
setsid mariadbd --no-defaults --user=mysql --datadir=/var/lib/plain --socket=/run/mysqld/mysqld.sock \
  --innodb-flush-log-at-trx-commit=0 --debug-no-sync >/tmp/mariadb.log 2>&1 &
timeout 300 sh -c 'until mariadb -e "DO 1" 2>/dev/null; do sleep 1; done'
"""
COLUMNS = """SELECT table_name, column_name, UPPER(data_type), character_maximum_length, is_nullable = 'YES',
  IFNULL(character_set_name, 'binary') FROM information_schema.columns WHERE table_schema = DATABASE()
  ORDER BY ordinal_position"""
KEYS = """SELECT table_name, index_name, NOT non_unique, GROUP_CONCAT(column_name ORDER BY seq_in_index)
  FROM information_schema.statistics WHERE table_schema = DATABASE() GROUP BY 1, 2, 3"""
FOREIGN_KEYS = """SELECT table_name, GROUP_CONCAT(column_name ORDER BY ordinal_position), referenced_table_name
  FROM information_schema.key_column_usage WHERE table_schema = DATABASE() AND referenced_table_name IS NOT NULL
  GROUP BY table_name, constraint_name, referenced_table_name"""
ENGINES = """SELECT table_name, engine FROM information_schema.tables
  WHERE table_schema = DATABASE() AND table_type = 'BASE TABLE'"""


class Server:
    """The MariaDB or MySQL server in a sandbox, with one database for the test."""

    def __init__(self, sandbox: Sandbox) -> None:
        self.sandbox = sandbox
        self.database = ""

    def use_new_database(self, name: str) -> None:
        self.database = re.sub(r"\W", "_", name)
        self.sandbox.sh(f"mariadb -e 'CREATE DATABASE {self.database} CHARACTER SET utf8mb4'")

    def run(self, sql: str, options: str = "") -> Outcome:
        root = archive.Accounts({"root": 0}, {"root": 0})
        archive.put_files(self.sandbox.container, [File("/root/input.sql", sql.encode())], root)
        client = f"mariadb --default-character-set=utf8mb4 -NB {options} {self.database} </root/input.sql"
        return self.sandbox.run("sh", "-c", client)

    def rows(self, sql: str) -> list[list[str]]:
        outcome = self.run(sql)
        assert outcome.rc == 0, outcome.output
        return [line.split("\t") for line in outcome.output.splitlines()]

    def dump(self) -> str:
        return self.sandbox.sh(f"mariadb-dump --routines --events {self.database}")

    def assert_has_the_tables_of(self, ours: Schema) -> None:
        """Compare the tables, columns, keys and foreign keys."""
        assert [finding for finding in ours.findings if finding.rule is rules.NOT_CHECKED] == []
        assert {table.name for table in ours.tables} == dict(self.rows(ENGINES)).keys()
        columns, keys, foreign_keys = (self._by_table(query) for query in (COLUMNS, KEYS, FOREIGN_KEYS))
        for table in ours.tables:
            assert [
                (name, kind.replace("POINT", "GEOMETRY"), kind in SIZED_TYPES and int(length), null == "1", charset)
                for name, kind, length, null, charset in columns[table.name]
            ] == [
                (
                    *(column.name, column.kind, column.kind in SIZED_TYPES and declared_length(column)),
                    column.nullable and not any(part.column == column.name for part in primary),
                    column.charset,
                )
                for primary in [table.primary.parts if table.primary else ()]
                for column in table.columns
            ], table.name
            references = sorted((",".join(key.columns), key.parent) for key in table.foreign_keys)
            assert sorted(foreign_keys[table.name]) == references, table.name
            declared = {(key.name, str(+key.unique), ",".join(part.column for part in key.parts)) for key in table.keys}
            # The server adds an index for a foreign key that has none.
            implicit = {key for key in keys[table.name] if key[1] == "0" and key[2] in dict(references)}
            assert set(keys[table.name]) - (implicit - declared) == declared, table.name

    def _by_table(self, query: str) -> dict[str, list[tuple[str, ...]]]:
        grouped = defaultdict(list)
        for table, *values in self.rows(query):
            grouped[table].append(tuple(values))
        return grouped


@cache
def shipped(name: str) -> str:
    """Return the text of a schema. A package is downloaded from the host's apt sources, but not installed."""
    if name not in PACKAGES:
        return (SQL_FILES / f"{name}.sql").read_text()
    path = PACKAGES[name]
    with tempfile.TemporaryDirectory() as directory:
        script = f"apt-get download {name} && dpkg-deb --fsys-tarfile *.deb | tar -x --occurrence {path}"
        subprocess.run(["sh", "-c", script], cwd=directory, check=True)
        return decode(Path(directory, path).read_bytes(), path)


@pytest.fixture(scope="module")
def mariadb(node_image: str) -> Iterator[Server]:
    with open_sandbox(engine.connect(), node_image) as sandbox:
        sandbox.sh(START_MARIADB)
        yield Server(sandbox)


@pytest.fixture(scope="module")
def ndb(ndb_image: str) -> Iterator[Server]:
    """One management node, one data node and one SQL node."""
    with open_sandbox(engine.connect(), ndb_image, systemd=True) as sandbox:
        for agent, parameters in (
            ("ndb-mgmd", {"heartbeat_interval": "10s"}),
            ("ndb-data", {}),
            ("ndb-sql", {"options": "--plugin-dir=/opt/mysql-cluster/plugin"}),
        ):
            outcome = sandbox.agent(agent, "start", timeout=400, **parameters)
            assert outcome.rc == 0, outcome.output
        yield Server(sandbox)


def convert_after_manual_fixes(sql: str) -> Conversion:
    """Remove the keys that ``convert`` refuses, and the defaults that keep it from shrinking a row."""
    while (result := conversion(sql)).refusals:
        edits = []
        for table in result.schema.tables:
            findings = [refusal.finding for refusal in result.refusals if refusal.finding.table == table.label]
            names = {finding.column for finding in findings}
            keys = [key for key in (*table.keys, *table.foreign_keys) if key.name in names]
            indexes = {key.element.index for key in keys if key.element}
            edits += [edit for removal in remove_elements(table, indexes).values() for edit in removal]
            lines = {key.line for key in keys if not key.element}
            statements = (each for each in result.schema.source.statements if each.line in lines)
            edits += [Edit(Span(each.span.start, each.end), "") for each in statements]
            if any(finding.rule is rules.ROW_SIZE for finding in findings):
                defaults = re.compile(r"varchar\(\d{3,}\).*?(DEFAULT '[^']*')")
                matches = defaults.finditer(sql, table.create.span.start, table.create.span.end)
                edits += [Edit(Span(*match.span(1)), "") for match in matches]
        assert edits, result.refusals
        sql = apply_edits(sql, edits)
    return result


@pytest.mark.parametrize("name", SCHEMAS)
def test_tables_equal_those_that_mariadb_creates(mariadb: Server, name: str) -> None:
    mariadb.use_new_database(name)
    mariadb.rows(shipped(name))
    mariadb.assert_has_the_tables_of(schema(shipped(name)))
    mariadb.assert_has_the_tables_of(schema(mariadb.dump()))


def test_every_keyword_that_mariadb_allows_is_read_as_a_name(mariadb: Server) -> None:
    mariadb.use_new_database("keywords")
    query = "SELECT word FROM information_schema.keywords UNION SELECT `function` FROM information_schema.sql_functions"
    words = [word.lower() for (word,) in mariadb.rows(query) if word.isidentifier()]
    create = "CREATE TABLE {0} ( {0} INT, CONSTRAINT {0} UNIQUE {0} ( {0} )) ENGINE=MEMORY;\n"
    mariadb.run("".join(map(create.format, words)), "--force")
    allowed = [name for name, _ in mariadb.rows(ENGINES)]
    assert len(allowed) > 500
    mariadb.assert_has_the_tables_of(schema("".join(map(create.format, allowed))))


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("dumped", [False, True], ids=["shipped", "dumped"])
@pytest.mark.parametrize("name", SCHEMAS)
def test_what_convert_accepts_loads_into_ndb(mariadb: Server, ndb: Server, name: str, dumped: bool) -> None:
    sql = shipped(name)
    if dumped:
        mariadb.use_new_database(f"{name}_to_dump")
        mariadb.rows(sql)
        sql = mariadb.dump()
    converted = loadable(convert_after_manual_fixes(sql))
    ndb.use_new_database(f"{name}_{dumped}")
    try:
        ndb.rows(converted)
        ndb.assert_has_the_tables_of(schema(converted))
        assert set(dict(ndb.rows(ENGINES)).values()) == {"ndbcluster"}
    finally:
        ndb.run(f"DROP DATABASE {ndb.database}")


def test_alter_script_changes_nothing_unless_the_live_rows_fit(ndb: Server) -> None:
    sql = (SQL_FILES / "narrowing.sql").read_text() + "CREATE INDEX wide ON child (id, a(9));"
    ndb.use_new_database("narrowing")
    ndb.rows(f"SET default_storage_engine = InnoDB; {sql} INSERT child (id, c) VALUES (1, REPEAT('é', 1746))")
    script = alters(conversion(sql))
    outcome = ndb.run(script)
    assert outcome.rc != 0
    assert "child.c has a value longer than 1745 characters" in outcome.output
    assert set(dict(ndb.rows(ENGINES)).values()) == {"InnoDB"}
    ndb.assert_has_the_tables_of(schema(sql))
    ndb.rows(f"UPDATE child SET c = LEFT(c, 1745); {script}")
    assert set(dict(ndb.rows(ENGINES)).values()) == {"ndbcluster"}
    ndb.assert_has_the_tables_of(schema(conversion(sql).text))
    assert ndb.rows("SELECT CHAR_LENGTH(c) FROM child") == [["1745"]]
