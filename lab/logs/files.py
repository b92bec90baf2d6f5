"""Read the sizes and contents of a node's log files. In a lab, the node may be powered off or paused."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from quorate.lab.cluster.power import RUNNING

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest

_COMMAND_TIMEOUT = 20.0
_COMPRESSED = (".gz", ".xz")

# Runs on the node. The result is JSON because logs can contain arbitrary bytes.
_SCRIPT = r"""
import json, os, sys
request = json.loads(sys.argv[1])
paths = []
for top in request["paths"]:
    paths += [top] if os.path.isfile(top) else []
    paths += [os.path.join(folder, name) for folder, _, names in os.walk(top) for name in names]
result = {}
for path in paths:
    if os.path.islink(path) or not os.path.isfile(path):
        continue
    try:
        size = os.path.getsize(path)
        if request["read"]:
            start = request["start"].get(path, 0)
            start = max(0, size + start) if start < 0 else start if start <= size else 0
            with open(path, "rb") as file:
                file.seek(start)
                # Stop at the initial size, because a log can grow as fast as it is read.
                result[path] = file.read(size - start).decode("utf-8", "replace")
        else:
            result[path] = size
    except OSError:
        pass
print(json.dumps(result))
"""


def sizes(cluster: ClusterUnderTest, node: str, paths: Sequence[str]) -> dict[str, int]:
    """Return the size in bytes of every file at or below *paths* on *node*."""
    if _is_down(cluster, node):
        return {path: len(data) for path, data in _fetch(cluster, node, paths)}
    result = _run_script(cluster, node, {"paths": paths, "read": False})
    return {path: int(size) for path, size in result.items()}


def read(
    cluster: ClusterUnderTest, node: str, paths: Sequence[str], start: Mapping[str, int] | None = None
) -> dict[str, str]:
    """Return the text of every uncompressed file at or below *paths* on *node*, from its byte offset in *start*.

    A negative offset counts from the end. If the offset is missing or past the end (after rotation), read from 0.
    """
    start = start or {}
    if not _is_down(cluster, node):
        result = _run_script(cluster, node, {"paths": paths, "read": True, "start": dict(start)})
        return {path: text for path, text in result.items() if not path.endswith(_COMPRESSED)}
    found = {}
    for path, data in _fetch(cluster, node, paths):
        offset = start.get(path, 0)
        tail = data[offset:] if offset <= len(data) else data
        if not path.endswith(_COMPRESSED):
            found[path] = tail.decode("utf-8", "replace")
    return found


def download(cluster: ClusterUnderTest, node: str, path: str) -> Iterator[tuple[str, bytes]]:
    """Yield the path and content of every regular file at or below *path* on *node*. Raises Failed.

    Compressed files are left out, because they cannot be redacted.
    """
    if cluster.machines is None:
        return ((name, text.encode()) for name, text in read(cluster, node, (path,)).items())
    return ((name, data) for name, data in cluster.machines.files(node, path) if not name.endswith(_COMPRESSED))


def _is_down(cluster: ClusterUnderTest, node: str) -> bool:
    return cluster.machines is not None and cluster.power.state(node).status != RUNNING


def _run_script(cluster: ClusterUnderTest, node: str, request: Mapping[str, object]) -> dict[str, Any]:
    argv = ["/usr/bin/python3", "-I", "-S", "-", json.dumps(request)]
    return dict(json.loads(cluster.exec(node, argv, stdin=_SCRIPT, timeout=_COMMAND_TIMEOUT).out))


def _fetch(cluster: ClusterUnderTest, node: str, paths: Sequence[str]) -> Iterator[tuple[str, bytes]]:
    """Download complete files through the lab's host, which does not need a running node."""
    for path in paths:
        yield from cluster.require_machines().files(node, path)
