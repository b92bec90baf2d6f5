"""Compare ``quorate ndb`` with real servers, on schemas that Debian packages ship. No cluster is needed."""

from __future__ import annotations

import platform
import re
import subprocess
import tempfile
from collections import Counter
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from quorate.admin.workstation.cluster import File
from quorate.admin.workstation.ndb_schema import rules
from quorate.admin.workstation.ndb_schema.connection import Connection, quoted
from quorate.admin.workstation.ndb_schema.convert import Conversion, convert
from quorate.admin.workstation.ndb_schema.inspection import inspect
from quorate.admin.workstation.ndb_schema.live import alters
from quorate.admin.workstation.ndb_schema.loading import loadable
from quorate.admin.workstation.ndb_schema.schema import Schema
from quorate.admin.workstation.ndb_schema.sizes import declared_length
from quorate.cib.formats.input_formats import decode
from quorate.lab.docker import archive, engine
from tests.support.lab.sandbox import Outcome, Sandbox, open_sandbox
from tests.support.schemas import SQL_FILES, conversion, findings, schema, server, table_signature

pytestmark = pytest.mark.stage("tools")

PACKAGES = {
    "mediawiki": "./usr/share/mediawiki/maintenance/tables-generated.sql",
    "roundcube-core": "./usr/share/roundcube/SQL/mysql.initial.sql",
    "zabbix-server-mysql": "./usr/share/zabbix-server-mysql/schema.sql.gz",
}
SCHEMAS = (*PACKAGES, "dialect")
FINDINGS = {
    "mediawiki": {"index-prefix": 4, "key-blob": 7, "fulltext": 2, "unique-prefix": 1},
    "roundcube-core": {"fk-update-cascade": 14, "fk-cascade-blob": 10},
    "zabbix-server-mysql": {"fk-cascade-blob": 27, "stored-object": 4, "key-size": 2, "row-size": 3, "index-prefix": 2},
}
"""The number of findings by rule, for the packages of Debian 12."""
START_MARIADB = """
mariadb-install-db --no-defaults --user=mysql --datadir=/var/lib/plain --skip-test-db >/dev/null
install -d -o mysql /run/mysqld
setsid mariadbd --no-defaults --user=mysql --datadir=/var/lib/plain --socket=/run/mysqld/mysqld.sock \
  --innodb-flush-log-at-trx-commit=0 --debug-no-sync >/tmp/mariadb.log 2>&1 &
timeout 300 sh -c 'until mariadb -e "DO 1" 2>/dev/null; do sleep 1; done'
"""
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
        root = archive.ImageAccounts({"root": 0}, {"root": 0})
        archive.put_files(self.sandbox.container, [File("/root/input.sql", sql.encode())], root)
        client = f"mariadb --default-character-set=utf8mb4 -NB {options} {self.database} </root/input.sql"
        return self.sandbox.run("sh", "-c", client)

    def execute(self, sql: str) -> str:
        outcome = self.run(sql)
        assert outcome.rc == 0, outcome.output
        return "".join(f"{line}\n" for line in outcome.output.splitlines())

    def rows(self, sql: str) -> list[list[str]]:
        return [line.split("\t") for line in self.execute(sql).splitlines()]

    def dump(self) -> str:
        return self.sandbox.sh(f"mariadb-dump --routines --events {self.database}")

    def assert_has_the_tables_of(self, ours: Schema) -> None:
        """Compare the tables, columns, keys and foreign keys."""
        theirs = inspect(Connection(self.execute, self.database))
        assert {table.name: table_signature(table) for table in theirs.tables} == {
            table.name: table_signature(table) for table in ours.tables
        }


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
    result = conversion(sql)
    connection = server().connection
    while result.refusals:
        statements = []
        for table in result.schema.tables:
            refused = [refusal.finding for refusal in result.refusals if refusal.finding.table == table.label]
            names = {finding.column for finding in refused}
            clauses = [f"DROP FOREIGN KEY {quoted(key.name)}" for key in table.foreign_keys if key.name in names]
            clauses = clauses or [f"DROP KEY {quoted(key.name)}" for key in table.keys if key.name in names]
            if any(finding.rule is rules.ROW_SIZE for finding in refused):
                wide = (column for column in table.columns if column.default and declared_length(column) >= 100)
                clauses += [f"ALTER {quoted(column.name)} DROP DEFAULT" for column in wide]
            statements += [f"ALTER TABLE {quoted(table.name)} {clause};" for clause in clauses]
        assert statements, result.refusals
        connection.rows("".join(statements))
        result = convert(inspect(connection), connection)
    return result


@pytest.mark.parametrize("name", PACKAGES)
def test_findings_are_the_recorded_ones(name: str) -> None:
    if platform.freedesktop_os_release().get("VERSION_CODENAME") != "bookworm":
        pytest.skip("the findings were recorded for the packages of Debian 12")
    assert Counter(finding.rule.id for finding in findings(shipped(name))) == FINDINGS[name]


@pytest.mark.stage("ndb")
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("dumped", [False, True], ids=["shipped", "dumped"])
@pytest.mark.parametrize("name", SCHEMAS)
def test_what_convert_accepts_loads_into_ndb(mariadb: Server, ndb: Server, name: str, dumped: bool) -> None:
    sql = shipped(name)
    if dumped:
        mariadb.use_new_database(f"{name}_to_dump")
        mariadb.rows(sql)
        sql = mariadb.dump()
    converted = convert_after_manual_fixes(sql).after
    ndb.use_new_database(f"{name}_{dumped}")
    try:
        ndb.rows(loadable(converted, server().connection))
        ndb.assert_has_the_tables_of(converted)
        assert set(dict(ndb.rows(ENGINES)).values()) == {"ndbcluster"}
    finally:
        ndb.run(f"DROP DATABASE {ndb.database}")


@pytest.mark.stage("ndb")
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
    ndb.assert_has_the_tables_of(conversion(sql).after)
    assert ndb.rows("SELECT CHAR_LENGTH(c) FROM child") == [["1745"]]
