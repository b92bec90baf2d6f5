"""TLS on top of an open Connection, with the same deadline.

This is a separate module because importing ``ssl`` costs as much as all other imports of a monitor together.
"""

from __future__ import annotations

import os
import ssl

from quorate.lib.probes.tcp import HealthCheckError, TlsVerificationError
from quorate.lib.system.files import RealFiles

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import TypeVar

    from quorate.lib.probes.tcp import Connection

    _Result = TypeVar("_Result")


def load_identity(context: ssl.SSLContext, certificate: str, key: str) -> None:
    """Load a PEM certificate chain and its key, and trust the CA in that chain. Raises OSError.

    OpenSSL would follow any link and wait on a FIFO, so it gets a copy in memory instead of the paths.
    """
    files = RealFiles()
    with open(os.memfd_create("identity"), "wb", buffering=0) as copy:
        path = f"/proc/self/fd/{copy.fileno()}"
        copy.write(files.read_secret(certificate))
        context.load_verify_locations(path)
        copy.write(b"\n" + files.read_secret(key))
        # Without a password, OpenSSL prompts for one if the key is encrypted.
        context.load_cert_chain(path, password="")


class TlsConnection:
    """Upgrades *connection* to TLS using *context*. Raises TlsVerificationError if the handshake fails."""

    def __init__(self, connection: Connection, context: ssl.SSLContext) -> None:
        self.label = connection.label
        self._connection = connection
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._channel = context.wrap_bio(self._incoming, self._outgoing)
        self._until_done(self._channel.do_handshake)

    def send(self, data: bytes) -> None:
        self._until_done(lambda: self._channel.write(data))

    def receive(self, size: int) -> bytes:
        """Receive up to *size* bytes. End of stream raises HealthCheckError."""
        data = self._until_done(lambda: self._channel.read(size))
        if not data:
            raise HealthCheckError(f"{self.label} closed the connection without an answer")
        return data

    def _until_done(self, step: Callable[[], _Result]) -> _Result:
        while True:
            try:
                result = step()
            except ssl.SSLWantReadError:
                self._flush()
                self._incoming.write(self._connection.receive(16384))
            except ssl.SSLError as error:
                raise TlsVerificationError(f"TLS connection to {self.label} failed: {error.reason or error}") from None
            else:
                self._flush()
                return result

    def _flush(self) -> None:
        if self._outgoing.pending:
            self._connection.send(self._outgoing.read())
