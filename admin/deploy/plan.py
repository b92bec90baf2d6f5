"""Decide what a deployment must do, from the facts of its machines. There is no I/O here.

Invariants:
    A machine belongs to the cluster exactly if it has the site's Corosync key. Any other must be unused.
    A node's keys for Keystone are never replaced by older ones.
    The nodes that stay have quorum both before and after a change of the membership.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from quorate.admin.deploy import projects
from quorate.admin.deploy.machines import Facts, fingerprint, is_repository
from quorate.cib.nodeconfig import corosync, database
from quorate.cib.nodeconfig.model import ConfigFile
from quorate.cib.nodeconfig.site import Site
from quorate.cib.topology.model import SENTINEL, Node, Topology
from quorate.lib.errors import Problem

# The steps that a node can be owed. Each is a file in machines.PENDING.
RUN = "run"
"""A run has begun and not finished."""
PREPARE = "prepare"
"""The node has never joined, so its services' state is only that of Debian's packages."""
PASSWORDS = "passwords"
"""The site's passwords are newer than the node's."""
OLD_ACCOUNTS = "old-accounts"
"""The accounts from before a rotation still exist."""
PLAIN_LOGINS = "plain-logins"
"""The database's accounts may still require TLS, although ``tls: all`` is off."""
RELOAD_COROSYNC, RESTART_COROSYNC = "reload-corosync", "restart-corosync"
RESTART, STOP_EVERYWHERE = "restart.", "stop-everywhere."
"""Prefixes for a service's name, and for a primitive's id."""

MOVE = "an endpoint in Keystone's catalog moves"
TLS = "`tls: all` is switched on or off"
"""Causes of an outage."""

