"""TLS on top of an open ProbeConnection, with the same deadline.

This is a separate module because importing ``ssl`` costs as much as all other imports of a monitor together.
"""

from __future__ import annotations

import ssl
import time
from functools import lru_cache

from quorate.lib.probes.tcp import HealthCheckError, TlsVerificationError
from quorate.lib.system.files import RealFiles
from quorate.lib.system.memory_file import memory_file

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import TypeVar

    from quorate.lib.probes.tcp import ProbeConnection

    _Result = TypeVar("_Result")

# OpenSSL's reasons when an HTTP server answers the handshake in plain text.
NOT_TLS = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG")
SESSION_LIFETIME = 30.0
"""Seconds for which a TLS session is resumed. A full handshake then verifies the server's certificate again."""
_MAX_SESSIONS = 256

# By context, server and server name: the session of the last full handshake, and its expiry on the monotonic clock.
_sessions: dict[tuple[ssl.SSLContext, str, str], tuple[ssl.SSLSession | None, float]] = {}


@lru_cache(maxsize=16)
def client_context(authorities: bytes | None = None, *, check_name: bool = False) -> ssl.SSLContext:
    """Like :func:`new_context`, but share the context, which must not be changed. Only so can a session be resumed."""
    return new_context(authorities, check_name=check_name)


def new_context(authorities: bytes | None = None, *, check_name: bool = False) -> ssl.SSLContext:
    """Return a context that trusts only the PEM certificates in *authorities*, or verifies nothing if that is None.

    Raises OSError or ValueError if *authorities* contains no certificate.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = check_name
    if authorities is None:
        context.verify_mode = ssl.CERT_NONE
    else:
        context.load_verify_locations(cadata=authorities.decode("ascii", "ignore"))
    return context


def load_identity(context: ssl.SSLContext, certificate: str, key: str) -> None:
    """Load a PEM certificate chain and its key, and trust the CA in that chain. Raises OSError.

    OpenSSL would follow any link and wait on a FIFO, so it gets a copy in memory instead of the paths.
    """
    files = RealFiles()
    with open(memory_file("identity"), "wb", buffering=0) as copy:
        path = f"/proc/self/fd/{copy.fileno()}"
        copy.write(files.read_secret(certificate))
        context.load_verify_locations(path)
        copy.write(b"\n" + files.read_secret(key))
        # Without a password, OpenSSL prompts for one if the key is encrypted.
        context.load_cert_chain(path, password="")


class TlsConnection:
    """Upgrades *connection* to TLS using *context*. Raises TlsVerificationError if the handshake fails.

    With *resumes*, it uses the session of this process's last full handshake with the same server. The server then need
    not send its certificate or sign anything.
    """

    def __init__(
        self,
        connection: ProbeConnection,
        context: ssl.SSLContext,
        server_name: str = "",
        *,
        resumes: bool = False,
    ) -> None:
        self._session_key = (context, connection.label, server_name) if resumes else None
        session, expires_at = _sessions.pop(self._session_key, (None, 0.0)) if self._session_key else (None, 0.0)
        now = time.monotonic()
        self.label = connection.label
        self._connection = connection
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._channel = context.wrap_bio(
            self._incoming,
            self._outgoing,
            server_hostname=server_name or None,
            session=session if now < expires_at else None,
        )
        self._until_done(self._channel.do_handshake)
        self._session_expires_at = now + SESSION_LIFETIME
        if self._session_key and self._channel.session_reused:
            # Keep the old session. Python 3.11 parses the certificate again to return a new one, which is slow.
            _sessions[self._session_key] = (session, expires_at)
            self._session_key = None

    def send(self, data: bytes) -> None:
        self._until_done(lambda: self._channel.write(data))

    def receive(self, size: int) -> bytes:
        """Receive up to *size* bytes. End of stream raises HealthCheckError."""
        data = self._until_done(lambda: self._channel.read(size))
        if not data:
            raise HealthCheckError(f"{self.label} closed the connection without an answer")
        # With TLS 1.3, the session is available only after the server's first data has arrived.
        if self._session_key and len(_sessions) < _MAX_SESSIONS:
            _sessions[self._session_key] = (self._channel.session, self._session_expires_at)
            self._session_key = None
        return data

    def _until_done(self, step: Callable[[], _Result]) -> _Result:
        while True:
            try:
                result = step()
            except ssl.SSLWantReadError:
                self._flush()
                self._incoming.write(self._connection.receive(16384))
            except ssl.SSLError as error:
                if error.reason in NOT_TLS and self._channel.server_hostname:
                    raise HealthCheckError(f"{self.label} does not serve TLS") from None
                reason = getattr(error, "verify_message", "") or error.reason or error
                raise TlsVerificationError(f"TLS connection to {self.label} failed: {reason}") from None
            else:
                self._flush()
                return result

    def _flush(self) -> None:
        if self._outgoing.pending:
            self._connection.send(self._outgoing.read())
