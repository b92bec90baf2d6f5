"""Query HAProxy through its admin socket. See https://docs.haproxy.org/2.6/management.html#9.3."""

from __future__ import annotations

from quorate.lib.probes.tcp import HealthCheckError, ProbeConnection

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host

MAJORITY = "-majority"
"""The name suffix of a database's second HAProxy backend.

That backend uses only the servers whose primary component has a majority of the nodes.
"""
WRITER = "-writer"
"""The suffix of a backend without traffic, in which a weight of 1 marks the database server that HAProxy prefers."""
CHECK_USER = "haproxy"
"""The database user of HAProxy's own check."""
# The name prefix of the servers without a health check, which an HTTP backend uses if all of its checked servers fail.
UNCHECKED = "unchecked:"
MAX_REPLY = 1 << 22


class BackendServer:
    """One server of a backend, from a *row* of ``show stat`` by column name.

    Attributes:
        service: The name of the service that the backend offers.
        status: HAProxy's status of the server, such as ``UP``, ``DOWN 1/2`` or ``MAINT``.
        check: The result of HAProxy's own last check, such as ``L7OK``.
        is_up: Whether the server passes HAProxy's check, and the operator has not taken it out.
        is_http: Whether HAProxy chooses a server for each request, instead of once for each connection.
        is_writer: Whether it is the preferred database server. None if its service has no :data:`WRITER` backend.
        account_error: The MySQL error for which the last check passed without learning the server's state, or 0.
    """

    __slots__ = (
        "account_error",
        "backend",
        "check",
        "is_http",
        "is_up",
        "is_writer",
        "name",
        "service",
        "sessions",
        "status",
        "weight",
    )

    def __init__(self, row: dict[str, str]) -> None:
        self.backend = row["# pxname"]
        self.name = row["svname"]
        self.status = row["status"]
        self.service = self.backend.removesuffix(MAJORITY)
        # Prefer the configured weight (uweight), because the effective weight does not follow 'set server' while the
        # server is in maintenance. Old versions of HAProxy lack uweight.
        self.weight = int(row.get("uweight") or row["weight"])
        self.sessions = int(row["scur"])
        self.check = row["check_status"]
        self.is_http = row.get("mode") == "http"
        # A server with a weight of 0 stays UP. Only the operator sets DRAIN.
        self.is_up = self.status.startswith("UP")
        self.is_writer: bool | None = None
        self.account_error = _account_error(row.get("last_chk", ""))


def _account_error(description: str) -> int:
    """Decode the ``on-success`` text of the rendered check: ``error:`` and the rest of an error packet in hex."""
    try:
        return int.from_bytes(bytes.fromhex(description.partition("reply:error:")[2][:4]), "little")
    except ValueError:
        return 0


def ask(host: Host, socket: str, command: str, deadline: Deadline) -> str:
    """Send *command* to the admin *socket*, and return the reply. Raises HealthCheckError."""
    with ProbeConnection(host, socket, deadline) as connection:
        connection.send(f"{command}\n".encode())
        reply = connection.receive(65536)
        # An empty line ends every reply.
        while reply != b"\n" and not reply.endswith(b"\n\n") and len(reply) < MAX_REPLY:
            reply += connection.receive(65536)
    return reply.decode("utf-8", "replace").strip()


def read_servers(host: Host, socket: str, deadline: Deadline) -> list[BackendServer]:
    """Return the checked servers of all backends, in the order of the configuration. Raises HealthCheckError."""
    reply = ask(host, socket, "show stat -1 4 -1", deadline)
    heading, *rows = (line.split(",") for line in reply.splitlines() or [""])
    try:
        servers = [BackendServer(dict(zip(heading, row, strict=False))) for row in rows]
    except (KeyError, ValueError):
        raise HealthCheckError(f"{socket} sent invalid statistics: {reply[:60]}") from None
    marks = {(server.backend, server.name): bool(server.weight) for server in servers}
    for server in servers:
        server.is_writer = marks.get((server.service + WRITER, server.name))
    return [server for server in servers if not (server.name.startswith(UNCHECKED) or server.backend.endswith(WRITER))]
