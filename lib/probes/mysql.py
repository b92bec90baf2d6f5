"""A minimal MySQL client for monitors: log in over the UNIX socket and run one query.

Importing a full client would cost 60 ms of CPU. Implements the version 10 handshake and text result sets of the MariaDB
and MySQL client/server protocol. The server authenticates us by our uid, or by a password.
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
# A resource limit of the account, and its MAX_STATEMENT_TIME.
ACCOUNT_LIMITS = (1226, 1969)
WRONG_CREDENTIALS = (1045, 1130, 1698)
MISSING_PRIVILEGE, UNSUPPORTED_PLUGIN = 1227, 1251
# The account's plugin is not loaded, its password has expired, it needs TLS, or it is locked or blocked.
UNUSABLE_ACCOUNT = (1275, 1524, 1820, 1862, 3118, 3159, 3955, 4150, 4151)
NATIVE_PASSWORD = b"mysql_native_password"
# Replies of caching_sha2_password.
FAST_AUTH_SUCCESS, FULL_AUTH_REQUIRED = b"\x01\x03", b"\x01\x04"


class SqlError(HealthCheckError):
    """The server is alive but returned an error packet."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(f"error {code}: {message}")
        self.code = code


class LoginRefused(SqlError):
    """The server is alive but does not accept the account or its password. A restart would not change that."""


def query(
    host: Host,
    path: str | tuple[str, int],
    user: str,
    statement: str,
    deadline: Deadline,
    *,
    password: str = "",
    before: tuple[str, ...] = (),
    pipelined: bool = False,
) -> list[list[str]]:
    """Run *statement* as *user* over the UNIX socket *path* and return its rows, with NULL as "".

    *path* can also be a TCP address, for a user without a password.

    The statements in *before* run first, in the same session. If *pipelined*, all are sent at once. The server then
    does not wait for the client between them, but it also runs those that follow an error.

    Raises HealthCheckError, or its subclasses SqlError and LoginRefused for an error from the server.
    """
    with Connection(host, path, deadline) as connection:
        greeting = _packet(connection)
        if greeting[:1] == b"\xff":
            raise _error(greeting)
        if greeting[:1] != b"\x0a":
            raise HealthCheckError(f"{path} sent an invalid MySQL handshake")
        _login(connection, greeting, user, password.encode("utf-8", "surrogateescape"))
        requests = [_framed(0, COM_QUERY + sql.encode("utf-8")) for sql in (*before, statement)]
        if pipelined:
            connection.send(b"".join(requests))
        for request in requests:
            if not pipelined:
                connection.send(request)
            rows = _result(connection)
        _send(connection, 0, COM_QUIT)
        return rows


def _login(connection: Connection, greeting: bytes, user: str, password: bytes) -> None:
    proof = b""
    if password:
        from quorate.lib.probes.mysql_auth import greeting_nonce, scramble

        proof = scramble(NATIVE_PASSWORD, password, greeting_nonce(greeting)) or b""
    flags = CLIENT_LONG_PASSWORD | CLIENT_PROTOCOL_41 | CLIENT_SECURE_CONNECTION | CLIENT_PLUGIN_AUTH
    response = (
        flags.to_bytes(4, "little")
        + (1 << 24).to_bytes(4, "little")
        + bytes([33])
        + bytes(23)
        + user.encode("utf-8", "surrogateescape")
        + bytes([0, len(proof)])
        + proof
        + NATIVE_PASSWORD
        + b"\0"
    )
    _send(connection, 1, response)
    # An account can have several authentication plugins. An empty response makes the server try the next one.
    unsupported = b""
    for _round in range(8):
        answer, sequence = _packet_with_sequence(connection)
        if answer[0] == OK:
            return
        if answer[0] == ERROR:
            error = _error(answer)
            if not unsupported or error.code in TOO_MANY_CONNECTIONS:
                raise error
            break
        if answer == FULL_AUTH_REQUIRED:
            # The protocol sends the password itself over a UNIX socket, which it regards as secure.
            _send(connection, sequence + 1, password + b"\0")
        elif answer != FAST_AUTH_SUCCESS:
            plugin, _, nonce = answer[1:].partition(b"\0")
            reply = scramble(plugin, password, nonce) if password and answer[0] == AUTH_SWITCH else b""
            unsupported = plugin if reply is None else unsupported
            _send(connection, sequence + 1, reply or b"")
    name = unsupported.decode("ascii", "replace") or "unknown"
    raise LoginRefused(UNSUPPORTED_PLUGIN, f"database user {user} has an unsupported authentication plugin ({name})")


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
    code = int.from_bytes(packet[1:3], "little")
    error_type = LoginRefused if code in (*WRONG_CREDENTIALS, UNSUPPORTED_PLUGIN, *UNUSABLE_ACCOUNT) else SqlError
    return error_type(code, text[6:] if text[:1] == "#" else text)


def _send(connection: Connection, sequence: int, payload: bytes) -> None:
    connection.send(_framed(sequence, payload))


def _framed(sequence: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3, "little") + bytes([sequence & 0xFF]) + payload


def _packet_with_sequence(connection: Connection) -> tuple[bytes, int]:
    head = connection.exactly(4)
    size = int.from_bytes(head[:3], "little")
    payload = connection.exactly(size) if size else b"\xfe"
    return payload, head[3]


def _packet(connection: Connection) -> bytes:
    return _packet_with_sequence(connection)[0]
