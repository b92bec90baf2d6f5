"""Decide what a deployment must do, from the facts of its machines. There is no I/O here.

Invariant: the nodes that stay have quorum both before and after a change of the membership.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from quorate.admin.workstation.deploy import markers, projects
from quorate.admin.workstation.deploy.fence_packages import fence_packages
from quorate.admin.workstation.deploy.front_end import OldFrontEnd
from quorate.admin.workstation.deploy.survey import CorosyncConf, Facts, fingerprint, is_repository
from quorate.admin.workstation.nodeconfig import database
from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.site import LOOPBACK, Site
from quorate.cib.topology.model import SENTINEL, Node, Topology
from quorate.lib.errors import Problem
from quorate.lib.untrusted import printable

ENDPOINTS = "HAProxy cannot serve both the old and the new endpoints in Keystone's catalog"
TLS = "`tls: all` is switched on or off"
"""Causes of an outage."""

_BACKUP_NOTE = "This also undoes edits by hand. Each node keeps its old files in /var/backups."
_FIXED_IN_COROSYNC = r"cluster_name|transport|ip_version|crypto_\w+|secauth|link_mode"
_SHOWN_CHANGES = 12


@dataclass(frozen=True)
class NodePlan:
    """What one node needs.

    Attributes:
        is_new: It has never joined this cluster.
        is_running: Pacemaker runs on it as part of this cluster.
        packages: The missing Debian packages.
        needs_agents: The node package is missing, or has another version.
        corrections: The files with a default of Debian that would keep the cluster from working.
        files: The paths that differ. A key repository counts as one.
        restarts: The names of the services that must read their files again.
        new_parameters: The ids of the primitives that keep their :mod:`.parameters` until they restart on it.
        replaces_keys: One of the *files* is a key.
        pending: Its markers.
        is_complete: It is to get all its rendered files. Otherwise, nothing but *files* is looked at.
        switches_to_proxy: Its services list the brokers, and are to reach them through its HAProxy instead.
        installs_ndb: The version of MySQL Cluster that it gets from the archive, or "".
        prepares_ndb: It may lack MySQL Cluster's account, a directory, or the SQL node's database.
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
    switches_to_proxy: bool = False
    installs_ndb: str = ""
    prepares_ndb: bool = False


