"""A service as oslo.messaging runs it: three connections that are kept, a server that echoes, and calls that wait."""

from __future__ import annotations

import asyncio
import itertools
import secrets
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from typing import Any

import pika

from quorate.lab.bench.amqp_scale.settings import EXCHANGE, REPLY, ROLES, SEND, SERVER, Queue, Settings, reply_queue
from quorate.lab.bench.amqp_scale.counters import OK, TIMEOUT, Call, Change, Tally
from quorate.lab.bench.amqp_scale.connection import Login, Lost, Wire, connect

FANOUT_TYPE = "fanout"
"""The AMQP message type of a cast to everybody: nobody answers it."""


@dataclass
class Surroundings:
    """What all services of a swarm share. *nodes*: name and address of each broker. *gate* admits those who connect."""

    settings: Settings
    login: Login
    nodes: Sequence[tuple[str, str]]
    gate: AbstractAsyncContextManager[Any]
    tally: Tally = field(default_factory=Tally)
    heard: set[int] = field(default_factory=set)
    """Who has received the last fanout."""
    under_way: dict[str, float] = field(default_factory=dict)
    """When each call began that has not ended."""
    tasks: set[asyncio.Task[None]] = field(default_factory=set)

    def begin(self, work: Coroutine[Any, Any, None]) -> None:
        """Have *work* done beside everything else."""
        task = asyncio.get_running_loop().create_task(work)
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)


class Link:
    """One connection that is kept: when it is lost it is made anew, at the next node."""

    def __init__(
        self,
        around: Surroundings,
        service: int,
        role: str,
        prepare: Callable[[Wire], Awaitable[None]],
        ready: Callable[[], None],
    ) -> None:
        self._around = around
        self._service = service
        self._role = role
        self._prepare = prepare
        self._ready = ready
        self.wire: Wire | None = None
        self.up = asyncio.Event()

    async def keep(self) -> None:
        """For ever."""
        around = self._around
        # Neighbours begin at different nodes, and so do the three connections of one service.
        turn = abs(self._service) + ROLES.index(self._role)
        failures = 0
        while True:
            node, address = around.nodes[turn % len(around.nodes)]
            turn += 1
            try:
                async with around.gate:
                    wire = await self._open(address)
            except Lost as lost:
                around.tally.error(f"connecting to {node}: {lost}")
                await asyncio.sleep(around.settings.pause(failures))
                failures += 1
                continue
            failures = 0
            self.wire = wire
            self.up.set()
            self._note(up=True, node=node)
            self._ready()
            try:
                why = await asyncio.shield(wire.lost)
            except asyncio.CancelledError:
                wire.abort("the swarm ends")
                raise
            self.up.clear()
            self.wire = None
            self._note(up=False, node=node)
            around.tally.error(f"lost {node}: {why}")
            await asyncio.sleep(around.settings.pause(0))

    async def _open(self, address: str) -> Wire:
        wire = await connect(self._around.login, address)
        try:
            await self._prepare(wire)
        except BaseException:
            wire.abort("not made ready")
            raise
        return wire

    def _note(self, *, up: bool, node: str) -> None:
        now = asyncio.get_running_loop().time()
        self._around.tally.change(Change(self._service, self._role, now, up, node))


class Service:
    """One process: *number* from 0 for a hypervisor, below 0 for a conductor. *queues* are those of its server."""

    def __init__(
        self,
        around: Surroundings,
        number: int,
        host: str,
        process: str,
        queues: Sequence[Queue],
        whole: Callable[[], None],
    ) -> None:
        self.number = number
        self._around = around
        self._queues = queues
        self._whole = whole
        self._answers = reply_queue(around.settings.queues, host, process, secrets.token_hex(16))
        self._pending: dict[str, asyncio.Future[None]] = {}
        self._ids = itertools.count()
        prepare: Mapping[str, Callable[[Wire], Awaitable[None]]] = {
            SERVER: self._listen,
            REPLY: self._await_answers,
            SEND: self._nothing,
        }
        self.links = {role: Link(around, number, role, prepare[role], self._linked) for role in ROLES}

    @property
    def ready(self) -> bool:
        """Whether all of its connections are there."""
        return all(link.up.is_set() for link in self.links.values())

    async def call(self, host: int, way: str, key: str) -> None:
        """One RPC to whoever listens at *key*; it is recorded as one with hypervisor *host*."""
        loop = asyncio.get_running_loop()
        begun, outcome = loop.time(), TIMEOUT
        identity = f"{self.number}-{next(self._ids)}"
        answered: asyncio.Future[None] = loop.create_future()
        self._pending[identity] = answered
        self._around.under_way[identity] = begun
        properties = pika.BasicProperties(
            content_type="application/json", reply_to=self._answers.name, correlation_id=identity
        )
        try:
            async with asyncio.timeout(self._around.settings.rpc_timeout):
                await self.links[REPLY].up.wait()
                await self._send(EXCHANGE, key, properties)
                await answered
                outcome = OK
        except TimeoutError:
            pass
        finally:
            del self._pending[identity]
            del self._around.under_way[identity]
        self._around.tally.call(Call(host, way, begun, loop.time(), outcome))

    def cast(self, exchange: str) -> None:
        """To everybody who listens at the fanout *exchange*. Raises :class:`Lost`."""
        wire = self.links[SEND].wire
        if wire is None:
            raise Lost("there is no connection to send by")
        wire.publish(exchange, "", b"{}", pika.BasicProperties(type=FANOUT_TYPE))

    async def _send(self, exchange: str, key: str, properties: pika.BasicProperties) -> None:
        """Publish as soon as there is a connection; again if it is lost just then."""
        link = self.links[SEND]
        while True:
            await link.up.wait()
            wire = link.wire
            try:
                if wire is not None:
                    wire.publish(exchange, key, b'{"echo": 1}', properties)
                    return
            except Lost:
                pass
            # It is noticed, and made anew, by its keeper.
            await asyncio.sleep(0.1)

    async def _listen(self, wire: Wire) -> None:
        for queue in self._queues:
            await wire.consume(queue, self._asked)

    async def _await_answers(self, wire: Wire) -> None:
        await wire.consume(self._answers, self._answered)

    async def _nothing(self, wire: Wire) -> None:
        """Who only sends declares nothing."""

    def _asked(self, wire: Wire, properties: pika.BasicProperties, body: bytes, tag: int) -> None:
        _acknowledge(wire, tag)
        if properties.type == FANOUT_TYPE:
            self._around.heard.add(self.number)
        elif properties.reply_to:
            back = pika.BasicProperties(correlation_id=properties.correlation_id)
            self._around.begin(self._answer(str(properties.reply_to), back))

    async def _answer(self, key: str, properties: pika.BasicProperties) -> None:
        try:
            async with asyncio.timeout(self._around.settings.rpc_timeout):
                await self._send("", key, properties)
        except TimeoutError:
            pass

    def _answered(self, wire: Wire, properties: pika.BasicProperties, body: bytes, tag: int) -> None:
        _acknowledge(wire, tag)
        waiting = self._pending.get(str(properties.correlation_id))
        if waiting is not None and not waiting.done():
            waiting.set_result(None)

    def _linked(self) -> None:
        if self.ready:
            self._whole()


def _acknowledge(wire: Wire, tag: int) -> None:
    try:
        wire.acknowledge(tag)
    except Lost:
        # The broker gives it to somebody again.
        pass
