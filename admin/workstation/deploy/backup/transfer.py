"""Copy large files from and to the nodes in constant memory, and check the space for them. All functions raise Failed.

Each chunk is copied by a separate command, so each has a timeout, and no chunk is sent after the cluster's lock is
lost.
"""

from __future__ import annotations

import base64
import hashlib
from collections import Counter
from collections.abc import Iterable, Iterator

import msgspec

from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy import shell
from quorate.admin.workstation.deploy.backup.archive import CHUNK
from quorate.admin.workstation.deploy.backup.engine import Space
from quorate.admin.workstation.deploy.nodes.machines import LONG_TIMEOUT
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Failed

_MAX_RESERVE = 2 << 30


class _FileSystem(msgspec.Struct, frozen=True):
    device: int
    block_size: int
    blocks: int
    free_blocks: int


def _run(cluster: Cluster, node: str, *arguments: str, stdin: bytes | None = None) -> str:
    return shell.run(cluster.remote, node, "transfer", *arguments, stdin=stdin, timeout=LONG_TIMEOUT)


def make_empty(cluster: Cluster, nodes: Iterable[str], directory: str) -> None:
    """Replace *directory* on *nodes* by an empty one that only root can enter."""
    call_each(lambda node: _run(cluster, node, "make-empty", directory), nodes)


def remove(cluster: Cluster, nodes: Iterable[str], directory: str) -> None:
    """Remove *directory* from those of *nodes* that have it."""
    call_each(lambda node: _run(cluster, node, "remove", directory), nodes)


def size_of(cluster: Cluster, node: str, path: str) -> int:
    """Return the size in bytes of the file or directory *path* on *node*."""
    return max(0, shell.decode(node, _run(cluster, node, "size", path), int))


def reclaimable(cluster: Cluster, node: str, path: str) -> int:
    """Return the bytes that removing *path* would free, or 0 if it is missing.

    Files with a second hard link are not counted.
    """
    return max(0, shell.decode(node, _run(cluster, node, "reclaimable", path), int))


def download(cluster: Cluster, node: str, path: str, size: int) -> Iterator[bytes]:
    """Yield the *size* bytes of the file *path* in chunks, and then compare them with the node's checksum."""
    digest = hashlib.sha256()
    for offset in range(0, size, CHUNK):
        try:
            chunk = base64.b64decode(_run(cluster, node, "read", path, str(offset), str(CHUNK)))
        except ValueError:
            raise Failed(f"{node} has sent an invalid part of {path}") from None
        if len(chunk) != min(CHUNK, size - offset):
            raise Failed(f"{node}: cannot read all of {path}")
        digest.update(chunk)
        yield chunk
    _require_digest(cluster, node, path, digest.hexdigest())


def upload(cluster: Cluster, node: str, path: str, chunks: Iterable[bytes], digest: str) -> None:
    """Write *chunks* to the new file *path* and to the disk, and check that the file has the SHA-256 *digest*."""
    for chunk in chunks:
        _run(cluster, node, "append", path, stdin=chunk)
    _require_digest(cluster, node, path, digest)


def _require_digest(cluster: Cluster, node: str, path: str, digest: str) -> None:
    if _run(cluster, node, "digest", path)[: len(digest)] != digest:
        raise Failed(f"{node}: {path} and its copy have different checksums. Run this command again")


def require_space(cluster: Cluster, needs: Iterable[Space]) -> None:
    """Raise Failed unless each file system has room for all its *needs*.

    A tenth of the file system, but at most 2 GiB, must stay free, because a full disk stops the database and the
    broker.
    """
    totals: Counter[tuple[str, int]] = Counter()
    for need in needs:
        disk = shell.decode(need.node, _run(cluster, need.node, "file-system", need.path), _FileSystem)
        totals[need.node, disk.device] += need.size
        wanted = totals[need.node, disk.device] + min(disk.blocks * disk.block_size // 10, _MAX_RESERVE)
        free = disk.free_blocks * disk.block_size
        if need.size > 0 and wanted > free:
            raise Failed(
                f"{need.node}: the file system of {need.path} has {free >> 20} MiB free, but at least "
                f"{(wanted >> 20) + 1} MiB are needed. Nothing was changed. Free some space there"
            )
