"""Insert unique rows on all nodes and read them back at the end. No acknowledged row may be lost."""

from __future__ import annotations

import itertools
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any

import pymysql

from quorate.lab.checkers.sets import SetChecker
from quorate.lab.workloads.base import Call, Endpoint, LoadProfile
from quorate.lab.workloads.sql import SYNC_READS, ConnectionPool, make_database

if TYPE_CHECKING:
    from quorate.lab.checkers.base import Checker
    from quorate.lab.cluster.under_test import ClusterUnderTest
    from quorate.lab.history import Op

_DATABASE = "chaos_set"
_CHUNK = 5000
"""Rows per final read, so that it meets its deadline however long the run was."""


class SqlSet:
    """Operations: ``insert`` N, and the final ``read`` [from, to), which returns a node's numbers in that range."""

    name = "sql-set"
    description = "insert unique rows on all nodes; every acknowledged row must end up on every node"
    service = "galera"
    pure = frozenset({"read"})
    profile = LoadProfile(rate=30)

    def __init__(self) -> None:
        self._password = ""
        self._nodes: tuple[str, ...] = ()
        self._next = 0

    def prepare(self, cluster: ClusterUnderTest) -> None:
        self._nodes = cluster.nodes
        self._password = make_database(cluster, _DATABASE, "CREATE TABLE numbers (n BIGINT PRIMARY KEY);\n")

    def open(self) -> SqlSetSession:
        return SqlSetSession(ConnectionPool(_DATABASE, self._password, SYNC_READS))

    def ops(self) -> Iterator[Call]:
        for number in itertools.count():
            self._next = number + 1
            yield Call("insert", number)

    def final(self) -> Generator[Call, Op, None]:
        for node in self._nodes:
            for start in range(0, self._next, _CHUNK):
                yield Call("read", [start, start + _CHUNK], node=node, pinned=True)

    def checkers(self) -> tuple[Checker, ...]:
        return (SetChecker(self.name, "insert", "read"),)


class SqlSetSession:
    def __init__(self, pool: ConnectionPool) -> None:
        self._pool = pool

    def invoke(self, call: Call, endpoint: Endpoint, timeout: float) -> Any:
        connection = self._pool.get(endpoint, timeout)
        try:
            if call.f == "insert":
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
