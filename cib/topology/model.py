"""Immutable model of a validated topology, as returned by :func:`quorate.cib.topology.reader.read_topology`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import NamedTuple

from quorate.agents.compute.setting import HostSetting
from quorate.agents.registry import SERVICE_AGENTS
from quorate.agents.sentinel.agent import Sentinel
from quorate.cib.formats.duration import milliseconds
from quorate.cib.formats.yaml_source import Place, suggest
from quorate.cib.generate.model import GeneratedLevel, GeneratedOperation, GeneratedPrimitive, OrderKind, Pairs
from quorate.cib.pacemaker.quorum import two_node
from quorate.cib.topology.extra import Fragment
from quorate.cib.topology.fencing_templates import WATCHDOG_TIMEOUT
from quorate.cib.topology.order import nearest_predecessors
from quorate.lib.errors import Problem
from quorate.lib.ocf.agent import Agent

SERVICE_NAMES = tuple(agent.name for agent in SERVICE_AGENTS)
SENTINEL = Sentinel.name
_PROXY_PORT_OFFSET = 10_000
"""HAProxy's default port is the service's port plus this, because Debian's units listen on every address."""


class TlsMode(StrEnum):
    """The values of the key ``tls``. See docs/guides/tls.md."""

    SERVICES = "services"
    SST = "sst"
    ALL = "all"
    NONE = "none"

    @property
    def encrypts_services(self) -> bool:
        """Whether HTTP, SQL, AMQP, Erlang's distribution and NDB use TLS."""
        return self in (TlsMode.SERVICES, TlsMode.ALL)

    @property
    def for_galera(self) -> TlsMode:
        """What the members of Galera encrypt among themselves: ``none``, ``sst`` or ``all``."""
        return TlsMode.SST if self == TlsMode.SERVICES else self


def in_registry_order(names: Iterable[str]) -> tuple[str, ...]:
    """Sort service names in the order of the agent registry. Declared services follow, by name."""
    given = set(names)
    return (*(name for name in SERVICE_NAMES if name in given), *sorted(given.difference(SERVICE_NAMES)))


@dataclass(frozen=True)
class Node:
    """A full cluster node. In a new cluster, its Corosync id is its 1-based position in :attr:`Topology.nodes`."""

    name: str
    address: str
    roles: tuple[str, ...] = ()
    attributes: Pairs = ()
    ring1_address: str = ""


@dataclass(frozen=True)
class Remote:
    """A Pacemaker Remote node. If *address* is empty, Pacemaker resolves *name*."""

    name: str
    address: str
    roles: tuple[str, ...] = ()
    attributes: Pairs = ()
    parameters: Pairs = ()
    operations: tuple[GeneratedOperation, ...] = ()
    meta: Pairs = ()


@dataclass(frozen=True)
class FencingDevice:
    """A device that can fence *nodes*. *avoids* is the node that it must not run on, or empty."""

    name: str
    agent: str
    nodes: tuple[str, ...]
    parameters: Pairs
    meta: Pairs
    operations: tuple[GeneratedOperation, ...]
    avoids: str = ""


@dataclass(frozen=True)
class Placement:
    """The nodes that a service or resource may run on.

    *on* lists roles, including the built-in ``members`` (the default) and ``remotes``. *prefers* holds (node, location
    score) pairs.
    """

    on: tuple[str, ...] = ()
    prefers: Pairs = ()


