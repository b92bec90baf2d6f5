"""A minimal AMQP 0-9-1 client, which sends test messages over one connection.

The sentinel is limited to the standard library, so it cannot use pika. The numbers are those of
https://www.rabbitmq.com/amqp-0-9-1-reference.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Callable
from enum import StrEnum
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
CONFIRM_SELECT, QUEUE_DELETE = (85, 10), (50, 40)
ACCESS_REFUSED, NOT_FOUND, NOT_ALLOWED, INTERNAL_ERROR = 403, 404, 530, 541
MAX_FRAME = 131072
# Seconds after which the broker deletes a queue that a session has left behind.
QUEUE_EXPIRY = 30

_TRANSIENT, _DURABLE, _EXCLUSIVE, _NO_ACK = b"\x00", b"\x02", b"\x04", b"\x01"
# The property flag for delivery-mode, and its value 2.
_PERSISTENT = b"\x10\x00\x02"


class QueueType(StrEnum):
    """The kinds of test queue. A policy can mirror a classic queue, but not an exclusive one."""

    EXCLUSIVE = "exclusive"
    CLASSIC = "classic"
    QUORUM = "quorum"


class Login(NamedTuple):
    """An AMQP account, the virtual host to use, and the type of the clients' queues there, if it is known."""

    username: str
    password: str
    vhost: str
    queue_type: QueueType | None = None


class Closed(HealthCheckError):
    """The broker has closed the connection or the channel with the reply *code*. *method* is the one it refused."""

    def __init__(self, code: int, text: str, method: Method) -> None:
        super().__init__(f"{text} (reply code {code})")
        self.code = code
        self.method = method


class Blocked(HealthCheckError):
    """A memory or disk alarm somewhere in the cluster is blocking publishers."""


class Session:
    """A connection with publisher confirms and a *queue* of its own, which is deleted when it ends.

    After a timeout or :class:`Blocked`, the session can be used again. After any other error it must be closed.

    Args:
        choose_type: Returns the type of the queue, given the broker's major version, or 0 if that is unknown.
        on_alarm: Is told at once when the broker blocks (True) or unblocks (False) the connection.

    Raises:
        HealthCheckError: The broker does not answer before the *deadline*, or refuses something (Closed).
    """

    def __init__(
        self,
        host: Host,
        endpoint: tuple[str, int],
        login: Login,
        queue: str,
        deadline: Deadline,
        choose_type: Callable[[int], QueueType] = lambda _: QueueType.EXCLUSIVE,
        on_alarm: Callable[[bool], None] = lambda _: None,
    ) -> None:
        self._connection = Connection(host, endpoint, deadline)
        self._queue = _short(queue)
        self._buffer = b""
        self._on_alarm = on_alarm
        # The reply that the last request still lacks, and why the broker is not reading.
        self._awaited: Method | None = None
        self._alarm = ""
        try:
            self._type = choose_type(self._open(login))
            self._declare()
        except BaseException:
            self._connection.close()
            raise

    def _open(self, login: Login) -> int:
        """Log in, and return the broker's major version."""
        self._connection.send(AMQP_HEADER)
        version = re.search(rb"\x07versionS.{4}(\d{1,3})\.", self._await(START), re.DOTALL)
        wanted = b"".join(_short(name) + b"t\x01" for name in ("authentication_failure_close", "connection.blocked"))
        properties = _short("capabilities") + b"F" + _long(wanted) + _short("connection_name") + b"S"
        response = f"\0{login.username}\0{login.password}".encode()
        start = _long(properties + _long(b"quorate readiness")) + _short("PLAIN") + _long(response) + _short("en_US")
        self._connection.send(_method(0, START_OK, start))
        limits = self._await(TUNE)
        # Accept the broker's limits for channels and frames, and turn heartbeats off.
        self._connection.send(
            _method(0, TUNE_OK, limits[:6] + bytes(2)) + _method(0, OPEN, _short(login.vhost) + bytes(2))
        )
        self._await(OPEN_OK)
        return int(version[1]) if version else 0

    def _declare(self) -> None:
        """Request the queue. The first round trip waits for it, because that involves the other brokers."""
        # The type is always named, because the virtual host may have another default.
        is_quorum = self._type is QueueType.QUORUM
        arguments = _short("x-queue-type") + b"S" + _long(b"quorum" if is_quorum else b"classic")
        if self._type is QueueType.EXCLUSIVE:
            flags = _EXCLUSIVE
        else:
            flags = _DURABLE if is_quorum else _TRANSIENT
            arguments += _short("x-expires") + b"I" + struct.pack("!i", 1000 * QUEUE_EXPIRY)
        self._connection.send(
            _method(1, CHANNEL_OPEN, bytes(1))
            + _method(1, CONFIRM_SELECT, bytes(1))
            + _method(1, QUEUE_DECLARE, bytes(2) + self._queue + flags + _long(arguments))
        )
        self._awaited = QUEUE_DECLARE_OK

    def round_trip(self, deadline: Deadline) -> None:
        """Publish a persistent message, wait for its confirm, and get it back. Raises HealthCheckError.

        If the previous message is still on its way, wait for that one instead, so that messages do not pile up.
        """
        self._connection.deadline = deadline
        try:
            self._continue_round_trip()
        except HealthCheckError as error:
            if not (error.timed_out and self._alarm):
                raise
        if self._alarm:
            raise Blocked(f"Publishers are blocked by an alarm: {self._alarm}")

    def _continue_round_trip(self) -> None:
        if self._awaited == QUEUE_DECLARE_OK:
            self._await(QUEUE_DECLARE_OK)
            self._awaited = None
        if self._awaited is None:
            self._awaited = ACK
            self._connection.send(
                _method(1, PUBLISH, bytes(3) + self._queue + bytes(1))
                + _frame(HEADER_FRAME, 1, struct.pack("!HHQ", PUBLISH[0], 0, 1) + _PERSISTENT)
                + _frame(BODY_FRAME, 1, b".")
            )
        if self._awaited == ACK:
            # A quorum queue need not have the message before it has confirmed it.
            self._await(ACK)
            self._awaited = GET_OK
            self._connection.send(_method(1, GET, bytes(2) + self._queue + _NO_ACK))
        self._await(GET_OK)
        self._awaited = None

    def close(self, deadline: Deadline) -> None:
        """Close the connection, politely if there is time, because the broker logs a warning otherwise."""
        self._connection.deadline = deadline
        try:
            if self._type is not QueueType.EXCLUSIVE:
                self._connection.send(_method(1, QUEUE_DELETE, bytes(2) + self._queue + bytes(1)))
            self._connection.send(_method(0, CLOSE, struct.pack("!H", 200) + bytes(5)))
            self._await(CLOSE_OK)
        except HealthCheckError:
            pass
        finally:
            self._connection.close()

    def _await(self, awaited: Method) -> bytes:
        """Read until the method *awaited* has arrived, and return its arguments."""
        while True:
            method, arguments = self._next_method()
            if method == awaited:
                return arguments
            if method in (CLOSE, CHANNEL_CLOSE):
                text = arguments[3:-4].decode("utf-8", "replace")
                raise Closed(_number(arguments[:2]), text, (_number(arguments[-4:-2]), _number(arguments[-2:])))
            if method in (NACK, GET_EMPTY):
                raise HealthCheckError("The broker has rejected or lost a test message")
            if method in (BLOCKED, UNBLOCKED):
                self._alarm = arguments[1:].decode("utf-8", "replace")
                self._on_alarm(method == BLOCKED)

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
