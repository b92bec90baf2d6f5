"""Learn a cluster's services, and how they reach each other, from its CIB and its configuration files. No I/O."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from urllib.parse import parse_qs, unquote, urlsplit

from quorate.cib.query.cluster import CibView
from quorate.cib.query.nvpairs import value
from quorate.cib.query.placement import permitted_nodes
from quorate.cib.query.values import boolean, number
from quorate.cib.topology.model import Node, Service, Topology
from quorate.lab.services import SERVICES

Server = tuple[str, int]

_NAMES = {
    **{each.name: each.name for each in SERVICES},
    **dict.fromkeys(("mariadb", "mysql", "mysqld"), "galera"),
    **dict.fromkeys(("rabbitmq-cluster", "rabbitmq-server", "rabbitmq-server-ha"), "rabbitmq"),
    **dict.fromkeys(("apache", "apache2", "httpd", "horizon"), "dashboard"),
    "neutron-server": "neutron-api",
    "placement-api": "placement",
}
"""The service that an agent, a systemd unit or a resource with this name manages."""
_PROJECTS = ("keystone", "nova", "placement", "glance", "neutron", "cinder", "heat")
_WITHOUT_BROKER = ("keystone", "placement")


def _is_enabled(cib: CibView, resource: str) -> bool:
    return all((value(each.meta, "target-role") or "").lower() != "stopped" for each in cib.primitives_of(resource))


def service_clones(cib: CibView) -> dict[str, str]:
    """Map each known service to its clone. The agent decides or, if it is a generic one, the resource's id."""
    found: dict[str, str] = {}
    for primitive in cib.services:
        clone = cib.clone_of(primitive.id)
        names = (re.sub(r"^(p_)?(openstack-)?|\.service$", "", each) for each in (primitive.type, primitive.id))
        name = next((_NAMES[each] for each in names if each in _NAMES), "")
        if name and clone is not None and clone.kind == "clone" and _is_enabled(cib, primitive.id):
            found.setdefault(name, clone.id)
    return found


def clones_on_all_nodes(cib: CibView) -> dict[str, int]:
    """Map each clone that should run on every cluster node to its promoted-max."""
    return {
        clone.id: clone.promoted_max
        for clone in cib.containers
        if clone.kind == "clone"
        and _is_enabled(cib, clone.id)
        and (number(value(clone.meta, "clone-max")) or len(cib.members)) >= len(cib.members)
        and set(cib.members) <= set(permitted_nodes(cib, clone.id))
    }


def topology_of(cib: CibView, cmap: str) -> Topology:
    """Return the nodes, and the services that all of them run. *cmap* is the output of ``corosync-cmapctl``."""
    addresses = dict(re.findall(r"^runtime\.members\.(\d+)\.ip \(str\) = r\(\d+\) ip\(([\w.:]+)\)", cmap, re.MULTILINE))
    nodes = tuple(Node(name, addresses.get(cib.node_by_name[name].id, name)) for name in sorted(cib.members))
    everywhere = clones_on_all_nodes(cib)
    services = tuple(
        Service(name, name, clone, (), (), (), (), (), "", notify=False)
        for name, clone in service_clones(cib).items()
        if clone in everywhere
    )
    return Topology(value(cib.properties, "cluster-name") or "cluster", (), (), (), nodes, (), services)


@dataclass(frozen=True)
class Client:
    """How the OpenStack *project* on *node* reaches the database and the brokers. It holds no password.

    A CA is a path on the node, ``system`` for TLS with the system's CAs, or empty without TLS.
    """

    project: str
    node: str
    database: Server | None = None
    database_ca: str = ""
    brokers: tuple[Server, ...] = ()
    broker_ca: str = ""
    vhost: str = "/"
    quorum_queues: bool = False


def clients_on(node: str, files: Mapping[str, str], services: Collection[str]) -> Iterator[Client]:
    """Read the *files* of *node*, by path. If Pacemaker manages OpenStack *services*, other projects are ignored."""
    managed = {name.partition("-")[0] for name in services}.intersection(_PROJECTS)
    for project in sorted(managed or _PROJECTS):
        pattern = rf"/etc/{project}/{project}(-api)?\.conf(\.d/[^/]*\.conf)?"
        options = _options("\n".join(files[path] for path in sorted(files) if re.fullmatch(pattern, path)))
        connection, url = options.get("database.connection", ""), options.get("DEFAULT.transport_url", "")
        url = url if url.startswith("rabbit://") and project not in _WITHOUT_BROKER else ""
        databases = _servers(connection, 3306) if connection.startswith("mysql") else ()
        if databases or url:
            tls = boolean(options.get("oslo_messaging_rabbit.ssl"))
            yield Client(
                project,
                node,
                next(iter(databases), None),
                parse_qs(connection.rpartition("?")[2]).get("ssl_ca", [""])[0],
                _servers(url, 5671 if tls else 5672),
                (options.get("oslo_messaging_rabbit.ssl_ca_file") or "system") if tls else "",
                unquote(re.split("://|@", url)[-1].partition("?")[0].partition("/")[2]) or "/",
                bool(boolean(options.get("oslo_messaging_rabbit.rabbit_quorum_queue"))),
            )


def _options(text: str) -> dict[str, str]:
    """Parse oslo.config files into ``SECTION.NAME`` and value. The last value wins."""
    found, section = {}, ""
    for line in text.splitlines():
        if match := re.match(r"\[(.+)\]", line):
            section = match[1]
        elif match := re.match(r"(\w+)\s*[=:](.*)", line):
            found[f"{section}.{match[1]}"] = match[2].strip().strip("\"'")
    return found


def _servers(url: str, default_port: int) -> tuple[Server, ...]:
    """Return the distinct servers in ``SCHEME://LOGIN@HOST:PORT,LOGIN@HOST:PORT/PATH``."""
    found = []
    for part in url.partition("://")[2].split(","):
        try:
            location = urlsplit(f"//{part.rpartition('@')[2]}")
            if location.hostname and ("@" in part or "@" not in url):
                found.append((location.hostname, location.port or default_port))
        except ValueError:
            continue
    return tuple(dict.fromkeys(found))