_BACKUP_NOTE = "This also undoes edits by hand. Each node keeps its old files in /var/backups."
_FIXED_IN_COROSYNC = r"^\s*(cluster_name|transport|ip_version|crypto_\w+|secauth|link_mode):\s*(\S+)"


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
        replaces_keys: One of the *files* is a key.
    """

    name: str
    is_new: bool = False
    is_running: bool = True
    packages: tuple[str, ...] = ()
    needs_agents: bool = False
    corrections: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    restarts: frozenset[str] = frozenset()
    replaces_keys: bool = False
    pending: frozenset[str] = frozenset()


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
        rotation: What is rotated, as text.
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
    rotation: tuple[str, ...] = ()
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

    def owes(self, step: str) -> bool:
        """Return whether an earlier run has left *step* undone on any node."""
        return any(step in node.pending for node in self.nodes)

    def steps(self) -> list[str]:
        """Describe the plan for the operator, in the order of the work. It is empty if there is nothing to do."""
        return [*self._first_steps(), *self._later_steps()] or ["Finish the interrupted run."] * self.owes(RUN)

    def _first_steps(self) -> Iterator[str]:
        yield from self.rotation
        for packages, names in _grouped({each.name: each.packages for each in self.nodes}):
            yield f"Install on {names}: {', '.join(packages)}. Correct any default that keeps them from starting."
        if names := ", ".join(each.name for each in self.nodes if each.needs_agents):
            yield f"Install this version of quorate-agents on {names}."
        for paths, names in _grouped({each.name: each.corrections for each in self.nodes}):
            yield f"Correct on {names}: {', '.join(paths)}."
        yield from (f"Remove {name} from the cluster. Its data stays on its disks." for name in self.leaving)
        for cause, names in _grouped({name: (cause,) for name, cause in self.outages.items()}):
            yield f"OUTAGE: stop {names} on all nodes at once, because {cause[0]}."
        if names := ", ".join(each.name for each in self.nodes if each.is_new):
            yield f"Stop and disable the standalone services on {names}."
        if names := ", ".join(each.name for each in self.nodes if not each.is_running):
            yield f"Install the configuration, and start Corosync and Pacemaker on {names}."
        if self.reloads_corosync:
            yield "Reload Corosync's configuration."

    def _later_steps(self) -> Iterator[str]:
        if self.cib:
            more = [f"and {len(self.cib) - 12} more"] * (len(self.cib) > 12)
            yield "\n".join(["Change the CIB:", *(f"  {line}" for line in (*self.cib[:12], *more))])
        running = [each for each in self.nodes if each.is_running]
        for files, names in _grouped({each.name: each.files for each in running}):
            yield "\n".join([f"Replace on {names}:", *(f"  {path}" for path in files), f"  {_BACKUP_NOTE}"])
        restarts = {each.name: each.restarts.difference(self.outages) for each in running}
        for services, names in _grouped({name: tuple(sorted(each - {"haproxy"})) for name, each in restarts.items()}):
            yield f"Restart {', '.join(services)} on {names}, one node at a time."
        if names := ", ".join(name for name, each in restarts.items() if "haproxy" in each):
            yield f"Reload HAProxy on {names}."
        if self.new_services:
            yield f"Set up and start {', '.join(self.new_services)}, with their databases, accounts and endpoints."
        yield from (f"In Keystone, {change}." for change in self.catalog)
        if self.owes(OLD_ACCOUNTS):
            yield "Remove the accounts with the old passwords, unless a client still uses them."


def _grouped(values: Mapping[str, tuple[str, ...]]) -> list[tuple[tuple[str, ...], str]]:
    """Return each value that is not empty, with the names that have it."""
    distinct = dict.fromkeys(filter(None, values.values()))
    return [(each, ", ".join(name for name, value in values.items() if value == each)) for each in distinct]


def is_member(facts: Facts, files: Sequence[ConfigFile]) -> bool:
    """Return whether a machine has the Corosync key among its rendered *files*, and has got as far as joining."""
    return _has_our_key(facts, files) and PREPARE not in facts.pending


def _has_our_key(facts: Facts, files: Sequence[ConfigFile]) -> bool:
    key = next(file for file in files if file.path == corosync.AUTHKEY)
    return facts.files.get(key.path, "")[:64] == fingerprint(key)[:64]


def require_usable(node: Node, facts: Facts, files: Sequence[ConfigFile]) -> None:
    """Raise Problem unless the machine is the one that *node* describes, and is either ours or unused."""
    if facts.system not in [f"debian {release}" for release in projects.RELEASES]:
        raise Problem(f"{node.name} runs {facts.system[:40]}, but only Debian {' and '.join(projects.RELEASES)} work")
    if facts.hostname.partition(".")[0] != node.name.partition(".")[0]:
        raise Problem(f"{node.name} calls itself {facts.hostname[:64]}: run `hostnamectl hostname {node.name}` there")
    for address in filter(None, (node.address, node.ring1_address)):
        if address not in facts.addresses:
            has = ", ".join(sorted(facts.addresses))[:200] or "none"
            raise Problem(f"nodes: {node.name} does not have the address {address}; it has {has}")
    if _has_our_key(facts, files):
        return
    if any(not each["ring0_addr"].startswith("127.") for each in corosync_nodes(facts.corosync).values()):
        raise Problem(
            f"{node.name} belongs to a cluster whose Corosync key is not in the site directory, so nothing was "
            "changed. If this is that cluster, name its directory with --site, or see 'Use existing secrets' "
            "in docs/guides/configure.md"
        )
    if facts.data:
        raise Problem(
            f"{node.name} has data of its own in {facts.data[0][:200]}, so nothing was changed. Use an unused "
            "machine, or see the guide 'Migrate an existing cluster'"
        )


def require_subnets(topology: Topology, facts: Collection[Facts]) -> None:
    """Raise Problem if no node is on the subnet of a floating IPv4 address, so that IPaddr2 would find no interface.

    Nothing is refused if a node's subnets are unknown, as those of Pacemaker Remote nodes are.
    """
    if topology.remotes or not all(each.subnets for each in facts):
        return
    subnets = sorted({subnet for each in facts for subnet in each.subnets})
    for primitive in (each for resource in topology.resources for each in resource.primitives):
        parameters = dict(primitive.parameters)
        if primitive.type != "IPaddr2" or parameters.keys() >= {"nic", "cidr_netmask"}:
            continue
        # An IPv6 address or a malformed subnet leaves the decision to the agent.
        with suppress(ValueError):
            address = ipaddress.IPv4Interface(f"{parameters.get('ip')}/{parameters.get('cidr_netmask', 32)}")
            if not any(address.network.subnet_of(ipaddress.IPv4Network(each)) for each in subnets):
                raise Problem(
                    f"{primitive.id}: no node is on the subnet of {address}, so nothing was changed. Their subnets are "
                    f"{', '.join(subnets)[:200]}. Correct the address, or give its interface and prefix"
                )


def corosync_nodes(text: str) -> dict[str, dict[str, str]]:
    """Return the settings of each node in a corosync.conf, by its name."""
    blocks = (dict(re.findall(r"(\w+):\s*(\S+)", block)) for block in re.findall(r"\bnode\s*\{([^}]*)\}", text))
    return {str(each.get("name", each["ring0_addr"])): each for each in blocks if "ring0_addr" in each}


def needs_corosync_restart(old: str, new: str) -> bool:
    """Return whether a running Corosync would refuse to reload. See "Reload" in corosync.conf(5)."""
    before, after = corosync_nodes(old), corosync_nodes(new)
    fixed = [dict(re.findall(_FIXED_IN_COROSYNC, text, re.MULTILINE)) for text in (old, new)]
    return fixed[0] != fixed[1] or any(before[name] != after[name] for name in before.keys() & after.keys())


def newest_keys(name: str, own: Mapping[str, bytes], nodes: Mapping[str, Mapping[str, bytes]]) -> dict[str, bytes]:
    """Return the newest version of the key repository *name*: the site's *own*, or that of one of the member *nodes*.

    A rotation adds a higher index. With the same index the nodes win, because their keys are in use.
    Raises Problem if two nodes were rotated separately, since either choice would invalidate something.
    """

    def primary(keys: Mapping[str, bytes]) -> int:
        return max(map(int, keys), default=-1)

    highest = max(map(primary, nodes.values()), default=-1)
    if primary(own) > highest:
        return dict(own)
    newest = {node: keys for node, keys in nodes.items() if primary(keys) == highest}
    merged: dict[str, bytes] = {}
    for node, keys in newest.items():
        if any(merged.setdefault(index, key) != key for index, key in keys.items()):
            raise Problem(
                f"{name} were created or rotated separately on {next(iter(newest))} and {node}, so nothing was "
                "changed. Copy the repository that you want to keep to the other nodes"
            )
    # Old keys that the site has dropped stay dropped, if it is otherwise up to date.
    is_current = all(merged.get(index) == key.strip() for index, key in own.items()) and primary(own) == highest
    return dict(own) if is_current else merged


def plan_node(site: Site, node: Node, facts: Facts, files: Sequence[ConfigFile], agents: str) -> NodePlan:
    """Compare the *facts* of *node* with its rendered *files*, and with the digest of this version's *agents*."""
    member = is_member(facts, files)
    changed = [file for file in files if _differs(file, files, facts)]
    restarts = {name for file in changed for name in file.read_by}
    restarts |= {name.removeprefix(RESTART) for name in facts.pending if name.startswith(RESTART)}
    if facts.agents != agents:
        # Every action starts a new agent process, but the sentinel keeps running.
        restarts.add(SENTINEL)
    missing = [name for name in projects.packages(site, node.name) if name not in facts.installed]
    fence_agents = {each.agent for each in site.topology.fencing} - facts.installed
    missing += ["fence-agents"] * bool(fence_agents) + ["ipmitool"] * ("fence_ipmilan" in fence_agents)
    return NodePlan(
        name=node.name,
        is_new=not member,
        is_running=member and facts.runs_pacemaker,
        packages=tuple(missing),
        needs_agents=facts.agents != agents,
        corrections=facts.corrections,
        files=tuple(dict.fromkeys(file.key_store or file.path for file in changed)),
        restarts=frozenset(restarts & set(projects.services_on(site, node.name))),
        replaces_keys=any(file.key_store for file in changed),
        pending=facts.pending,
    )


def _differs(file: ConfigFile, files: Sequence[ConfigFile], facts: Facts) -> bool:
    if not is_repository(file):
        return facts.files.get(file.path) != fingerprint(file)
    keys = {each.path.rpartition("/")[2]: each.content.strip() for each in files if each.key_store == file.key_store}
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
    if any(
        path.endswith("/.erlang.cookie") and path in facts[each.name].files for each in nodes for path in each.files
    ):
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
