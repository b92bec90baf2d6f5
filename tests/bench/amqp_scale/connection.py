"""An asyncio wrapper for a pika connection with one channel. Every request has a timeout."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pika
import pika.exceptions
from pika.adapters.asyncio_connection import AsyncioConnection

from tests.bench.amqp_scale.settings import Exchange, Queue

PORT = 5672
TIMEOUT_MARGIN = 2.0
"""Seconds to wait beyond pika's own timeout before aborting a connection attempt."""

Handler = Callable[["Connection", pika.BasicProperties, bytes, int], None]
"""A message callback. It receives the connection, properties, body and delivery tag."""


class ConnectionLost(Exception):
    """The connection or channel is closed, or the broker did not reply in time."""


@dataclass(frozen=True)
class Login:
    """Credentials and connection options. Times are in seconds. ``repr`` omits the password."""

    user: str
    password: str
    vhost: str
    heartbeat: int
    connect_timeout: float
    port: int = PORT

    def __repr__(self) -> str:
        return f"Login({self.user!r}, {self.vhost!r})"

    def parameters(self, address: str) -> pika.ConnectionParameters:
        return pika.ConnectionParameters(
            address,
            self.port,
            self.vhost,
            pika.PlainCredentials(self.user, self.password),
            heartbeat=self.heartbeat,
            connection_attempts=1,
            socket_timeout=self.connect_timeout,
            stack_timeout=self.connect_timeout,
            blocked_connection_timeout=4 * self.connect_timeout,
        )


class Connection:
    """A connection returned by :func:`connect`. When it closes, the future *lost* resolves to the reason."""

    def __init__(self, connection: AsyncioConnection, timeout: float) -> None:
        self._connection = connection
        self._timeout = timeout
        self._channel: Any = None
        self._pending: set[asyncio.Future[Any]] = set()
        self.lost: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        connection.add_on_close_callback(self._on_closed)

    async def open_channel(self) -> None:
        self._channel = await self._request(lambda done: self._connection.channel(on_open_callback=done))
        self._channel.add_on_close_callback(self._on_closed)
        # The broker cancels a consumer when its queue is lost. Reconnecting declares the queue again.
        self._channel.add_on_cancel_callback(lambda frame: self.abort("the broker cancelled a consumer"))

    async def declare(self, exchange: Exchange) -> None:
        await self._request(
            lambda done: self._channel.exchange_declare(
                exchange.name, exchange.kind, durable=exchange.durable, callback=done
            )
        )

    async def consume(self, queue: Queue, handler: Handler) -> None:
        """Declare and bind *queue*, and call *handler* for each message."""
        await self._request(
            lambda done: self._channel.queue_declare(
                queue.name, durable=queue.durable, arguments=queue.arguments, callback=done
            )
        )
        exchange = queue.exchange
        if exchange is not None:
            await self.declare(exchange)
            await self._request(
                lambda done: self._channel.queue_bind(
                    queue.name, exchange.name, queue.key if exchange.kind == "topic" else "", callback=done
                )
            )

        def deliver(channel: Any, method: Any, properties: pika.BasicProperties, body: bytes) -> None:
            handler(self, properties, body, method.delivery_tag)

        await self._request(lambda done: self._channel.basic_consume(queue.name, deliver, callback=done))

    def publish(self, exchange: str, key: str, body: bytes, properties: pika.BasicProperties) -> None:
        """Publish without waiting for a confirmation. Raises ConnectionLost."""
        self._require_open()
        try:
            self._channel.basic_publish(exchange, key, body, properties)
        except (pika.exceptions.AMQPError, OSError) as error:
            raise ConnectionLost(describe_error(error)) from None

    def acknowledge(self, tag: int) -> None:
        """Acknowledge a delivery. Raises ConnectionLost."""
        self._require_open()
        self._channel.basic_ack(tag)

    def abort(self, reason: str) -> None:
        """Mark the connection as lost and start closing it, without waiting for the broker."""
        if not self.lost.done():
            self._mark_lost(reason)
        if self._connection.is_open:
            try:
                self._connection.close()
            except (pika.exceptions.AMQPError, OSError):
                pass

    def _require_open(self) -> None:
        if self.lost.done() or self._channel is None or not self._channel.is_open:
            raise ConnectionLost(self.lost.result() if self.lost.done() else "the channel is closed")

    async def _request(self, send: Callable[[Callable[[Any], None]], Any]) -> Any:
        """Call ``send(callback)`` and return the broker's reply. On failure, abort and raise ConnectionLost."""
        if self.lost.done():
            raise ConnectionLost(self.lost.result())
        reply: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        self._pending.add(reply)
        try:
            send(lambda frame: None if reply.done() else reply.set_result(frame))
            # Before Python 3.12, wait_for() swallows a cancellation that coincides with the reply.
            async with asyncio.timeout(self._timeout):
                return await reply
        except TimeoutError:
            self.abort("timed out waiting for the broker")
            raise ConnectionLost(f"no reply from the broker within {self._timeout:g} s") from None
        except (pika.exceptions.AMQPError, OSError) as error:
            self.abort(describe_error(error))
            raise ConnectionLost(describe_error(error)) from None
        finally:
            self._pending.discard(reply)

    def _on_closed(self, _source: Any, reason: BaseException) -> None:
        if not self.lost.done():
            self._mark_lost(describe_error(reason))
        if self._connection.is_open:
            self.abort(describe_error(reason))

    def _mark_lost(self, reason: str) -> None:
        self.lost.set_result(reason)
        for reply in self._pending:
            if not reply.done():
                reply.set_exception(ConnectionLost(reason))


async def connect(login: Login, address: str) -> Connection:
    """Connect to *address* and open a channel. Raises ConnectionLost."""
    loop = asyncio.get_running_loop()
    connected: asyncio.Future[Any] = loop.create_future()

    def done(result: Any) -> None:
        if not connected.done():
            connected.set_result(result)
        elif isinstance(result, AsyncioConnection):
            # The caller has already timed out or been cancelled.
            result.close()

    workflow = AsyncioConnection.create_connection([login.parameters(address)], done, loop)
    try:
        async with asyncio.timeout(login.connect_timeout + TIMEOUT_MARGIN):
            result = await connected
    except TimeoutError:
        workflow.abort()
        raise ConnectionLost(f"connection timed out after {login.connect_timeout:g} s") from None
    except asyncio.CancelledError:
        if not connected.done() or connected.cancelled():
            workflow.abort()
        raise
    if not isinstance(result, AsyncioConnection):
        raise ConnectionLost(describe_error(result))
    connection = Connection(result, login.connect_timeout)
    try:
        await connection.open_channel()
    except BaseException:
        connection.abort("could not open a channel")
        raise
    return connection


def describe_error(error: BaseException) -> str:
    """Describe the innermost cause of a pika error. Many of them have an empty ``str()``."""
    inner = getattr(error, "exceptions", None)
    if inner:
        return describe_error(inner[-1])
    inner = getattr(error, "exception", None)
    if isinstance(inner, BaseException):
        return describe_error(inner)
    return (str(error) or repr(error))[:160]
