"""The check of the file systems to which the cluster and its services write."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import PurePosixPath

from quorate.admin.node.doctor.model import Check, Finding, Severity
from quorate.admin.node.doctor.node import Node
from quorate.agents.capacity import RULES, Kind
from quorate.agents.common.clustered import Clustered

SYSTEM_DIRECTORIES = ("/etc", "/run", "/tmp", "/dev/shm", "/var/log", "/var/lib/pacemaker", "/var/lib/corosync")
"""Pacemaker's daemons talk to each other through /dev/shm."""
SYSTEM_THRESHOLD = 0.95
"""The fraction of used space in a file system from which a system directory gets a warning.

A data directory has the same threshold as in ``quorate status``.
"""


def _inspect(node: Node) -> Iterator[Finding]:
    for service in node.services():
        if service.is_ours and isinstance(service.agent, Clustered) and node.has_account(service):
            yield from _examine(node, _nearest_existing(node, service.agent.data_path()), RULES[Kind.DISK].threshold)
    for path in filter(node.host.files.exists, SYSTEM_DIRECTORIES):
        yield from _examine(node, path, SYSTEM_THRESHOLD)


def _nearest_existing(node: Node, path: str) -> str:
    """Return *path* or its nearest existing parent, because a service creates its directory only at its first start."""
    return next(filter(node.host.files.exists, (path, *map(str, PurePosixPath(path).parents))), "/")


def _examine(node: Node, path: str, threshold: float) -> Iterator[Finding]:
    fix = f"free some space or enlarge the file system; compare 'df {path}' and 'df -i {path}'"
    if obstacle := node.host.files.write_obstacle(path):
        yield Finding(path, f"the disk of {path} {obstacle}", f"{fix}. If it is read-only, see 'journalctl -k'")
    elif (share := node.host.files.used_share(path)) >= threshold:
        yield Finding(path, f"the disk of {path} has used {share:.0%} of its space or inodes", fix, Severity.WARNING)


DISKS = Check("disks", _inspect)
