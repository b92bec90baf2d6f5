"""haproxy.cfg: one active database server, the brokers, and load-balanced HTTP services."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator

from quorate.admin.workstation.nodeconfig import amqp_proxy, sizing, tls
from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.mysql_check import CHECKS, majority_check
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import LOOPBACK, PROXY_CERTIFICATE, Host, Site
from quorate.admin.workstation.nodeconfig.templating import render_template
from quorate.agents.network.haproxy import WRITER_STATE
from quorate.agents.network.writer import BACKEND_ID
from quorate.cib.topology.model import Listener
from quorate.lib.errors import Problem
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.system.addresses import excludes, split_port

CONFIGURATION = "/etc/haproxy/haproxy.cfg"
_ADMIN_SOCKET = "/run/haproxy/admin.sock"
"""The admin socket that ``quorate deploy`` and the guides use. It exists even if the agent uses another socket."""

_BIND = re.compile(
    r" +bind ([\[\]\da-f.:]+:\d+) (maxconn \d+(?: transparent)?(?: ssl crt /[\w./+@-]+)?)"
    r"(?: alpn http/1\.1)?(?: name https?)?",
    re.ASCII,
)
_UPLOADS = ("glance-api", "dashboard")
"""The services that receive images, which can take any time."""
_MAXCONN_STEP = 8000
_HARD_STOP_MINUTES = 60
_HARD_STOP_SPACING_MINUTES = 10
_BROKER_PARTS = 8
"""The brokers' share of maxconn has this many parts: one for the hypervisors' health checks, and the rest for AMQP."""


def files(site: Site, host: Host, secrets: Secrets) -> Iterator[ConfigFile]:
    """Yield HAProxy's files for *host*.

    Raises Problem if an HTTPS service would lose TLS, or if HAProxy cannot reach such a service.
    """
    if host.name not in site.proxy_hosts:
        return
    if not site.proxied:
        site.warnings.add("frontend: no service needs a proxy, so haproxy.cfg is not rendered")
        return
    http = [site.services[name] for name in site.proxied if site.services[name].is_http]
    for service in http:
        bind = service.parameters["bind"]
        if bind and any(excludes(bind, server.address, service.port) for server in service.hosts.values()):
            raise Problem(
                f"services.{service.name}.parameters.bind: HAProxy connects to each node's address, not {bind}"
            )
        if service.uses_tls and site.frontend.addresses and not site.certificate:
            raise Problem(f"frontend: {service.name} uses TLS, but HAProxy would serve plain HTTP; set 'certificate'")
    # HAProxy offers the database only on the loopback address, unless a service that uses the database runs on a node
    # without HAProxy. Then HAProxy also offers it on the internal front end address.
    remote_clients = any(
        service.databases and service.hosts.keys() - site.proxy_hosts for service in site.services.values()
    )
    if remote_clients and site.database and ("public", site.internal_address) in site.frontend.addresses:
        site.warnings.add("frontend: the database is offered on the public address; add one named 'internal'")
    database_address = site.internal_address if remote_clients else None
    # Do not offer the metadata API on the public address, because only Neutron's agents use that API.
    addresses = {
        service.name: [
            ip for label, ip in site.frontend.addresses if (label, service.name) != ("public", "nova-metadata")
        ]
        for service in http
    }
    # The services to which the sentinels send test requests through each floating address.
    tested = {
        service.name
        for service in http
        if addresses[service.name] and issubclass(service.agent, Daemon) and service.agent.ignores_empty_connections
    }
    if site.database is None:
        database_listeners = 0
    elif database_address:
        database_listeners = 2
    else:
        database_listeners = 1
    listeners = {
        "database": database_listeners,
        "broker": _BROKER_PARTS if site.manages_brokers else 0,
        "loopback": sum(bool(service.project) for service in http),
        "front_end": sum(map(len, addresses.values())),
    }
    settings = {
        "maxconn": str(_maxconn(site, host, secrets, listeners)),
        "user": "haproxy",
        "group": "haproxy",
        "hard-stop-after": _hard_stop_after(site, host),
    } | site.config.options("haproxy")
    if "hard-stop-after" in site.config.options("haproxy") and len(site.proxy_hosts) > 1:
        site.warnings.add(
            "config.haproxy.hard-stop-after: with one value, all proxies close their old connections together after a "
            "reload; remove it, so that each node gets its own"
        )
    galera_members = len(site.services["galera"].hosts) if "galera" in site.services else 0
    content = render_template(
        "haproxy.cfg",
        site=site,
        host=host,
        loopback=LOOPBACK,
        sockets=dict.fromkeys((_ADMIN_SOCKET, site.proxy_parameters.get("socket", _ADMIN_SOCKET))),
        settings=settings,
        limits=_limits(settings["maxconn"], listeners),
        checks=CHECKS,
        writer_id=BACKEND_ID,
        writer_state=WRITER_STATE.path(),
        majority=majority_check(galera_members) if galera_members > 1 else None,
        database_address=database_address,
        addresses=addresses,
        tested=tested,
        amqp=amqp_proxy.brokers(site) if site.manages_brokers else None,
        broker_parts=_BROKER_PARTS,
        uploads=_UPLOADS,
        http_services=http,
        server_names={service.name: split_port(service.parameters["host_header"])[0] for service in http},
    )
    for old in site.frontend.old_listeners:
        heading = f"\nlisten {old.service}\n"
        content = content.replace(heading.encode(), f"{heading}    bind {old.socket} {old.options}\n".encode())
    yield ConfigFile(CONFIGURATION, content, checker="haproxy")
    if site.certificate == PROXY_CERTIFICATE:
        yield ConfigFile(PROXY_CERTIFICATE, b"".join(tls.identity(site, host, secrets)), mode=0o600)


def read_listeners(text: str) -> Iterator[Listener]:
    """Yield the services' listeners in the untrusted *text* of a haproxy.cfg, if they are in the rendered form."""
    service = ""
    for line in text.splitlines():
        if line.startswith(("listen", "frontend")):
            heading = re.fullmatch(r"listen ([\w.-]+)", line, re.ASCII)
            service = heading[1] if heading else ""
        elif service and (bind := _BIND.fullmatch(line)):
            yield Listener(service, socket=bind[1], options=bind[2])


