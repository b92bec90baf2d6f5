"""Read many files on a node with one command. The node needs only Python."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any

from quorate.lib.cluster.remote import Remote, run_checked
from quorate.lib.errors import Failed
from quorate.lib.untrusted import decode_json

COMPRESSED = (".gz", ".xz", ".bz2", ".zst")
"""Such files are never read, because they cannot be redacted."""
TIMEOUT = 60.0

# The result is JSON because logs can contain arbitrary bytes. Service accounts own the directories, and can replace
# any name in them with a link or a FIFO, so each name is opened relative to its directory and examined afterwards.
_SCRIPT = r"""
import json, os, stat, sys
request = json.loads(sys.argv[1])
flags = os.O_RDONLY | os.O_NONBLOCK | (0 if request.get("follow_links") else os.O_NOFOLLOW)
result, budget = {}, request.get("total") or float("inf")

def visit(path, name, directory):
    global budget
    try:
        with open(os.open(name, flags, dir_fd=directory), "rb") as file:
            status = os.fstat(file.fileno())
            size = status.st_size
            if not stat.S_ISREG(status.st_mode):
                return
            if not request["read"]:
                result[path] = size
            elif not path.endswith(tuple(request["skip"])):
                start = request["start"].get(path, 0)
                start = max(0, size + start) if start < 0 else start if start <= size else 0
                cut = max(start, size - min(request["each"] or size, budget))
                file.seek(cut)
                # Stop at the initial size, because a log can grow as fast as it is read.
                data = file.read(size - cut)
                budget -= len(data)
                if cut > start:
                    # Half a line could have a secret without the name by which it is recognised.
                    data = b"(earlier lines were left out)\n" + data.partition(b"\n")[2]
                result[path] = data.decode("utf-8", "replace")
    except OSError:
        pass

def age(name, directory):
    try:
        return -os.lstat(name, dir_fd=directory).st_mtime
    except OSError:
        return 0

for top in request["paths"]:
    if not os.path.isdir(top):
        visit(top, top, None)
        continue
    for folder, _, names, directory in os.fwalk(os.path.join(top, "")):
        for name in sorted(names, key=lambda name: age(name, directory)):
            visit(os.path.join(folder, name), name, directory)
print(json.dumps(result))
"""


def sizes(remote: Remote, node: str, paths: Sequence[str]) -> dict[str, int]:
    """Return the size in bytes of every regular file at or below *paths* on *node*. Raises Failed."""
    return _ask(remote, node, {"paths": paths, "read": False}, int)


def read(
    remote: Remote,
    node: str,
    paths: Sequence[str],
    start: Mapping[str, int] | None = None,
    *,
    each: int = 0,
    total: int = 0,
    follow_links: bool = False,
) -> dict[str, str]:
    """Return the text of every uncompressed regular file at or below *paths* on *node*, by path. Raises Failed.

    Args:
        remote: Reaches the node.
        node: Its name.
        paths: Files and directories. Those that are missing or unreadable are left out.
        start: The byte offset to read each file from, by default 0. A negative one counts from the end. One that is
            past the end, as after a rotation, counts as 0.
        each: Read at most this many bytes from the end of a file. 0 is no limit.
        total: The limit for all files together. In each directory, the newest files are read first.
        follow_links: Also read the files that links lead to. Their content must then not be passed on.
    """
    request = {"paths": paths, "read": True, "start": dict(start or {}), "skip": COMPRESSED}
    return _ask(remote, node, request | {"each": each, "total": total, "follow_links": follow_links}, str)


def _ask(remote: Remote, node: str, request: Mapping[str, object], shape: type) -> dict[str, Any]:
    argv = ["/usr/bin/python3", "-I", "-S", "-", json.dumps(request)]
    result = run_checked(remote, node, argv, stdin=_SCRIPT.encode(), timeout=TIMEOUT)
    try:
        return dict(decode_json(result.out, {str: shape}))
    except ValueError:
        raise Failed(f"node {node}: the list of its files is not valid JSON") from None
