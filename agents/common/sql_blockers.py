"""Find the session that blocks other sessions, from a database server's process list and locks. There is no I/O here.

Invariants:
    1. A session is named only if the server lists it as holding a lock, or as running a schema change.
    2. Nothing is copied from the text of a statement. The kind of statement comes from a fixed list, and the table
       names come from the locks.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from quorate.lib.untrusted import printable

APPLIER = "system user"
MAX_NAME = 64
_SCHEMA_CHANGES = ("ALTER", "CREATE", "DROP", "RENAME", "TRUNCATE", "OPTIMIZE", "REPAIR", "ANALYZE")
# These statements wait for any open transaction that has used the table, even if the transaction has only read it.
_EXCLUSIVE_STATEMENTS = (*_SCHEMA_CHANGES, "LOCK", "FLUSH")
_VERBS = (*_EXCLUSIVE_STATEMENTS, "SELECT", "INSERT", "UPDATE", "DELETE", "REPLACE", "LOAD", "CALL", "COMMIT", "BACKUP")
_MODIFIERS = r"(?:\s+(?:ONLINE|IGNORE|UNIQUE|FULLTEXT|OR|REPLACE))*"
_KIND = re.compile(
    rf"\s*({'|'.join(_VERBS)})\b(?:{_MODIFIERS}\s+(TABLES?|INDEX|DATABASE|USER|STAGE)\b)?", re.IGNORECASE | re.ASCII
)
_COMMENT = re.compile(r"/\*M?!\d*|/\*.*?(?:\*/|$)", re.DOTALL)
# The modes of metadata locks that block writes, with the statement that takes each. See sql/mdl.h in either server.
_GLOBAL_LOCKS = {
    **dict.fromkeys(("BACKUP_FTWRL1", "BACKUP_FTWRL2", "SHARED"), "FLUSH TABLES WITH READ LOCK"),
    **dict.fromkeys(("BACKUP_WAIT_FLUSH", "BACKUP_WAIT_DDL", "BACKUP_WAIT_COMMIT"), "BACKUP STAGE"),
}
_TABLE_LOCKS = {
    "SHARED_READ_ONLY": "LOCK TABLES READ",
    "SHARED_NO_READ_WRITE": "LOCK TABLES WRITE",
    "SHARED_NO_WRITE": "read lock",
    "EXCLUSIVE": "exclusive lock",
}
_TABLE_WAIT = re.compile(r"Waiting for table (metadata lock|level lock|flush)")
# The process list shows this state for a Galera applier that must wait for a session which holds LOCK TABLES (MariaDB
# 10.11).
_APPLIER_WAIT = "Waiting to execute in isolation"
_GALERA_WAIT = re.compile(r"Waiting for (certification|TOI DDL|flow control)")
_COMMIT_WAIT = re.compile(rf"Waiting for (backup|global read|commit) lock|{_GALERA_WAIT.pattern}")


@dataclass(frozen=True)
class SqlSession:
    """A row of the process list. It has been running *statement*, or been idle if that is "", for *seconds*."""

    id: int
    user: str
    seconds: int
    state: str = ""
    statement: str = ""
    database: str = ""

    @property
    def kind(self) -> str:
        """The kind of the session's statement, such as ``ALTER TABLE``, or "" if the kind is not known."""
        match = _KIND.match(_COMMENT.sub(" ", self.statement))
        return " ".join(filter(None, match.groups())).upper() if match else ""

    @property
    def changes_schema(self) -> bool:
        """Whether the session runs a schema change. CREATE TEMPORARY TABLE and ANALYZE SELECT do not count."""
        verb, _, target = self.kind.partition(" ")
        return verb in _SCHEMA_CHANGES and bool(target) and not self.waits_to_commit

    @property
    def waits_for_table(self) -> bool:
        """Whether the session waits for a lock on a whole table."""
        return bool(_TABLE_WAIT.match(self.state)) or (self.user == APPLIER and self.state == _APPLIER_WAIT)

    @property
    def waits_to_commit(self) -> bool:
        """Whether the session waits for something that blocks every write on the server."""
        return bool(_COMMIT_WAIT.match(self.state))


@dataclass(frozen=True)
class Lock:
    """A granted metadata lock. *mode* lacks the prefix ``MDL_``, and a global lock has no *database* or *table*."""

    session: int
    mode: str
    database: str = ""
    table: str = ""


