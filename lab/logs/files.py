"""Read the sizes and contents of a node's log files, even if the node is powered off or paused."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import docker.errors
import requests.exceptions

from quorate.lab.docker.archive import regular_files
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.docker.lab import Lab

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


def sizes(lab: Lab, node: str, paths: Sequence[str]) -> dict[str, int]:
    """Return the size in bytes of every file at or below *paths* on *node*."""
    if _is_down(lab, node):
        return {path: len(data) for path, data in _fetch(lab, node, paths)}
    result = _run_script(lab, node, {"paths": paths, "read": False})
    return {path: int(size) for path, size in result.items()}


def read(lab: Lab, node: str, paths: Sequence[str], start: Mapping[str, int] | None = None) -> dict[str, str]:
    """Return the text of every uncompressed file at or below *paths* on *node*, from its byte offset in *start*.

    A negative offset counts from the end. If the offset is missing or past the end (after rotation), read from 0.
    """
    start = start or {}
    if not _is_down(lab, node):
        result = _run_script(lab, node, {"paths": paths, "read": True, "start": dict(start)})
        return {path: text for path, text in result.items() if not path.endswith(_COMPRESSED)}
    found = {}
    for path, data in _fetch(lab, node, paths):
        offset = start.get(path, 0)
        tail = data[offset:] if offset <= len(data) else data
        if not path.endswith(_COMPRESSED):
            found[path] = tail.decode("utf-8", "replace")
    return found


def _is_down(lab: Lab, node: str) -> bool:
    return lab.container(node).status != "running"


def _run_script(lab: Lab, node: str, request: Mapping[str, object]) -> dict[str, Any]:
    argv = ["/usr/bin/python3", "-I", "-S", "-", json.dumps(request)]
    return dict(json.loads(lab.exec(node, argv, stdin=_SCRIPT, timeout=_COMMAND_TIMEOUT).out))


def _fetch(lab: Lab, node: str, paths: Sequence[str]) -> Iterator[tuple[str, bytes]]:
    """Download complete files with Docker's archive API, which does not need a running container."""
    for path in paths:
        try:
            stream, _ = lab.container(node).get_archive(path)
            parent = path.rpartition("/")[0]
            for name, content in regular_files(stream):
                yield f"{parent}/{name}", content
        except docker.errors.NotFound:
            continue
        except (docker.errors.APIError, requests.exceptions.RequestException) as error:
            raise Failed(f"node {node}: Docker could not read {path}: {error}") from error
