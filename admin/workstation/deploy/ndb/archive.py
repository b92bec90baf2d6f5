"""Read an archive of MySQL Cluster that has the layout of Oracle's generic one.

See https://dev.mysql.com/doc/refman/8.4/en/mysql-cluster-install-linux-binary.html. Root never unpacks the operator's
file. The nodes get a copy with checked names and plain modes, and without the tests and the debug programs.
"""

from __future__ import annotations

import gzip
import hashlib
import lzma
import os
import posixpath
import re
import tarfile
import tempfile
import weakref
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path, PurePosixPath
from typing import IO

from quorate.lib.errors import Problem

HOW_TO_GET = (
    "Download MySQL Cluster's archive 'Linux - Generic' from https://dev.mysql.com/downloads/cluster/, "
    "or run `quorate ndb build -o mysql-cluster.tar.gz`, and name the file in config.ndb-archive"
)
REQUIRED = ("bin/ndb_mgmd", "bin/ndbmtd", "bin/mysqld", "bin/ndb_mgm", "lib/plugin/auth_socket.so")
_UNUSED = re.compile(r"-debug$|/debug(/|$)|\.(a|jar)$")
_TOP = re.compile(r"mysql-cluster-(?:[a-z]+-)?(\d{1,4}\.\d{1,4}\.\d{1,4})(?:-[\w.-]+)?", re.ASCII)
_ARCHITECTURES = {62: "amd64", 183: "arm64"}
"""Debian's names for the values of e_machine in elf(5)."""
_MAX_BYTES = 20 * 2**30
_MAX_MEMBERS = 200_000
_CHUNK = 32 * 2**20


class Archive:
    """The tar file at *path*, compressed with gzip or xz. Reading raises Problem if it cannot be used.

    Attributes:
        digest: The SHA-256 of the file.
        version: The version in the name of its top directory, such as ``8.4.6``.
        architecture, size: Debian's name for its architecture, and its unpacked bytes. :meth:`repack` sets them.
    """

    def __init__(self, path: str) -> None:
        self.path = path
        self.architecture = ""
        self.size = 0
        self._copy: IO[bytes] | None = None
        with self._open() as source, Path(path).open("rb") as file:
            self.digest = hashlib.file_digest(file, "sha256").hexdigest()
            first = source.next()
            self._top = first.name.removeprefix("./").partition("/")[0] if first else ""
            match = _TOP.fullmatch(self._top)
            if match is None:
                raise ValueError(f"its top directory is {self._top[:80]!r}, and not mysql-cluster-VERSION")
            self.version = match[1]

    @contextmanager
    def _open(self) -> Iterator[tarfile.TarFile]:
        try:
            if not Path(self.path).is_file():
                raise ValueError("there is no such file")
            if not tarfile.is_tarfile(self.path):
                raise ValueError("it is not a tar archive")
            with tarfile.open(self.path) as source:
                yield source
        except (OSError, EOFError, ValueError, tarfile.TarError, lzma.LZMAError, zlib.error) as error:
            raise Problem(f"config.ndb-archive: {self.path}: {error}. Nothing was changed. {HOW_TO_GET}") from None

    def repack(self) -> None:
        """Check the whole archive, and write the copy for the nodes to a temporary file that has no name."""
        with self._open() as source:
            self._copy = tempfile.TemporaryFile()  # noqa: SIM115
            weakref.finalize(self, self._copy.close)
            with (
                gzip.GzipFile("", "wb", 1, self._copy) as compressed,
                tarfile.open(fileobj=compressed, mode="w") as target,
            ):
                for member, entry in self._entries(source):
                    self._add(target, entry, source.extractfile(member) if member.isfile() else None)
                _require_layout(target.getmembers())
            self._copy.flush()
            # Read the compressed stream to its end to verify its checksum, because tarfile stops reading earlier.
            while source.fileobj and source.fileobj.read(_CHUNK):
                pass

    def _entries(self, source: tarfile.TarFile) -> Iterator[tuple[tarfile.TarInfo, tarfile.TarInfo]]:
        """Yield each file and link that the nodes need, with its entry for the copy."""
        for count, member in enumerate(source):
            if count > _MAX_MEMBERS or max(member.offset, self.size) + member.size > _MAX_BYTES:
                raise ValueError("it is too large for an archive of MySQL Cluster")
            name = self._relative(member.name, member)
            if member.isdir() or not name.startswith(("bin/", "lib/", "share/")) or _UNUSED.search(name):
                continue
            entry = tarfile.TarInfo(name)
            entry.mode = 0o755 if member.mode & 0o100 else 0o644
            if member.issym() or member.islnk():
                start = posixpath.dirname(member.name) if member.issym() else ""
                target = self._relative(posixpath.join(start, member.linkname), member)
                entry.type = tarfile.SYMTYPE
                entry.linkname = posixpath.relpath(f"/{target}", f"/{posixpath.dirname(name)}")
            elif member.isfile():
                entry.size = member.size
            else:
                raise ValueError(f"{member.name[:200]!r} is neither a file nor a link")
            yield member, entry

    def _relative(self, path: str, member: tarfile.TarInfo) -> str:
        top, _, rest = posixpath.normpath(path).partition("/")
        if top != self._top or not rest.isprintable():
            raise ValueError(f"{member.name[:200]!r} leads out of the directory {self._top}")
        return rest

    def _add(self, target: tarfile.TarFile, entry: tarfile.TarInfo, content: IO[bytes] | None) -> None:
        if content and entry.name in REQUIRED:
            header = content.read(20)
            content.seek(0)
            architecture = _ARCHITECTURES.get(int.from_bytes(header[18:], "little"))
            if not header.startswith(b"\x7fELF") or not architecture or self.architecture not in ("", architecture):
                raise ValueError(f"{entry.name} is not built for Linux on {self.architecture or 'amd64 or arm64'}")
            self.architecture = architecture
        self.size += entry.size
        target.addfile(entry, content)

    def chunks(self) -> Iterator[bytes]:
        """Yield the result of :meth:`repack`, a gzipped tar file, in pieces. Several threads can do so at once."""
        assert self._copy is not None
        offset = 0
        while chunk := os.pread(self._copy.fileno(), _CHUNK, offset):
            offset += len(chunk)
            yield chunk


def _require_layout(entries: list[tarfile.TarInfo]) -> None:
    by_name = {entry.name: entry for entry in entries}
    for entry in entries:
        parents = PurePosixPath(entry.name).parents
        if by_name[entry.name] is not entry or any(str(parent) in by_name for parent in parents):
            raise ValueError(f"{entry.name[:200]!r} occurs twice, or is below a link")
    if missing := [name for name in REQUIRED if name not in by_name or not by_name[name].isfile()]:
        raise ValueError(f"it lacks {', '.join(missing)}")
