"""Send test messages through a broker with pika, within a deadline."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TYPE_CHECKING, Any

import pika
from pika import frame, spec
from pika.channel import Channel

from quorate.lib.probes.pika_adapter import DeadlineConnection
from quorate.lib.probes.tcp import Connection, HealthCheckError
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

# Seconds after which the broker deletes a queue that a session has left behind.
QUEUE_EXPIRY = 30

# The callers report each failure once. pika would repeat it at every check.
logging.getLogger("pika").propagate = False


class QueueType(StrEnum):
    """The kinds of test queue. A policy can mirror a classic queue, but not an exclusive one."""

    EXCLUSIVE = "exclusive"
    CLASSIC = "classic"
    QUORUM = "quorum"


@dataclass(frozen=True)
class Login:
    """An AMQP account, the virtual host to use, and the type of the clients' queues there, if it is known."""

    username: str
    password: str = field(repr=False)
    vhost: str
    queue_type: QueueType | None = None


class Closed(HealthCheckError):
    """The broker has closed the connection or the channel.

    Attributes:
        code: The reply code, such as ``pika.spec.ACCESS_REFUSED``.
        refuses_vhost: Whether this is the answer to Connection.Open, which selects the virtual host.
    """

    def __init__(self, code: int, text: str, *, refuses_vhost: bool = False) -> None:
        super().__init__(f"{text} (reply code {code})")
        self.code = code
        self.refuses_vhost = refuses_vhost


class Blocked(HealthCheckError):
    """A memory or disk alarm somewhere in the cluster is blocking publishers."""


class Session:
    """A connection with publisher confirms and a *queue* of its own, which is deleted when it ends.

    After a timeout or :class:`Blocked`, the session can be used again. After any other error it must be closed.

    Args:
        choose_type: Returns the type of the queue, given the broker's major version, or 0 if that is unknown.
        on_alarm: Is called at once when the broker blocks (True) or unblocks (False) the connection.

    Raises:
        HealthCheckError: The broker does not answer before the *deadline*, or refuses the login (Closed).
    """

    def __init__(
        self,
        host: Host,
        endpoint: tuple[str, int],
        login: Login,
        *,
        queue: str,
        deadline: Deadline,
        choose_type: Callable[[int], QueueType] = lambda _: QueueType.EXCLUSIVE,
        on_alarm: Callable[[bool], None] = lambda _: None,
    ) -> None:
        self._queue = queue
        self._on_alarm = on_alarm
        self._is_declared = False
        self._is_message_pending = False
        self._alarm = ""
        self._failure: HealthCheckError | None = None
        self._stream = Connection(host, endpoint, deadline)
        try:
            self._log_in(login)
            self._type = choose_type(self._major_version())
            # The first round trip waits for the queue, because its declaration involves the other brokers.
            self._channel = self._connection.channel(on_open_callback=self._declare_queue)
            self._channel.add_callback(self._on_closed_by_broker, [spec.Channel.Close])
            self._channel.add_callback(self._on_message_lost, [spec.Basic.GetEmpty])
        except BaseException:
            self._stream.close()
            raise

    def round_trip(self, deadline: Deadline) -> None:
        """Publish a persistent message, wait for its confirm, and get it back. Raises HealthCheckError.

        If the previous message is still on its way, wait for that one instead, so that messages do not pile up.
        """
        self._stream.deadline = deadline
        try:
            self._wait_until(lambda: self._is_declared)
            if not self._is_message_pending:
                self._is_message_pending = True
                properties = pika.BasicProperties(delivery_mode=spec.PERSISTENT_DELIVERY_MODE)
                self._channel.basic_publish(exchange="", routing_key=self._queue, body=b".", properties=properties)
            self._wait_until(lambda: not self._is_message_pending)
        except HealthCheckError as error:
            if not (error.timed_out and self._alarm):
                raise
        if self._alarm:
            raise Blocked(f"Publishers are blocked by an alarm: {self._alarm}")

    def close(self, deadline: Deadline) -> None:
        """Close the socket. Until *deadline*, try AMQP's closing handshake, without which the broker logs a warning."""
        self._stream.deadline = deadline
        with self._stream, suppress(HealthCheckError):
            if self._connection.has_ended:
                return
            if self._type is not QueueType.EXCLUSIVE and self._channel.is_open:
                self._channel.queue_delete(self._queue)
            self._connection.close()
            while not self._connection.has_ended:
                self._connection.exchange()

    def _log_in(self, login: Login) -> None:
        parameters = pika.ConnectionParameters(
            virtual_host=login.vhost,
            credentials=pika.PlainCredentials(login.username, login.password),
            heartbeat=0,
            client_properties={"connection_name": "quorate readiness"},
        )
        self._connection = DeadlineConnection(self._stream, parameters)
        self._connection.add_on_connection_blocked_callback(self._on_blocked)
        self._connection.add_on_connection_unblocked_callback(self._on_unblocked)
        # pika's exceptions for a refused login lack the reply code, which tells a wrong account from a broken broker.
        self._connection.callbacks.add(0, spec.Connection.Close, self._on_closed_by_broker)
        self._wait_until(lambda: self._connection.is_open)

    def _major_version(self) -> int:
        properties = self._connection.server_properties or {}
        version = re.match(r"(\d{1,3})\.", str(properties.get("version")))
        return int(version[1]) if version else 0

    def _wait_until(self, is_done: Callable[[], bool]) -> None:
        while self._failure is None and not is_done():
            self._connection.exchange()
        if self._failure is not None:
            raise self._failure

    # --- callbacks, which pika calls during exchange()

    def _declare_queue(self, channel: Channel) -> None:
        is_quorum = self._type is QueueType.QUORUM
        is_exclusive = self._type is QueueType.EXCLUSIVE
        # The type is always named, because the virtual host may have another default.
        arguments: dict[str, str | int] = {"x-queue-type": "quorum" if is_quorum else "classic"}
        if not is_exclusive:
            arguments["x-expires"] = 1000 * QUEUE_EXPIRY
        channel.confirm_delivery(self._on_confirm)
        channel.queue_declare(
            self._queue, durable=is_quorum, exclusive=is_exclusive, arguments=arguments, callback=self._on_declared
        )

    def _on_declared(self, _reply: object) -> None:
        self._is_declared = True

    def _on_confirm(self, reply: frame.Method[spec.Basic.Ack | spec.Basic.Nack]) -> None:
        if isinstance(reply.method, spec.Basic.Nack):
            self._on_message_lost(reply)
        elif self._channel.is_open:
            # A quorum queue need not have the message before it has confirmed it.
            self._channel.basic_get(self._queue, self._on_message, auto_ack=True)

    def _on_message(self, *_delivery: object) -> None:
        self._is_message_pending = False

    def _on_message_lost(self, _reply: object) -> None:
        self._failure = self._failure or HealthCheckError("The broker has rejected or lost a test message")

    def _on_closed_by_broker(self, reply: frame.Method[Any]) -> None:
        close = reply.method
        refuses_vhost = (close.class_id << 16 | close.method_id) == spec.Connection.Open.INDEX
        self._failure = self._failure or Closed(close.reply_code, close.reply_text, refuses_vhost=refuses_vhost)

    def _on_blocked(self, _connection: object, reply: frame.Method[spec.Connection.Blocked]) -> None:
        self._alarm = str(reply.method.reason)
        self._on_alarm(True)

    def _on_unblocked(self, _connection: object, _reply: object) -> None:
        self._alarm = ""
        self._on_alarm(False)
