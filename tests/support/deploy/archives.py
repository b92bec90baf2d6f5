"""Ways to spoil the archive of a backup in place."""

from __future__ import annotations

import os
import tarfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

from quorate.admin.workstation.deploy.backup import archive


def set_member(path: Path, name: str, content: bytes) -> None:
    """Add or replace a member, with correct checksums."""
    original = archive.Archive(path)
    with archive.create(path.with_suffix(".new")) as writer:
        for other in original.digests.keys() - {name}:
            writer.add_stream(other, original.size(other), original.chunks(other))
        writer.add(name, content)
    path.with_suffix(".new").replace(path)


def _truncate(path: Path) -> None:
    os.truncate(path, path.stat().st_size // tarfile.RECORDSIZE // 2 * tarfile.RECORDSIZE)


def _change_a_byte(path: Path) -> None:
    path.write_bytes(path.read_bytes().replace(b'"began"', b'"begun"'))


def _add_link(path: Path) -> None:
    link = tarfile.TarInfo("database/link")
    link.type = tarfile.SYMTYPE
    link.linkname = "/etc/shadow"
    with tarfile.open(path, "a") as tar:
        tar.addfile(link)


DAMAGES: dict[str, Callable[[Path], None]] = {
    "is truncated": _truncate,
    "checksum of manifest.json is wrong": _change_a_byte,
    "not a regular file": _add_link,
    "leads outside": partial(set_member, name="database/../../../etc/cron.d/job", content=b"x"),
    "from another site": partial(set_member, name="secrets/corosync-authkey", content=b"x" * 256),
    "newer passwords": partial(set_member, name="secrets/account-generation", content=b"2"),
    "another secrets/keystone-db-password": partial(set_member, name="secrets/keystone-db-password", content=b"x"),
    "lacks the key": partial(set_member, name="secrets/credential-keys/1", content=b"x"),
}
"""By the words with which a restore refuses the result."""
