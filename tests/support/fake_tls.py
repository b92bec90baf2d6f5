"""An in-memory TLS server and test certificates."""

from __future__ import annotations

import ssl
import subprocess
from pathlib import Path


def issue(directory: Path, name: str) -> str:
    """Create a self-signed certificate. Return the path prefix of its ``-cert`` and ``-private-key`` files."""
    options = [
        "-keyout",
        f"{directory}/{name}-private-key",
        "-out",
        f"{directory}/{name}-cert",
        "-days",
        "2",
        "-subj",
        f"/CN={name}",
    ]
    command = [
        "openssl",
        "req",
        "-x509",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:prime256v1",
        "-nodes",
        *options,
    ]
    subprocess.run(command, check=True, capture_output=True)
    return f"{directory}/{name}"


def server(certificate: str, *, clients: str = "") -> ssl.SSLContext:
    """Return a server context for *certificate*. If *clients* is given, require that client certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(f"{certificate}-cert", f"{certificate}-private-key")
    if clients:
        context.load_verify_locations(f"{clients}-cert")
        context.verify_mode = ssl.CERT_REQUIRED
    return context


class TlsSocket:
    """A fake socket whose TLS peer replies with *answer* to every message, or closes if that is empty.

    Before the handshake, it sends one plaintext reply from *clear* per message.
    """

    def __init__(self, context: ssl.SSLContext, answer: bytes, clear: tuple[bytes, ...] = ()) -> None:
        self.incoming = ssl.MemoryBIO()
        self.outgoing = ssl.MemoryBIO()
        self.channel = context.wrap_bio(self.incoming, self.outgoing, server_side=True)
        self.answer = answer
        self.clear = list(clear)
        self.received: list[bytes] = []
        self.handshake_done = False

    def settimeout(self, value: float | None, /) -> None:
        pass

    def shutdown(self, how: int, /) -> None:
        pass

    def sendall(self, data: bytes, /) -> None:
        if self.clear:
            self.received.append(data)
            self.outgoing.write(self.clear.pop(0))
            return
        self.incoming.write(data)
        try:
            if not self.handshake_done:
                self.channel.do_handshake()
                self.handshake_done = True
            if message := self.channel.read(100):
                self.received.append(message)
                if self.answer:
                    self.channel.write(self.answer)
                else:
                    self.channel.unwrap()
        except ssl.SSLError:
            # More input is needed, or a TLS alert has been queued for the client.
            pass

    def recv(self, size: int, /) -> bytes:
        return self.outgoing.read(size)

    def close(self) -> None:
        pass
