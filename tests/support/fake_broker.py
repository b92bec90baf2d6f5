"""A minimal AMQP 0-9-1 broker on a loopback port, for testing the AMQP scale benchmark.

Queues outlive their connections, as in RabbitMQ. There is no persistence and no authentication.
"""

from __future__ import annotations

import asyncio
import itertools
from collections import defaultdict, deque
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from pika import frame, spec


@dataclass
class Queue:
    arguments: dict[str, Any]
    durable: bool
    messages: deque[tuple[spec.BasicProperties, bytes]] = field(default_factory=deque)
    consumers: list[tuple[Peer, str]] = field(default_factory=list)


class Broker:
    """A fake cluster. *port* is set by :meth:`start`."""

    def __init__(self) -> None:
        self.queues: dict[str, Queue] = {}
        self.bindings: dict[str, set[tuple[str, str]]] = defaultdict(set)
        self.exchanges: dict[str, str] = {"": "direct"}
        self.peers: set[Peer] = set()
        self.port = 0
        self._servers: dict[str, asyncio.Server] = {}

    async def start(self, *addresses: str, port: int = 0) -> None:
        """Listen on the same port at each of *addresses*, one per simulated node."""
        for address in addresses:
            server = await asyncio.start_server(partial(self._accept, address), address, port, backlog=1024)
            self._servers[address] = server
            port = self.port = server.sockets[0].getsockname()[1]

    def stop(self) -> None:
        """Close the ports and reset all connections."""
        for server in self._servers.values():
            server.close()
        for peer in list(self.peers):
            peer.writer.transport.abort()

    async def _accept(self, address: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        peer = Peer(self, address, reader, writer)
        self.peers.add(peer)
        try:
            await peer.serve()
        except (OSError, asyncio.IncompleteReadError):
            pass
        finally:
            self.peers.discard(peer)
            writer.transport.abort()
            for queue in self.queues.values():
                queue.consumers = [item for item in queue.consumers if item[0] is not peer]
            # Requeue the unacknowledged messages.
            for name, message in peer.unacknowledged.values():
                if name in self.queues:
                    self.queues[name].messages.append(message)
                    self.deliver(name)

    def route(self, exchange: str, key: str, properties: spec.BasicProperties, body: bytes) -> bool:
        """Return whether there is a queue for the message."""
        if exchange == "":
            names = [key] if key in self.queues else []
        else:
            fanout = self.exchanges.get(exchange) == "fanout"
            names = [name for name, bound in self.bindings[exchange] if fanout or bound == key]
        for name in names:
            self.queues[name].messages.append((properties, body))
            self.deliver(name)
        return bool(names)

    def deliver(self, name: str) -> None:
        queue = self.queues[name]
        while queue.messages and queue.consumers:
            queue.consumers.append(queue.consumers.pop(0))
            peer, tag = queue.consumers[-1]
            properties, body = message = queue.messages.popleft()
            number = next(peer.tags)
            peer.unacknowledged[number] = (name, message)
            peer.send(spec.Basic.Deliver(tag, number, False, "", name))
            peer.write(frame.Header(1, len(body), properties).marshal() + frame.Body(1, body).marshal())


class Peer:
    def __init__(
        self, broker: Broker, address: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        self.broker = broker
        self.address = address
        self.reader = reader
        self.writer = writer
        self.tags = itertools.count(1)
        self.unacknowledged: dict[int, tuple[str, tuple[spec.BasicProperties, bytes]]] = {}
        self.published = spec.Basic.Publish()
        self.properties = spec.BasicProperties()

    def send(self, method: Any, channel: int = 1) -> None:
        self.write(frame.Method(channel, method).marshal())

    def write(self, data: bytes) -> None:
        self.writer.write(data)

    async def serve(self) -> None:
        await self.reader.readexactly(8)
        self.send(spec.Connection.Start(0, 9, {"capabilities": {}}, "PLAIN", "en_US"), 0)
        data = b""
        while chunk := await self.reader.read(65536):
            data += chunk
            while True:
                consumed, item = frame.decode_frame(data)
                if item is None:
                    break
                data = data[consumed:]
                if self._frame(item):
                    return

    def _frame(self, item: Any) -> bool:
        """Handle one frame. Return whether the client has closed the connection."""
        if isinstance(item, frame.Header):
            self.properties = item.properties
        elif isinstance(item, frame.Body):
            exchange = self.published.exchange
            key = self.published.routing_key
            if not self.broker.route(exchange, key, self.properties, item.fragment) and self.published.mandatory:
                self.send(spec.Basic.Return(312, "NO_ROUTE", exchange, key))
                self.write(frame.Header(1, len(item.fragment), self.properties).marshal() + item.marshal())
            self.send(spec.Basic.Ack())
        elif isinstance(item, frame.Method):
            return self._method(item.method)
        return False

    def _method(self, m: Any) -> bool:
        match m:
            case spec.Connection.StartOk():
                self.send(spec.Connection.Tune(64, 131072, 60), 0)
            case spec.Connection.Open():
                self.send(spec.Connection.OpenOk(""), 0)
            case spec.Connection.Close():
                self.send(spec.Connection.CloseOk(), 0)
                return True
            case spec.Channel.Open():
                self.send(spec.Channel.OpenOk(b""))
            case spec.Channel.Close():
                self.send(spec.Channel.CloseOk())
            case _:
                self._channel_method(m)
        return False

    def _channel_method(self, m: Any) -> None:
        broker = self.broker
        match m:
            case spec.Exchange.Declare():
                broker.exchanges[m.exchange] = m.type
                self.send(spec.Exchange.DeclareOk())
            case spec.Queue.Declare():
                broker.queues.setdefault(m.queue, Queue(dict(m.arguments or {}), bool(m.durable)))
                self.send(spec.Queue.DeclareOk(m.queue, 0, 0))
            case spec.Queue.Bind():
                broker.bindings[m.exchange].add((m.queue, m.routing_key))
                self.send(spec.Queue.BindOk())
            case spec.Basic.Consume():
                broker.queues[m.queue].consumers.append((self, m.consumer_tag))
                self.send(spec.Basic.ConsumeOk(m.consumer_tag))
                broker.deliver(m.queue)
            case spec.Basic.Ack():
                del self.unacknowledged[m.delivery_tag]
            case spec.Basic.Publish():
                self.published = m
            case spec.Confirm.Select():
                self.send(spec.Confirm.SelectOk())
