"""Decide whether a topology, a site directory and some machines belong together. There is no I/O here.

Each ``require`` function raises Problem. Invariants:
    A machine belongs to the cluster exactly if it has the site's Corosync key. Any other must be unused.
    A site directory belongs to one cluster, and knows every revision that has reached a node.
    A machine that has served never counts as new.
    A member leaves only if the operator has named it.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from quorate.admin.workstation.deploy import projects
from quorate.admin.workstation.deploy.nodes import markers
from quorate.admin.workstation.deploy.nodes.survey import Facts
from quorate.admin.workstation.deploy.site.directory import SiteState
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.cib.topology.model import Node, Topology
from quorate.lib.errors import Problem
from quorate.lib.version import version_tuple

_OLDEST_UPGRADABLE = (0, 4)


def has_key(facts: Facts, site: SiteState) -> bool:
    """Return whether a machine has the Corosync key of *site*."""
    return bool(site.corosync_key) and facts.corosync_key == site.corosync_key


def is_member(facts: Facts, site: SiteState) -> bool:
    """Return whether a machine has the key of *site*, and is no longer being set up for the first time."""
    has_served = facts.runs_pacemaker or bool(facts.data)
    return has_key(facts, site) and (has_served or markers.PREPARE not in facts.pending)


def require_described(node: Node, facts: Facts) -> None:
    """Refuse a machine that does not match the topology's *node*, or whose operating system is not supported."""
    if facts.system not in [f"debian {release}" for release in projects.RELEASES]:
        raise Problem(f"{node.name} runs {facts.system}, but only Debian {' and '.join(projects.RELEASES)} work")
    if facts.hostname.partition(".")[0] != node.name.partition(".")[0]:
        raise Problem(
            f"{node.name} calls itself {facts.hostname}. If ssh has reached the right machine, "
            f"run `hostnamectl hostname {node.name}` there"
        )
    for address in filter(None, (node.address, node.ring1_address)):
        if address not in facts.addresses:
            has = ", ".join(sorted(facts.addresses))[:200] or "none"
            raise Problem(f"nodes: {node.name} does not have the address {address}; it has {has}")


def require_ours_or_unused(node: str, facts: Facts, site: SiteState) -> None:
    """Refuse a machine that belongs to another cluster, or that has data of its own."""
    if has_key(facts, site):
        return
    if facts.corosync.is_cluster:
        contents = "which has another key" if site.corosync_key else "which is missing or has no key"
        raise Problem(
            f"{node} belongs to a cluster whose Corosync key is not in the site directory {site.path}, {contents}. "
            "Nothing was changed. If this is that cluster, name its directory with --site, or see "
            "'Use existing secrets' in docs/guides/configure.md"
        )
    if facts.data or facts.has_proxy:
        raise Problem(
            f"{node} has data of its own in {facts.data or '/etc/haproxy/haproxy.cfg'}, so nothing was changed. "
            "Use an unused machine, or see the guide 'Migrate an existing cluster'"
        )


def require_one_release(machines: Mapping[str, Facts]) -> None:
    """Refuse different releases of Debian, whose versions of RabbitMQ and OpenStack cannot share a cluster."""
    if len({facts.system for facts in machines.values()}) > 1:
        systems = ", ".join(f"{node} runs {facts.system.capitalize()}" for node, facts in machines.items())
        raise Problem(f"{systems}. All nodes need the same release, so nothing was changed. Use the cluster's release")


def is_for_other_nodes(site: SiteState, topology: Topology) -> bool:
    """Return whether *site* has been used, but for none of the nodes of *topology*."""
    return bool(site.addresses) and site.addresses.isdisjoint(node.address for node in topology.nodes)


def require_same_cluster(site: SiteState, topology: Topology, machines: Mapping[str, Facts]) -> None:
    """Refuse to use one site directory, and so one set of secrets, for a second cluster."""
    ours = [facts for facts in machines.values() if has_key(facts, site)]
    if any(facts.record for facts in ours):
        # The machines with this site's key may only have got new addresses. Their deployment records are checked
        # instead.
        return
    if is_for_other_nodes(site, topology) or (site.is_deployed and not ours):
        raise Problem(
            f"the site directory {site.path} belongs to another cluster ({', '.join(sorted(site.addresses))}), so "
            "nothing was changed. Give each cluster its own directory with --site. If these machines replace that "
            "cluster, use `quorate deploy --adopt`"
        )


