"""Run SQL through PyMySQL within one overall deadline. Only the depth-0 monitor uses :mod:`mysql` instead.

PyMySQL's own timeouts apply to each read, so a server that trickles could hold it forever. It therefore gets our
:class:`ProbeConnection` in place of a socket. That needs no thread, and gives the errors of every other health check.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

import pymysql
from pymysql.constants import CLIENT, CR

from quorate.lib.probes import mysql
from quorate.lib.probes.tcp import HealthCheckError, ProbeConnection
from quorate.lib.probes.tls import TlsConnection
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

RECEIVE_SIZE = 16384


def query(
    host: Host,
    address: str | tuple[str, int],
    user: str,
    statement: str,
    deadline: Deadline,
    *,
    password: bytes = b"",
    database: str = "",
    tls: ssl.SSLContext | None = None,
    before: tuple[str, ...] = (),
    multi_statements: bool = False,
) -> list[list[str]]:
    """Log in as *user*, run *statement* and disconnect. Return its rows as text, with NULL as "".

    No other statement is sent, so the session has the server's default for ``autocommit``.

    Args:
        address: The path of a UNIX socket, or a host and a port.
        tls: Use TLS with this context, which must not verify the host name. Without it, TLS is never used.
        before: Statements to run first, in the same session.
        multi_statements: Allow several statements, separated by semicolons, and return the rows of the last one. The
            server does not wait for the client between them.

    Raises:
        HealthCheckError: The server did not answer properly in time. ``mysql.SqlError`` and ``mysql.LoginRefused``
            are the subclasses for an error that it returned.
        OcfError: This process cannot open a socket.
    """
    with session(
        host, address, user, deadline, password=password, database=database, tls=tls, multi_statements=multi_statements
    ) as execute:
        for earlier in before:
            execute(earlier, deadline)
        return execute(statement, deadline)


@contextmanager
def session(
    host: Host,
    address: str | tuple[str, int],
    user: str,
    deadline: Deadline,
    *,
    password: bytes = b"",
    database: str = "",
    tls: ssl.SSLContext | None = None,
    multi_statements: bool = False,
) -> Iterator[Callable[[str, Deadline], list[list[str]]]]:
    """Log in, and yield a function that runs a statement before its own deadline. See :func:`query` for the rest."""
    session_type = _UnixSocketSession if isinstance(address, str) else _Session
    client = session_type(
        user=user.encode("utf-8", "surrogateescape"),
        password=password,
        database=database or None,
        client_flag=CLIENT.MULTI_STATEMENTS if multi_statements else 0,
        ssl=tls,
        # PyMySQL 1.2 would otherwise prefer TLS, and load the system's CAs for every connection.
        ssl_disabled=tls is None,
        autocommit=None,
        # Return the values as bytes. The process list can contain invalid UTF-8.
        conv={},
        use_unicode=False,
        defer_connect=True,
    )
    with ProbeConnection(host, address, deadline) as connection, client:
        socket = _DeadlineSocket(connection)
        if tls:
            client.ctx = _DeadlineTlsContext(tls)

        def execute(statement: str, until: Deadline) -> list[list[str]]:
            connection.deadline = until
            with _translated_errors(connection.label, socket):
                return _execute(client, statement)

        with _translated_errors(connection.label, socket):
            client.connect(socket)
        yield execute


@contextmanager
def _translated_errors(label: str, socket: _DeadlineSocket) -> Iterator[None]:
    try:
        yield
    except HealthCheckError:
        raise
    except Exception as error:
        # A malformed packet can cause almost any exception in PyMySQL.
        raise _translate(error, label, socket.last_read) from None


def _execute(client: _Session, statement: str) -> list[list[str]]:
    cursor = client.cursor()
    cursor.execute(statement)
    has_more_results = True
    while has_more_results:
        has_more_results = bool(cursor.nextset())
    rows = cursor.fetchall()
    if any(len(row) != len(cursor.description) for row in rows):
        raise HealthCheckError("the server sent a malformed row")
    return [[(value or b"").decode("utf-8", "replace") for value in row] for row in rows]


def _translate(error: Exception, label: str, last_packet: bytes) -> HealthCheckError:
    """Return our error for one that PyMySQL raised after it had read *last_packet* from the server at *label*."""
    code = error.args[0] if isinstance(error, pymysql.MySQLError) and error.args else None
    if last_packet[:1] == bytes([mysql.ERROR]):
        # Parse the server's error packet here, because PyMySQL 1.0 drops six characters of a message that has no
        # SQLSTATE, such as "Too many connections".
        from_server = mysql.parse_error(last_packet)
        if from_server.code == code:
            return from_server
    if code == CR.CR_SERVER_LOST:
        return HealthCheckError(f"{label} closed the connection without an answer")
    return HealthCheckError(f"PyMySQL cannot use the answer of {label}: {type(error).__name__}: {error}")


class _DeadlineSocket:
    """The part of a socket's interface that PyMySQL uses. Reads and writes raise HealthCheckError."""

    def __init__(self, connection: ProbeConnection) -> None:
        self.last_read = b""
        self._connection = connection
        self._channel: ProbeConnection | TlsConnection = connection
        self._buffer = bytearray()

    def start_tls(self, context: ssl.SSLContext) -> None:
        # Data that arrived before the TLS handshake must not be mistaken for encrypted data.
        self._buffer.clear()
        self._channel = TlsConnection(self._connection, context)

    def makefile(self, mode: str) -> _DeadlineSocket:
        return self

    def read(self, size: int) -> bytes:
        while len(self._buffer) < size:
            self._buffer += self._channel.receive(RECEIVE_SIZE)
        self.last_read = bytes(self._buffer[:size])
        del self._buffer[:size]
        return self.last_read

    def sendall(self, data: bytes) -> None:
        self._channel.send(data)

    def settimeout(self, seconds: float | None) -> None:
        """Do nothing, because the connection's deadline applies."""

    def close(self) -> None:
        self._connection.close()


