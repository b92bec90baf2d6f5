"""Send test messages through a broker with pika, within a deadline.

A *route* leads from a topic exchange through a fanout exchange to a queue, which takes a message through the broker's
tables for both kinds of oslo.messaging's exchanges. Both exchanges are auto-delete, and have one binding. So deleting
any part of a route also deletes the topic exchange in the same transaction, and the next message gets NOT_FOUND. If the
broker returns a message instead, its tables contradict each other. See ``maybe_auto_delete`` in
https://github.com/rabbitmq/rabbitmq-server/blob/v3.10.8/deps/rabbit/src/rabbit_binding.erl, and for both Mnesia and
Khepri in https://github.com/rabbitmq/rabbitmq-server/blob/v4.0.5/deps/rabbit/src/rabbit_db_binding.erl.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from enum import StrEnum
from functools import partial
from typing import TYPE_CHECKING, Any

import pika
from pika import frame, spec
from pika.channel import Channel

from quorate.lib.probes.pika_adapter import DeadlineConnection
from quorate.lib.probes.tcp import HealthCheckError, ProbeConnection
from quorate.lib.probes.tls import TlsConnection
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from ssl import SSLContext

    from quorate.lib.system.host import Host

# Seconds after which the broker deletes an unused queue, and with it the rest of its route.
QUEUE_EXPIRY = 120
# Every virtual host has this exchange, and RabbitMQ refuses to delete it.
BUILT_IN_EXCHANGE = "amq.topic"

# Silence pika's log. The callers report each failure once, whereas pika would repeat it at every check.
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
        method: The ``INDEX`` of the method that it has refused, such as ``pika.spec.Connection.Open``, or 0.
    """

    def __init__(self, code: int, text: str, *, method: int = 0) -> None:
        super().__init__(f"{text} (reply code {code})")
        self.code = code
        self.method = method

    @property
    def is_about_account(self) -> bool:
        """Whether the broker has refused this account. Other clients may still work."""
        return self.code in (spec.ACCESS_REFUSED, spec.NOT_ALLOWED)


class Unrouted(HealthCheckError):
    """The broker has confirmed a message, but has routed it to no queue, although the route was not deleted."""


class Blocked(HealthCheckError):
    """A memory or disk alarm somewhere in the cluster is blocking publishers."""


class Client:
    """A connection with one channel. After an error it must be closed. With *tls*, it verifies the address.

    Raises:
        HealthCheckError: The broker does not answer before the *deadline*, or refuses the login (Closed).
    """

    def __init__(
        self, host: Host, endpoint: tuple[str, int], login: Login, deadline: Deadline, tls: SSLContext | None = None
    ) -> None:
        self._failure: HealthCheckError | None = None
        self._stream = ProbeConnection(host, endpoint, deadline)
        try:
            self._log_in(self._stream if tls is None else TlsConnection(self._stream, tls, endpoint[0]), login)
            self._channel = self._connection.channel()
            self._channel.add_callback(self._on_closed_by_broker, [spec.Channel.Close])
            self._wait_until(lambda: self._channel.is_open)
        except BaseException:
            self._stream.close()
            raise

    def ping(self, deadline: Deadline) -> None:
        """Send a request that the broker answers without its peers, also during an alarm. Raises HealthCheckError."""
        self._call(partial(self._channel.basic_qos, prefetch_count=1), deadline)

    def ask_queue(self, queue: str, deadline: Deadline) -> None:
        """Ask the leader of *queue* for its length. Raises HealthCheckError."""
        self._call(partial(self._channel.queue_declare, queue, passive=True), deadline)

    def close(self, deadline: Deadline) -> None:
        """Close the socket. Until *deadline*, try AMQP's closing handshake, without which the broker logs a warning."""
        self._stream.deadline = deadline
        with self._stream, suppress(HealthCheckError):
            if self._connection.has_ended:
                return
            self._connection.close()
            while not self._connection.has_ended:
                self._connection.exchange()

    def _call(self, method: Callable[..., object], deadline: Deadline) -> None:
        replies: list[object] = []
        self._stream.deadline = deadline
        method(callback=replies.append)
        self._wait_until(lambda: bool(replies))

    def _log_in(self, stream: ProbeConnection | TlsConnection, login: Login) -> None:
        parameters = pika.ConnectionParameters(
            virtual_host=login.vhost,
            credentials=pika.PlainCredentials(login.username, login.password),
            heartbeat=0,
            client_properties={"connection_name": "quorate readiness"},
        )
        self._connection = DeadlineConnection(stream, parameters)
        # pika's exceptions for a refused login lack the reply code, which tells a wrong account from a broken broker.
        self._connection.callbacks.add(0, spec.Connection.Close, self._on_closed_by_broker)
        self._wait_until(lambda: self._connection.is_open)

    def _wait_until(self, is_done: Callable[[], bool]) -> None:
        while self._failure is None and not is_done():
            self._connection.exchange()
        if self._failure is not None:
            raise self._failure

    def _on_closed_by_broker(self, reply: frame.Method[Any]) -> None:
        close = reply.method
        method = close.class_id << 16 | close.method_id
        self._failure = self._failure or Closed(close.reply_code, close.reply_text, method=method)