@dataclass(frozen=True)
class Resource:
    """An entry of ``resources`` or ``frontend``: one primitive or, if *grouped*, a group named *name*.

    *clone* holds the clone's meta attributes, or None if the resource is not cloned. *after* and *colocated_with* hold
    (service or resource name, role) pairs, where the role is ``Promoted`` or empty.

    *before* names services that start after this resource. *ordering* is the ``kind`` of these order constraints.
    *fails_back* marks an address that returns to its preferred node. Such an address keeps running on its current node
    until the services in *after* have started. *starts_at_once* marks an address that does not wait for the services in
    *after*, and only stops before those services.

    The services in *waits_for* start before this resource if they start in the same transition. *alias_of* is the
    service or resource to which this DNS alias leads.
    """

    name: str
    primitives: tuple[GeneratedPrimitive, ...]
    grouped: bool
    meta: Pairs
    clone: Pairs | None
    placement: Placement
    after: tuple[tuple[str, str], ...]
    ordering: OrderKind
    colocated_with: tuple[tuple[str, str], ...]
    before: tuple[str, ...] = ()
    fails_back: bool = False
    starts_at_once: bool = False
    waits_for: tuple[str, ...] = ()
    alias_of: str = ""

    @property
    def top_id(self) -> str:
        """The id that constraints refer to."""
        return self.name if self.clone is None else f"{self.name}-clone"


@dataclass(frozen=True)
class Dns:
    """The part of ``frontend.dns`` that configuration files depend on.

    *aliases* holds (fully qualified name, service) pairs.
    """

    server: str
    zone: str
    key_file: str
    aliases: Pairs

    @property
    def names(self) -> tuple[str, ...]:
        """The names of all aliases."""
        return tuple(name for name, _ in self.aliases)

    def name_of(self, service: str) -> str:
        """Return the first name that leads to *service*, or ""."""
        return next((name for name, target in self.aliases if target == service), "")


class Listener(NamedTuple):
    """A ``bind`` line in HAProxy's section for *service*, with its *socket* (``ADDRESS:PORT``) and its *options*."""

    service: str
    socket: str
    options: str


@dataclass(frozen=True)
class Frontend:
    """The part of ``frontend`` that configuration files depend on. Its resources are in :attr:`Topology.resources`.

    *proxy* is HAProxy's placement, or None without a proxy. *addresses* holds (name, IP address) pairs, and *ports*
    (service, port) pairs. *names* are DNS names, and *certificate* is a path on the nodes. *serves* are the services
    that accept connections on the addresses themselves, without a proxy.

    While ``quorate deploy`` moves the front end, the files also serve the *old_listeners*, and the addresses and names
    in *old_hosts*. A topology file cannot state these two fields.
    """

    proxy: Placement | None = None
    addresses: Pairs = ()
    ports: tuple[tuple[str, int], ...] = ()
    names: tuple[str, ...] = ()
    certificate: str = ""
    dns: Dns | None = None
    serves: tuple[str, ...] = ()
    old_listeners: tuple[Listener, ...] = ()
    old_hosts: tuple[str, ...] = ()

    def proxy_port(self, service: type[Agent], own_port: int) -> int:
        """Return the port on which HAProxy offers *service*, which itself listens on *own_port*."""
        return dict(self.ports).get(service.name, service.proxy_port or own_port + _PROXY_PORT_OFFSET)


class NdbCommits(StrEnum):
    """When MySQL Cluster acknowledges a commit: once all replicas have it in memory, or once it is on their disks."""

    REPLICATED = "replicated"
    DURABLE = "durable"


@dataclass(frozen=True)
class Config:
    """The ``config`` section.

    *settings* holds (path, value) pairs such as ``(("galera", "max_connections"), "400")``, of which later ones take
    precedence. *other_services* are configured although no ocf:quorate agent manages them. *queues* is
    ``mirrored``, ``quorum``, or empty if the topology does not say.
    *ndb_archive* is the path of MySQL Cluster's archive on the workstation, or empty. The file need not exist.
    *ndb_commits* is stated by every topology file that has MySQL Cluster.
    *nova_purge_days* is how long Nova's deleted rows are kept, or 0 to keep them for ever.
    """

    settings: tuple[tuple[tuple[str, ...], str], ...] = ()
    other_services: tuple[str, ...] = ()
    queues: str = ""
    ndb_archive: str = ""
    ndb_commits: NdbCommits = NdbCommits.DURABLE
    nova_purge_days: int = 0

    def options(self, *path: str) -> dict[str, str]:
        """Return the settings directly below *path*, by name."""
        return {key[-1]: value for key, value in self.settings if key[:-1] == path}

    def sections(self, *path: str) -> dict[str, dict[str, str]]:
        """Return the settings two levels below *path*, by section and name."""
        return {key[-2]: self.options(*key[:-1]) for key, _ in self.settings if key[:-2] == path}


