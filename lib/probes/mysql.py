"""A minimal MySQL client for monitors: log in over the UNIX socket and run one query.

The server authenticates root by its uid (MariaDB's ``unix_socket`` plugin), so no password is needed. Importing a full
client would cost 60 ms of CPU. Implements the version 10 handshake and text result sets of the MariaDB and MySQL
client/server protocol.
"""

from __future__ import annotations

from quorate.lib.probes.tcp import Connection, HealthCheckError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host

CLIENT_LONG_PASSWORD, CLIENT_PROTOCOL_41 = 0x1, 0x200
CLIENT_SECURE_CONNECTION, CLIENT_PLUGIN_AUTH = 0x8000, 0x80000
COM_QUIT, COM_QUERY = b"\x01", b"\x03"
OK, ERROR, END, AUTH_SWITCH = 0x00, 0xFF, 0xFE, 0xFE
NULL = 0xFB

# Global and per-user connection limits. The server is working, and a restart would only move its load elsewhere.
TOO_MANY_CONNECTIONS = (1040, 1203, 1226)


class SqlError(HealthCheckError):
    """The server is alive but returned an error packet."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(f"error {code}: {message}")
        self.code = code


def query(host: Host, path: str, user: str, statement: str, deadline: Deadline) -> list[list[str]]:
    """Run *statement* as *user* over the UNIX socket *path* and return its rows, with NULL as "".

    Raises HealthCheckError, or its subclass SqlError for an error from the server.
    """
    with Connection(host, path, deadline) as connection:
        greeting = _packet(connection)
        if greeting[:1] == b"\xff":
            raise _error(greeting)
        if greeting[:1] != b"\x0a":
            raise HealthCheckError(f"{path} sent an invalid MySQL handshake")
        _login(connection, user)
        _send(connection, 0, COM_QUERY + statement.encode("utf-8"))
        rows = _result(connection)
        _send(connection, 0, COM_QUIT)
        return rows


def _login(connection: Connection, user: str) -> None:
    flags = CLIENT_LONG_PASSWORD | CLIENT_PROTOCOL_41 | CLIENT_SECURE_CONNECTION | CLIENT_PLUGIN_AUTH
    response = (
        flags.to_bytes(4, "little")
        + (1 << 24).to_bytes(4, "little")
        + bytes([33])
        + bytes(23)
        + user.encode("utf-8")
        + b"\0\0"
        + b"mysql_native_password\0"
    )
    _send(connection, 1, response)
    # An account can have several authentication plugins. Send each an empty response until one accepts our uid.
    for _ in range(4):
        answer, sequence = _packet_with_sequence(connection)
        if answer[0] == OK:
            return
        if answer[0] == ERROR:
            raise _error(answer)
        _send(connection, sequence + 1, b"")
    raise HealthCheckError(f"socket authentication failed for database user {user}")


def _result(connection: Connection) -> list[list[str]]:
    head = _packet(connection)
    if head[0] == ERROR:
        raise _error(head)
    if head[0] == OK:
        return []
    columns = head[0]
    for _ in range(columns):
        _packet(connection)
    _packet(connection)
    rows: list[list[str]] = []
    while True:
        packet = _packet(connection)
        if packet[0] == ERROR:
            raise _error(packet)
        if packet[0] == END and len(packet) < 9:
            return rows
        try:
            rows.append(_row(packet, columns))
        except (IndexError, KeyError):
            raise HealthCheckError("the server sent a malformed row") from None


def _row(packet: bytes, columns: int) -> list[str]:
    values: list[str] = []
    offset = 0
    for _ in range(columns):
        length = packet[offset]
        offset += 1
        if length == NULL:
            values.append("")
            continue
        if length > NULL:
            size = {0xFC: 2, 0xFD: 3, 0xFE: 8}[length]
            length = int.from_bytes(packet[offset : offset + size], "little")
            offset += size
        values.append(packet[offset : offset + length].decode("utf-8", "replace"))
        offset += length
    return values


def _error(packet: bytes) -> SqlError:
    text = packet[3:].decode("utf-8", "replace")
    return SqlError(int.from_bytes(packet[1:3], "little"), text[6:] if text[:1] == "#" else text)


def _send(connection: Connection, sequence: int, payload: bytes) -> None:
    connection.send(len(payload).to_bytes(3, "little") + bytes([sequence & 0xFF]) + payload)


def _packet_with_sequence(connection: Connection) -> tuple[bytes, int]:
    head = connection.exactly(4)
    size = int.from_bytes(head[:3], "little")
    payload = connection.exactly(size) if size else b"\xfe"
    return payload, head[3]


def _packet(connection: Connection) -> bytes:
    return _packet_with_sequence(connection)[0]
