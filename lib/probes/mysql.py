"""The MySQL probe of the depth-0 monitor, and the errors that it shares with :mod:`mysql_client`.

It logs in over the UNIX socket, by our uid or with a password, and runs one statement. Importing PyMySQL would cost
several times the CPU of a whole monitor. All other code uses PyMySQL, through :mod:`mysql_client`.
"""

# A depth-0 monitor imports hashlib only if it has a password.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.lib.probes.tcp import HealthCheckError, ProbeConnection

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host

CLIENT_LONG_PASSWORD = 0x1
CLIENT_PROTOCOL_41 = 0x200
CLIENT_SECURE_CONNECTION = 0x8000
CLIENT_PLUGIN_AUTH = 0x80000
COM_QUIT = b"\x01"
COM_QUERY = b"\x03"
OK = 0x00
ERROR = 0xFF
END = 0xFE
AUTH_SWITCH = 0xFE
NULL = 0xFB

# Global and per-user connection limits. The server is working, and a restart would only move its load elsewhere.
TOO_MANY_CONNECTIONS = (1040, 1203, 1226)
# A resource limit of the account, and its MAX_STATEMENT_TIME.
ACCOUNT_LIMITS = (1226, 1969)
WRONG_CREDENTIALS = (1045, 1130, 1698)
MISSING_PRIVILEGE = 1227
UNSUPPORTED_PLUGIN = 1251
# The account's plugin is not loaded, its password has expired, it needs TLS, or it is locked or blocked.
UNUSABLE_ACCOUNT = (1275, 1524, 1820, 1862, 3118, 3159, 3955, 4150, 4151)
NATIVE_PASSWORD = b"mysql_native_password"
CACHING_SHA2_PASSWORD = b"caching_sha2_password"
MAX_AUTH_ROUNDS = 8
# Replies of caching_sha2_password.
FAST_AUTH_SUCCESS = b"\x01\x03"
FULL_AUTH_REQUIRED = b"\x01\x04"


class SqlError(HealthCheckError):
    """The server is alive but returned an error packet."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(f"error {code}: {message}")
        self.code = code
        self.message = message


class LoginRefused(SqlError):
    """The server is alive but does not accept the account or its password. A restart would not change that."""


def query(
    host: Host, path: str, user: str, statement: str, deadline: Deadline, *, password: bytes = b""
) -> list[list[str]]:
    """Run *statement* as *user* over the UNIX socket *path* and return its rows, with NULL as "".

    Raises HealthCheckError, or its subclasses SqlError and LoginRefused for an error from the server.
    """
    with ProbeConnection(host, path, deadline) as connection:
        greeting = _packet(connection)
        if greeting[:1] == b"\xff":
            raise parse_error(greeting)
        if greeting[:1] != b"\x0a":
            raise HealthCheckError(f"{path} sent an invalid MySQL handshake")
        _login(connection, greeting, user, password)
        _send(connection, 0, COM_QUERY + statement.encode("utf-8"))
        rows = _result(connection)
        _send(connection, 0, COM_QUIT)
        return rows


def _login(connection: ProbeConnection, greeting: bytes, user: str, password: bytes) -> None:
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
    for _round in range(MAX_AUTH_ROUNDS):
        answer, sequence = _packet_with_sequence(connection)
        if answer[0] == OK:
            return
        if answer[0] == ERROR:
            error = parse_error(answer)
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
    raise unsupported_plugin(user, unsupported)


def unsupported_plugin(user: str, plugin: bytes) -> LoginRefused:
    """Return the error for an account that needs the authentication *plugin*, which is empty if it is unknown."""
    name = plugin.decode("ascii", "replace") or "unknown"
    return LoginRefused(UNSUPPORTED_PLUGIN, f"database user {user} has an unsupported authentication plugin ({name})")


def _result(connection: ProbeConnection) -> list[list[str]]:
    head = _packet(connection)
    if head[0] == ERROR:
        raise parse_error(head)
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
            raise parse_error(packet)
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


def parse_error(packet: bytes) -> SqlError:
    """Return the error in the payload of an ERR *packet*, as a LoginRefused if the account is at fault."""
    text = packet[3:].decode("utf-8", "replace")
    code = int.from_bytes(packet[1:3], "little")
    error_type = LoginRefused if code in (*WRONG_CREDENTIALS, UNSUPPORTED_PLUGIN, *UNUSABLE_ACCOUNT) else SqlError
    return error_type(code, text[6:] if text[:1] == "#" else text)


def _send(connection: ProbeConnection, sequence: int, payload: bytes) -> None:
    connection.send(len(payload).to_bytes(3, "little") + bytes([sequence & 0xFF]) + payload)


def _packet_with_sequence(connection: ProbeConnection) -> tuple[bytes, int]:
    head = connection.exactly(4)
    size = int.from_bytes(head[:3], "little")
    payload = connection.exactly(size) if size else b"\xfe"
    return payload, head[3]


def _packet(connection: ProbeConnection) -> bytes:
    return _packet_with_sequence(connection)[0]
