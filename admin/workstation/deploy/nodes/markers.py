"""Markers on a node record pending work, so that the next run can finish the work of an interrupted run.

Each marker is an empty file in /var/lib/quorate-deploy. It is written before its work begins, and removed after it.
Packages, files, the CIB and Keystone's catalog need none, because every run compares them with the topology.
"""

from __future__ import annotations

import re
from collections.abc import Collection

from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy import shell
from quorate.lib.cluster.parallel import call_each

RUN = "run"
"""A run has begun and not finished."""
PREPARE = "prepare"
"""A run has begun to set the node up. The marker is ignored if anything shows that the node has served since."""
PASSWORDS = "passwords"
"""The site's passwords are newer than the node's."""
OLD_ACCOUNTS = "old-accounts"
"""The accounts from before a rotation still exist."""
PLAIN_LOGINS = "plain-logins"
"""The database's accounts may still require TLS, although ``tls: all`` is off."""
MOVE = "move"
"""The front end has begun to move, so a service may use a URL that is no longer in the catalog."""
RESTART = "restart."
"""The prefix for the name of a service, or for ``corosync``, that must read its files again."""
STOP_EVERYWHERE = "stop-everywhere."
"""The prefix for the id of a primitive, or for ``corosync``, whose outage has begun."""
RESTORE = "restore"
"""A restore has begun to stop the services, and has not finished."""
RESTORE_STEP = "restore."
"""The prefix for the id of a restore and the number of a step. Unlike other markers, this records finished work."""

_STEPS = (RUN, PREPARE, PASSWORDS, OLD_ACCOUNTS, PLAIN_LOGINS, MOVE, RESTORE)


def is_valid(name: str) -> bool:
    """Return whether *name* is a valid name for a marker. Every valid name is a plain file name."""
    if name.startswith((RESTART, STOP_EVERYWHERE, RESTORE_STEP)):
        return re.fullmatch(r"[\w.-]{1,200}", name) is not None
    return name in _STEPS


def add(cluster: Cluster, nodes: Collection[str], names: Collection[str]) -> None:
    """Record on the disks of *nodes* that the steps *names* are pending. Raises Failed."""
    _change(cluster, nodes, "add", names)


def remove(cluster: Cluster, nodes: Collection[str], names: Collection[str]) -> None:
    """Record on the disks of *nodes* that the steps *names* are done. Raises Failed."""
    _change(cluster, nodes, "remove", names)


def _change(cluster: Cluster, nodes: Collection[str], action: str, names: Collection[str]) -> None:
    # Skip invalid names, because a name can contain the id of a primitive, which comes from an untrusted node.
    if valid := sorted(filter(is_valid, names)):
        call_each(lambda node: shell.run(cluster.remote, node, "markers", action, *valid), nodes)
