"""The processes, ports and data directories of the control plane services, independent of their agents."""

from __future__ import annotations

import socket
from dataclasses import dataclass

from quorate.lib.errors import Problem


@dataclass(frozen=True)
class Service:
    """A service as seen from the operating system.

    Its processes belong to *user* (any user if empty) and are named one of *commands*. Clients connect to *port*, and
    cluster peers to *peer_ports*. Sending *hello* makes the service respond; if it is None, only the connection is
    checked. *data* is the data directory, and *disk* the size of its lab disk in bytes.
    """

    name: str
    commands: tuple[str, ...]
    user: str
    port: int
    hello: bytes | None
    peer_ports: tuple[int, ...] = ()
    data: str = ""
    disk: int = 0

    @property
    def clone(self) -> str:
        """The id of the service's clone in every lab topology."""
        return f"{self.name}-clone"

    def connection_problem(self, address: str, timeout: float = 2.0) -> str:
        """Return an empty string if the service at *address* responds to a client, or else describe the failure."""
        try:
            with socket.create_connection((address, self.port), timeout) as sock:
                if self.hello is None:
                    return ""
                sock.settimeout(timeout)
                sock.sendall(self.hello)
                return "" if sock.recv(1) else "closes the connection"
        except OSError as error:
            return f"does not answer ({error})"


_MIB = 1024 * 1024
_HTTP = b"GET / HTTP/1.0\r\n\r\n"
# Debian's units run uWSGI under the name of their Python version.
_UWSGI = ("uwsgi", "uwsgi_python3", "uwsgi_python311", "uwsgi_python313", "uwsgi-core")
SERVICES = (
    Service("keystone", _UWSGI, "keystone", 5000, _HTTP),
    Service("nova-api", _UWSGI, "nova", 8774, _HTTP),
    Service("dashboard", ("apache2",), "", 80, _HTTP),
    Service("rabbitmq", ("beam.smp",), "rabbitmq", 5672, b"AMQP\0\0\t\1", (25672,), "/var/lib/rabbitmq", 1536 * _MIB),
    Service("galera", ("mariadbd", "mysqld"), "mysql", 3306, b"", (4567,), "/var/lib/mysql", 1536 * _MIB),
    # A lab has either Galera or these three.
    Service("ndb-mgmd", ("ndb_mgmd",), "mysql", 1186, b"get status\ntypes: NDB\n\n"),
    Service("ndb-data", ("ndbmtd",), "mysql", 2202, None, (2202,)),
    Service("ndb-sql", ("mysqld",), "mysql", 3306, b""),
)


def service(name: str) -> Service:
    """Return the service called *name*. Raises Problem if there is none."""
    for known in SERVICES:
        if known.name == name:
            return known
    raise Problem(f"there is no service {name!r}: choose from {', '.join(known.name for known in SERVICES)}")
