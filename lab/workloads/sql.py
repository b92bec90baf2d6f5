"""Database setup, connection pooling and error classification for the SQL workloads."""

from __future__ import annotations

import secrets
import socket
import time
from typing import TYPE_CHECKING, Any

import pymysql
from pymysql.constants import ER

from quorate.admin.workstation.deploy.services.accounts import change_accounts, sql
from quorate.admin.workstation.nodeconfig import durable
from quorate.admin.workstation.nodeconfig.site import LOOPBACK
from quorate.agents import registry
from quorate.cib.topology.model import NdbCommits
from quorate.lab.cluster.clients import Endpoint
from quorate.lab.services import tls_context
from quorate.lab.workloads.base import Refused, Rejected
from quorate.lab.workloads.link import HANDSHAKE_TIMEOUT, connect, shut_down
from quorate.lib.cluster.parallel import call_each
from quorate.lib.scripts import read_script

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest

    _Connection = pymysql.connections.Connection[pymysql.cursors.Cursor]
else:
    _Connection = pymysql.connections.Connection

PORT = 3306
RELAY_PORT = 13307
_START_RELAY = read_script(__name__, "start_relay.sh")
NOT_READY = 1047
"""'WSREP has not yet prepared node for application use': the server is outside the Primary Component or not synced."""
ROLLED_BACK = (ER.LOCK_DEADLOCK, ER.LOCK_WAIT_TIMEOUT)
"""Errors after which the transaction is rolled back. Galera reports certification conflicts as deadlocks."""
TEMPORARY_ERROR = 1297
"""NDB can report this for a commit that it has applied."""
_FRESH = 0.1
"""Seconds after its last use in which a connection needs no ping. Pings would double a busy client's requests."""
_RESUME_DELAYS = (0.05, 0.1, 0.2, 0.4)
SYNC_READS = "SET @reads = 'synced' /*M!, SESSION wsrep_sync_wait = 1 */"
"""Makes each read wait until its node has applied all previously committed transactions.

Only MariaDB executes the comment. NDB SQL nodes hold no local data that could lag.
"""


def make_database(cluster: ClusterUnderTest, name: str, statements: str = "") -> str:
    """Recreate the database and user *name*, run *statements* in it, and return the user's new password.

    Drops any existing database of that name. Returns when every node has the new database.
    """
    # The suffix satisfies plugins such as simple_password_check.
    password = f"{secrets.token_urlsafe(18)}aA1-"
    user = (
        f"DROP USER IF EXISTS '{name}'@'%';\nCREATE USER '{name}'@'%' IDENTIFIED BY '{password}';\n"
        f"GRANT ALL ON {name}.* TO '{name}'@'%';\n"
    )
    if cluster.on_ndb:
        user += durable.grant(name)
    database = f"DROP DATABASE IF EXISTS {name};\nCREATE DATABASE {name};\n"
    first, *others = cluster.nodes
    change_accounts(cluster, first, f"{database}{user}USE {name};\n{statements}")
    if cluster.on_ndb:
        # NDB shares tables between SQL nodes, but not users.
        for node in others:
            sql(cluster, node, user)
        return password
    await_replication = f"{SYNC_READS};\nSELECT 1 FROM mysql.user LIMIT 1;\n"
    call_each(lambda node: cluster.exec(node, ["mariadb"], stdin=await_replication, timeout=30), others)
    return password


def start_relays(cluster: ClusterUnderTest) -> int:
    """Relay a port of each node to that node's HAProxy, and return the port.

    The relay closes after 30 minutes or a reboot.
    """
    agent = registry.load("ndb-sql" if cluster.on_ndb else "galera")
    ports = (str(RELAY_PORT), str(cluster.topology.frontend.proxy_port(agent, PORT)))
    call_each(
        lambda node: cluster.exec(node, ["sh", "-c", _START_RELAY, "relay", cluster.address(node), *ports], timeout=20),
        cluster.nodes,
    )
    return RELAY_PORT


