"""TCP and AMQP health checks with a deadline, using only modules that are cheap to import.

A failure of the service raises :class:`HealthCheckError`. A local lack of descriptors, ports or memory raises OcfError.
"""

from __future__ import annotations

import errno

from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.system.addresses import with_port

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host, Socket


# These errors mean that this process lacks resources, not that the service has failed.
LOCAL_ERRORS = (errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS, errno.EADDRNOTAVAIL)
_SHUT_WR = 1


class HealthCheckError(Exception):
    """A health check failed. *refused* means that the service is not listening, *timed_out* that it was too slow."""

    def __init__(self, detail: str, *, refused: bool = False, timed_out: bool = False) -> None:
        super().__init__(detail)
        self.detail = detail
        self.refused = refused
        self.timed_out = timed_out


class NotConnectedError(HealthCheckError):
    """No connection was established. *code* is the errno."""

    def __init__(self, label: str, error: OSError) -> None:
        timed_out = error.errno in (errno.ETIMEDOUT, errno.EAGAIN)
        reason = "did not accept the connection in time" if timed_out else (error.strerror or str(error)).lower()
        super().__init__(f"{label}: {reason}", refused=not timed_out, timed_out=timed_out)
        self.code = error.errno


class TlsVerificationError(HealthCheckError):
    """The service is running but TLS failed, for example because a certificate is missing, expired or untrusted."""


class WrongParameterError(HealthCheckError):
    """The service works, but a parameter of the health check is wrong. The message names that parameter."""


class ProbeConnection:
    """A connected socket whose operations share one deadline. They raise HealthCheckError."""

    __slots__ = ("_socket", "deadline", "label")

    def __init__(self, host: Host, address: str | tuple[str, int], deadline: Deadline) -> None:
        self.label = address if isinstance(address, str) else with_port(*address)
        self.deadline = deadline
        try:
            self._socket: Socket = host.connect(address, deadline.at_most(deadline.length))
        except OSError as error:
            if error.errno in LOCAL_ERRORS:
                raise OcfError(
                    ERR_GENERIC, f"Cannot open a socket to check {self.label}: {(error.strerror or '').lower()}"
                ) from None
            raise NotConnectedError(self.label, error) from None

    def __enter__(self) -> ProbeConnection:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._socket.close()

    def send(self, data: bytes) -> None:
        try:
            self._socket.settimeout(self.deadline.at_most(self.deadline.length))
            self._socket.sendall(data)
        except OSError as error:
            raise self._failed(error) from None

    def finish_sending(self) -> None:
        """Send the end of the stream. The answer can still be received."""
        try:
            self._socket.shutdown(_SHUT_WR)
        except OSError as error:
            raise self._failed(error) from None

    def receive(self, size: int) -> bytes:
        """Receive up to *size* bytes. End of stream raises HealthCheckError."""
        if self.deadline.passed():
            raise self._failed(TimeoutError())
        try:
            self._socket.settimeout(self.deadline.at_most(self.deadline.length))
            data = self._socket.recv(size)
        except OSError as error:
            raise self._failed(error) from None
        if not data:
            raise HealthCheckError(f"{self.label} closed the connection without an answer")
        return data

    def exactly(self, size: int) -> bytes:
        """Receive exactly *size* bytes."""
        data = b""
        while len(data) < size:
            data += self.receive(size - len(data))
        return data

    def _failed(self, error: OSError) -> HealthCheckError:
        # socket.timeout and TimeoutError are different classes before Python 3.10.
        if isinstance(error, TimeoutError):
            return HealthCheckError(
                f"{self.label} accepted the connection but did not answer within {self.deadline.length:.1f} s",
                timed_out=True,
            )
        return HealthCheckError(f"{self.label}: {(error.strerror or str(error)).lower()}")


AMQP_HEADER = b"AMQP\x00\x00\x09\x01"
METHOD_FRAME = 1
CONNECTION = 10
START = 10


def amqp_start(host: Host, address: tuple[str, int], deadline: Deadline) -> None:
    """Send the AMQP 0-9-1 protocol header and verify that the broker replies with Connection.Start."""
    with ProbeConnection(host, address, deadline) as connection:
        connection.send(AMQP_HEADER)
        frame = connection.exactly(11)
        class_id = int.from_bytes(frame[7:9], "big")
        method_id = int.from_bytes(frame[9:11], "big")
        if frame[0] != METHOD_FRAME or (class_id, method_id) != (CONNECTION, START):
            raise HealthCheckError(f"{connection.label} did not reply with AMQP Connection.Start")


def tcp_check(host: Host, address: tuple[str, int], timeout: float) -> bool | None:
    """Return True if *address* accepts a connection, False if it refuses, and None if it is unreachable."""
    try:
        host.connect(address, timeout).close()
    except OSError as error:
        return False if error.errno == errno.ECONNREFUSED else None
    return True


def accepts(host: Host, address: tuple[str, int], timeout: float) -> bool:
    """Return whether *address* accepts a TCP connection."""
    return tcp_check(host, address, timeout) is True


def refuses(host: Host, address: tuple[str, int], timeout: float) -> bool:
    """Return whether *address* actively refuses a connection: the host is up, but the service is not."""
    return tcp_check(host, address, timeout) is False
