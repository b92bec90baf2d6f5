"""How a cluster and its nodes differ from their topology. There is no I/O here."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from quorate.admin.workstation.deploy import projects
from quorate.admin.workstation.deploy.cib.front_end import OldFrontEnd
from quorate.admin.workstation.deploy.nodes import markers
from quorate.admin.workstation.nodeconfig.site import Site


@dataclass(frozen=True)
class NodeDiff:
    """What one node needs.

    Attributes:
        is_new: The node has never joined this cluster.
        is_running: Pacemaker runs on the node as part of this cluster.
        packages: The missing Debian packages.
        needs_agents: The node package is missing, or has another version.
        corrections: The files with a default of Debian that would keep the cluster from working.
        files: The paths that differ. A key repository counts as one.
        restarts: The names of the services that must read their files again.
        new_parameters: The ids of the primitives that get their new parameters when they restart on this node.
        replaces_keys: One of the *files* is a key.
        pending: The node's markers of unfinished work.
        is_complete: The node gets all its rendered files. If false, only *files* are compared and installed.
        installs_ndb: The version of MySQL Cluster that the node gets from the archive, or "".
        prepares_ndb: The node may lack MySQL Cluster's account, a directory, or the SQL node's database.
    """

    name: str
    is_new: bool = False
    is_running: bool = True
    packages: tuple[str, ...] = ()
    needs_agents: bool = False
    corrections: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    restarts: frozenset[str] = frozenset()
    new_parameters: frozenset[str] = frozenset()
    replaces_keys: bool = False
    pending: frozenset[str] = frozenset()
    is_complete: bool = False
    installs_ndb: str = ""
    prepares_ndb: bool = False

    @property
    def needs_update(self) -> bool:
        """Whether the node needs a file, a parameter or a restart."""
        return bool(self.files or self.restarts or self.new_parameters)

    @property
    def needs_setup(self) -> bool:
        """Whether the node needs software, or a correction of Debian's default settings."""
        return any((self.packages, self.needs_agents, self.installs_ndb, self.prepares_ndb, self.corrections))

    def with_restarts(self, site: Site, services: frozenset[str]) -> NodeDiff:
        """Return a copy that also restarts those *services* that run on this node."""
        return replace(self, restarts=self.restarts | services.intersection(projects.services_on(site, self.name)))


@dataclass(frozen=True)
class ClusterDiff:
    """What a cluster needs.

    Attributes:
        adding, leaving: The nodes that Pacemaker does not know yet, and those that the topology no longer has.
        reloads_corosync: corosync.conf changes in a way that a running Corosync accepts.
        restarts_corosync: corosync.conf changes in a way that needs a restart, which stops the whole cluster.
        outages: Why all instances of a primitive must stop at once, by its id.
        classic_queues: The durable queues that must make room for quorum queues.
        ends_tls: The database's accounts may still require TLS, although ``tls: all`` is off.
        new_services: The services that are not in the CIB yet.
        new_devices: The fence devices that are new or have other settings, each with its timeout in seconds.
        cib: The changes of the CIB, as text.
        catalog: The changes in Keystone, as text.
        knows_catalog: Keystone has answered, so *catalog* is complete.
        moves_from: If the front end moves, the old front end, which must keep serving until no service uses it.
        adopts: The members do not record this site directory's revision yet.
    """

    nodes: tuple[NodeDiff, ...]
    adding: tuple[str, ...] = ()
    leaving: tuple[str, ...] = ()
    reloads_corosync: bool = False
    restarts_corosync: bool = False
    outages: Mapping[str, str] = field(default_factory=dict)
    classic_queues: tuple[str, ...] = ()
    ends_tls: bool = False
    new_services: tuple[str, ...] = ()
    new_devices: Mapping[str, float] = field(default_factory=dict)
    cib: tuple[str, ...] = ()
    catalog: tuple[str, ...] = ()
    knows_catalog: bool = False
    moves_from: OldFrontEnd | None = None
    adopts: bool = False
    warnings: tuple[str, ...] = ()

    @property
    def running(self) -> list[NodeDiff]:
        """The nodes on which Pacemaker runs."""
        return [node for node in self.nodes if node.is_running]

    @property
    def stopped(self) -> list[NodeDiff]:
        """The nodes on which Pacemaker must be started, including the new ones."""
        return [node for node in self.nodes if not node.is_running]

    @property
    def new_parameters(self) -> dict[str, frozenset[str]]:
        """For each node's name, the primitives that get new parameters when they restart on that node."""
        return {node.name: node.new_parameters for node in self.nodes}

    def is_pending(self, marker: str) -> bool:
        """Return whether any node has *marker*."""
        return any(marker in node.pending for node in self.nodes)

    @property
    def has_begun_outage(self) -> bool:
        """Whether an earlier run was interrupted during an outage."""
        return any(name.startswith(markers.STOP_EVERYWHERE) for node in self.nodes for name in node.pending)

    @property
    def has_work(self) -> bool:
        """Whether the deployment has more to do than to record the site's revision on the nodes."""
        if self.is_pending(markers.RUN) or self.is_pending(markers.OLD_ACCOUNTS):
            return True
        if self.stopped or self.leaving or any(node.needs_setup or node.needs_update for node in self.nodes):
            return True
        return any((self.reloads_corosync, self.outages, self.new_services, self.cib, self.catalog, self.moves_from))

    def with_warnings(self, warnings: Iterable[str]) -> ClusterDiff:
        """Return a copy that also has these *warnings*."""
        return replace(self, warnings=(*self.warnings, *warnings))


def names_of(nodes: Iterable[NodeDiff]) -> str:
    """Return the names of *nodes*, separated by commas."""
    return ", ".join(node.name for node in nodes)