class AmqpSession(Client):
    """A connection with publisher confirms and a *queue* of its own.

    An exclusive queue is reached through the default exchange, and ends with the session. Any other queue gets a route,
    and stays until :meth:`delete_route` or its expiry. A broker that lacks BUILT_IN_EXCHANGE refuses to declare a
    route.

    After a timeout or :class:`Blocked`, the session can be used again. After any other error it must be closed.

    Args:
        choose_type: Returns the type of the queue, given the broker's major version, or 0 if that is unknown.
        on_alarm: Is called at once when the broker blocks (True) or unblocks (False) the connection.
        is_declared: Use the route of an earlier session as it is. Declaring it again could repair it.
        incomplete_route: The queue of an earlier route whose exchanges are to be deleted. RabbitMQ never deletes an
            exchange that has not been bound.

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
        is_declared: bool = False,
        incomplete_route: str = "",
    ) -> None:
        self._queue = queue
        self._on_alarm = on_alarm
        self._incomplete_route = incomplete_route
        self._is_declared = is_declared
        self._is_message_pending = False
        self._is_returned = False
        self._is_repeated = False
        self._alarm = ""
        super().__init__(host, endpoint, login, deadline)
        self._type = choose_type(self._major_version())
        self._connection.add_on_connection_blocked_callback(self._on_blocked)
        self._connection.add_on_connection_unblocked_callback(self._on_unblocked)
        self._channel.add_callback(self._on_message_lost, [spec.Basic.GetEmpty])
        self._channel.add_on_return_callback(self._on_return)
        # Do not wait for the queue's declaration here, because it involves the other brokers. The first round trip
        # waits for it.
        self._declare(self._channel)

    @property
    def suspects_route(self) -> bool:
        """Whether the broker has returned the test message as unroutable, and the second attempt has not ended yet."""
        return self._is_returned or self._is_repeated

    def round_trip(self, deadline: Deadline) -> None:
        """Publish a persistent message, wait for its confirm, and get it back. Raises HealthCheckError.

        If the previous message is still on its way, wait for that one instead, so that messages do not pile up.
        """
        self._stream.deadline = deadline
        try:
            self._wait_until(lambda: self._is_declared)
            if not self._is_message_pending:
                self._is_message_pending = True
                self._publish()
            self._wait_until(lambda: not self._is_message_pending)
        except HealthCheckError as error:
            if not (error.timed_out and self._alarm):
                raise
        if self._alarm:
            raise Blocked(f"Publishers are blocked by an alarm: {self._alarm}")

    def delete_route(self) -> None:
        """Let :meth:`close` delete the queue, and with it the exchanges. If that fails, the queue expires."""
        if self._channel.is_open and not self._connection.has_ended:
            self._channel.queue_delete(self._queue)

    def _major_version(self) -> int:
        properties = self._connection.server_properties or {}
        version = re.match(r"(\d{1,3})\.", str(properties.get("version")))
        return int(version[1]) if version else 0

    def _publish(self) -> None:
        has_route = self._type is not QueueType.EXCLUSIVE
        self._channel.basic_publish(
            exchange=_topic_exchange(self._queue) if has_route else "",
            routing_key=self._queue,
            body=b".",
            properties=pika.BasicProperties(delivery_mode=spec.PERSISTENT_DELIVERY_MODE),
            mandatory=has_route,
        )

    def _bind_exchanges(self, callback: Callable[[object], None]) -> None:
        self._channel.exchange_bind(
            destination=_fanout_exchange(self._queue),
            source=_topic_exchange(self._queue),
            routing_key=self._queue,
            callback=callback,
        )

    def _declare(self, channel: Channel) -> None:
        channel.confirm_delivery(self._on_confirm)
        if self._is_declared:
            return
        is_quorum = self._type is QueueType.QUORUM
        is_exclusive = self._type is QueueType.EXCLUSIVE
        # Always name the queue type, because the virtual host may have another default type.
        arguments: dict[str, str | int] = {"x-queue-type": "quorum" if is_quorum else "classic"}
        if is_exclusive:
            channel.queue_declare(self._queue, exclusive=True, arguments=arguments, callback=self._on_declared)
            return
        channel.exchange_declare(BUILT_IN_EXCHANGE, passive=True)
        if self._incomplete_route:
            channel.exchange_delete(_topic_exchange(self._incomplete_route))
            channel.exchange_delete(_fanout_exchange(self._incomplete_route))
        arguments["x-expires"] = 1000 * QUEUE_EXPIRY
        channel.queue_declare(self._queue, durable=is_quorum, arguments=arguments, callback=self._declare_exchanges)

    # --- callbacks, which pika calls during exchange()

    def _declare_exchanges(self, _reply: object) -> None:
        if not self._channel.is_open:
            return
        # Declare the topic exchange last, so that it exists only if the queue and the fanout exchange exist too.
        fanout = _fanout_exchange(self._queue)
        self._declare_exchange(fanout, "fanout")
        self._channel.queue_bind(self._queue, fanout)
        self._declare_exchange(_topic_exchange(self._queue), "topic")
        self._bind_exchanges(self._on_declared)

    def _declare_exchange(self, name: str, kind: str) -> None:
        # A policy's alternate exchange would take an unroutable message. This argument overrides the policy with an
        # exchange that does not exist.
        self._channel.exchange_declare(name, kind, auto_delete=True, arguments={"alternate-exchange": name})

    def _on_declared(self, _reply: object) -> None:
        self._is_declared = True

    def _on_return(self, *_message: object) -> None:
        self._is_returned = True

    def _on_confirm(self, reply: frame.Method[spec.Basic.Ack | spec.Basic.Nack]) -> None:
        if isinstance(reply.method, spec.Basic.Nack):
            self._on_message_lost(reply)
        elif not self._channel.is_open:
            return
        elif not self._is_returned:
            # Wait for the confirm, because a quorum queue may not deliver the message before that.
            self._channel.basic_get(self._queue, self._on_message, auto_ack=True)
        elif self._is_repeated:
            self._failure = self._failure or Unrouted("The broker confirms messages, but does not route them")
        else:
            # A message can be returned while a deletion is in progress. Binding again waits until the deletion has
            # ended, and completes an interrupted declaration. Binding again cannot hide a lost table: if the binding's
            # record exists, nothing changes, and if the table of bindings is lost, the queue's binding is still
            # missing.
            self._is_returned = False
            self._is_repeated = True
            self._bind_exchanges(self._on_bound_again)

    def _on_bound_again(self, _reply: object) -> None:
        if self._channel.is_open:
            self._publish()

    def _on_message(self, *_delivery: object) -> None:
        self._is_message_pending = False
        self._is_repeated = False

    def _on_message_lost(self, _reply: object) -> None:
        self._failure = self._failure or HealthCheckError("The broker has rejected or lost a test message")

    def _on_blocked(self, _connection: object, reply: frame.Method[spec.Connection.Blocked]) -> None:
        self._alarm = str(reply.method.reason)
        self._on_alarm(True)

    def _on_unblocked(self, _connection: object, _reply: object) -> None:
        self._alarm = ""
        self._on_alarm(False)


def _topic_exchange(queue: str) -> str:
    return f"{queue}.topic"


def _fanout_exchange(queue: str) -> str:
    return f"{queue}.fanout"
