"""Persistent AMQP connections, reused between operations as an OpenStack service does."""

from __future__ import annotations

import socket
import time
from dataclasses import dataclass, field

import pika
import pika.exceptions
from pika.adapters.blocking_connection import BlockingChannel
from pika.adapters.utils.connection_workflow import AMQPConnectorException

from quorate.lab.cluster.clients import Endpoint
from quorate.lab.services import client_port, tls_context
from quorate.lab.workloads.base import CONNECT_TIMEOUT, Refused
from quorate.lab.workloads.link import HANDSHAKE_TIMEOUT, shut_down

PORT = 5672
HEARTBEAT = 4
"""AMQP heartbeat in seconds. An unresponsive broker is detected after about two intervals."""
ERRORS = (pika.exceptions.AMQPError, AMQPConnectorException, OSError)
"""All connection errors. In pika, a handshake timeout is not an ``AMQPError``."""


@dataclass
class _Client:
    connection: pika.BlockingConnection
    channel: BlockingChannel | None = None
    used_at: float = field(default_factory=time.monotonic)

    def socket(self) -> socket.socket | None:
        """Return pika's private socket. Shutting it down is the only way to wake a thread blocked in pika."""
        transport = getattr(getattr(self.connection, "_impl", None), "_transport", None)
        raw_socket = getattr(transport, "_sock", None)
        return raw_socket if isinstance(raw_socket, socket.socket) else None


class ChannelPool:
    """One connection and one channel in confirm mode per node, checked before each use."""

    def __init__(self, user: str, password: str, queue: str = "") -> None:
        """If *queue* is given, each new channel declares it as a durable queue."""
        self._credentials = pika.PlainCredentials(user, password)
        self._queue = queue
        self._clients: dict[str, _Client] = {}

    def get(self, endpoint: Endpoint, timeout: float) -> BlockingChannel:
        """Return the channel to *endpoint*, connecting if necessary. Raises :class:`Refused` if that fails."""
        client = self._clients.get(endpoint.node)
        if client is not None:
            try:
                # Process pending frames, to detect a connection that the broker has closed.
                client.connection.process_data_events(0)
                # An idle client sends no heartbeats, so the broker may close its connection during the next operation.
                idle = time.monotonic() - client.used_at
                client.used_at = time.monotonic()
                if client.channel is not None and client.channel.is_open and idle < HEARTBEAT:
                    return client.channel
            except ERRORS:
                pass
            self.drop(endpoint)
        host, port = endpoint.target(client_port(PORT, endpoint.ca_file))
        parameters = pika.ConnectionParameters(
            host,
            port,
            virtual_host=endpoint.root or "/",
            ssl_options=pika.SSLOptions(tls_context(endpoint.ca_file), endpoint.address) if endpoint.ca_file else None,
            credentials=self._credentials,
            heartbeat=HEARTBEAT,
            socket_timeout=min(CONNECT_TIMEOUT, timeout),
            stack_timeout=min(HANDSHAKE_TIMEOUT, timeout),
            blocked_connection_timeout=timeout,
            tcp_options={"TCP_USER_TIMEOUT": 5000},
            connection_attempts=1,
        )
        # Errors before the channel is open count as refusals, because no request has been sent. A broker that is
        # starting or stopping may accept a connection and still refuse a channel.
        try:
            client = _Client(pika.BlockingConnection(parameters))
        except ERRORS as error:
            raise Refused(_error_text(error)) from None
        self._clients[endpoint.node] = client
        try:
            channel = client.connection.channel()
            if self._queue:
                channel.queue_declare(self._queue, durable=True)
            channel.confirm_delivery()
        except ERRORS as error:
            self.drop(endpoint)
            raise Refused(_error_text(error)) from None
        client.channel = channel
        return channel

    def drop(self, endpoint: Endpoint) -> None:
        """Abort the connection to *endpoint*. The broker requeues its unacknowledged messages."""
        client = self._clients.pop(endpoint.node, None)
        if client is not None:
            shut_down(client.socket())
            self._close(client)

    def interrupt(self) -> None:
        for client in list(self._clients.values()):
            shut_down(client.socket())

    def close(self) -> None:
        for node in list(self._clients):
            # If the broker is unresponsive, the heartbeat timeout ends the close handshake.
            self._close(self._clients.pop(node))

    @staticmethod
    def _close(client: _Client) -> None:
        try:
            client.connection.close()
        except ERRORS:
            pass


def _error_text(error: BaseException) -> str:
    # pika's connection errors have an empty str(); the cause is in their repr().
    return (str(error) or repr(error))[:160]
