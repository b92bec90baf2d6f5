"""An AMQP connection with one channel, which notices a dead broker when oslo.messaging would.

It uses only pika's codec. pika's connections have other heartbeat rules, and pika 1.5 raises an AssertionError when a
connection attempt is aborted while it is closing.
"""

from __future__ import annotations

import asyncio
import errno
import socket
import ssl
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from pika import frame, spec

from tests.bench.amqp_scale.oslo import Exchange, Oslo, Queue
from tests.bench.amqp_scale.proxy import Proxies

CONNECT_TIMEOUT = 5.0
"""kombu's limit in seconds for each step of connecting. oslo.messaging has no option for it."""
_CAPABILITIES = {"authentication_failure_close": True, "consumer_cancel_notify": True}
_LOCAL_ERRORS = (errno.EMFILE, errno.ENFILE, errno.EADDRNOTAVAIL)
"""These are failures of the benchmark, not of the broker."""


class ConnectionLost(Exception):
    """The connection is closed, or could not be opened."""


class ConnectTimeout(ConnectionLost):
    """The broker neither accepted nor refused a new connection."""


class ChannelClosed(ConnectionLost):
    """The broker refused a request. The connection works again after :meth:`Connection.open_channel`."""


@dataclass(frozen=True)
class Login:
    """The address of each broker by node, the credentials, and the *proxies* unless the clients connect directly."""

    brokers: dict[str, str]
    user: str
    password: str = field(repr=False)
    vhost: str
    port: int = 5672
    proxies: Proxies | None = None
    tls: ssl.SSLContext | None = None

    def endpoints(self, host: str) -> dict[str, tuple[str, int]]:
        """Return the addresses and ports in the ``transport_url`` of *host*, by a name for messages."""
        if self.proxies:
            return {"the proxy": (self.proxies.address, self.proxies.ports[host])}
        return {node: (address, self.port) for node, address in self.brokers.items()}


