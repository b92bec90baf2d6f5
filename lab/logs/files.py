"""Read the sizes and contents of a node's log files. In a lab, the node may be powered off or paused."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from quorate.admin.workstation import node_files
from quorate.lab.cluster.power import RUNNING

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest

# The most bytes that are read from one log. A larger read would exceed the output limit of one command, and all logs of
# the node would be lost.
_MAX_FILE = 24 << 20
_MAX_TOTAL = 48 << 20


def sizes(cluster: ClusterUnderTest, node: str, paths: Sequence[str]) -> dict[str, int]:
    """Return the size in bytes of every file at or below *paths* on *node*."""
    if _is_down(cluster, node):
        return {path: len(data) for path, data in _fetch(cluster, node, paths)}
    return node_files.sizes(cluster.remote, node, paths)


def read(
    cluster: ClusterUnderTest, node: str, paths: Sequence[str], start: Mapping[str, int] | None = None
) -> dict[str, str]:
    """Return the text of every uncompressed file at or below *paths* on *node*, from its byte offset in *start*.

    A negative offset counts from the end. If the offset is missing or past the end (after rotation), read from 0.
    """
    start = start or {}
    if not _is_down(cluster, node):
        return node_files.read(cluster.remote, node, paths, start, each=_MAX_FILE, total=_MAX_TOTAL)
    by_path = {}
    for path, data in _fetch(cluster, node, paths):
        offset = start.get(path, 0)
        tail = data[offset:] if offset <= len(data) else data
        if not path.endswith(node_files.COMPRESSED):
            by_path[path] = tail.decode("utf-8", "replace")
    return by_path


def _is_down(cluster: ClusterUnderTest, node: str) -> bool:
    return cluster.machines is not None and cluster.power.state(node).status != RUNNING


def _fetch(cluster: ClusterUnderTest, node: str, paths: Sequence[str]) -> Iterator[tuple[str, bytes]]:
    """Download complete files through the lab's host, which does not need a running node."""
    for path in paths:
        yield from cluster.require_machines().files(node, path)
