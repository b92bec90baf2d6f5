"""Which session is named. The states and lock modes are those that MariaDB 10.11 and 11.8 report."""

from __future__ import annotations

import pytest

from quorate.agents.common.sql_blockers import APPLIER, Lock, RowWait, Session, find_blocker

TABLE_WAIT = "Waiting for table metadata lock"
IDLE = Session(1, "backup", 41)
INSERT = Session(2, "nova", 5, TABLE_WAIT, "INSERT INTO flavors VALUES ('sesame')", "api")
COMMIT = Session(2, "nova", 5, "Waiting for certification", "COMMIT")
ALTER = Session(
    3, "root", 9, "copy to tmp table", "/* sesame */ alter table flavors ADD v TEXT DEFAULT 'sesame'", "api"
)
READ_LOCK = Lock(1, "SHARED_READ_ONLY", "api", "flavors")


def named(sessions: list[Session], locks: list[Lock], *row_waits: RowWait) -> str:
    blocker = find_blocker(sessions, sessions, locks, row_waits)
    return blocker.describe("n1") if blocker else ""


@pytest.mark.parametrize(
    ("waiter", "lock", "action"),
    [
        (INSERT, READ_LOCK, "LOCK TABLES READ on api.flavors"),
        (Session(2, APPLIER, 5, TABLE_WAIT), READ_LOCK, "LOCK TABLES READ on api.flavors"),
        (COMMIT, Lock(1, "BACKUP_FTWRL2"), "FLUSH TABLES WITH READ LOCK"),
        (COMMIT, Lock(1, "BACKUP_WAIT_COMMIT"), "BACKUP STAGE"),
        (ALTER._replace(state=TABLE_WAIT), READ_LOCK._replace(mode="SHARED_READ"), "metadata lock on api.flavors"),
    ],
)
def test_idle_holder_is_named(waiter: Session, lock: Lock, action: str) -> None:
    assert named([waiter, IDLE], [lock]) == f"session 1 on n1 (user backup, {action}, idle for 41 s)"


@pytest.mark.parametrize(
    "lock",
    [READ_LOCK._replace(table="other"), READ_LOCK._replace(database="other"), READ_LOCK._replace(mode="SHARED_WRITE")],
)
def test_unrelated_lock_is_not_blamed(lock: Lock) -> None:
    assert named([INSERT, IDLE], [lock]) == ""


def test_schema_change_is_named_without_its_text() -> None:
    locks = [Lock(3, "BACKUP_ALTER_COPY"), Lock(3, "SHARED_NO_WRITE", "api", "flavors")]
    assert named([COMMIT, ALTER], locks) == "session 3 on n1 (user root, ALTER TABLE on api.flavors, running for 9 s)"


def test_head_of_a_queue_for_rows_is_named() -> None:
    sessions = [IDLE, Session(2, "a", 50), Session(3, "b", 60)]
    assert named(sessions, [], RowWait(3, 2, "a.b"), RowWait(2, 1, "a.c")).startswith("session 1 ")


def test_names_from_the_server_are_printable_and_short() -> None:
    text = named([Session(1, "\x1b[2J\n" * 99, 1, "", "sesame")], [], RowWait(2, 1, "\u202e" * 999))
    assert (text.isprintable(), len(text) < 200, "sesame" in text) == (True, True, False)


def test_only_a_schema_change_that_galera_orders_is_blamed() -> None:
    assert "CREATE INDEX" in named([COMMIT, ALTER._replace(statement="create unique index a on b (c)")], [])
    assert named([COMMIT, ALTER._replace(statement="CREATE TEMPORARY TABLE a SELECT 1")], []) == ""
    assert named([COMMIT._replace(state="Waiting for commit lock"), ALTER], []) == ""