class Connection(asyncio.Protocol):
    """Like py-amqp, it makes one request at a time. Each can raise ConnectionLost.
    The event *closed* is set when the connection has ended, and *reason* then has the cause."""

    def __init__(self, oslo: Oslo, on_message: Callable[[bytes], None]) -> None:
        self.closed = asyncio.Event()
        self.reason = ""
        self._oslo = oslo
        self._on_message = on_message
        self._transport: Any = None
        self._buffer = b""
        self._reply: asyncio.Future[Any] | None = None
        self._delivery_tag = 0
        self._returned = self._confirming = False
        self._exchanges: set[Exchange] = set()
        self._sent_at = self._received_at = time.monotonic()

    async def open(self, login: Login, endpoint: tuple[str, int]) -> None:
        """Connect to *endpoint* and log in. Call :meth:`close` even if this fails."""
        loop = asyncio.get_running_loop()
        wanted = int(self._oslo.number("heartbeat_timeout_threshold"))
        start = spec.Connection.StartOk({"capabilities": _CAPABILITIES}, "PLAIN", f"\0{login.user}\0{login.password}")
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT):
                await loop.create_connection(lambda: self, *endpoint, ssl=login.tls)
            await self._round_trip(frame.ProtocolHeader(), timeout=CONNECT_TIMEOUT)
            tune = await self._round_trip(frame.Method(0, start), timeout=CONNECT_TIMEOUT)
            heartbeat = min(wanted, tune.heartbeat or wanted)
            self._write(frame.Method(0, spec.Connection.TuneOk(tune.channel_max, tune.frame_max, heartbeat)))
            await self._round_trip(frame.Method(0, spec.Connection.Open(login.vhost)), timeout=CONNECT_TIMEOUT)
        except OSError as error:
            if isinstance(error, TimeoutError) and not error.errno:  # The kernel did not give up first.
                raise ConnectTimeout(f"no answer within {CONNECT_TIMEOUT:g} s") from None
            if error.errno in _LOCAL_ERRORS:
                raise
            raise ConnectionLost(str(error) or type(error).__name__) from None
        if heartbeat:
            self._check_heartbeat(heartbeat)

    async def open_channel(self, queues: list[Queue]) -> None:
        """Open the channel. Then declare, bind and consume *queues*."""
        await self._request(spec.Channel.Open())
        if queues and (prefetch := int(self._oslo.number("rabbit_qos_prefetch_count"))):
            await self._request(spec.Basic.Qos(prefetch_count=prefetch))
        for queue in queues:
            if queue.exchange:
                await self._declare(queue.exchange)
            await self._request(spec.Queue.Declare(queue=queue.name, durable=queue.durable, arguments=queue.arguments))
            if queue.exchange:
                await self._request(spec.Queue.Bind(0, queue.name, queue.exchange.name, queue.key))
        for tag, queue in enumerate(queues, 1):
            await self._request(
                spec.Basic.Consume(0, queue.name, str(tag), arguments=self._oslo.consumer_arguments(queue))
            )

    async def publish(self, exchange: Exchange | None, key: str, body: bytes, ttl: float = 0) -> bool:
        """Publish a message that expires after *ttl* seconds, and wait until the broker confirms or rejects it.

        Without *exchange* it is a reply, which is mandatory. Return False if it was rejected, or found no queue.
        """
        if not self._confirming:
            await self._request(spec.Confirm.Select())
            self._confirming = True
        if exchange and exchange not in self._exchanges:
            await self._declare(exchange)
        self._returned = False
        method = spec.Basic.Publish(0, exchange.name if exchange else "", key, mandatory=not exchange)
        expiration = f"{1000 * ttl:.0f}" if ttl else None
        properties = spec.BasicProperties("application/json", "utf-8", {}, delivery_mode=2, expiration=expiration)
        frames = frame.Method(1, method), frame.Header(1, len(body), properties), frame.Body(1, body)
        return isinstance(await self._round_trip(*frames), spec.Basic.Ack) and not self._returned

    def close(self, reason: str) -> None:
        """Close the socket without a handshake. Idempotent."""
        if not self.closed.is_set():
            self.reason = reason
            self.closed.set()
            self._resolve(ConnectionLost(reason))
            if self._transport:
                self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport
        # The kernel ends the connection when sent data stays unacknowledged for this long.
        milliseconds = int(1000 * self._oslo.number("heartbeat_timeout_threshold"))
        transport.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, milliseconds)

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self.close(str(exc or "the broker closed the socket"))

    def data_received(self, data: bytes) -> None:
        self._received_at = time.monotonic()
        self._buffer += data
        while self._buffer and not self.closed.is_set():
            size, item = frame.decode_frame(self._buffer)
            if item is None:
                return
            self._buffer = self._buffer[size:]
            if isinstance(item, frame.Method):
                self._on_method(item.method)
            elif isinstance(item, frame.Body) and self._delivery_tag:  # Every message fits into one frame.
                self._write(frame.Method(1, spec.Basic.Ack(self._delivery_tag)))
                self._delivery_tag = 0
                self._on_message(item.fragment)

    def _on_method(self, method: Any) -> None:
        match method:
            case spec.Basic.Deliver():
                self._delivery_tag = method.delivery_tag or 0
            case spec.Basic.Return():
                self._returned = True
            case spec.Basic.Cancel():
                self.close("the broker cancelled a consumer")
            case spec.Channel.Close() if self._reply and not self._reply.done():
                self._write(frame.Method(1, spec.Channel.CloseOk()))  # type: ignore[no-untyped-call]
                self._resolve(ChannelClosed(method.reply_text))
            case spec.Channel.Close() | spec.Connection.Close():
                self.close(str(method.reply_text))
            case _:
                self._resolve(method)

    def _check_heartbeat(self, heartbeat: int) -> None:
        """A client that waits for the broker sends no heartbeats, and its socket times out after one interval."""
        if self.closed.is_set():
            return
        now = time.monotonic()
        rate = self._oslo.heartbeat_rate
        if self._reply:
            if now - max(self._received_at, self._sent_at) > heartbeat:
                self.close("timed out waiting for the broker")
        elif now - self._received_at > 2 * heartbeat:
            self.close("too many heartbeats missed")
        # Debian 12's py-amqp 5.1 ignores the rate here.
        elif now - self._sent_at > heartbeat / (rate if self._oslo.version > 14 else 1):
            self._write(frame.Heartbeat())
        asyncio.get_running_loop().call_later(heartbeat / rate / 2, self._check_heartbeat, heartbeat)

    async def _declare(self, exchange: Exchange) -> None:
        name, kind, durable = exchange
        await self._request(spec.Exchange.Declare(0, name, kind, durable=durable, auto_delete=kind == "fanout"))
        self._exchanges.add(exchange)

    async def _request(self, method: Any) -> None:
        await self._round_trip(frame.Method(1, method))

    async def _round_trip(self, *frames: Any, timeout: float | None = None) -> Any:
        """Send *frames*, and return the broker's reply."""
        if self.closed.is_set():
            raise ConnectionLost(self.reason)
        self._reply = asyncio.get_running_loop().create_future()
        try:
            self._write(*frames)
            async with asyncio.timeout(timeout):
                reply = await self._reply
        finally:
            self._reply = None
        if isinstance(reply, ConnectionLost):
            raise reply
        return reply

    def _resolve(self, reply: object) -> None:
        if self._reply and not self._reply.done():
            self._reply.set_result(reply)

    def _write(self, *frames: Any) -> None:
        if self._transport and not self._transport.is_closing():
            self._sent_at = time.monotonic()
            self._transport.write(b"".join(each.marshal() for each in frames))
