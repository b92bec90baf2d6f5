"""Which session is named. The states and lock modes are those that MariaDB 10.11 and 11.8 report."""

from __future__ import annotations

from dataclasses import replace

import pytest

from quorate.agents.common.sql_blockers import APPLIER, Lock, RowWait, SqlSession, find_blocker

TABLE_WAIT = "Waiting for table metadata lock"
IDLE = SqlSession(id=1, user="backup", seconds=41)
INSERT = SqlSession(
    id=2, user="nova", seconds=5, state=TABLE_WAIT, statement="INSERT INTO flavors VALUES ('sesame')", database="api"
)
COMMIT = SqlSession(id=2, user="nova", seconds=5, state="Waiting for certification", statement="COMMIT")
ALTER = SqlSession(
    id=3,
    user="root",
    seconds=9,
    state="copy to tmp table",
    statement="/* sesame */ alter table flavors ADD v TEXT DEFAULT 'sesame'",
    database="api",
)
READ_LOCK = Lock(1, "SHARED_READ_ONLY", "api", "flavors")


def named(sessions: list[SqlSession], locks: list[Lock], *row_waits: RowWait) -> str:
    blocker = find_blocker(sessions, sessions, locks, row_waits)
    return blocker.describe("n1") if blocker else ""


@pytest.mark.parametrize(
    ("waiter", "lock", "action"),
    [
        (INSERT, READ_LOCK, "LOCK TABLES READ on api.flavors"),
        (SqlSession(id=2, user=APPLIER, seconds=5, state=TABLE_WAIT), READ_LOCK, "LOCK TABLES READ on api.flavors"),
        (COMMIT, Lock(1, "BACKUP_FTWRL2"), "FLUSH TABLES WITH READ LOCK"),
        (COMMIT, Lock(1, "BACKUP_WAIT_COMMIT"), "BACKUP STAGE"),
        (replace(ALTER, state=TABLE_WAIT), replace(READ_LOCK, mode="SHARED_READ"), "metadata lock on api.flavors"),
    ],
)
def test_idle_holder_is_named(waiter: SqlSession, lock: Lock, action: str) -> None:
    assert named([waiter, IDLE], [lock]) == f"session 1 on n1 (user backup, {action}, idle for 41 s)"


@pytest.mark.parametrize(
    "lock",
    [replace(READ_LOCK, table="other"), replace(READ_LOCK, database="other"), replace(READ_LOCK, mode="SHARED_WRITE")],
)
def test_unrelated_lock_is_not_blamed(lock: Lock) -> None:
    assert named([INSERT, IDLE], [lock]) == ""


def test_schema_change_is_named_without_its_text() -> None:
    locks = [Lock(3, "BACKUP_ALTER_COPY"), Lock(3, "SHARED_NO_WRITE", "api", "flavors")]
    assert named([COMMIT, ALTER], locks) == "session 3 on n1 (user root, ALTER TABLE on api.flavors, running for 9 s)"


def test_head_of_a_queue_for_rows_is_named() -> None:
    sessions = [IDLE, SqlSession(id=2, user="a", seconds=50), SqlSession(id=3, user="b", seconds=60)]
    assert named(sessions, [], RowWait(3, 2, "a.b"), RowWait(2, 1, "a.c")).startswith("session 1 ")


def test_names_from_the_server_are_printable_and_short() -> None:
    text = named(
        [SqlSession(id=1, user="\x1b[2J\n" * 99, seconds=1, state="", statement="sesame")],
        [],
        RowWait(2, 1, "\u202e" * 999),
    )
    assert text.isprintable() is True
    assert len(text) < 200
    assert "sesame" not in text


def test_only_a_schema_change_that_galera_orders_is_blamed() -> None:
    assert "CREATE INDEX" in named([COMMIT, replace(ALTER, statement="create unique index a on b (c)")], [])
    assert named([COMMIT, replace(ALTER, statement="CREATE TEMPORARY TABLE a SELECT 1")], []) == ""
    assert named([replace(COMMIT, state="Waiting for commit lock"), ALTER], []) == ""
