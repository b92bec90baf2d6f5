"""The database load of 1300 hypervisors, each of which reports its state every 10 s."""

from __future__ import annotations

import itertools
import queue
import time
from collections import Counter
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING

import pymysql

from quorate.lab.cluster.clients import Endpoint
from quorate.lab.workloads.base import Call, LoadProfile, NoConnection, Refused, Rejected
from quorate.lab.workloads.sql import PORT, ConnectionPool, make_database, start_relays

if TYPE_CHECKING:
    from quorate.lab.checkers.base import Checker
    from quorate.lab.cluster.under_test import ClusterUnderTest
    from quorate.lab.history import Op

HYPERVISORS = 1300
_RATE = HYPERVISORS / 10
_TIMEOUT = 5.0
_COMMIT_TIME = 1.0
"""Seconds of the timeout that are reserved for the commit.

Unlike nova-conductor, this workload closes the connection at a timeout.
"""
_CONNECTIONS_PER_NODE = 16
_DATABASE = "chaos_heartbeats"
_SCHEMA = (
    "CREATE TABLE services (id INT PRIMARY KEY, report_count INT NOT NULL DEFAULT 0, updated_at DATETIME(6));\n"
    f"INSERT INTO services (id) VALUES {', '.join(f'({number})' for number in range(HYPERVISORS))};\n"
)
_REPORT = "UPDATE services SET report_count = report_count + 1, updated_at = NOW(6) WHERE id = %s"


class Heartbeats:
    """Operation: ``report`` HYPERVISOR.

    As with Nova's conductors, the least busy node takes a report, and commits it through its HAProxy with a connection
    from a limited pool. A busy host does not lower the rate, because some faults show only under this load.
    """

    name = "sql-heartbeats"
    description = f"commit {_RATE:g} small updates a second, as {HYPERVISORS} hypervisors do"
    service = "galera"
    pure: frozenset[str] = frozenset()
    profile = LoadProfile(rate=_RATE, min_rate=_RATE, timeout=_TIMEOUT, workers=round(_RATE * (_TIMEOUT + 1)))

    def __init__(self) -> None:
        self._free: dict[str, queue.LifoQueue[ConnectionPool]] = {}
        self._in_flight: Counter[str] = Counter()

    def prepare(self, cluster: ClusterUnderTest) -> None:
        database = cluster.prefix + _DATABASE
        password = make_database(cluster, database, _SCHEMA)
        port = start_relays(cluster) if cluster.topology.frontend.proxy else PORT
        self.use_nodes(cluster.nodes, partial(ConnectionPool, database, password, cluster.ndb_commits, port=port))

    def use_nodes(self, nodes: Iterable[str], connection: Callable[[], ConnectionPool]) -> None:
        """Give each of *nodes* its share of the connections that *connection* returns."""
        for node in nodes:
            self._free[node] = queue.LifoQueue()
            for _ in range(_CONNECTIONS_PER_NODE):
                self._free[node].put(connection())

    def open(self) -> HeartbeatSession:
        return HeartbeatSession(self._free)

    def ops(self) -> Iterator[Call]:
        nodes = list(self._free)
        for hypervisor in itertools.cycle(range(HYPERVISORS)):
            # The nodes take turns if they are equally busy.
            nodes.append(nodes.pop(0))
            node = min(nodes, key=self._in_flight.__getitem__)
            self._in_flight[node] += 1
            yield Call("report", hypervisor, node=node)

    def ended(self, op: Op) -> None:
        self._in_flight[op.direct_to] -= 1

    def final(self) -> Generator[Call, Op, None]:
        yield from ()

    def checkers(self) -> tuple[Checker, ...]:
        return ()

    def close(self) -> None:
        for free in self._free.values():
            while not free.empty():
                free.get().close()


class HeartbeatSession:
    """Borrows one of a node's *free* connections for each operation."""

    def __init__(self, free: Mapping[str, queue.LifoQueue[ConnectionPool]]) -> None:
        self._free = free
        self._borrowed: ConnectionPool | None = None

    def invoke(self, call: Call, endpoint: Endpoint, timeout: float) -> None:
        deadline = time.monotonic() + timeout
        try:
            pool = self._borrowed = self._free[endpoint.node].get(timeout=max(timeout - _COMMIT_TIME, 0.0))
        except queue.Empty:
            raise Rejected("no connection of the pool became free") from None
        try:
            pool.get(endpoint, max(deadline - time.monotonic(), 0.05)).transact(_REPORT, (call.value,))
        except NoConnection:
            # The node's conductor has failed together with its node, so another conductor takes the report.
            raise
        except Refused as refusal:
            raise Rejected(str(refusal)) from None
        except pymysql.MySQLError as error:
            raise pool.handle_error(endpoint, error) from None
        finally:
            self._borrowed = None
            self._free[endpoint.node].put(pool)

    def interrupt(self) -> None:
        if pool := self._borrowed:
            pool.interrupt()

    def close(self) -> None:
        """Do nothing, because the connections belong to the workload."""
