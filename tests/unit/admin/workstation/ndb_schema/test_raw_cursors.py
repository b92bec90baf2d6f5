"""The plugin never rolls back a raw cursor's write in silence. A real MariaDB signals NDB's temporary error."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pymysql
import pytest
from sqlalchemy import create_engine, text
from sqlalchemy.engine import Connection, Engine
from sqlalchemy.exc import DBAPIError, IntegrityError, InvalidRequestError

from tests.support.mariadb import private_options
from tests.support.waiting import until

SERVER = "/usr/sbin/mariadbd"
pytestmark = pytest.mark.skipif(not os.path.exists(SERVER), reason="needs mariadb-server-core")

DEADLOCK = 1213
SCHEMA = (
    "CREATE OR REPLACE DATABASE quorate",
    "CREATE TABLE quorate.items (id INT PRIMARY KEY)",
    "INSERT INTO quorate.items VALUES (1)",
    """CREATE FUNCTION quorate.fails_once() RETURNS INT BEGIN
        IF @has_failed IS NULL THEN
            SET @has_failed = 1;
            SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1297, MESSAGE_TEXT = 'Got temporary error 4010';
        END IF;
        RETURN 1;
    END""",
    "CREATE PROCEDURE quorate.durable_commit() BEGIN SET @durable = IFNULL(@durable, 0) + 1; COMMIT; END",
)
FAILS_ONCE = text("SELECT fails_once()")


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The socket of a server that has no accounts and no network."""
    home = tmp_path_factory.mktemp("db")
    options = ["--no-defaults", *private_options(home), "--innodb-log-file-size=8M"]
    subprocess.run(["mariadb-install-db", *options, "--skip-test-db"], capture_output=True, check=True)
    argv = [SERVER, *options, "--skip-networking", "--skip-grant-tables"]
    with subprocess.Popen(argv) as process:
        try:
            until((home / "socket").exists, 60)
            yield home / "socket"
        finally:
            process.kill()


@pytest.fixture
def engine(server: Path) -> Iterator[Engine]:
    with pymysql.connect(unix_socket=str(server), user="root", autocommit=True) as admin, admin.cursor() as cursor:
        for statement in SCHEMA:
            cursor.execute(statement)
    engine = create_engine(f"mysql+pymysql://root@/quorate?unix_socket={server}&plugin=quorate_ndb_durable")
    engine.connect().close()
    # The plugin calls no procedure on MariaDB.
    dialect: Any = engine.dialect
    dialect.is_mariadb = False
    yield engine
    engine.dispose()


def run_raw(connection: Connection, statement: str = "INSERT INTO items VALUES (2)") -> None:
    with closing(connection.connection.cursor()) as cursor:
        cursor.execute(statement)


def scalar(engine: Engine, statement: str) -> Any:
    """The pool has only one connection, so this also sees the variables of the earlier transactions."""
    with engine.begin() as connection:
        return connection.scalar(text(statement))


@pytest.mark.parametrize("statement", ["INSERT INTO items VALUES (2)", "SELECT id FROM items FOR UPDATE"])
def test_a_temporary_error_after_a_raw_write_or_lock_is_a_deadlock(engine: Engine, statement: str) -> None:
    with engine.connect() as connection, connection.begin():
        run_raw(connection, statement)
        with pytest.raises(DBAPIError, match=str(DEADLOCK)):
            connection.execute(FAILS_ONCE)


def test_a_raw_write_before_the_transaction_begins_counts(engine: Engine) -> None:
    with engine.connect() as connection:
        with closing(connection.connection.cursor()) as cursor:
            cursor.executemany("INSERT INTO items VALUES (%s)", [(2,), (3,)])
        with connection.begin(), pytest.raises(DBAPIError, match=str(DEADLOCK)):
            connection.execute(FAILS_ONCE)


def test_a_savepoint_does_not_discard_an_earlier_raw_write_in_silence(engine: Engine) -> None:
    with engine.connect() as connection:
        connection.begin()
        run_raw(connection)
        savepoint = connection.begin_nested()
        with pytest.raises(IntegrityError):
            connection.execute(text("INSERT INTO items VALUES (1)"))
        with pytest.raises(InvalidRequestError, match="Roll back the transaction"):
            savepoint.rollback()


def test_a_raw_write_is_committed_durably_and_a_later_read_is_not(engine: Engine) -> None:
    with engine.begin() as connection:
        run_raw(connection)
    assert scalar(engine, "SELECT COUNT(*) FROM items") == 2
    assert scalar(engine, "SELECT @durable") == 1


def test_a_read_is_repeated_after_raw_reads_and_after_finished_writes(engine: Engine) -> None:
    with engine.connect() as connection:
        with connection.begin():
            run_raw(connection)
        with connection.begin():
            run_raw(connection, "SET SESSION sql_mode = 'TRADITIONAL'")
            run_raw(connection, "SELECT id FROM items")
            connection.execute(text("SELECT :name"), {"name": "a lock for rent"})
            assert connection.scalar(FAILS_ONCE) == 1


def test_a_write_that_was_rolled_back_is_forgotten(engine: Engine) -> None:
    with engine.connect() as connection:
        run_raw(connection)
    assert scalar(engine, "SELECT fails_once()") == 1
    assert scalar(engine, "SELECT @durable") is None


def test_the_first_write_of_a_transaction_is_still_repeated(engine: Engine) -> None:
    with engine.begin() as connection:
        connection.execute(text("INSERT INTO items VALUES (fails_once() + 1)"))
    assert scalar(engine, "SELECT COUNT(*) FROM items") == 2
