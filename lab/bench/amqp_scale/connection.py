"""One AMQP connection with one channel, on asyncio: every wait has a deadline, and its end is told once."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pika
import pika.exceptions
from pika.adapters.asyncio_connection import AsyncioConnection

from quorate.lab.bench.amqp_scale.settings import Exchange, Queue

PORT = 5672
GRACE = 2.0
"""Seconds on top of pika's own deadlines, after which it is not waited for any more."""

Handler = Callable[["Wire", pika.BasicProperties, bytes, int], None]
"""What is done with a message: its wire, properties, body and delivery tag."""


class Lost(Exception):
    """There is no connection, or no channel, any more; or the broker did not answer in time."""


@dataclass(frozen=True)
class Login:
    """Who connects, and where to: *port*, *vhost*. *heartbeat* and *patience* are in seconds."""

    user: str
    password: str
    vhost: str
    heartbeat: int
    patience: float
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
            socket_timeout=self.patience,
            stack_timeout=self.patience,
            blocked_connection_timeout=4 * self.patience,
        )


class Wire:
    """Made by :func:`connect`. *lost* is done when it has ended, with the reason as its result."""

    def __init__(self, connection: AsyncioConnection, patience: float) -> None:
        self._connection = connection
        self._patience = patience
        self._channel: Any = None
        self._waiting: set[asyncio.Future[Any]] = set()
        self.lost: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        connection.add_on_close_callback(self._ended)

    async def open_channel(self) -> None:
        self._channel = await self._wait(lambda done: self._connection.channel(on_open_callback=done))
        self._channel.add_on_close_callback(self._ended)
        # A consumer that the broker cancels (its queue was lost) is of no use: the connection is made anew.
        self._channel.add_on_cancel_callback(lambda frame: self.abort("the broker cancelled a consumer"))

    async def declare(self, exchange: Exchange) -> None:
        await self._wait(
            lambda done: self._channel.exchange_declare(
                exchange.name, exchange.kind, durable=exchange.durable, callback=done
            )
        )

    async def consume(self, queue: Queue, handler: Handler) -> None:
        """Declare *queue* with what it is bound to, and have *handler* called with each message."""
        await self._wait(
            lambda done: self._channel.queue_declare(
                queue.name, durable=queue.durable, arguments=queue.arguments, callback=done
            )
        )
        exchange = queue.exchange
        if exchange is not None:
            await self.declare(exchange)
            await self._wait(
                lambda done: self._channel.queue_bind(
                    queue.name, exchange.name, queue.key if exchange.kind == "topic" else "", callback=done
                )
            )

        def deliver(channel: Any, method: Any, properties: pika.BasicProperties, body: bytes) -> None:
            handler(self, properties, body, method.delivery_tag)

        await self._wait(lambda done: self._channel.basic_consume(queue.name, deliver, callback=done))

    def publish(self, exchange: str, key: str, body: bytes, properties: pika.BasicProperties) -> None:
        """Send, without waiting for anything. Raises :class:`Lost`."""
        self._check()
        try:
            self._channel.basic_publish(exchange, key, body, properties)
        except (pika.exceptions.AMQPError, OSError) as error:
            raise Lost(words(error)) from None

    def acknowledge(self, tag: int) -> None:
        """Raises :class:`Lost`."""
        self._check()
        self._channel.basic_ack(tag)

    def abort(self, why: str) -> None:
        """Give it up at once, with as much of a goodbye as goes without waiting."""
        if not self.lost.done():
            self._finish(why)
        if self._connection.is_open:
            try:
                self._connection.close()
            except (pika.exceptions.AMQPError, OSError):
                pass

    async def close(self, timeout: float) -> None:
        """Say goodbye, and wait at most *timeout* seconds for the broker's."""
        self.abort("closed by us")
        until = asyncio.get_running_loop().time() + timeout
        while not self._connection.is_closed and asyncio.get_running_loop().time() < until:
            await asyncio.sleep(0.02)

    def _check(self) -> None:
        if self.lost.done() or self._channel is None or not self._channel.is_open:
            raise Lost(self.lost.result() if self.lost.done() else "the channel is closed")

    async def _wait(self, ask: Callable[[Callable[[Any], None]], Any]) -> Any:
        """What the broker answers to *ask*. Raises :class:`Lost`, and then gives the connection up."""
        if self.lost.done():
            raise Lost(self.lost.result())
        answer: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        self._waiting.add(answer)
        try:
            ask(lambda said: None if answer.done() else answer.set_result(said))
            # Not wait_for: until Python 3.12 it swallows a cancellation that comes together with the answer.
            async with asyncio.timeout(self._patience):
                return await answer
        except TimeoutError:
            self.abort("no answer in time")
            raise Lost(f"no answer within {self._patience:g} s") from None
        except (pika.exceptions.AMQPError, OSError) as error:
            self.abort(words(error))
            raise Lost(words(error)) from None
        finally:
            self._waiting.discard(answer)

    def _ended(self, _source: Any, why: BaseException) -> None:
        if not self.lost.done():
            self._finish(words(why))
        if self._connection.is_open:
            self.abort(words(why))

    def _finish(self, why: str) -> None:
        self.lost.set_result(why)
        for answer in self._waiting:
            if not answer.done():
                answer.set_exception(Lost(why))


async def connect(login: Login, address: str) -> Wire:
    """A connection to *address* with its channel open. Raises :class:`Lost`."""
    loop = asyncio.get_running_loop()
    made: asyncio.Future[Any] = loop.create_future()

    def done(result: Any) -> None:
        if not made.done():
            made.set_result(result)
        elif isinstance(result, AsyncioConnection):
            # Too late: nobody waits for it any more.
            result.close()

    workflow = AsyncioConnection.create_connection([login.parameters(address)], done, loop)
    try:
        async with asyncio.timeout(login.patience + GRACE):
            result = await made
    except TimeoutError:
        workflow.abort()
        raise Lost(f"no connection within {login.patience:g} s") from None
    except asyncio.CancelledError:
        if not made.done() or made.cancelled():
            workflow.abort()
        raise
    if not isinstance(result, AsyncioConnection):
        raise Lost(words(result))
    wire = Wire(result, login.patience)
    try:
        await wire.open_channel()
    except BaseException:
        wire.abort("not made ready")
        raise
    return wire


def words(error: BaseException) -> str:
    """An error of pika in a few words: many of them say nothing as text."""
    inner = getattr(error, "exceptions", None)
    if inner:
        return words(inner[-1])
    inner = getattr(error, "exception", None)
    if isinstance(inner, BaseException):
        return words(inner)
    return (str(error) or repr(error))[:160]
