"""Insert unique rows on all nodes and read them back at the end. No acknowledged row may be lost."""

from __future__ import annotations

import itertools
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any

import pymysql

from quorate.cib.topology.model import NdbCommits
from quorate.lab.checkers.sets import SetChecker
from quorate.lab.cluster.clients import Endpoint
from quorate.lab.workloads.base import Call, LoadProfile, NoConnection, Refused, Rejected
from quorate.lab.workloads.sql import RELAY_PORT, ConnectionPool, make_database, start_relays

if TYPE_CHECKING:
    from quorate.lab.checkers.base import Checker
    from quorate.lab.cluster.under_test import ClusterUnderTest
    from quorate.lab.history import Op

# The operations in the history.
INSERT = "insert"
READ = "read"

PROXIED_TABLE = "chaos_proxy.numbers"
_CHUNK = 5000
"""Rows per final read, so that it meets its deadline however long the run was."""


class SqlSet:
    """Operations: ``insert`` N, and the final ``read`` [from, to), which returns a node's numbers in that range."""

    name = "sql-set"
    description = "insert unique rows on all nodes; every acknowledged row must end up on every node"
    service = "galera"
    pure = frozenset({READ})
    profile = LoadProfile(rate=30)
    database = "chaos_set"

    def __init__(self) -> None:
        self._database = self.database
        self._password = ""
        self._commits = NdbCommits.DURABLE
        self._nodes: tuple[str, ...] = ()
        self._next = 0

    def prepare(self, cluster: ClusterUnderTest) -> None:
        self._nodes = cluster.nodes
        self._commits = cluster.ndb_commits
        self._database = cluster.prefix + self.database
        self._password = make_database(cluster, self._database, "CREATE TABLE numbers (n BIGINT PRIMARY KEY);\n")

    def open(self) -> SqlSetSession:
        return SqlSetSession(ConnectionPool(self._database, self._password, self._commits))

    def ops(self) -> Iterator[Call]:
        for number in itertools.count():
            self._next = number + 1
            yield Call(INSERT, number)

    def final(self) -> Generator[Call, Op, None]:
        for node in self._nodes:
            for start in range(0, self._next, _CHUNK):
                yield Call(READ, [start, start + _CHUNK], node=node, pinned=True)

    def checkers(self) -> tuple[Checker, ...]:
        return (SetChecker(self.name, INSERT, READ),)


class ProxiedSqlSet(SqlSet):
    """Inserts as a service does: through the HAProxy of one node, without trying another node. Reads are direct.

    The node of an insert is therefore the client's, not the database server's.
    """

    name = "sql-proxy"
    description = "insert unique rows through each node's HAProxy; every acknowledged row must end up on every node"
    profile = LoadProfile(rate=9, min_rate=3)
    database = PROXIED_TABLE.partition(".")[0]

    def prepare(self, cluster: ClusterUnderTest) -> None:
        super().prepare(cluster)
        start_relays(cluster)

    def open(self) -> SqlSetSession:
        return ProxiedSession(
            ConnectionPool(self._database, self._password, self._commits, port=RELAY_PORT), super().open()
        )


class SqlSetSession:
    def __init__(self, pool: ConnectionPool) -> None:
        self._pool = pool

    def invoke(self, call: Call, endpoint: Endpoint, timeout: float) -> Any:
        connection = self._pool.get(endpoint, timeout)
        try:
            if call.f == INSERT:
                # A duplicate-key error is indeterminate: numbers are unique, so this operation inserted the row.
                connection.transact("INSERT INTO numbers (n) VALUES (%s)", (call.value,))
                return None
            rows = connection.transact("SELECT n FROM numbers WHERE n >= %s AND n < %s ORDER BY n", tuple(call.value))
            return [row[0] for row in rows]
        except pymysql.MySQLError as error:
            raise self._pool.handle_error(endpoint, error) from None

    def interrupt(self) -> None:
        self._pool.interrupt()

    def close(self) -> None:
        self._pool.close()


class ProxiedSession(SqlSetSession):
    """Inserts through *pool*, and reads through the session *direct*."""

    def __init__(self, pool: ConnectionPool, direct: SqlSetSession) -> None:
        super().__init__(pool)
        self._direct = direct

    def invoke(self, call: Call, endpoint: Endpoint, timeout: float) -> Any:
        if call.f == READ:
            return self._direct.invoke(call, endpoint, timeout)
        try:
            return super().invoke(call, endpoint, timeout)
        except NoConnection:
            # The relay represents the service, and the service has failed together with its node.
            raise
        except Refused as refusal:
            # A service has no other proxy to try, so the failure belongs to this node.
            raise Rejected(str(refusal)) from None

    def interrupt(self) -> None:
        super().interrupt()
        self._direct.interrupt()

    def close(self) -> None:
        super().close()
        self._direct.close()