class _DeadlineTlsContext:
    """The part of SSLContext's interface that PyMySQL uses. A real SSLContext accepts only real sockets."""

    def __init__(self, context: ssl.SSLContext) -> None:
        self._context = context

    def wrap_socket(self, socket: _DeadlineSocket, server_hostname: str) -> _DeadlineSocket:
        socket.start_tls(self._context)
        return socket


# Use PyMySQL's class without its type stubs, which allow only real sockets, and lack the methods for authentication.
_PyMySqlConnection: Any = pymysql.Connection


class _Session(_PyMySqlConnection):  # type: ignore[misc]
    def set_character_set(self, charset: str, collation: str | None = None) -> None:
        """Skip the ``SET NAMES`` of PyMySQL 1.1 and later (https://github.com/PyMySQL/PyMySQL/issues/1092).

        The login has already chosen the character set, and the sentinels would measure one more round trip.
        """

    def _request_authentication(self) -> None:
        """Refuse a server that does not offer the requested TLS. PyMySQL 1.0 and 1.1 would log in without TLS."""
        if self.ssl and not self.server_capabilities & CLIENT.SSL:
            raise HealthCheckError("the server does not offer TLS")
        super()._request_authentication()


class _UnixSocketSession(_Session):
    """A PyMySQL connection over a UNIX socket, which accepts the same accounts as the depth-0 monitor's probe."""

    # PyMySQL sets this only for a UNIX socket that it opens itself. With it, caching_sha2_password needs no RSA key.
    _secure = True

    def _process_auth(self, plugin: bytes, packet: Any, *handler: object) -> Any:
        """Answer the server's requests to switch to another plugin, and return its OK packet.

        PyMySQL (1.0 to 1.2) answers only one, but a MariaDB account can be ``IDENTIFIED VIA one OR another``.
        """
        unsupported = b""
        try:
            for _round in range(mysql.MAX_AUTH_ROUNDS):
                if plugin in (mysql.NATIVE_PASSWORD, mysql.CACHING_SHA2_PASSWORD):
                    packet = super()._process_auth(plugin, packet, *handler)
                else:
                    # An empty response makes the server try the next plugin.
                    unsupported = plugin if self.password else b""
                    self.write_packet(b"")
                    packet = self._read_packet()
                if packet.is_ok_packet():
                    return packet
                packet.advance(1)
                plugin = packet.read_string() or plugin
        except pymysql.MySQLError as error:
            if not unsupported or error.args[0] in mysql.TOO_MANY_CONNECTIONS:
                raise
        raise mysql.unsupported_plugin(self.user.decode("utf-8", "replace"), unsupported)
