"""A simulated oslo.messaging service: an RPC echo server and an RPC client on three persistent connections."""

from __future__ import annotations

import asyncio
import itertools
import secrets
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from typing import Any

import pika

from tests.bench.amqp_scale.connection import Connection, ConnectionLost, Login, connect
from tests.bench.amqp_scale.counters import OK, TIMEOUT, Call, ConnectionEvent, EventLog
from tests.bench.amqp_scale.settings import EXCHANGE, REPLY, ROLES, SEND, SERVER, Queue, Settings, reply_queue

FANOUT_TYPE = "fanout"
"""The AMQP message type that marks a fanout cast, which gets no reply."""


@dataclass
class Context:
    """State shared by all simulated services. *nodes* holds the name and address of each broker."""

    settings: Settings
    login: Login
    nodes: Sequence[tuple[str, str]]
    limiter: AbstractAsyncContextManager[Any]
    events: EventLog = field(default_factory=EventLog)
    fanout_receivers: set[int] = field(default_factory=set)
    """The hypervisors that received the latest fanout cast."""
    in_flight: dict[str, float] = field(default_factory=dict)
    """The start time of each unfinished call, by correlation ID."""
    tasks: set[asyncio.Task[None]] = field(default_factory=set)

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        """Run *work* as a background task."""
        task = asyncio.get_running_loop().create_task(work)
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)


class PersistentConnection:
    """A connection that fails over to the next broker whenever it is lost."""

    def __init__(
        self,
        context: Context,
        service: int,
        role: str,
        prepare: Callable[[Connection], Awaitable[None]],
        on_ready: Callable[[], None],
    ) -> None:
        self._context = context
        self._service = service
        self._role = role
        self._prepare = prepare
        self._on_ready = on_ready
        self.connection: Connection | None = None
        self.up = asyncio.Event()

    async def maintain(self) -> None:
        """Connect and reconnect until cancelled."""
        context = self._context
        # Spread consecutive services, and the three connections of each service, across the brokers.
        node_index = abs(self._service) + ROLES.index(self._role)
        failures = 0
        while True:
            node, address = context.nodes[node_index % len(context.nodes)]
            node_index += 1
            try:
                async with context.limiter:
                    connection = await self._open(address)
            except ConnectionLost as lost:
                context.events.errors[f"connecting to {node}: {lost}"] += 1
                await asyncio.sleep(context.settings.retry_delay(failures))
                failures += 1
                continue
            failures = 0
            self.connection = connection
            self.up.set()
            self._record(up=True, node=node)
            self._on_ready()
            try:
                reason = await asyncio.shield(connection.lost)
            except asyncio.CancelledError:
                connection.abort("test finished")
                raise
            self.up.clear()
            self.connection = None
            self._record(up=False, node=node)
            context.events.errors[f"lost {node}: {reason}"] += 1
            await asyncio.sleep(context.settings.retry_delay(0))

    async def _open(self, address: str) -> Connection:
        connection = await connect(self._context.login, address)
        try:
            await self._prepare(connection)
        except BaseException:
            connection.abort("connection setup failed")
            raise
        return connection

    def _record(self, *, up: bool, node: str) -> None:
        now = asyncio.get_running_loop().time()
        self._context.events.changes.append(ConnectionEvent(self._service, self._role, now, up, node))