@dataclass(frozen=True)
class Plan:
    """What a cluster needs.

    Attributes:
        adding, leaving: The nodes that Pacemaker does not know yet, and those that the topology no longer has.
        reloads_corosync: corosync.conf changes in a way that a running Corosync accepts.
        restarts_corosync: It changes in another way, which stops the whole cluster.
        outages: Why all instances of a primitive must stop at once, by its id.
        new_services: The services that are not in the CIB yet.
        new_devices: The fence devices that are new or have other settings.
        cib: The changes of the CIB, as text.
        catalog: The changes in Keystone, as text.
        knows_catalog: Keystone has answered, so *catalog* is complete.
        moves_from: If the front end moves, what must keep serving until no service uses it.
        rotation: What is rotated, as text.
        restarts: The restarts or reboots that the operator has asked for, as text.
        adopts: The members do not record this site directory's revision yet.
    """

    nodes: tuple[NodePlan, ...]
    adding: tuple[str, ...] = ()
    leaving: tuple[str, ...] = ()
    reloads_corosync: bool = False
    restarts_corosync: bool = False
    outages: Mapping[str, str] = field(default_factory=dict)
    new_services: tuple[str, ...] = ()
    new_devices: tuple[str, ...] = ()
    cib: tuple[str, ...] = ()
    catalog: tuple[str, ...] = ()
    knows_catalog: bool = False
    moves_from: OldFrontEnd | None = None
    rotation: tuple[str, ...] = ()
    restarts: tuple[str, ...] = ()
    adopts: bool = False
    warnings: tuple[str, ...] = ()

    def require_permission(self, allow_outage: bool) -> None:
        """Raise Problem if the plan has an outage that the operator has not allowed."""
        if self.outages and not allow_outage:
            cause = next(iter(self.outages.values()))
            stopped = ", ".join(name for name, reason in self.outages.items() if reason == cause)
            name = "the whole cluster" if self.restarts_corosync else stopped
            raise Problem(
                f"this change needs an outage of {name}, because {cause}. Nothing was changed. "
                "To accept that, add --allow-outage"
            )
        if self.moves_from and not allow_outage:
            raise Problem(
                "this change moves the front end, which cuts off hypervisors and other clients that keep the old URLs. "
                "Nothing was changed. To accept that, add --allow-outage"
            )

    @property
    def running(self) -> list[NodePlan]:
        """The nodes on which Pacemaker runs."""
        return [node for node in self.nodes if node.is_running]

    @property
    def stopped(self) -> list[NodePlan]:
        """The nodes on which Pacemaker must be started, including the new ones."""
        return [node for node in self.nodes if not node.is_running]

    @property
    def new_parameters(self) -> dict[str, frozenset[str]]:
        """The :attr:`NodePlan.new_parameters` of each node."""
        return {node.name: node.new_parameters for node in self.nodes}

    def is_pending(self, marker: str) -> bool:
        """Return whether any node has *marker*."""
        return any(marker in node.pending for node in self.nodes)

    @property
    def has_begun_outage(self) -> bool:
        """Whether an earlier run was interrupted during an outage."""
        return any(name.startswith(markers.STOP_EVERYWHERE) for node in self.nodes for name in node.pending)

    @property
    def switches_to_proxy(self) -> bool:
        """Whether the services of any node begin to reach the brokers through HAProxy."""
        return any(node.switches_to_proxy for node in self.nodes)

    @property
    def has_work(self) -> bool:
        """Whether there is more to do than to record the site."""
        return bool(self._work())

    def steps(self) -> list[str]:
        """Describe the plan for the operator, in the order of the work. It is empty if there is nothing to do."""
        if self.adopts:
            return ["Record the identity and the revision of this site directory on all nodes.", *self._work()]
        return self._work()

    def _work(self) -> list[str]:
        steps = [*self._first_steps(), *self._later_steps(), *self.restarts]
        if not steps and self.is_pending(markers.RUN):
            return ["Finish the interrupted run."]
        return steps

    def _first_steps(self) -> Iterator[str]:
        yield from self.rotation
        for packages, names in _grouped({node.name: node.packages for node in self.nodes}):
            yield f"Install on {names}: {', '.join(packages)}. Correct any default that keeps them from starting."
        if names := ", ".join(node.name for node in self.nodes if node.needs_agents):
            yield f"Install this version of quorate-agents on {names}."
        yield from self._ndb_steps()
        for paths, names in _grouped({node.name: node.corrections for node in self.nodes}):
            yield f"Correct on {names}: {', '.join(paths)}."
        if self.switches_to_proxy:
            yield "Lead the services to RabbitMQ through HAProxy. Nova's cell0 and cell1 will follow its configuration."
        yield from (f"Remove {name} from the cluster. Its data stays on its disks." for name in self.leaving)
        if self.moves_from:
            yield "Serve the new front end beside the old one."
            yield from self._catalog_steps()
        for cause, names in _grouped({name: (cause,) for name, cause in self.outages.items()}):
            yield f"OUTAGE: stop {names} on all nodes at once, because {cause[0]}."
        if names := ", ".join(node.name for node in self.nodes if node.is_new):
            yield f"Stop and disable the standalone services on {names}."
        if names := ", ".join(node.name for node in self.stopped):
            yield f"Install the configuration, and start Corosync and Pacemaker on {names}."
        if self.reloads_corosync:
            yield "Reload Corosync's configuration."

    def _ndb_steps(self) -> Iterator[str]:
        for version, names in _grouped({node.name: (node.installs_ndb,) for node in self.nodes if node.installs_ndb}):
            yield f"Install MySQL Cluster {version[0]} from its archive on {names}."
        if names := ", ".join(node.name for node in self.nodes if node.prepares_ndb):
            yield f"Create MySQL Cluster's account and directories on {names}, and initialise any empty SQL node."

    def _later_steps(self) -> Iterator[str]:
        if self.cib:
            lines = list(self.cib[:_SHOWN_CHANGES])
            if len(self.cib) > _SHOWN_CHANGES:
                lines.append(f"and {len(self.cib) - _SHOWN_CHANGES} more")
            yield "\n  ".join(["Change the CIB:", *map(printable, lines)])
        for files, names in _grouped({node.name: node.files for node in self.running}):
            yield "\n  ".join([f"Replace on {names}:", *files, _BACKUP_NOTE])
        restarts = {node.name: node.restarts.difference(self.outages) for node in self.running}
        without_proxy = {
            node.name: tuple(sorted((restarts[node.name] - {"haproxy"}) | node.new_parameters)) for node in self.running
        }
        for services, names in _grouped(without_proxy):
            yield f"Restart {', '.join(services)} on {names}, one node at a time."
        if names := ", ".join(name for name, services in restarts.items() if "haproxy" in services):
            yield f"Reload HAProxy on {names}."
        if self.new_services:
            yield f"Set up and start {', '.join(self.new_services)}, with their databases, accounts and endpoints."
        if old := self.moves_from:
            places = ", ".join([*old.hosts, *(listener.socket for listener in old.listeners)]) or "the old front end"
            yield f"OUTAGE for hypervisors and other clients that keep the old URLs: stop serving {printable(places)}."
        else:
            yield from self._catalog_steps()
        if self.is_pending(markers.OLD_ACCOUNTS):
            yield "Remove the accounts with the old passwords, unless a client still uses them."

    def _catalog_steps(self) -> list[str]:
        return [f"In Keystone, {printable(change)}." for change in self.catalog]


