"""A connection adapter for pika 1.x, in which every wait ends at a deadline.

pika's ``BlockingConnection`` waits for ever for a frozen broker, even in ``close()``. All its adapters start a thread
to resolve the address, and hide whether the broker or this machine caused a failure to connect.
The methods that an adapter must provide are described in ``pika.connection.Connection``.
"""

from __future__ import annotations

from typing import NoReturn

import pika.connection
from pika import spec

from quorate.lib.probes.tcp import HealthCheckError, ProbeConnection
from quorate.lib.probes.tls import TlsConnection


class DeadlineConnection(pika.connection.Connection):
    """Speaks AMQP over *stream*, which has the deadline and which the caller closes.

    It has no timers, so *parameters* must turn heartbeats off. Only :meth:`exchange` does I/O.

    Attributes:
        has_ended: Whether either side has closed the connection, or the broker has violated the protocol.
    """

    def __init__(self, stream: ProbeConnection | TlsConnection, parameters: pika.ConnectionParameters) -> None:
        self.has_ended = False
        self._stream = stream
        self._output = b""
        self._bytes_read = 0
        super().__init__(parameters)

    def exchange(self) -> None:
        """Send what pika has queued, wait for data, and run the callbacks for it. Raises HealthCheckError."""
        if self.has_ended:
            raise HealthCheckError(f"{self._stream.label} sent an invalid AMQP frame, or offers no PLAIN login")
        if self._output:
            output = self._output
            self._output = b""
            self._stream.send(output)
        data = self._stream.receive(spec.FRAME_MAX_SIZE)
        self._bytes_read += len(data)
        try:
            self._on_data_available(data)
        except Exception as error:  # pika's decoder also raises KeyError, struct.error and others
            raise self._invalid_frame() from error
        # pika counts only complete frames, and would buffer one of any size.
        if self._bytes_read - self.bytes_received > spec.FRAME_MAX_SIZE:
            raise self._invalid_frame()

    def _invalid_frame(self) -> HealthCheckError:
        self.has_ended = True
        return HealthCheckError(f"{self._stream.label} sent an invalid AMQP frame")

    def _adapter_connect_stream(self) -> None:
        self._on_stream_connected()

    def _adapter_emit_data(self, data: bytes) -> None:
        # Collect the frames and send them together. With one write for each frame, Nagle's algorithm and delayed ACKs
        # would add 40 ms to each message.
        self._output += data

    def _adapter_disconnect_stream(self) -> None:
        self.has_ended = True

    def _adapter_call_later(self, delay: float, callback: object) -> NoReturn:
        raise NotImplementedError

    def _adapter_remove_timeout(self, timeout_id: object) -> NoReturn:
        raise NotImplementedError

    def _adapter_add_callback_threadsafe(self, callback: object) -> NoReturn:
        raise NotImplementedError