def require_current(site: SiteState, machines: Mapping[str, Facts]) -> None:
    """Refuse a site directory that is out of date, because it lacks a change that has reached a node.

    A node may have an older revision than the directory, if a run was interrupted.
    """
    for node, facts in machines.items():
        if not (facts.record and has_key(facts, site)):
            continue
        if site.record and site.record.site != facts.record.site:
            raise Problem(
                f"{node} belongs to the site {facts.record.site}, but {site.path} is the site {site.record.site}, "
                "so nothing was changed. Name this cluster's directory with --site"
            )
        if not site.record or facts.record.revision_id not in site.record.history:
            raise Problem(
                f"the site directory {site.path} is out of date, so nothing was changed: it is at revision "
                f"{site.record.revision if site.record else 0}, and {node} has got revision {facts.record.revision} "
                "from another copy. Use that copy. If it is lost, see 'Restore the site directory' in "
                "docs/guides/change.md"
            )


def require_no_restore(members: Mapping[str, Facts]) -> None:
    """Refuse *members* whose data may be half restored."""
    if any(markers.RESTORE in facts.pending for facts in members.values()):
        raise Problem(
            "a restore has not finished, so nothing was changed. Run `quorate restore` again, or see "
            "'If a restore is interrupted' in docs/guides/backup.md"
        )


def require_same_name(site: Site, members: Mapping[str, Facts]) -> None:
    """Refuse a topology whose cluster name is not the one in the corosync.conf of the *members*."""
    wanted = site.config.options("corosync").get("cluster_name", site.topology.name)
    for node, facts in members.items():
        present = facts.corosync.totem.get("cluster_name", wanted)
        if present != wanted:
            raise Problem(
                f"cluster.name: the topology describes the cluster {wanted!r}, but {node} belongs to {present[:80]!r}, "
                "so nothing was changed. Use the topology of that cluster, or correct the name"
            )


def require_upgradable(members: Mapping[str, Facts]) -> None:
    """Refuse *members* whose agents are so old that this version cannot convert their files."""
    for node, facts in members.items():
        version = version_tuple(facts.agents_version)
        if version and version < _OLDEST_UPGRADABLE:
            raise Problem(
                f"{node} has quorate-agents {facts.agents_version}, which this version cannot upgrade, so nothing was "
                "changed. First deploy with Quorate 0.4.0, as its changelog describes, and then with this version"
            )


def require_no_downgrade(site: SiteState, members: Mapping[str, Facts], version: str, digest: str) -> None:
    """Refuse if this workstation's agents, with *version* and *digest*, are older than those of one of the *members*.

    Checkouts between two releases have the same version, so they are ordered by the site's list of deployed digests.
    """
    history = site.record.agents if site.record else ()
    successors = history[history.index(digest) + 1 :] if digest in history else ()
    for node, facts in members.items():
        if version_tuple(facts.agents_version) > version_tuple(version):
            cause = f"{node} has quorate-agents {facts.agents_version}, but this is Quorate {version}"
        elif facts.agents in successors:
            cause = f"{node} has a later build of quorate-agents than this copy of Quorate"
        else:
            continue
        raise Problem(
            f"{cause}, so nothing was changed. Update Quorate on this workstation. "
            "To go back on purpose, use `quorate deploy --allow-downgrade`"
        )


def require_listed(topology: Topology, members: Collection[str], removing: Collection[str]) -> None:
    """Refuse if the cluster has *members* that are neither in *topology* nor among those that it is *removing*."""
    if omitted := sorted(set(members) - {node.name for node in topology.nodes} - set(removing)):
        # These names come from a node, so they are not offered as part of a command.
        raise Problem(
            f"nodes: the topology omits {', '.join(omitted)[:200]}, which the cluster has, so nothing was changed. "
            "Use the current topology. To remove a node, use `quorate deploy --remove-node NAME`"
        )