def with_restarts(plan: Plan, site: Site, services: frozenset[str]) -> Plan:
    """Return a *plan* that also restarts *services* wherever they run."""
    nodes = (
        replace(node, restarts=node.restarts | services.intersection(projects.services_on(site, node.name)))
        for node in plan.nodes
    )
    return replace(plan, nodes=tuple(nodes))


def _grouped(values: Mapping[str, tuple[str, ...]]) -> list[tuple[tuple[str, ...], str]]:
    """Return each value that is not empty, with the names that have it."""
    distinct = dict.fromkeys(filter(None, values.values()))
    return [
        (shared_value, ", ".join(name for name, value in values.items() if value == shared_value))
        for shared_value in distinct
    ]


def require_subnets(topology: Topology, facts: Collection[Facts]) -> None:
    """Raise Problem if no node is on the subnet of a floating IPv4 address, so that IPaddr2 would find no interface.

    Nothing is refused if a node's subnets are unknown, as those of Pacemaker Remote nodes are.
    """
    if topology.remotes or not all(node_facts.subnets for node_facts in facts):
        return
    subnets = sorted({subnet for node_facts in facts for subnet in node_facts.subnets})
    for primitive in (member for resource in topology.resources for member in resource.primitives):
        parameters = dict(primitive.parameters)
        if primitive.type != "IPaddr2" or parameters.keys() >= {"nic", "cidr_netmask"}:
            continue
        # An IPv6 address or a malformed subnet leaves the decision to the agent.
        with suppress(ValueError):
            address = ipaddress.IPv4Interface(f"{parameters.get('ip')}/{parameters.get('cidr_netmask', 32)}")
            if not any(address.network.subnet_of(ipaddress.IPv4Network(subnet)) for subnet in subnets):
                raise Problem(
                    f"{primitive.id}: no node is on the subnet of {address}, so nothing was changed. Their subnets are "
                    f"{', '.join(subnets)[:200]}. Correct the address, or give its interface and prefix"
                )


def needs_corosync_restart(old: CorosyncConf, new: CorosyncConf) -> bool:
    """Return whether a running Corosync would refuse to reload. See "Reload" in corosync.conf(5)."""
    changed = {name for name, _ in old.totem.items() ^ new.totem.items()}
    if any(re.fullmatch(_FIXED_IN_COROSYNC, name) for name in changed):
        return True
    return any(old.nodes[name] != new.nodes[name] for name in old.nodes.keys() & new.nodes.keys())


