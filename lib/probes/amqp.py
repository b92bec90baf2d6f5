"""A minimal AMQP 0-9-1 client, which sends test messages over one connection.

The sentinel is limited to the standard library, so it cannot use pika. The numbers are those of
https://www.rabbitmq.com/amqp-0-9-1-reference.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, NamedTuple

from quorate.lib.probes.tcp import AMQP_HEADER, Connection, HealthCheckError
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host


Method = tuple[int, int]

METHOD_FRAME, HEADER_FRAME, BODY_FRAME, FRAME_END = 1, 2, 3, b"\xce"
START, START_OK, TUNE, TUNE_OK, OPEN, OPEN_OK = (10, 10), (10, 11), (10, 30), (10, 31), (10, 40), (10, 41)
CLOSE, CLOSE_OK, BLOCKED, UNBLOCKED = (10, 50), (10, 51), (10, 60), (10, 61)
CHANNEL_OPEN, CHANNEL_CLOSE, QUEUE_DECLARE, QUEUE_DECLARE_OK = (20, 10), (20, 40), (50, 10), (50, 11)
PUBLISH, GET, GET_OK, GET_EMPTY, ACK, NACK = (60, 40), (60, 70), (60, 71), (60, 72), (60, 80), (60, 120)
CONFIRM_SELECT = (85, 10)
ACCESS_REFUSED, NOT_ALLOWED, INTERNAL_ERROR = 403, 530, 541
MAX_FRAME = 131072

_EXCLUSIVE, _NO_ACK = b"\x04", b"\x01"
# The property flag for delivery-mode, and its value 2.
_PERSISTENT = b"\x10\x00\x02"


class Login(NamedTuple):
    """An AMQP account, and the virtual host to use."""

    username: str
    password: str
    vhost: str


class Closed(HealthCheckError):
    """The broker has closed the connection or the channel with the reply *code*. *method* is the one it refused."""

    def __init__(self, code: int, text: str, method: Method) -> None:
        super().__init__(f"{text} (reply code {code})")
        self.code = code
        self.method = method


class Blocked(HealthCheckError):
    """A memory or disk alarm somewhere in the cluster is blocking publishers."""


class Session:
    """A connection with publisher confirms and the exclusive *queue*, which the broker deletes when it ends.

    After a timeout or :class:`Blocked`, the session can be used again. After any other error it must be closed.

    Raises:
        HealthCheckError: The broker does not answer before the *deadline*, or refuses something (Closed).
    """

    def __init__(self, host: Host, endpoint: tuple[str, int], login: Login, queue: str, deadline: Deadline) -> None:
        self._connection = Connection(host, endpoint, deadline)
        self._queue = _short(queue)
        self._buffer = b""
        # The replies that the last test message still lacks, and why the broker is not reading.
        self._awaited: set[Method] = set()
        self._alarm = ""
        try:
            self._open(login)
        except BaseException:
            self._connection.close()
            raise

    def _open(self, login: Login) -> None:
        self._connection.send(AMQP_HEADER)
        self._await({START})
        wanted = b"".join(_short(name) + b"t\x01" for name in ("authentication_failure_close", "connection.blocked"))
        properties = _short("capabilities") + b"F" + _long(wanted) + _short("connection_name") + b"S"
        response = f"\0{login.username}\0{login.password}".encode()
        start = _long(properties + _long(b"quorate readiness")) + _short("PLAIN") + _long(response) + _short("en_US")
        self._connection.send(_method(0, START_OK, start))
        limits = self._await({TUNE})
        # Accept the broker's limits for channels and frames, and turn heartbeats off.
        self._connection.send(
            _method(0, TUNE_OK, limits[:6] + bytes(2)) + _method(0, OPEN, _short(login.vhost) + bytes(2))
        )
        self._await({OPEN_OK})
        # The virtual host's default type may be quorum, which cannot be exclusive.
        classic = _long(_short("x-queue-type") + b"S" + _long(b"classic"))
        self._connection.send(
            _method(1, CHANNEL_OPEN, bytes(1))
            + _method(1, CONFIRM_SELECT, bytes(1))
            + _method(1, QUEUE_DECLARE, bytes(2) + self._queue + _EXCLUSIVE + classic)
        )
        self._await({QUEUE_DECLARE_OK})

    def round_trip(self, deadline: Deadline) -> None:
        """Publish a persistent message, wait for its confirm, and get it back. Raises HealthCheckError.

        If the previous message is still on its way, wait for that one instead, so that messages do not pile up.
        """
        self._connection.deadline = deadline
        if not self._awaited:
            self._awaited = {ACK, GET_OK}
            self._connection.send(
                _method(1, PUBLISH, bytes(3) + self._queue + bytes(1))
                + _frame(HEADER_FRAME, 1, struct.pack("!HHQ", PUBLISH[0], 0, 1) + _PERSISTENT)
                + _frame(BODY_FRAME, 1, b".")
                + _method(1, GET, bytes(2) + self._queue + _NO_ACK)
            )
        try:
            self._await(self._awaited)
        except HealthCheckError as error:
            if not (error.timed_out and self._alarm):
                raise
        if self._alarm:
            raise Blocked(f"Publishers are blocked by an alarm: {self._alarm}")

    def close(self, deadline: Deadline) -> None:
        """Close the connection, politely if there is time, because the broker logs a warning otherwise."""
        self._connection.deadline = deadline
        try:
            self._connection.send(_method(0, CLOSE, struct.pack("!H", 200) + bytes(5)))
            self._await({CLOSE_OK})
        except HealthCheckError:
            pass
        finally:
            self._connection.close()

    def _await(self, awaited: set[Method]) -> bytes:
        """Read until all methods in *awaited* have arrived, removing them from it. Return the last one's arguments."""
        arguments = b""
        while awaited:
            method, arguments = self._next_method()
            awaited.discard(method)
            if method in (CLOSE, CHANNEL_CLOSE):
                text = arguments[3:-4].decode("utf-8", "replace")
                raise Closed(_number(arguments[:2]), text, (_number(arguments[-4:-2]), _number(arguments[-2:])))
            if method in (NACK, GET_EMPTY):
                raise HealthCheckError("The broker has rejected or lost a test message")
            if method in (BLOCKED, UNBLOCKED):
                self._alarm = arguments[1:].decode("utf-8", "replace")
        return arguments

    def _next_method(self) -> tuple[Method, bytes]:
        while True:
            size = _number(self._buffer[3:7])
            if size > MAX_FRAME:
                raise HealthCheckError(f"{self._connection.label} sent an invalid AMQP frame")
            if len(self._buffer) < size + 8:
                self._buffer += self._connection.receive(MAX_FRAME)
                continue
            kind, payload, self._buffer = self._buffer[0], self._buffer[7 : 7 + size], self._buffer[size + 8 :]
            if kind == METHOD_FRAME:
                return (_number(payload[:2]), _number(payload[2:4])), payload[4:]


def _number(data: bytes) -> int:
    return int.from_bytes(data, "big")


def _short(text: str) -> bytes:
    data = text.encode()[:255]
    return bytes([len(data)]) + data


def _long(data: bytes) -> bytes:
    return struct.pack("!I", len(data)) + data


def _frame(kind: int, channel: int, payload: bytes) -> bytes:
    return struct.pack("!BH", kind, channel) + _long(payload) + FRAME_END


def _method(channel: int, method: Method, arguments: bytes) -> bytes:
    return _frame(METHOD_FRAME, channel, struct.pack("!HH", *method) + arguments)
