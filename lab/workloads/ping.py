"""Lightweight workloads that repeat one minimal request per service.

They measure only availability. The workloads that check consistency need too much CPU to run at 20 requests per second
in the lab.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Generator, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any

import pika
import pymysql

from quorate.agents.openstack.api import ApiService
from quorate.cib.topology.model import NdbCommits, Topology
from quorate.lab.cluster.clients import Endpoint
from quorate.lab.workloads import dashboard, identity, nova_api
from quorate.lab.workloads.amqp import ERRORS, ChannelPool
from quorate.lab.workloads.base import Call, LoadProfile, Workload, WorkloadSession
from quorate.lab.workloads.http import Http
from quorate.lab.workloads.sql import ConnectionPool, make_database

if TYPE_CHECKING:
    from quorate.lab.checkers.base import Checker
    from quorate.lab.cluster.under_test import ClusterUnderTest
    from quorate.lab.history import Op

RATE = 20.5
"""Default requests per second, chosen so that the measured rate is at least 20."""
DATABASE = "ping"
QUEUE = "ping"


class Ping:
    """A workload that repeats one request, recorded as ``ping`` with a sequence number.

    *pure* means that the request changes nothing, so an error counts as a failure, not as an unknown outcome.
    *prepare* creates what the clients need and returns a session factory.
    """

    profile = LoadProfile(rate=RATE)

    def __init__(
        self,
        service: str,
        description: str,
        pure: bool,
        prepare: Callable[[ClusterUnderTest], Callable[[], WorkloadSession]],
    ) -> None:
        self.name = f"ping-{service}"
        self.description = description
        self.service = service
        self.pure = frozenset({"ping"}) if pure else frozenset()
        self._prepare = prepare
        self._open: Callable[[], WorkloadSession] = _UnpreparedSession

    def prepare(self, cluster: ClusterUnderTest) -> None:
        self._open = self._prepare(cluster)

    def open(self) -> WorkloadSession:
        return self._open()

    def ops(self) -> Iterator[Call]:
        for number in itertools.count():
            yield Call("ping", number)

    def final(self) -> Generator[Call, Op, None]:
        yield from ()

    def checkers(self) -> tuple[Checker, ...]:
        return ()


class _UnpreparedSession:
    """Placeholder session until :meth:`Ping.prepare` has run."""

    def invoke(self, call: Call, endpoint: Endpoint, timeout: float) -> Any:
        raise RuntimeError("the workload was not prepared")

    def interrupt(self) -> None:
        """Nothing to interrupt."""

    def close(self) -> None:
        """Nothing to close."""


class HttpSession:
    """GET *path* on *port*: any status but the *expected* ones is a failure."""

    def __init__(self, port: int, path: str, headers: dict[str, str], expected: tuple[int, ...] = (200,)) -> None:
        self._expected = expected
        self._http = Http(port)
        self._path = path
        self._headers = headers

    def invoke(self, call: Call, endpoint: Endpoint, timeout: float) -> Any:
        self._http.request(endpoint, "GET", self._path, timeout, headers=self._headers).expect(*self._expected)

    def interrupt(self) -> None:
        self._http.interrupt()

    def close(self) -> None:
        self._http.close()


class DatabaseSession:
    """Inserts and commits one row."""

    def __init__(self, database: str, password: str, commits: NdbCommits) -> None:
        self._pool = ConnectionPool(database, password, commits)

    def invoke(self, call: Call, endpoint: Endpoint, timeout: float) -> Any:
        connection = self._pool.get(endpoint, timeout)
        try:
            connection.transact("INSERT INTO rows_written (node) VALUES (%s)", (endpoint.node,))
        except pymysql.MySQLError as error:
            raise self._pool.handle_error(endpoint, error) from None

    def interrupt(self) -> None:
        self._pool.interrupt()

    def close(self) -> None:
        self._pool.close()


class QueuePingSession:
    """Publishes a persistent message, waits for the publisher confirm, and consumes one message."""

    def __init__(self, login: tuple[str, str], queue: str) -> None:
        self._channels = ChannelPool(*login, queue)
        self._queue = queue

    def invoke(self, call: Call, endpoint: Endpoint, timeout: float) -> Any:
        channel = self._channels.get(endpoint, timeout)
        try:
            channel.basic_publish("", self._queue, b"quorate", pika.BasicProperties(delivery_mode=2))
            channel.basic_get(self._queue, auto_ack=True)
        except ERRORS:
            self._channels.drop(endpoint)
            raise

    def interrupt(self) -> None:
        self._channels.interrupt()

    def close(self) -> None:
        self._channels.close()


def _keystone(cluster: ClusterUnderTest) -> Callable[[], WorkloadSession]:
    token = identity.demo_token(cluster)
    return lambda: HttpSession(identity.PORT, identity.TOKENS, {"X-Auth-Token": token, "X-Subject-Token": token})


def _nova_api(cluster: ClusterUnderTest) -> Callable[[], WorkloadSession]:
    token = identity.demo_token(cluster)
    return lambda: HttpSession(nova_api.PORT, "/v2.1/os-keypairs", {"X-Auth-Token": token})


def _dashboard(cluster: ClusterUnderTest) -> Callable[[], WorkloadSession]:
    return lambda: HttpSession(dashboard.PORT, dashboard.LOGIN, {})


def _rabbitmq(cluster: ClusterUnderTest) -> Callable[[], WorkloadSession]:
    login = cluster.amqp_login()
    return lambda: QueuePingSession(login, cluster.prefix + QUEUE)


def _database(cluster: ClusterUnderTest) -> Callable[[], WorkloadSession]:
    table = "CREATE TABLE rows_written (id BIGINT AUTO_INCREMENT PRIMARY KEY, node VARCHAR(64))"
    database = cluster.prefix + DATABASE
    password = make_database(cluster, database, f"{table};\n")
    return partial(DatabaseSession, database, password, cluster.ndb_commits)


def _declared_api(api: type[ApiService], cluster: ClusterUnderTest) -> Callable[[], WorkloadSession]:
    if not api.protected_path:
        return lambda: HttpSession(api.port, api.health_path, {}, (200, 204, *api.also_healthy))
    # The project's policy is unknown, and may demand a role that the demo user lacks.
    token = identity.admin_token(cluster)
    return lambda: HttpSession(api.port, f"/{api.protected_path}", {"X-Auth-Token": token})


def declared_pings(topology: Topology) -> Iterator[Ping]:
    """Create a workload for each API that *topology* declares. It sends the request of the readiness check."""
    for api in (service.agent for service in topology.declared):
        if issubclass(api, ApiService):
            request = f"/{api.protected_path} with a token" if api.protected_path else api.health_path
            yield Ping(api.name, f"request {request}", pure=True, prepare=partial(_declared_api, api))


PING_WORKLOADS: tuple[Callable[[], Workload], ...] = (
    partial(Ping, "keystone", "validate a token, which reads the database", pure=True, prepare=_keystone),
    partial(Ping, "nova-api", "list key pairs, which uses keystone and the database", pure=True, prepare=_nova_api),
    partial(Ping, "dashboard", "fetch the login page", pure=True, prepare=_dashboard),
    partial(Ping, "rabbitmq", "publish a message with a confirm and consume one", pure=False, prepare=_rabbitmq),
    partial(Ping, "galera", "insert and commit a row", pure=False, prepare=_database),
    partial(Ping, "ndb-sql", "insert and commit a row", pure=False, prepare=_database),
)
