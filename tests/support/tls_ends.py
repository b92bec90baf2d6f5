"""The other end of a connection over TLS, and certificates for both."""

from __future__ import annotations

import ssl
import subprocess
from pathlib import Path


def issue(folder: Path, name: str) -> str:
    """A certificate that signed itself and its key: the path of both without ``-cert`` and ``-private-key``."""
    made = [
        "-keyout",
        f"{folder}/{name}-private-key",
        "-out",
        f"{folder}/{name}-cert",
        "-days",
        "2",
        "-subj",
        f"/CN={name}",
    ]
    new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", *made]
    subprocess.run(new, check=True, capture_output=True)
    return f"{folder}/{name}"


def server(certificate: str, *, clients: str = "") -> ssl.SSLContext:
    """A server with *certificate*; it takes only those with *clients*' one, if that is given."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(f"{certificate}-cert", f"{certificate}-private-key")
    if clients:
        context.load_verify_locations(f"{clients}-cert")
        context.verify_mode = ssl.CERT_REQUIRED
    return context


class TlsSocket:
    """The other end speaks TLS and, to whatever it is then sent, answers *answer*, or ends if that is empty.

    Before that it gives the answers of *clear*, one to each message.
    """

    def __init__(self, context: ssl.SSLContext, answer: bytes, clear: tuple[bytes, ...] = ()) -> None:
        self.arriving, self.leaving = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.channel = context.wrap_bio(self.arriving, self.leaving, server_side=True)
        self.answer = answer
        self.clear = list(clear)
        self.received: list[bytes] = []
        self.shaken = False

    def settimeout(self, value: float | None, /) -> None:
        pass

    def sendall(self, data: bytes, /) -> None:
        if self.clear:
            self.received.append(data)
            self.leaving.write(self.clear.pop(0))
            return
        self.arriving.write(data)
        try:
            if not self.shaken:
                self.channel.do_handshake()
                self.shaken = True
            if heard := self.channel.read(100):
                self.received.append(heard)
                if self.answer:
                    self.channel.write(self.answer)
                else:
                    self.channel.unwrap()
        except ssl.SSLError:
            # It wants more, or has said in the connection what it does not like.
            pass

    def recv(self, size: int, /) -> bytes:
        return self.leaving.read(size)

    def close(self) -> None:
        pass
