"""Write registers on one node and read them on another. Reads must reflect every acknowledged write.

Like the services, the sessions in a lab depend on the server's default for causal reads. A real cluster may instead
keep all clients on one server, so the sessions there ask for causal reads.
"""

from __future__ import annotations

import random
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any

import pymysql

from quorate.cib.topology.model import NdbCommits
from quorate.lab.checkers.register import READ, WRITE, RegisterChecker
from quorate.lab.cluster.clients import Endpoint
from quorate.lab.workloads.base import Call, LoadProfile
from quorate.lab.workloads.sql import SYNC_READS, ConnectionPool, make_database

if TYPE_CHECKING:
    from quorate.lab.checkers.base import Checker
    from quorate.lab.cluster.under_test import ClusterUnderTest
    from quorate.lab.history import Op

_DATABASE = "chaos_register"
KEYS = 12


class SqlRegister:
    """Operations: ``write`` [key, n] with increasing n and one writer per key; ``read`` key (returns n or None)."""

    name = "sql-register"
    description = "write registers on one node and read them on another; no read may be stale"
    service = "galera"
    pure = frozenset({READ})
    profile = LoadProfile(rate=15)

    def __init__(self) -> None:
        self._random = random.Random()
        self._database = _DATABASE
        self._password = ""
        self._commits = NdbCommits.DURABLE
        self._init = ""
        self._nodes: tuple[str, ...] = ()
        self._next = dict.fromkeys(range(KEYS), 1)
        self._writing: set[int] = set()
        self._writer: dict[int, str] = {}
        self._last = 0

    def prepare(self, cluster: ClusterUnderTest) -> None:
        self._nodes = cluster.nodes
        self._commits = cluster.ndb_commits
        self._init = "" if cluster.disposable else SYNC_READS
        table = "CREATE TABLE registers (k INT PRIMARY KEY, n BIGINT NOT NULL)"
        self._database = cluster.prefix + _DATABASE
        self._password = make_database(cluster, self._database, f"{table};\n")

    def open(self) -> SqlRegisterSession:
        return SqlRegisterSession(ConnectionPool(self._database, self._password, self._commits, self._init))

    def ops(self) -> Iterator[Call]:
        while True:
            free = sorted(set(range(KEYS)) - self._writing)
            if free:
                key = self._random.choice(free)
                self._writing.add(key)
                number = self._next[key]
                self._next[key] += 1
                yield Call(WRITE, [key, number])
            # Stale reads are most likely for the key written last, on a node other than its writer.
            for key in (self._last, self._random.randrange(KEYS)):
                others = [node for node in self._nodes if node != self._writer.get(key)]
                yield Call(READ, key, node=self._random.choice(others) if others else "")

    def final(self) -> Generator[Call, Op, None]:
        for node in self._nodes:
            for key in range(KEYS):
                yield Call(READ, key, node=node, pinned=True)

    def checkers(self) -> tuple[Checker, ...]:
        return (RegisterChecker(self.name),)

    def ended(self, op: Op) -> None:
        if op.f == WRITE:
            self._last, _ = op.value
            self._writing.discard(self._last)
            self._writer[self._last] = op.node


class SqlRegisterSession:
    def __init__(self, pool: ConnectionPool) -> None:
        self._pool = pool

    def invoke(self, call: Call, endpoint: Endpoint, timeout: float) -> Any:
        connection = self._pool.get(endpoint, timeout)
        try:
            if call.f == READ:
                rows = connection.transact("SELECT n FROM registers WHERE k = %s", (call.value,))
                return int(rows[0][0]) if rows else None
            # An indeterminate write may arrive after the next one and must not lower the value.
            connection.transact(
                "INSERT INTO registers (k, n) VALUES (%s, %s) ON DUPLICATE KEY UPDATE n = GREATEST(n, VALUES(n))",
                tuple(call.value),
            )
            return None
        except pymysql.MySQLError as error:
            raise self._pool.handle_error(endpoint, error) from None

    def interrupt(self) -> None:
        self._pool.interrupt()

    def close(self) -> None:
        self._pool.close()
