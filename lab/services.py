"""The processes, ports and data directories of the control plane services, independent of their agents."""

from __future__ import annotations

import socket
import ssl
from dataclasses import dataclass
from functools import partial

from quorate.agents import registry
from quorate.cib.topology.tls import WITHOUT_TLS
from quorate.lib.errors import Problem

PROFILES = ("default", "cloud", "full")
"""The lab profiles. Each has the services of the ones before it."""


@dataclass(frozen=True)
class Service:
    """A service as seen from the operating system.

    Its processes belong to *user* (any user if empty) and are named one of *commands*. Clients connect to *port*.
    Sending *hello* makes the service respond; if it is None, only the connection is checked. *data* is the data
    directory, and *disk* the size of its lab disk in bytes.

    Attributes:
        argument: Text in the command line that tells its processes from those of another service.
        profile: The first lab profile whose image has the service.
    """

    name: str
    commands: tuple[str, ...]
    user: str
    port: int = 0
    hello: bytes | None = None
    data: str = ""
    disk: int = 0
    argument: str = ""
    profile: str = PROFILES[0]

    @property
    def active_passive(self) -> bool:
        """Whether only one node runs the service."""
        return ("clone-max", "1") in registry.load(self.name).meta

    @property
    def is_http(self) -> bool:
        """Whether it is an API or a web site, which users reach through the front end."""
        return self.hello == _HTTP

    @property
    def clone(self) -> str:
        """The id of the service's clone in every lab topology."""
        return f"{self.name}-clone"

    def connection_problem(self, address: str, timeout: float = 2.0, ca_file: str = "") -> str:
        """Return an empty string if the service at *address* responds to a client, or else describe the failure.

        *ca_file* is that of a lab with TLS.
        """
        if not self.port:
            return ""
        try:
            with socket.create_connection((address, client_port(self.port, ca_file)), timeout) as plain:
                if self.hello is None:
                    return ""
                # A database server sends its greeting before TLS begins.
                wrap = ca_file and self.hello and self.name not in WITHOUT_TLS
                with tls_context(ca_file).wrap_socket(plain, server_hostname=address) if wrap else plain as sock:
                    sock.sendall(self.hello)
                    return "" if sock.recv(1) else "closes the connection"
        except OSError as error:
            return f"does not answer ({error})"


@dataclass(frozen=True)
class Owner:
    """What shows that a process, with its descendants, belongs to a service. Any one of these is enough.

    Attributes:
        units: It is in the control group of one of these systemd units.
        resources: Its environment has one of these ids as ``OCF_RESOURCE_INSTANCE``.
        pid_files: One of these files has its pid.
        known: It is one of these (pid, start time in clock ticks).
    """

    units: tuple[str, ...] = ()
    resources: tuple[str, ...] = ()
    pid_files: tuple[str, ...] = ()
    known: tuple[tuple[int, int], ...] = ()


def client_port(port: int, ca_file: str) -> int:
    """Return the port that replaces a service's *port* if the lab has TLS, and therefore a *ca_file*."""
    return {80: 443, 5672: 5671}.get(port, port) if ca_file else port


def tls_context(ca_file: str) -> ssl.SSLContext:
    """Return client settings that trust only *ca_file*. They are not cached, because a new lab has a new CA."""
    return ssl.create_default_context(cafile=ca_file)


_MIB = 1024 * 1024
_HTTP = b"GET / HTTP/1.0\r\n\r\n"
# Debian's units run uWSGI under the name of their Python version.
_UWSGI = ("uwsgi", "uwsgi_python3", "uwsgi_python311", "uwsgi_python313", "uwsgi-core")
_cloud = partial(Service, profile="cloud")
_full = partial(Service, profile="full")
SERVICES = (
    Service("keystone", commands=_UWSGI, user="keystone", port=5000, hello=_HTTP),
    Service("nova-api", commands=_UWSGI, user="nova", port=8774, hello=_HTTP, argument="api-uwsgi"),
    Service("dashboard", commands=("apache2",), user="", port=80, hello=_HTTP),
    Service(
        "rabbitmq",
        commands=("beam.smp",),
        user="rabbitmq",
        port=5672,
        hello=b"AMQP\0\0\t\1",
        data="/var/lib/rabbitmq",
        disk=1536 * _MIB,
    ),
    Service(
        "galera",
        commands=("mariadbd", "mysqld"),
        user="mysql",
        port=3306,
        hello=b"",
        data="/var/lib/mysql",
        disk=1536 * _MIB,
    ),
    # A lab has either Galera or these three.
    Service("ndb-mgmd", commands=("ndb_mgmd",), user="mysql", port=1186, hello=b"get status\ntypes: NDB\n\n"),
    Service("ndb-data", ("ndbmtd",), "mysql", 2202),
    Service("ndb-sql", commands=("mysqld",), user="mysql", port=3306, hello=b""),
    _cloud("placement", _UWSGI, "placement", 8778, _HTTP),
    _cloud("glance-api", ("glance-api",), "glance", 9292, _HTTP),
    _cloud("neutron-api", _UWSGI, "neutron", 9696, _HTTP),
    # Neutron renames its processes.
    _cloud("neutron-rpc-server", ("neutron-rpc-ser", "neutron-server:", "/usr/bin/python"), "neutron"),
    _cloud("nova-metadata", _UWSGI, "nova", 8775, _HTTP, argument="metadata-uwsgi"),
    _cloud("nova-conductor", ("nova-conductor",), "nova"),
    _cloud("nova-scheduler", ("nova-scheduler",), "nova"),
    _cloud("nova-novncproxy", ("nova-novncproxy",), "nova", 6080, _HTTP),
    _full("cinder-api", _UWSGI, "cinder", 8776, _HTTP),
    _full("cinder-scheduler", ("cinder-schedule",), "cinder"),
    _full("cinder-volume", ("cinder-volume",), "cinder"),
    _full("heat-api", _UWSGI, "heat", 8004, _HTTP),
    _full("heat-engine", ("heat-engine",), "heat"),
    _full("ceilometer-central", ("ceilometer-poll",), "ceilometer"),
    _full("ceilometer-notification", ("ceilometer-agen",), "ceilometer"),
)
BASE_SERVICES = tuple(known for known in SERVICES if known.profile == PROFILES[0])
"""The services of a lab without a profile."""


def service(name: str) -> Service:
    """Return the service called *name*. Raises Problem if there is none."""
    for known in SERVICES:
        if known.name == name:
            return known
    raise Problem(f"there is no service {name!r}: choose from {', '.join(known.name for known in SERVICES)}")