@dataclass(frozen=True)
class Passthrough:
    """How nova offers VFs. *flavors* holds (flavor name, number of VFs) pairs."""

    alias: str
    vendor_id: str
    product_id: str
    physical_network: str
    flavors: tuple[tuple[str, int], ...]


@dataclass(frozen=True)
class ComputeSetting:
    """One resource of a compute agent, on the *hosts* that *placement* selects.

    *routers* holds (dnsmasq tag, gateway address) pairs, and *mlx4_ports* ``ib`` or ``eth`` for each port.
    """

    agent: type[HostSetting]
    id: str
    parameters: Pairs
    placement: Placement
    hosts: frozenset[str]
    routers: Pairs
    passthrough: Passthrough | None
    mlx4_ports: tuple[str, ...]


@dataclass(frozen=True)
class Compute:
    """The ``compute`` section. With *pacemaker*, its clones are in :attr:`Topology.resources`. *interval* is in ms."""

    settings: tuple[ComputeSetting, ...] = ()
    pacemaker: bool = False
    interval: int = 0


@dataclass(frozen=True)
class Invariants:
    """The properties that ``quorate cib prove`` checks after each fault. :data:`.keys.INVARIANTS` describes the flags.

    *active* holds (service or resource, minimum active instances) pairs. *default* is the minimum for all others.
    """

    default: int = 1
    active: tuple[tuple[str, int], ...] = ()
    undisturbed: bool = True
    fencing: bool = True
    unique: bool = True
    recovery: bool = True
    ordered: bool = True
    progress: bool = True
    traffic: bool = True


@dataclass(frozen=True)
class Service:
    """A clone of an ``ocf:quorate`` agent, ordered after the services named in *after*.

    *sentinel_operations* replace *operations* if the topology includes the sentinel. *agent* is a built-in agent, or
    the subclass of a generic one that holds the topology's declaration.
    """

    name: str
    agent: type[Agent]
    id: str
    clone_id: str
    parameters: Pairs
    operations: tuple[GeneratedOperation, ...]
    sentinel_operations: tuple[GeneratedOperation, ...]
    meta: Pairs
    after: tuple[str, ...]
    ordering: OrderKind
    notify: bool
    placement: Placement = Placement()

    @property
    def effective_parameters(self) -> dict[str, str]:
        """The parameters, including the agent's defaults."""
        return {parameter.name: parameter.default or "" for parameter in self.agent.parameters} | dict(self.parameters)

    @property
    def http_port(self) -> int:
        """The port of an API or a web site, or 0 for another service."""
        parameters = self.effective_parameters
        return int(parameters["port"] or 0) if "probe_path" in parameters else 0


