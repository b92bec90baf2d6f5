"""Decide whether the members can change, and whether Corosync must reload or restart. There is no I/O here.

Invariant: the nodes that stay have quorum both before and after a change of the membership.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from quorate.admin.workstation.deploy.differences import ClusterDiff
from quorate.admin.workstation.deploy.nodes import markers
from quorate.admin.workstation.deploy.nodes.survey import CorosyncConf, Facts
from quorate.admin.workstation.nodeconfig.corosync import CONFIGURATION
from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.lib.errors import Problem

_FIXED_IN_COROSYNC = r"cluster_name|transport|ip_version|crypto_\w+|secauth|link_mode"


def with_corosync(diff: ClusterDiff, facts: Mapping[str, Facts], files: Sequence[ConfigFile]) -> ClusterDiff:
    """Return *diff* with the reload or the restart that the corosync.conf among *files* needs. Raises Problem."""
    wanted = CorosyncConf.parse(next(file for file in files if file.path == CONFIGURATION).content.decode())
    changed = [facts[node.name].corosync for node in diff.running if CONFIGURATION in node.files]
    has_begun_restart = diff.is_pending(markers.STOP_EVERYWHERE + "corosync")
    if has_begun_restart or any(needs_corosync_restart(old, wanted) for old in changed):
        return replace(diff, restarts_corosync=True)
    if diff.adding and any(old.totem != wanted.totem for old in changed):
        raise Problem(
            "config.corosync: a change of these options cannot be undone once a node has joined, so nothing was "
            "changed. Deploy the options first, and then the new nodes"
        )
    return replace(diff, reloads_corosync=bool(changed) or diff.is_pending(markers.RESTART + "corosync"))


def needs_corosync_restart(old: CorosyncConf, new: CorosyncConf) -> bool:
    """Return whether a running Corosync would refuse to reload. See "Reload" in corosync.conf(5)."""
    changed = {name for name, _ in old.totem.items() ^ new.totem.items()}
    if any(re.fullmatch(_FIXED_IN_COROSYNC, name) for name in changed):
        return True
    return any(old.nodes[name] != new.nodes[name] for name in old.nodes.keys() & new.nodes.keys())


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
