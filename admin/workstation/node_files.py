"""Read many files on a node with one command. The node needs only Python."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any

from quorate.lib.cluster.remote import Remote, run_checked
from quorate.lib.errors import Failed
from quorate.lib.scripts import read_script
from quorate.lib.untrusted import decode_json

COMPRESSED = (".gz", ".xz", ".bz2", ".zst")
"""The suffixes of compressed files. Such files are never read, because they cannot be redacted."""
_MEMORY_DUMP = "erl_crash.dump"
"""The name of Erlang's crash dump. Only the beginning of that file can be redacted."""
TIMEOUT = 60.0

_SCRIPT = read_script(__name__, "read_files.py")


def sizes(remote: Remote, node: str, paths: Sequence[str]) -> dict[str, int]:
    """Return the size in bytes of every regular file at or below *paths* on *node*. Raises Failed."""
    return _run_script(remote, node, {"paths": paths, "read": False}, int)


def read(
    remote: Remote,
    node: str,
    paths: Sequence[str],
    start: Mapping[str, int] | None = None,
    *,
    each: int = 0,
    total: int = 0,
    follow_links: bool = False,
    names: Sequence[str] = (),
) -> dict[str, str]:
    """Return the text of every uncompressed regular file at or below *paths* on *node*, by path. Raises Failed.

    Args:
        remote: Reaches the node.
        node: The node's name.
        paths: Files and directories. Those that are missing or unreadable are left out.
        start: The byte offset to read each file from, by default 0. A negative one counts from the end. One that is
            past the end, as after a rotation, counts as 0.
        each: Read at most this many bytes from the end of a file. 0 is no limit.
        total: The limit for all files together. In each directory, the newest files are read first.
        follow_links: Also read the files that links lead to. Their content must then not be passed on.
        names: Read only the files whose name matches one of these shell patterns. By default, all are read.
    """
    skip = (*COMPRESSED, _MEMORY_DUMP)
    request = {"paths": paths, "read": True, "start": dict(start or {}), "skip": skip, "names": names}
    return _run_script(remote, node, request | {"each": each, "total": total, "follow_links": follow_links}, str)


def read_beginnings(
    remote: Remote, node: str, paths: Sequence[str], *, names: Sequence[str], each: int, total: int
) -> dict[str, str]:
    """Like :func:`read`, but return the whole lines among the first *each* bytes of a file."""
    request = {"paths": paths, "read": True, "beginning": True, "names": names, "each": each, "total": total}
    return _run_script(remote, node, request, str)


def _run_script(remote: Remote, node: str, request: Mapping[str, object], shape: type) -> dict[str, Any]:
    argv = ["/usr/bin/python3", "-I", "-S", "-", json.dumps(request)]
    result = run_checked(remote, node, argv, stdin=_SCRIPT.encode(), timeout=TIMEOUT)
    try:
        return dict(decode_json(result.out, {str: shape}))
    except ValueError:
        raise Failed(f"node {node}: the list of its files is not valid JSON") from None
