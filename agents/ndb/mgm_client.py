"""The part of NDB's management protocol that agents need: a question is lines of text and ends with a blank one.

One exchange takes a fifth of a millisecond, where the management client takes 180 ms. The protocol is the one that
``ndb_mgm`` speaks, on port 1186.
"""

from __future__ import annotations

from quorate.lib.probes.tcp import Connection, HealthCheckError, TlsVerificationError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

    from quorate.lib.probes.tls import TlsConnection
    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host

STARTED, STARTING, NOT_STARTED, CONNECTED = "STARTED", "STARTING", "NOT_STARTED", "CONNECTED"
# What a management server says of a node that it has no connection to, or has not heard of yet.
AWAY = ("NO_CONTACT", "UNKNOWN")
# More than any answer is: 255 nodes of ten short lines each.
LONGEST = 1 << 20
# The first line of the answer to somebody who has shown no certificate, where one is required.
UNKNOWN_CLIENT = "Authorization failed"


class State:
    """What a management server says of one node; *phase* is that of a start."""

    __slots__ = ("phase", "status")

    def __init__(self, status: str, phase: int = 0) -> None:
        self.status = status
        self.phase = phase

    def __repr__(self) -> str:
        return f"{self.status}, start phase {self.phase}" if self.status == STARTING else self.status


def ask(
    host: Host, address: tuple[str, int], question: Iterable[str], deadline: Deadline, certificate: str = ""
) -> list[str]:
    """The lines of the answer to the lines of *question*. Raises ProbeError.

    *certificate* is the path of a node's certificate and key without what comes after the last hyphen; it is shown only
    to a server that requires one, since TLS costs far more than the exchange.
    """
    question = tuple(question)
    with Connection(host, address, deadline) as exchange:
        lines = _ask(exchange, question)
        if lines[:1] == [UNKNOWN_CLIENT]:
            lines = _ask(_secure(exchange, certificate), question)
    return lines


def _ask(channel: Connection | TlsConnection, question: Iterable[str]) -> list[str]:
    channel.send(("\n".join(question) + "\n\n").encode())
    data = b""
    while not data.endswith(b"\n\n"):
        data += channel.receive(65536)
        if len(data) > LONGEST:
            raise HealthCheckError(f"{channel.label} answers without an end")
    return data.decode("utf-8", "replace").splitlines()


def _secure(exchange: Connection, certificate: str) -> TlsConnection:
    """The rest of *exchange* over TLS. Raises Untrusted."""
    if not certificate:
        raise TlsVerificationError(
            f"{exchange.label} answers only who has a certificate, and there is none on this node"
        )
    import ssl

    from quorate.lib.probes.tls import TlsConnection, load_identity

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    # Certificates are of a kind of node, not of an address. The one that signed them is in the same file.
    context.check_hostname = False
    try:
        load_identity(context, f"{certificate}-cert", f"{certificate}-private-key")
    except OSError as error:
        raise TlsVerificationError(
            f"the certificate {certificate}-cert cannot be used: {error.strerror or error}"
        ) from None
    if "result: Ok" not in _ask(exchange, ("start tls",)):
        raise TlsVerificationError(f"{exchange.label} requires TLS, and refuses it")
    return TlsConnection(exchange, context)


def status(
    host: Host, address: tuple[str, int], kind: str, deadline: Deadline, certificate: str = ""
) -> dict[int, State]:
    """The nodes of one *kind* (``NDB``, ``MGM``, ``API``), as the management server at *address* sees them."""
    lines = ask(host, address, ("get status", f"types: {kind}"), deadline, certificate)
    if not lines or lines[0] != "node status":
        raise HealthCheckError(f"{address[0]}:{address[1]} answers, but not as a management node does")
    found: dict[int, State] = {}
    for line in lines:
        key, _, value = line.partition(": ")
        fields = key.split(".")
        if len(fields) != 3 or not fields[1].isdecimal():
            continue
        state = found.setdefault(int(fields[1]), State(""))
        if fields[2] == "status":
            state.status = value
        elif fields[2] == "startphase" and value.isdecimal():
            state.phase = int(value)
    return found