class Service:
    """A simulated nova-compute (*number* >= 0) or nova-conductor (< 0) whose RPC server consumes *queues*."""

    def __init__(
        self,
        context: Context,
        number: int,
        host: str,
        process: str,
        queues: Sequence[Queue],
        on_ready: Callable[[], None],
    ) -> None:
        self.number = number
        self._context = context
        self._queues = queues
        self._on_ready = on_ready
        self._reply_queue = reply_queue(context.settings.queues, host, process, secrets.token_hex(16))
        self._pending: dict[str, asyncio.Future[None]] = {}
        self._ids = itertools.count()
        prepare: Mapping[str, Callable[[Connection], Awaitable[None]]] = {
            SERVER: self._consume_requests,
            REPLY: self._consume_replies,
            SEND: self._prepare_sender,
        }
        self.links = {
            role: PersistentConnection(context, number, role, prepare[role], self._on_connected) for role in ROLES
        }

    @property
    def ready(self) -> bool:
        """Whether all three connections are up."""
        return all(link.up.is_set() for link in self.links.values())

    async def call(self, host: int, direction: str, key: str) -> None:
        """Make one RPC call with routing key *key*, and record its outcome under hypervisor *host*."""
        loop = asyncio.get_running_loop()
        started, outcome = loop.time(), TIMEOUT
        correlation_id = f"{self.number}-{next(self._ids)}"
        reply: asyncio.Future[None] = loop.create_future()
        self._pending[correlation_id] = reply
        self._context.in_flight[correlation_id] = started
        properties = pika.BasicProperties(
            content_type="application/json", reply_to=self._reply_queue.name, correlation_id=correlation_id
        )
        try:
            async with asyncio.timeout(self._context.settings.rpc_timeout):
                await self.links[REPLY].up.wait()
                await self._send(EXCHANGE, key, properties)
                await reply
                outcome = OK
        except TimeoutError:
            pass
        finally:
            del self._pending[correlation_id]
            del self._context.in_flight[correlation_id]
        self._context.events.calls.append(Call(host, direction, started, loop.time(), outcome))

    def cast(self, exchange: str) -> None:
        """Publish to the fanout *exchange*. Raises ConnectionLost if the sending connection is down."""
        connection = self.links[SEND].connection
        if connection is None:
            raise ConnectionLost("the sending connection is down")
        connection.publish(exchange, "", b"{}", pika.BasicProperties(type=FANOUT_TYPE))

    async def _send(self, exchange: str, key: str, properties: pika.BasicProperties) -> None:
        """Publish once the sending connection is up, retrying if it is lost."""
        link = self.links[SEND]
        while True:
            await link.up.wait()
            connection = link.connection
            try:
                if connection is not None:
                    connection.publish(exchange, key, b'{"echo": 1}', properties)
                    return
            except ConnectionLost:
                pass
            # Give maintain() time to notice the loss and reconnect.
            await asyncio.sleep(0.1)

    async def _consume_requests(self, connection: Connection) -> None:
        for queue in self._queues:
            await connection.consume(queue, self._on_request)

    async def _consume_replies(self, connection: Connection) -> None:
        await connection.consume(self._reply_queue, self._on_reply)

    async def _prepare_sender(self, connection: Connection) -> None:
        """Do nothing: the sending connection declares no queues."""

    def _on_request(self, connection: Connection, properties: pika.BasicProperties, body: bytes, tag: int) -> None:
        _acknowledge(connection, tag)
        if properties.type == FANOUT_TYPE:
            self._context.fanout_receivers.add(self.number)
        elif properties.reply_to:
            reply_properties = pika.BasicProperties(correlation_id=properties.correlation_id)
            self._context.spawn(self._reply(str(properties.reply_to), reply_properties))

    async def _reply(self, key: str, properties: pika.BasicProperties) -> None:
        try:
            async with asyncio.timeout(self._context.settings.rpc_timeout):
                await self._send("", key, properties)
        except TimeoutError:
            pass

    def _on_reply(self, connection: Connection, properties: pika.BasicProperties, body: bytes, tag: int) -> None:
        _acknowledge(connection, tag)
        reply = self._pending.get(str(properties.correlation_id))
        if reply is not None and not reply.done():
            reply.set_result(None)

    def _on_connected(self) -> None:
        if self.ready:
            self._on_ready()


def _acknowledge(connection: Connection, tag: int) -> None:
    try:
        connection.acknowledge(tag)
    except ConnectionLost:
        # The broker will redeliver the message.
        pass
