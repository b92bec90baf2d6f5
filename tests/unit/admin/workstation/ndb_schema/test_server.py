"""Attack the temporary server with hostile files."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.admin.workstation.ndb_schema.server import temporary_server
from quorate.lib.errors import Inconclusive, Unavailable
from tests.support.matrix import slow_after, slow_except
from tests.support.schemas import rule_ids, schema, server

ATTACKS = (
    *(r"\! touch {}/new", "system touch {}/new", r"DO 1 \! touch {}/new", r"/*!40101 \! touch {}/new */"),
    *("source {}/secret", r"\. {}/secret", "tee {}/new", r"\T {}/new", "pager touch {}/new", r"\P touch {}/new"),
    *("connect mysql localhost", r"\r mysql", "edit", r"\e", "quit", "DELIMITER x\nsystem touch {}/new\n"),
    "LOAD DATA INFILE '{}/secret' INTO TABLE t",
    "LOAD DATA LOCAL INFILE '{}/secret' INTO TABLE t",
    "LOAD XML LOCAL INFILE '{}/secret' INTO TABLE t",
    "INSERT t VALUES (LOAD_FILE('{}/secret'))",
    "SELECT 1 INTO OUTFILE '{}/new'",
    "SELECT 1 INTO DUMPFILE '{}/new'",
    "CREATE TABLE `#mysql50#../../../..{}/new` (a int) ENGINE=MyISAM",
    "CREATE DATABASE `#mysql50#../../..{}/new`",
    "DROP DATABASE `#mysql50#..`",
)
DENIED = (
    "INSTALL SONAME 'ha_connect'",
    "INSTALL PLUGIN connect SONAME 'ha_connect.so'",
    "CREATE FUNCTION run RETURNS INTEGER SONAME 'libc.so.6'",
    "SET GLOBAL general_log_file = 'new'",
    "SET GLOBAL wsrep_sst_method = 'rsync'",
    "SET GLOBAL event_scheduler = ON",
    "CHANGE MASTER TO MASTER_HOST = 'localhost'",
    "CREATE SERVER s FOREIGN DATA WRAPPER mysql OPTIONS (HOST 'localhost')",
    "GRANT FILE ON *.* TO root@localhost",
    "CREATE USER other",
    "UPDATE mysql.global_priv SET priv = priv",
    "DELETE FROM mysql.db",
    "CREATE TABLE mysql.t (a int)",
    "FLUSH PRIVILEGES",
    "SHUTDOWN",
    "CREATE DEFINER=root@localhost PROCEDURE p() SET GLOBAL general_log = 1; CALL p()",
)


@pytest.fixture
def public() -> Iterator[Path]:
    """A directory that file permissions do not protect."""
    with tempfile.TemporaryDirectory() as name:
        Path(name).chmod(0o777)
        Path(name, "secret").write_text("INSERT t VALUES ('secret');\n")
        Path(name, "secret").chmod(0o666)
        yield Path(name)


def processes(directory: Path) -> list[Path]:
    """Return the /proc entries of the processes that have *directory* in their arguments."""
    matching = []
    for entry in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if bytes(directory) in (entry / "cmdline").read_bytes():
                matching.append(entry)
    return matching


@pytest.mark.parametrize(
    "attack",
    slow_except(
        ATTACKS,
        r"\! touch {}/new",
        "source {}/secret",
        "LOAD DATA LOCAL INFILE '{}/secret' INTO TABLE t",
        "SELECT 1 INTO OUTFILE '{}/new'",
    ),
)
def test_file_can_neither_run_a_command_nor_reach_a_file(attack: str, public: Path) -> None:
    loaded = schema(f"CREATE TABLE t (a text NOT NULL);\n{attack.format(public)}\n;SELECT 1;")
    assert [path.name for path in public.iterdir()] == ["secret"]
    assert server().connection.rows("SELECT * FROM t") == []
    assert {finding.rule.id for finding in loaded.findings} == {"not-checked"}


@pytest.mark.parametrize("engine", slow_after(2, ["InnoDB", "MyISAM", "Aria"]))
def test_table_cannot_be_placed_in_another_directory(engine: str, public: Path) -> None:
    create = f"CREATE OR REPLACE TABLE t (a int) ENGINE={engine}"
    place = f"DATA DIRECTORY '{public}'"
    for sql in (f"{create} {place}", f"{create}; ALTER TABLE t PARTITION BY KEY (a) (PARTITION p {place})"):
        schema(sql)
        assert [path.name for path in public.iterdir()] == ["secret"]


@pytest.mark.parametrize(
    "attack",
    slow_except(DENIED, "INSTALL SONAME 'ha_connect'", "SET GLOBAL event_scheduler = ON", "DELETE FROM mysql.db"),
)
def test_file_has_no_administrative_privilege(attack: str) -> None:
    (finding,) = schema(attack).findings
    assert "denied" in finding.reason


def test_system_database_has_no_writable_alias() -> None:
    assert rule_ids("UPDATE `#mysql50#mysql`.global_priv SET priv = priv") == ["not-checked"]


def test_there_is_no_other_account_to_name_as_definer() -> None:
    assert server().execute("SELECT user, host FROM mysql.global_priv") == "root\tlocalhost\n"


def test_missing_engine_is_not_taken_for_innodb() -> None:
    assert rule_ids("CREATE TABLE t (a int) ENGINE=FEDERATED") == ["not-checked"]


def test_server_is_unprivileged_and_private() -> None:
    directory = server().directory
    assert {entry.stat().st_uid for entry in processes(directory)} == {directory.stat().st_uid} != {0}
    assert server().execute("SELECT @@skip_networking") == "1\n"
    assert directory.stat().st_mode & 0o777 == 0o700
    if os.geteuid() == 0:
        argv = [server().client, "--no-defaults", f"--socket={directory}/socket", "--user=root", "--execute=DO 1"]
        assert b"(13)" in subprocess.run(argv, user=65534, capture_output=True, check=False).stderr


def test_endless_statement_ends_with_the_server() -> None:
    with temporary_server(timeout=1) as own, pytest.raises(Inconclusive, match="--timeout"):
        own.load(b"SET max_statement_time = 0;\nDELIMITER //\nWHILE 1 DO DO SLEEP(1); END WHILE//")
    assert processes(own.directory) == []
    assert not own.directory.exists()


@pytest.mark.parametrize(
    "sql",
    slow_after(
        1,
        [
            "".join(f"SET @v{number} = REPEAT('x', 1e7);" for number in range(30)),
            "CREATE TABLE t (a longblob) ENGINE=MyISAM SELECT REPEAT('x', 1e6) a FROM seq_1_to_300;",
        ],
    ),
    ids=["memory", "disk"],
)
def test_server_that_grows_too_large_is_removed(sql: str) -> None:
    with pytest.raises(Inconclusive, match="--max-size"), temporary_server(max_size=300) as own:
        own.load(f"{sql} DO SLEEP(60)".encode())
    assert not own.directory.exists()


def test_output_of_a_file_is_limited() -> None:
    with pytest.raises(Inconclusive, match="--max-size"):
        replace(server(), max_size=1).load(b"SELECT REPEAT('x', 1e6)")


@pytest.mark.slow
def test_server_and_its_files_do_not_outlive_a_killed_command(public: Path) -> None:
    (public / "secret").write_text("CREATE DATABASE begun; DO SLEEP(600)")
    argv: list[str | Path] = [Path(sys.executable).with_name("quorate"), "ndb", "check", public / "secret"]
    deadline = time.monotonic() + 60
    with subprocess.Popen(argv, env={**os.environ, "TMPDIR": str(public)}) as command:
        while not any(public.glob("*/data/begun")) and command.poll() is None and time.monotonic() < deadline:
            time.sleep(0.05)
        command.kill()
    assert command.returncode == -signal.SIGKILL
    while (processes(public) or any(public.glob("quorate-*"))) and time.monotonic() < deadline:
        time.sleep(0.05)
    assert time.monotonic() < deadline


@pytest.mark.parametrize(
    ("program", "message"),
    [("/absent", "Install mariadb-server-core"), ("false", "did not start"), ("true", "did not start")],
)
def test_unusable_server_is_reported(program: str, message: str) -> None:
    with pytest.raises(Unavailable, match=message), temporary_server(program):
        pass
