"""Ask a database server what its statements wait for.

This changes nothing, and runs only after a failed write or for a status.

:mod:`quorate.agents.common.sql_blockers` has the rules.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from quorate.agents.common.sql_blockers import APPLIER, Lock, RowWait, SqlSession, find_blocker
from quorate.agents.common.sql_monitor import SqlMonitor
from quorate.lib.probes.mysql import SqlError
from quorate.lib.system.deadline import Deadline

# A client's wait is reported if it lasts at least this many seconds.
LONG_WAIT = 3
SESSIONS = (
    "SELECT id, user, IFNULL(time, 0), state, LEFT(info, 16000), db FROM information_schema.processlist"
    " WHERE id <> CONNECTION_ID()"
)
UNKNOWN_TABLE = 1109


@dataclass(frozen=True)
class Queries:
    """The queries with which one kind of server lists its locks (:class:`Lock`) and its row waits (:class:`RowWait`).

    The query for row waits is optional. *commit_state* is the state that the server's process list shows for a session
    that cannot commit.
    """

    commit_state: str
    locks: str
    row_waits: str = ""


MARIADB = Queries(
    commit_state="Waiting for certification",
    locks="SELECT thread_id, SUBSTRING(lock_mode, 5), table_schema, table_name"
    " FROM information_schema.metadata_lock_info WHERE lock_type IN ('Backup lock', 'Table metadata lock')",
    row_waits="SELECT waiter.trx_mysql_thread_id, holder.trx_mysql_thread_id, REPLACE(lock_table, '`', '')"
    " FROM information_schema.innodb_lock_waits JOIN information_schema.innodb_locks ON lock_id = requested_lock_id"
    " JOIN information_schema.innodb_trx waiter ON waiter.trx_id = requesting_trx_id"
    " JOIN information_schema.innodb_trx holder ON holder.trx_id = blocking_trx_id",
)
# NDB itself ends a wait for a row after TransactionDeadlockDetectionTimeout.
NDB = Queries(
    commit_state="Waiting for commit lock",
    locks="SELECT processlist_id, lock_type, object_schema, object_name FROM performance_schema.metadata_locks"
    " JOIN performance_schema.threads ON thread_id = owner_thread_id"
    " WHERE lock_status = 'GRANTED' AND object_type IN ('GLOBAL', 'TABLE') AND processlist_id IS NOT NULL",
)


class Waits:
    """Explains the waits on the server of *node*. No result contains text from a statement."""

    def __init__(self, monitor: SqlMonitor, queries: Queries, node: str) -> None:
        self._monitor = monitor
        self._queries = queries
        self._node = node

    def of_clients(self, deadline: Deadline) -> str:
        """Describe what has kept a statement waiting for LONG_WAIT seconds, or return "". Raises HealthCheckError.

        If no statement waits, this method runs only two cheap queries. The second query fails if the account cannot see
        all sessions.
        """
        sessions = self.sessions(deadline)
        slow = {session.id: session for session in sessions if session.statement and session.seconds >= LONG_WAIT}
        waiters = [session for session in slow.values() if session.waits_for_table or session.waits_to_commit]
        row_waits = [wait for wait in self._row_waits(deadline) if wait.waiter in slow]
        if not waiters and not row_waits:
            return ""
        return self._explain("Statements", waiters, sessions, deadline, row_waits=row_waits)

    def of_write(self, table: str, deadline: Deadline) -> str:
        """Describe what has just kept a write to *table* from committing, or return "". Raises HealthCheckError.

        A lock that only other clients wait for is not reported, unless it blocks replication.
        """
        sessions = self.sessions(deadline)
        waiters = [session for session in sessions if session.user == APPLIER and session.waits_for_table]
        # The test write may no longer be in the process list, so create placeholder sessions that represent it.
        states = (self._queries.commit_state, "Waiting for table metadata lock")
        waiters += [SqlSession(id=0, user="", seconds=0, state=state, statement=table) for state in states]
        return self._explain("Writes", waiters, sessions, deadline)

    def of_appliers(self, sessions: list[SqlSession], deadline: Deadline) -> str:
        """Describe the lock for which an applier among *sessions* waits, or return "". Raises HealthCheckError."""
        waiters = [session for session in sessions if session.user == APPLIER and session.waits_for_table]
        return self._explain("Replicated writes", waiters, sessions, deadline) if waiters else ""

    def _explain(
        self,
        subject: str,
        waiters: list[SqlSession],
        sessions: list[SqlSession],
        deadline: Deadline,
        *,
        row_waits: Sequence[RowWait] = (),
    ) -> str:
        locks = []
        obstacle = ""
        try:
            rows = self._rows(self._queries.locks, deadline, width=4, numbers=(0,))
            locks = [Lock(int(session), mode, database, table) for session, mode, database, table in rows]
        except SqlError as error:
            obstacle = "load the plugin metadata_lock_info" if error.code == UNKNOWN_TABLE else error.detail
        if blocker := find_blocker(waiters, sessions, locks, row_waits):
            return f"{subject} wait for {blocker.describe(self._node)}"
        if obstacle:
            return f"{subject} wait, and the server on {self._node} does not list its locks: {obstacle}"
        if waiter := next((waiter for waiter in waiters if waiter.id and waiter.waits_for_table), None):
            return f"Session {waiter.id} on {self._node} has waited {waiter.seconds} s for a table; no holder was found"
        return ""

    def sessions(self, deadline: Deadline) -> list[SqlSession]:
        """Return the process list. Raises HealthCheckError."""
        rows = self._rows(SESSIONS, deadline, width=6, numbers=(0, 2))
        return [
            SqlSession(
                id=int(number), user=user, seconds=int(time), state=state, statement=statement, database=database
            )
            for number, user, time, state, statement, database in rows
        ]

    def _row_waits(self, deadline: Deadline) -> list[RowWait]:
        if not self._queries.row_waits:
            return []
        rows = self._rows(self._queries.row_waits, deadline, width=3, numbers=(0, 1))
        return [RowWait(int(waiter), int(holder), table) for waiter, holder, table in rows]

    def _rows(self, query: str, deadline: Deadline, *, width: int, numbers: tuple[int, ...]) -> list[list[str]]:
        """Return the rows that have *width* columns, with a natural number in each of the columns *numbers*."""
        return [
            row
            for row in self._monitor.query(query, deadline)
            if len(row) == width and all(row[column].isdecimal() and len(row[column]) <= 20 for column in numbers)
        ]
