"""Where and how an HTTP service is checked."""

from __future__ import annotations


class Endpoint:
    """The target of a health check.

    Attributes:
        bind: The address that the service listens on, which may be a wildcard, or "" if it is not known.
        port: The TCP port.
        tls: Whether the service expects TLS.
        authority: The Host header, or "" to send the address.
        path: The request target.
    """

    __slots__ = ("authority", "bind", "path", "port", "tls")

    def __init__(self, *, bind: str, port: int, tls: bool, authority: str, path: str) -> None:
        self.bind = bind
        self.port = port
        self.tls = tls
        self.authority = authority
        self.path = path

    def encode(self, key: str) -> bytes:
        """Serialise the endpoint. *key* is one line that identifies the circumstances in which it is valid."""
        fields = (key, self.bind, str(self.port), "https" if self.tls else "http", self.authority, self.path)
        return "\n".join(fields).encode(errors="replace")

    @classmethod
    def decode(cls, data: bytes, key: str) -> Endpoint | None:
        """Reverse :meth:`encode`. Return None if *data* is malformed or has another key."""
        fields = data.decode(errors="replace").split("\n")
        if len(fields) != 6:
            return None
        saved_key, bind, port, scheme, authority, path = fields
        if saved_key != key or not port.isdecimal():
            return None
        return cls(bind=bind, port=int(port), tls=scheme == "https", authority=authority, path=path)