@dataclass(frozen=True)
class RowWait:
    """The session *waiter* wants a row of *table* (``DATABASE.TABLE``) that the transaction of *holder* has locked."""

    waiter: int
    holder: int
    table: str


@dataclass(frozen=True)
class Blocker:
    """A *session* that blocks other sessions with its *action* on *table*.

    If *table* is "", it blocks the whole server.
    """

    session: SqlSession
    action: str
    table: str = ""

    def describe(self, node: str) -> str:
        """Return a text such as ``session 8 on n1 (user backup, LOCK TABLES READ on a.b, idle for 41 s)``."""
        session = self.session
        user = "replicated" if session.user == APPLIER else f"user {printable(session.user[:MAX_NAME])}"
        action = f"{self.action} on {printable(self.table[:MAX_NAME])}" if self.table else self.action
        activity = "running" if session.statement else "idle"
        if session.kind not in ("", self.action):
            activity += f" {session.kind}"
        return f"session {session.id} on {node} ({user}, {action}, {activity} for {session.seconds} s)"


def find_blocker(
    waiters: Sequence[SqlSession], sessions: Sequence[SqlSession], locks: Sequence[Lock], row_waits: Sequence[RowWait]
) -> Blocker | None:
    """Return the session that directly or indirectly blocks *waiters*, if the server shows it among *sessions*."""
    by_id = {session.id: session for session in sessions}
    granted = [lock for lock in locks if lock.session in by_id]
    granted.sort(key=lambda lock: (lock.mode not in _TABLE_LOCKS, -by_id[lock.session].seconds))
    held = [(by_id[lock.session], lock) for lock in granted]
    blockers: list[Blocker] = []
    if any(waiter.waits_to_commit for waiter in waiters):
        blockers += _global_locks(held)
    if any(_GALERA_WAIT.match(waiter.state) for waiter in waiters):
        blockers += _schema_changes(sessions, held)
    for waiter in sorted(waiters, key=lambda session: (session.user != APPLIER, -session.seconds)):
        if waiter.waits_for_table:
            blockers += _table_blockers(waiter, held)
    blockers += [Blocker(by_id[wait.holder], "row lock", wait.table) for wait in row_waits if wait.holder in by_id]
    waiting = {wait.waiter for wait in row_waits}
    waiting.update(session.id for session in sessions if session.waits_for_table or session.waits_to_commit)
    return min(blockers, key=lambda blocker: blocker.session.id in waiting, default=None)


def _global_locks(held: Sequence[tuple[SqlSession, Lock]]) -> Iterator[Blocker]:
    for session, lock in held:
        if not lock.database and lock.mode in _GLOBAL_LOCKS:
            yield Blocker(session, _GLOBAL_LOCKS[lock.mode])


def _schema_changes(sessions: Sequence[SqlSession], held: Sequence[tuple[SqlSession, Lock]]) -> Iterator[Blocker]:
    """Find the sessions that run a schema change, during which Galera commits nothing (total order isolation)."""
    for session in sorted(sessions, key=lambda session: -session.seconds):
        if session.changes_schema and session.seconds:
            tables = (f"{lock.database}.{lock.table}" for holder, lock in held if holder is session and lock.table)
            yield Blocker(session, session.kind, next(tables, ""))


def _table_blockers(waiter: SqlSession, held: Sequence[tuple[SqlSession, Lock]]) -> Iterator[Blocker]:
    """Find the sessions whose table locks block a waiting session.

    MariaDB does not list the lock that a session waits for. So the granted locks are compared with the table names in
    the waiting session's statement.
    """
    names = {waiter.database, *re.findall(r"[\w$]+", waiter.statement), *waiter.statement.split("`")}
    kind = waiter.kind
    for session, lock in held:
        if not lock.table or session is waiter:
            continue
        if waiter.user == APPLIER:
            # Match only the table name for an applier. An applier has no default database, and shows a statement only
            # if the write set includes one.
            is_wanted = lock.table in names or not waiter.statement
        else:
            is_wanted = {lock.database, lock.table} <= names or (kind.startswith("FLUSH") and bool(session.statement))
        if is_wanted and (lock.mode in _TABLE_LOCKS or kind.startswith(_EXCLUSIVE_STATEMENTS)):
            action = _TABLE_LOCKS.get(lock.mode, "metadata lock")
            if session.kind.startswith(_SCHEMA_CHANGES):
                action = session.kind
            yield Blocker(session, action, f"{lock.database}.{lock.table}")
