"""The processes, ports and data directories of the control plane services, derived from their declarations."""

from __future__ import annotations

import socket
import ssl
from dataclasses import dataclass, replace
from pathlib import PurePath

from quorate.agents import registry
from quorate.cib.formats import yaml_source
from quorate.cib.topology import model
from quorate.lab import paths
from quorate.lib.errors import Problem
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.declare import PID_FILE

PROFILES = ("default", "cloud", "full")
"""The lab profiles. Each has the services of the earlier profiles."""


@dataclass(frozen=True)
class Service:
    """A service as seen from the operating system.

    Its processes belong to *user* (any user if empty) and are named one of *commands*. Clients connect to *port*.
    Sending *hello* makes the service respond; if it is None, only the connection is checked. *data* is the data
    directory, and *disk* the size of its lab disk in bytes.

    Attributes:
        argument: Text in the command line that tells its processes from those of another service.
        profile: The first lab profile whose image has the service.
        declared: Its entry in the topology, if it has no agent of its own. Its *commands* are then unknown.
        is_filtered: Whether the packet filter admits only the cluster's nodes to *port*.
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
    declared: model.Service | None = None
    is_filtered: bool = False

    @property
    def agent(self) -> type[Agent]:
        """The service's declaration."""
        return self.declared.agent if self.declared else registry.load(self.name)

    @property
    def owner(self) -> Owner | None:
        """The criteria that identify the processes of a declared service.

        Many daemons rename themselves, or share one program.
        """
        return Owner(pid_files=(PID_FILE.path(self.name),)) if self.declared else None

    @property
    def active_passive(self) -> bool:
        """Whether only one node runs the service."""
        return ("clone-max", "1") in (self.declared or self.agent).meta

    @property
    def is_http(self) -> bool:
        """Whether it is an API or a web site, which users reach through the front end."""
        return self.hello == _HTTP

    @property
    def clone(self) -> str:
        """The id of the service's clone in every lab topology."""
        return self.declared.clone_id if self.declared else f"{self.name}-clone"

    def connection_problem(self, address: str, timeout: float = 2.0, ca_file: str = "") -> str:
        """Return an empty string if the service at *address* responds to a client, or else describe the failure.

        *ca_file* is the CA certificate file of a lab with TLS.
        """
        if not self.port:
            return ""
        try:
            with socket.create_connection((address, client_port(self.port, ca_file)), timeout) as plain:
                if self.hello is None:
                    return ""
                # The database servers answer before TLS begins.
                wrap = ca_file and self.hello in (_HTTP, _AMQP) and not self.agent.lacks_tls
                with tls_context(ca_file).wrap_socket(plain, server_hostname=address) if wrap else plain as sock:
                    sock.sendall(self.hello)
                    return "" if sock.recv(1) else "closes the connection"
        except OSError as error:
            return f"does not answer ({error})"


@dataclass(frozen=True)
class Owner:
    """What shows that a process, with its descendants, belongs to a service. Any one of these is enough.

    Attributes:
        units: The process is in the control group of one of these systemd units.
        resources: The process's environment has one of these ids as ``OCF_RESOURCE_INSTANCE``.
        pid_files: One of these files has the process's pid.
        known: The process is one of these (pid, start time in clock ticks).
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
_AMQP = b"AMQP\0\0\t\1"
# Debian's units run uWSGI under the name of their Python version.
_UWSGI = ("uwsgi", "uwsgi_python3", "uwsgi_python311", "uwsgi_python313", "uwsgi-core")
COMMAND_LENGTH = 15
"""The kernel truncates /proc/PID/comm to this length."""


def _first_profiles() -> dict[str, str]:
    """Map each service to the first profile whose topology has it."""
    files = {paths.DEFAULT_TOPOLOGY: PROFILES[0], paths.NDB_TOPOLOGY: PROFILES[0]}
    files |= {paths.LAB / "profiles" / f"{profile}.yaml": profile for profile in PROFILES[1:]}
    first: dict[str, str] = {}
    for path, profile in files.items():
        for name in yaml_source.load(path).items["services"].items:
            first.setdefault(name, profile)
    return first


_FIRST_PROFILES = _first_profiles()


def _built_in(name: str) -> Service:
    agent = registry.load(name)
    defaults = {parameter.name: parameter.default or "" for parameter in agent.parameters}
    program = PurePath(defaults.get("binary", "")).name[:COMMAND_LENGTH]
    return Service(
        name,
        commands=agent.process_names or (_UWSGI if agent.runs_under_uwsgi() else (program,)),
        user=defaults.get("user", ""),
        port=int(defaults.get("port", 0)),
        hello=_HTTP if "probe_path" in defaults else None,
        argument=agent.process_argument,
        profile=_FIRST_PROFILES.get(name, PROFILES[-1]),
    )


def _declared(entry: model.Service) -> Service:
    return Service(
        entry.name,
        commands=(),
        user=entry.effective_parameters["user"],
        port=entry.http_port,
        hello=_HTTP if entry.http_port else None,
        declared=entry,
    )


_BACK_ENDS = (
    replace(_built_in("rabbitmq"), hello=_AMQP, data="/var/lib/rabbitmq", disk=1536 * _MIB),
    replace(_built_in("galera"), hello=b"", data="/var/lib/mysql", disk=3072 * _MIB),
    # A lab has either Galera or these three NDB services.
    replace(_built_in("ndb-mgmd"), is_filtered=True),
    replace(_built_in("ndb-data"), is_filtered=True),
    replace(_built_in("ndb-sql"), hello=b""),
)
"""The services that each have a protocol of their own. The lab gives some of these services a disk."""
_NOT_OPENSTACK = (model.SENTINEL, *(known.name for known in _BACK_ENDS))
SERVICES = (*(_built_in(name) for name in registry.SERVICE_CLASSES if name not in _NOT_OPENSTACK), *_BACK_ENDS)
"""The built-in services."""
BASE_SERVICES = tuple(known for known in SERVICES if known.profile == PROFILES[0])
"""The services of a lab without a profile."""


def known_services(topology: model.Topology | None) -> tuple[Service, ...]:
    """Return the built-in services, and those that *topology* declares."""
    return (*SERVICES, *map(_declared, topology.declared if topology else ()))


def service(name: str, topology: model.Topology | None = None) -> Service:
    """Return the service called *name*, which *topology* may declare. Raises Problem if there is none."""
    by_name = {known.name: known for known in known_services(topology)}
    if name not in by_name:
        raise Problem(f"there is no service {name!r}: choose from {', '.join(by_name)}")
    return by_name[name]