def _hard_stop_after(site: Site, host: Host) -> str:
    """Return how long the old worker of *host* keeps its connections after a reload. Each host has another time.

    AMQP connections never end, so each reload would otherwise leave a worker that the sentinel cannot steer.
    A deployment reloads the last node first. That node has the shortest time, so a slow deployment only increases the
    intervals at which the old workers close their connections.
    """
    position = list(reversed(site.proxy_hosts)).index(host.name)
    return f"{_HARD_STOP_MINUTES + position * _HARD_STOP_SPACING_MINUTES}m"


def _maxconn(site: Site, host: Host, secrets: Secrets, listeners: dict[str, int]) -> int:
    """Return HAProxy's global maxconn, large enough that the database's share fits all database clients.

    HAProxy raises its limit on open files to match.
    """
    without_proxy = [other.name for other in site.hosts if other.name not in site.proxy_hosts]
    clients = max(sizing.connections(site, hosts, secrets) for hosts in ([host.name], without_proxy))
    shares = sum(map(bool, listeners.values())) * listeners["database"]
    return max(1, math.ceil(min(clients, sizing.MAX_CONNECTIONS) * shares / _MAXCONN_STEP)) * _MAXCONN_STEP


def _limits(maxconn: str, listeners: dict[str, int]) -> dict[str, int]:
    """Return the connection limit of one listener of each kind, given the number of *listeners* of each.

    The kinds get equal shares of *maxconn*. Raises Problem if that leaves a listener without a connection.
    """
    used = {kind: count for kind, count in listeners.items() if count}
    least = len(used) * max(used.values(), default=0)
    if not maxconn.isdecimal() or int(maxconn) < least:
        raise Problem(f"config.haproxy.maxconn: must be a number of at least {least}, because the listeners share it")
    return {kind: int(maxconn) // len(used) // count for kind, count in used.items()}