def plan_node(
    site: Site, node: Node, facts: Facts, files: Sequence[ConfigFile], agents: str, *, is_member: bool
) -> NodePlan:
    """Compare the *facts* of *node* with its rendered *files*, and with the digest of this version's *agents*."""
    changed = [file for file in files if _differs(file, files, facts)]
    restarts = {name for file in changed for name in file.read_by}
    restarts |= {name.removeprefix(markers.RESTART) for name in facts.pending if name.startswith(markers.RESTART)}
    if facts.agents != agents:
        # Every action starts a new agent process, but the sentinel keeps running.
        restarts.add(SENTINEL)
    missing = [name for name in projects.packages(site, node.name) if name not in facts.installed]
    fence_agents = {device.agent for device in site.topology.fencing} - facts.installed
    missing += fence_packages(fence_agents, facts.system)
    return NodePlan(
        name=node.name,
        is_new=not is_member,
        is_running=is_member and facts.runs_pacemaker,
        packages=tuple(missing),
        needs_agents=facts.agents != agents,
        files=tuple(dict.fromkeys(file.key_store or file.path for file in changed)),
        restarts=frozenset(restarts & set(projects.services_on(site, node.name))),
        replaces_keys=any(file.key_store for file in changed),
        pending=facts.pending,
        is_complete=True,
        switches_to_proxy=is_member and any(_switches_to_proxy(site, file, facts) for file in changed),
    )


def _switches_to_proxy(site: Site, file: ConfigFile, facts: Facts) -> bool:
    if "rabbitmq" not in site.proxied or "lists_brokers" not in facts.options.get(file.path, {}):
        return False
    return f"@{LOOPBACK}:{site.proxied['rabbitmq']}/".encode() in file.content


def _differs(file: ConfigFile, files: Sequence[ConfigFile], facts: Facts) -> bool:
    if not is_repository(file):
        return facts.files.get(file.path) != fingerprint(file)
    keys = {
        other.path.rpartition("/")[2]: other.content.strip() for other in files if other.key_store == file.key_store
    }
    return facts.keys.get(file.key_store.rpartition("/")[2]) != keys


def incompatible_services(site: Site, nodes: Collection[NodePlan], facts: Mapping[str, Facts]) -> dict[str, str]:
    """Return the services that the running *nodes* could not restart beside unchanged peers, each with the cause."""
    restarts = {name for node in nodes for name in node.restarts} - {SENTINEL}
    had_tls = any(facts[node.name].tls_everywhere for node in nodes)
    # Only the files of these services show that TLS is off.
    witnesses = {"rabbitmq", *([site.database.name] if site.database and database.databases(site) else ())}
    if had_tls != site.tls_everywhere and restarts & witnesses:
        # Brokers with and without TLS cannot form a cluster, and every other service is a server or a client of TLS.
        return dict.fromkeys(sorted(restarts), TLS)
    other_cookies = [
        path
        for node in nodes
        for path in node.files
        if path.endswith("/.erlang.cookie") and path in facts[node.name].files
    ]
    # A minority has only lost the cookie that is in use, and gets it back with its own restart.
    if other_cookies and 2 * len(other_cookies) >= sum(node.name in site.services["rabbitmq"].hosts for node in nodes):
        return {"rabbitmq": "the Erlang cookie changes"}
    return {}


def require_quorum(site: Site, members: Collection[str]) -> None:
    """Raise Problem unless the cluster can go from its *members* to the nodes of *site* while it keeps serving."""
    wanted = [node.name for node in site.topology.nodes]
    if set(wanted) == set(members):
        return
    if "ndb-data" in site.services:
        raise Problem("nodes: NDB's node groups are fixed, so a node can be replaced only by one of the same name")
    if 1 in (len(members), len(wanted)):
        raise Problem(
            "nodes: a cluster cannot change from or to one node; deploy a new one, and restore a backup there"
        )
    staying = len(set(wanted) & set(members))
    if 2 * staying <= max(len(members), len(wanted)):
        raise Problem(
            f"nodes: only {staying} nodes would stay while the cluster goes from {len(members)} to {len(wanted)}, "
            "which is no quorum. Add or remove fewer nodes, and run the command once for each step"
        )
