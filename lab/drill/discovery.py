"""Learn a cluster's services, and how they reach each other, from its CIB and its configuration files. No I/O."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from urllib.parse import parse_qs, unquote, urlsplit

from quorate.agents import registry
from quorate.agents.equivalents import service_of_type
from quorate.cib.generate.model import OrderKind
from quorate.cib.query.cluster import CibView
from quorate.cib.query.nvpairs import value
from quorate.cib.query.placement import permitted_nodes
from quorate.cib.query.resources import Primitive
from quorate.cib.query.values import boolean, number
from quorate.cib.topology.model import Node, Service, Topology
from quorate.lab.drill import apache, hosts, settings
from quorate.lab.drill.settings import Server
from quorate.lab.services import SERVICES, Owner
from quorate.lib.errors import Failed
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.declare import PID_FILE
from quorate.lib.untrusted import is_plain_name

_NAMES = {**{service.name: service.name for service in SERVICES}, "horizon": "dashboard"}
"""The services that a drill can test, by the names that their resources commonly have."""
_PROJECTS = {agent.project for agent in registry.SERVICE_AGENTS if agent.database_sections}
_NEED_MAJORITY = ("galera", "rabbitmq")
_WITH_BROKER = {agent.project for agent in registry.SERVICE_AGENTS if agent.uses_broker}


def _is_enabled(cib: CibView, resource: str) -> bool:
    return all(
        (value(primitive.meta, "target-role") or "").lower() != "stopped" for primitive in cib.primitives_of(resource)
    )


def _is_declared(primitive: Primitive) -> bool:
    return primitive.provider == "quorate" and primitive.type in registry.GENERIC_CLASSES


def _service_of(primitive: Primitive) -> str:
    if _is_declared(primitive):
        return primitive.id
    names = (re.sub(r"^(p_)?(openstack-)?|\.service$", "", label) for label in (primitive.type, primitive.id))
    return next(filter(None, (_NAMES.get(service_of_type(name) or name) for name in names)), "")


def _primitive_of(cib: CibView, name: str) -> Primitive:
    return next(member for member in cib.primitives_of(service_clones(cib)[name]) if _service_of(member) == name)


def _agent_of(primitive: Primitive) -> type[Agent]:
    """Return the declaration of the known service that *primitive* runs, with any provider's agent."""
    if not _is_declared(primitive):
        return registry.load(_service_of(primitive))
    given = {name: pair.value for name, pair in primitive.parameters.items()}
    return registry.load(primitive.type).for_resource(primitive.id, given)


def process_owner(cib: CibView, name: str) -> Owner:
    """Return how to recognise the processes of *name*.

    *name* is a key of :func:`service_clones`, ``corosync`` or ``pacemaker``.
    """
    if name in ("corosync", "pacemaker"):
        return Owner(units=(f"{name}.service",))
    primitive = _primitive_of(cib, name)
    if primitive.standard != "ocf":
        return Owner(units=(f"{primitive.type.removesuffix('.service')}.service",))
    if primitive.provider == "quorate":
        return Owner(pid_files=(PID_FILE.path(primitive.id),))
    # A daemon inherits its agent's environment, unless the agent uses `su -`, as ocf:heartbeat:anything does.
    pid_file = value(primitive.parameters, "pidfile", "pid") or f"/run/anything_{primitive.id}.pid"
    return Owner(resources=(primitive.id,), pid_files=(pid_file,))


def without_redundancy(cib: CibView) -> dict[str, str]:
    """Map each known service that would not survive the loss of one of its nodes to the reason."""
    by_service = {}
    for primitive in cib.services:
        name = _service_of(primitive)
        clone = cib.clone_of(primitive.id)
        if not name or not _is_enabled(cib, primitive.id):
            continue
        hosts = len(permitted_nodes(cib, clone.id if clone else primitive.id))
        members = min(hosts, number(value(clone.meta, "clone-max")) or hosts) if clone else 1
        if hosts == 1:
            by_service[name] = f"{name} can run on only one node"
        elif name in _NEED_MAJORITY and members == 2:
            by_service[name] = f"one of the two members of {name} is not a majority"
    return by_service


def votes(cmap: str, nodes: int) -> list[int]:
    """Return the Corosync votes of that many *nodes*, in any order. *cmap* is the output of ``corosync-cmapctl``."""
    stated = re.findall(r"^nodelist\.node\.\d+\.quorum_votes \(\w+\) = (\d{1,10})$", cmap, re.MULTILINE)
    return [int(count) for count in stated] + [1] * (nodes - len(stated))


def service_clones(cib: CibView) -> dict[str, str]:
    """Map each known service to its clone.

    The resource's agent identifies the service. For a generic agent, the resource's id identifies the service.
    """
    clones: dict[str, str] = {}
    for primitive in cib.services:
        clone = cib.clone_of(primitive.id)
        name = _service_of(primitive)
        if name and clone is not None and clone.kind == "clone" and _is_enabled(cib, primitive.id):
            clones.setdefault(name, clone.id)
    return clones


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


def floating_addresses(cib: CibView) -> dict[str, str]:
    """Map each resource that manages an IP address to that address."""
    addresses = {primitive.id: hosts.canonical(value(primitive.parameters, "ip") or "") for primitive in cib.services}
    return {resource: address for resource, address in addresses.items() if address}


def aliases(cib: CibView) -> set[str]:
    """Return the DNS names whose records Pacemaker manages."""
    return {
        (value(primitive.parameters, "name", "hostname") or "").lower().rstrip(".")
        for primitive in cib.services
        if primitive.type in ("dns-alias", "dnsupdate")
    }


