"""Simulated oslo.messaging services.

A probe is an RPC call from a hypervisor to the conductors. A conductor passes it on to that hypervisor's RPC server,
which replies. So three messages test the conductors' queue, and both RPC queues and all connections of the hypervisor.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections import deque
from collections.abc import Callable, Coroutine, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any

from tests.bench.amqp_scale.connection import ChannelClosed, Connection, ConnectionLost, ConnectTimeout, Login
from tests.bench.amqp_scale.counters import EventLog
from tests.bench.amqp_scale.oslo import Exchange, Oslo, Queue, decode, encode
from tests.bench.amqp_scale.settings import Settings

POOL_SIZE = 30
"""oslo.messaging's ``rpc_conn_pool_size``."""
_CALL_TIMEOUT = 60.0
"""oslo.messaging's ``rpc_response_timeout``, after which a request expires."""
_REPLY_RETRY_DELAY = 0.25
_DECLARE_RETRY_DELAY = 1.0


class Context:
    """State shared by all services. *limiter* limits the parallel connection attempts."""

    def __init__(self, settings: Settings, oslo: Oslo, conductor_oslo: Oslo, login: Login, events: EventLog) -> None:
        self.settings = settings
        self.oslo = oslo
        self.conductor_oslo = conductor_oslo
        self.login = login
        self.events = events
        self.limiter: AbstractAsyncContextManager[Any] = asyncio.Semaphore(settings.concurrency)
        self.tasks: set[asyncio.Task[Any]] = set()

    def spawn(self, work: Coroutine[Any, Any, Any]) -> None:
        """Run *work* as a background task. An exception is recorded as a defect of the benchmark."""
        task = asyncio.create_task(work)
        self.tasks.add(task)
        task.add_done_callback(self._finished)

    def _finished(self, task: asyncio.Task[Any]) -> None:
        self.tasks.discard(task)
        if not task.cancelled() and (error := task.exception()):
            self.events.crashed(error)


class Link:
    """A connection of *host* that reconnects as kombu does. It consumes *queues*, or publishes if there are none."""

    def __init__(
        self,
        context: Context,
        host: str,
        queues: Sequence[Queue] = (),
        on_message: Callable[[bytes], None] = lambda body: None,
    ) -> None:
        self.up = asyncio.Event()
        self.up_since = 0.0
        self._context = context
        self._oslo = context.conductor_oslo if host in context.settings.controllers else context.oslo
        self._queues = list(queues)
        self._on_message = on_message
        self._endpoints = context.login.endpoints(host)
        self._nodes = deque(random.sample(list(self._endpoints), len(self._endpoints)))
        self._lock = asyncio.Lock()
        context.spawn(self._maintain())

    @property
    def node(self) -> str:
        return self._nodes[0]

    async def publish(self, exchange: Exchange | None, key: str, body: bytes, ttl: float = 0) -> bool:
        """Like ``Connection.publish``, but repeat it on a new connection if the confirmation does not come."""
        async with self._lock:
            while True:
                await self.up.wait()
                try:
                    return await self._connection.publish(exchange, key, body, ttl)
                except ConnectionLost as error:
                    self.up.clear()
                    self._connection.close(str(error))

    async def _maintain(self) -> None:
        context = self._context
        failures = 0
        while True:
            connection = self._connection = Connection(self._oslo, self._on_message)
            failures += 1
            try:
                async with context.limiter:
                    await connection.open(context.login, self._endpoints[self.node])
                    failures = 0
                    await self._open_channel()
                self.up.set()
                self.up_since = time.monotonic()
                await connection.closed.wait()
                context.events.disconnections += 1
                context.events.error(f"lost {self.node}: {connection.reason}")
            except ConnectionLost as error:
                context.events.error(f"connecting to {self.node}: {error}")
                if self._queues and isinstance(error, ConnectTimeout):
                    # A consumer stays with this broker. Its poll of at most 5 s has expired, so the error callback
                    # in oslo.messaging's Connection.consume raises Timeout before kombu selects the next broker.
                    failures = 0
            finally:
                self.up.clear()
                connection.close("closed by the client")
            if failures:
                self._nodes.rotate()
            await asyncio.sleep(self._oslo.retry_delay(failures, len(self._nodes)))

    async def _open_channel(self) -> None:
        while True:
            try:
                return await self._connection.open_channel(self._queues)
            except ChannelClosed as error:
                self._context.events.error(f"declaring on {self.node}: {error}")
                await asyncio.sleep(_DECLARE_RETRY_DELAY)


class Conductor:
    """A nova-conductor for simulated and real hypervisors. Each unconfirmed message occupies a pooled connection."""

    def __init__(self, context: Context, host: str) -> None:
        self._context = context
        self._host = host
        self._idle: list[Link] = []
        self._slots = asyncio.Semaphore(POOL_SIZE)
        self.server = Link(context, host, context.oslo.server_queues("conductor", host), self._on_request)

    async def send(self, exchange: Exchange, key: str, body: bytes, ttl: float = 0) -> None:
        """Publish *body*, unless it expires while waiting for the pool."""
        started = time.monotonic()
        async with self._slots:
            if not ttl or time.monotonic() - started < ttl:
                link = self._idle.pop() if self._idle else Link(self._context, self._host)
                await link.publish(exchange, key, body, ttl)
                self._idle.append(link)

    def _on_request(self, body: bytes) -> None:
        context = self._context
        key = f"compute.hv{decode(body)['args']['number']}"
        context.spawn(self.send(context.oslo.exchange, key, body, _CALL_TIMEOUT))


class Hypervisor:
    """A nova-compute with three connections. ``real_services.py`` has its twin."""

    def __init__(self, context: Context, number: int) -> None:
        self._context = context
        self._number = number
        self._reply_queue = context.oslo.transient_queue("reply")
        host = f"hv{number}"
        self._sender = Link(context, host)
        self.links = (
            Link(context, host, context.oslo.server_queues("compute", host), self._on_request),
            Link(context, host, [self._reply_queue], self._on_reply),
            self._sender,
        )

    async def probe(self, due: float) -> None:
        """Send the call that is *due* at that time, as soon as a connection allows it."""
        arguments = {"number": self._number, "due": due}
        body = encode({"method": "probe", "args": arguments, "_reply_q": self._reply_queue.name})
        await self._sender.publish(self._context.oslo.exchange, "conductor", body, _CALL_TIMEOUT)

    def _on_request(self, body: bytes) -> None:
        request = decode(body)
        if request["method"] == "announce":
            self._context.events.casts[request["args"]["token"]].add(self._number)
        else:
            self._context.spawn(self._reply(request["_reply_q"], encode({"result": request["args"]})))

    async def _reply(self, queue: str, body: bytes) -> None:
        deadline = time.monotonic() + self._context.oslo.number("kombu_missing_consumer_retry_timeout")
        while True:
            is_delivered = await self._sender.publish(None, queue, body)
            if is_delivered or time.monotonic() >= deadline:
                break
            self._context.events.error("a reply was rejected, or its queue does not exist")
            await asyncio.sleep(_REPLY_RETRY_DELAY)

    def _on_reply(self, body: bytes) -> None:
        due = decode(body)["result"]["due"]
        self._context.events.answers[self._number].setdefault(due, time.monotonic())