class SqlConnection(_Connection):
    """A connection with an adjustable timeout. On NDB, it commits as *ndb_commits* says."""

    ndb_commits: NdbCommits

    def with_timeout(self, seconds: float) -> SqlConnection:
        """Set the read and write timeouts and return self."""
        self._read_timeout = self._write_timeout = max(0.05, seconds)
        return self

    def commit(self) -> None:
        statement = durable.COMMIT[self.ndb_commits] if self._on_ndb() else "COMMIT"
        with self.cursor() as cursor:
            for delay in _RESUME_DELAYS:
                try:
                    cursor.execute(statement)
                    return
                except pymysql.MySQLError as error:
                    if code_of(error) != TEMPORARY_ERROR:
                        raise
                time.sleep(delay)
                statement = durable.RESUME[self.ndb_commits]
            cursor.execute(statement)

    def transact(self, statement: str, values: tuple[object, ...]) -> tuple[tuple[Any, ...], ...]:
        """Run *statement* in its own transaction and return its rows once that is committed."""
        on_ndb = self._on_ndb()
        if on_ndb:
            self.begin()
        with self.cursor() as cursor:
            cursor.execute(statement, values)
            rows = cursor.fetchall()
        if on_ndb:
            self.commit()
        return rows

    def _on_ndb(self) -> bool:
        return "MariaDB" not in self.get_server_info()


class ConnectionPool:
    """One persistent connection per endpoint, pinged before each use unless it has just been used.

    If *port* is not the server's port, it is the port of a relay.
    """

    def __init__(self, database: str, password: str, commits: NdbCommits, init: str = "", port: int = PORT) -> None:
        self._commits = commits
        self._port = port
        self._database = database
        self._password = password
        self._init = init or None
        self._connections: dict[Endpoint, SqlConnection] = {}
        self._sockets: dict[Endpoint, socket.socket] = {}
        self._used_at: dict[Endpoint, float] = {}

    def get(self, endpoint: Endpoint, timeout: float) -> SqlConnection:
        """Return the connection to *endpoint*, connecting if necessary. Raises :class:`Refused` if that fails."""
        handshake_timeout = min(HANDSHAKE_TIMEOUT, timeout)
        connection = self._connections.get(endpoint)
        now = time.monotonic()
        used_at, self._used_at[endpoint] = self._used_at.get(endpoint, now), now
        if connection is not None:
            try:
                if now - used_at >= _FRESH:
                    connection.with_timeout(handshake_timeout).ping(reconnect=False)
                return connection.with_timeout(timeout)
            except (pymysql.MySQLError, OSError):
                self.drop(endpoint)
        sock = connect(endpoint, self._port, timeout)
        self._sockets[endpoint] = sock
        connection = SqlConnection(
            # TLS verifies this host name against the certificate. Behind HAProxy, any server may answer.
            host=endpoint.address if self._port == PORT else LOOPBACK,
            port=self._port,
            user=self._database,
            password=self._password,
            database=self._database,
            autocommit=True,
            init_command=self._init,
            defer_connect=True,
            # By default, PyMySQL would load the system's CAs for every connection, which costs CPU time.
            ssl_disabled=not endpoint.ca_file,
            ssl=tls_context(endpoint.ca_file) if endpoint.ca_file else None,
        )
        connection.ndb_commits = self._commits
        self._connections[endpoint] = connection
        try:
            connection.with_timeout(handshake_timeout).connect(sock)
        except (pymysql.MySQLError, OSError) as error:
            self.drop(endpoint)
            raise Refused(str(error)) from None
        # TLS replaces the socket object.
        self._sockets[endpoint] = getattr(connection, "_sock", sock)
        return connection.with_timeout(timeout)

    def handle_error(self, endpoint: Endpoint, error: pymysql.MySQLError) -> Exception:
        """Drop the connection after a failed statement and return the exception that classifies *error*."""
        self.drop(endpoint)
        code = code_of(error)
        if code == NOT_READY:
            return Refused("not ready")
        if code in ROLLED_BACK:
            return Rejected(str(error))
        return error

    def drop(self, endpoint: Endpoint) -> None:
        """Abort the connection to *endpoint*, which rolls back its open transaction."""
        sock = self._sockets.pop(endpoint, None)
        shut_down(sock)
        connection = self._connections.pop(endpoint, None)
        if connection is not None:
            try:
                connection.close()
            except (pymysql.MySQLError, OSError):
                pass
        if sock is not None:
            sock.close()

    def interrupt(self) -> None:
        for sock in list(self._sockets.values()):
            shut_down(sock)

    def close(self) -> None:
        for endpoint, connection in list(self._connections.items()):
            try:
                connection.close()
            except (pymysql.MySQLError, OSError):
                pass
            self.drop(endpoint)


def code_of(error: pymysql.MySQLError) -> int:
    """Return the MySQL error number, or 0 if there is none."""
    return int(error.args[0]) if error.args and isinstance(error.args[0], int) else 0