def config_files(cib: CibView) -> set[str]:
    """Return the configuration files that the resources of OpenStack services name or imply."""
    paths = set()
    for primitive in cib.services:
        project = _agent_of(primitive).project if _service_of(primitive) else ""
        if project and (path := value(primitive.parameters, "config")):
            paths.add(path)
        elif _is_declared(primitive):
            paths.add(f"/etc/{project}/{project}.conf")
    return paths


def topology_of(cib: CibView, cmap: str) -> Topology:
    """Return the nodes, and the services that all of them run. *cmap* is the output of ``corosync-cmapctl``.

    Raises Failed for a name that is not safe in the report's paths, or in the commands for other nodes.
    """
    for name in (
        *cib.members,
        *(primitive.id for primitive in cib.primitives),
        *(container.id for container in cib.containers),
    ):
        if not is_plain_name(name):
            raise Failed(f"the CIB has a node or a resource with the invalid name {name[:80]!r}")
    addresses = dict(re.findall(r"^runtime\.members\.(\d+)\.ip \(str\) = r\(\d+\) ip\(([\w.:]+)\)", cmap, re.MULTILINE))
    # Use only IPv4 addresses, because they go into the rules for iptables.
    second_link = dict(
        re.findall(r"^runtime\.members\.(\d+)\.ip \(str\) = r\(0\) \S+ r\(1\) ip\(([\d.]+)\)", cmap, re.MULTILINE)
    )
    ids = {name: cib.node_by_name[name].id for name in sorted(cib.members)}
    nodes = tuple(
        Node(name, addresses.get(node_id, name), ring1_address=second_link.get(node_id, ""))
        for name, node_id in ids.items()
    )
    everywhere = clones_on_all_nodes(cib)
    services = tuple(
        Service(
            name,
            agent=_agent_of(_primitive_of(cib, name)),
            id=name,
            clone_id=clone,
            parameters=(),
            operations=(),
            sentinel_operations=(),
            meta=(),
            after=(),
            ordering=OrderKind.OPTIONAL,
            notify=False,
        )
        for name, clone in service_clones(cib).items()
        if clone in everywhere
    )
    return Topology(
        name=value(cib.properties, "cluster-name") or "cluster",
        options=(),
        resource_defaults=(),
        operation_defaults=(),
        nodes=nodes,
        fencing=(),
        services=services,
    )


def resources_in_apache(cib: CibView, topology: Topology) -> list[Service]:
    """Return the services of *topology* whose resource is an Apache, or runs inside one."""
    return [service for service in topology.services if apache.runs_apache(_primitive_of(cib, service.name))]


def guests_of_apache(cib: CibView, topology: Topology, hosted: Collection[type[Agent]]) -> list[Service]:
    """Return the *hosted* services that have no resource of their own, but run in an Apache with a third-party agent.

    Each service has the id and the clone of that Apache.
    """
    with_resource = {_service_of(primitive) for primitive in cib.services}
    guests = [agent for agent in hosted if agent.name not in with_resource]
    for server in resources_in_apache(cib, topology):
        if _primitive_of(cib, server.name).provider != "quorate":
            return [replace(server, name=agent.name, agent=agent) for agent in guests]
    return []


@dataclass(frozen=True)
class ClientSettings:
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


def clients_on(node: str, files: Mapping[str, str], services: Collection[str]) -> Iterator[ClientSettings]:
    """Read the *files* of *node*, by path. If Pacemaker manages OpenStack *services*, other projects are ignored."""
    managed = {name.partition("-")[0] for name in services}.intersection(_PROJECTS)
    for project in sorted(managed or _PROJECTS):
        pattern = rf"/etc/{project}/{project}(-api)?\.conf(\.d/[^/]*\.conf)?"
        options = settings.options("\n".join(files[path] for path in sorted(files) if re.fullmatch(pattern, path)))
        connection = options.get("[database] connection", "")
        url = options.get("[DEFAULT] transport_url", "")
        url = url if url.startswith("rabbit://") and project in _WITH_BROKER else ""
        databases = servers_in(connection, 3306) if connection.startswith("mysql") else ()
        if databases or url:
            tls = boolean(options.get("[oslo_messaging_rabbit] ssl"))
            yield ClientSettings(
                project=project,
                node=node,
                database=next(iter(databases), None),
                database_ca=parse_qs(connection.rpartition("?")[2]).get("ssl_ca", [""])[0],
                brokers=servers_in(url, 5671 if tls else 5672),
                broker_ca=(options.get("[oslo_messaging_rabbit] ssl_ca_file") or "system") if tls else "",
                vhost=unquote(re.split("://|@", url)[-1].partition("?")[0].partition("/")[2]) or "/",
                quorum_queues=bool(boolean(options.get("[oslo_messaging_rabbit] rabbit_quorum_queue"))),
            )


def servers_in(url: str, default_port: int) -> tuple[Server, ...]:
    """Return the distinct servers in ``SCHEME://LOGIN@HOST:PORT,LOGIN@HOST:PORT/PATH``."""
    servers = []
    for part in url.partition("://")[2].split(","):
        try:
            location = urlsplit(f"//{part.rpartition('@')[2]}")
            if location.hostname and ("@" in part or "@" not in url):
                servers.append((location.hostname, location.port or default_port))
        except ValueError:
            continue
    return tuple(dict.fromkeys(servers))