@dataclass(frozen=True)
class Topology:
    """A validated topology.

    *fencing_enabled* is false only for ``fencing: none``. With watchdog fencing it is true although *fencing* may be
    empty; the watchdog timeout is then in *options*.

    *options* includes Quorate's defaults. *resource_defaults* holds only the file's values, because Quorate's resource
    defaults depend on whether the sentinel is included.
    *implied* names the generated properties, resource defaults and order constraints that the file does not state.
    *places* has the position of each key under ``services``, ``frontend`` and ``config``, by its dotted path.
    """

    name: str
    options: Pairs
    resource_defaults: Pairs
    operation_defaults: Pairs
    nodes: tuple[Node, ...]
    fencing: tuple[FencingDevice, ...]
    services: tuple[Service, ...]
    extra: tuple[Fragment, ...] = ()
    remotes: tuple[Remote, ...] = ()
    levels: tuple[GeneratedLevel, ...] = ()
    resources: tuple[Resource, ...] = ()
    invariants: Invariants = Invariants()
    frontend: Frontend = Frontend()
    config: Config = Config()
    compute: Compute = Compute()
    tls: TlsMode = TlsMode.SERVICES
    workers: tuple[tuple[str, int], ...] = ()
    fencing_enabled: bool = True
    implied: frozenset[str] = field(default=frozenset(), compare=False)
    warnings: tuple[str, ...] = field(default=(), compare=False)
    places: Mapping[str, Place] = field(default_factory=dict, compare=False, repr=False)

    def problem(self, key: str, message: str) -> Problem:
        """Return the error for the dotted *key*. It names the file and the line if a file states that key."""
        return self.places[key].problem(message) if key in self.places else Problem(f"{key}: {message}")

    @property
    def declared(self) -> tuple[Service, ...]:
        """The services that the topology declares itself, and that a generic agent runs."""
        return tuple(service for service in self.services if service.agent.generic_type)

    @property
    def has_sentinel(self) -> bool:
        """Whether the sentinel is one of the services. With a sentinel, recurring monitors are only a fallback."""
        return any(service.name == SENTINEL for service in self.services)

    @property
    def cuts_off_sick_nodes(self) -> bool:
        """Whether the sentinels remove a dead member, so that no client waits for Corosync's token timeout."""
        settings = [service.effective_parameters for service in self.services if service.name == SENTINEL]
        # Ignore the number of nodes, because Corosync's options cannot change while nodes are being added.
        return any(each["sick_nodes"] == "act" and each["readiness_port"] != "0" for each in settings)

    @property
    def two_node(self) -> bool:
        """Whether Corosync is configured so that either of two nodes keeps quorum alone."""
        watchdog = bool(milliseconds(dict(self.options).get(WATCHDOG_TIMEOUT)))
        devices = ((device.agent, device.nodes) for device in self.fencing)
        return two_node([node.name for node in self.nodes], devices, watchdog=watchdog)

    def only(self, names: Iterable[str]) -> Topology:
        """Return a copy that contains only the services in *names*.

        Indirect start order is preserved: removing B from "A, then B, then C" leaves "A, then C". Constraints, DNS
        aliases and invariants that refer to a removed service are dropped. Raises :class:`Problem` for an unknown name.
        """
        selected = tuple(names)
        present = [service.name for service in self.services]
        for name in selected:
            if name not in present:
                raise Problem(f"services: the topology has no service {name!r}{suggest(name, present)}")
        edges = {service.name: service.after for service in self.services}
        kept = tuple(
            replace(service, after=in_registry_order(nearest_predecessors(edges, service.name, selected)))
            for service in self.services
            if service.name in selected
        )
        removed_ids = {
            identifier
            for service in self.services
            if service.name not in selected
            for identifier in (service.id, service.clone_id)
        }
        orphans = [
            resource
            for resource in self.resources
            if resource.alias_of in present and resource.alias_of not in selected
        ]
        removed_ids.update(identifier for orphan in orphans for identifier in (orphan.name, orphan.top_id))
        removed = {*present, *(orphan.name for orphan in orphans)} - set(selected)
        resources = tuple(
            replace(
                resource,
                before=tuple(name for name in resource.before if name in selected),
                after=tuple((name, role) for name, role in resource.after if name not in removed),
                colocated_with=tuple((name, role) for name, role in resource.colocated_with if name not in removed),
            )
            for resource in self.resources
            if resource not in orphans
        )
        return replace(
            self,
            services=kept,
            resources=resources,
            extra=tuple(fragment for fragment in self.extra if not removed_ids.intersection(fragment.refers_to)),
            invariants=replace(
                self.invariants,
                active=tuple((name, count) for name, count in self.invariants.active if name not in removed),
            ),
        )
