"""Write and check the archive of a backup, in constant memory. Nothing is ever unpacked on the workstation.

It is an uncompressed tar file, so that ``tar`` and ``sha256sum --check`` can read it without Quorate. It has
``manifest.json``, the site's ``secrets/``, the engine's parts in ``database/``, and at the end ``SHA256SUMS``.
"""

from __future__ import annotations

import hashlib
import os
import re
import stat
import tarfile
import tempfile
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import IO, Annotated, Literal

import msgspec

from quorate.lib.errors import Failed, Problem

FORMAT = 1
MANIFEST = "manifest.json"
CHECKSUMS = "SHA256SUMS"
SECRETS = "secrets/"
DATABASE = "database/"
CHUNK = 8 << 20
"""The size in bytes of the chunks in which the archive is read and written."""

_MAX_MEMBERS = 10_000
_PartName = Annotated[str, msgspec.Meta(pattern=r"\A[A-Za-z0-9_][A-Za-z0-9_.-]{0,254}\Z")]


class _Version(msgspec.Struct):
    format: int = FORMAT


class Manifest(msgspec.Struct, frozen=True, kw_only=True):
    """The description of a backup, which is stored in its archive as ``manifest.json``.

    Attributes:
        began: Seconds since 1970, on a node's clock.
        system: The nodes' distribution and release, which decide the versions of the schemas.
        database: The name of the SQL servers' agent.
        projects: The OpenStack projects that had a database.
        addresses: The IP addresses of the nodes.
        requires_tls: Whether the topology had ``tls: all``.
        parts, details: See :class:`.engine.RestoreJob`.
    """

    format: Literal[1] = 1
    cluster: str
    began: Annotated[int, msgspec.Meta(ge=0, le=10**11)]
    system: str
    database: str
    projects: list[str]
    addresses: list[Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-fA-F.:]{2,45}\Z")]]
    requires_tls: bool
    parts: dict[_PartName, Annotated[int, msgspec.Meta(ge=0, le=2**62)]]
    details: dict[str, str]


class Writer:
    """Appends members to the tar *file*. Its methods raise OSError."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._digests: dict[str, str] = {}

    def add(self, name: str, content: bytes) -> None:
        """Add the small file *name* to the archive."""
        self.add_stream(name, len(content), [content])

    def add_stream(self, name: str, size: int, chunks: Iterable[bytes]) -> None:
        """Add the file *name* to the archive. Its content is *chunks*, which have *size* bytes in total."""
        header = tarfile.TarInfo(name)
        header.size = size
        header.mode = 0o600
        header.mtime = int(time.time())
        self._file.write(header.tobuf())
        digest = hashlib.sha256()
        for chunk in chunks:
            digest.update(chunk)
            self._file.write(chunk)
        self._file.write(bytes(-size % tarfile.BLOCKSIZE))
        self._digests[name] = digest.hexdigest()

    def finish(self) -> None:
        """Add the checksums and the end of the archive, and flush it to disk."""
        self.add(CHECKSUMS, b"".join(_checksum_lines(self._digests).values()))
        self._file.write(bytes(2 * tarfile.BLOCKSIZE))
        self._file.write(bytes(-self._file.tell() % tarfile.RECORDSIZE))
        self._file.flush()
        os.fsync(self._file.fileno())


@contextmanager
def create(path: Path) -> Iterator[Writer]:
    """Yield a writer for a new archive at *path*, which only its owner can read.

    The file appears only if the ``with`` block succeeds. Raises Problem if *path* exists, and Failed if the file cannot
    be written. SIGKILL leaves a hidden file whose name ends with ``.partial``.
    """
    _require_unused(path)
    try:
        with ExitStack() as cleanup:
            descriptor, temporary = tempfile.mkstemp(prefix=f".{path.name}.", suffix=".partial", dir=path.parent)
            cleanup.callback(Path(temporary).unlink, missing_ok=True)
            writer = Writer(cleanup.enter_context(os.fdopen(descriptor, "wb")))
            yield writer
            writer.finish()
            _publish(Path(temporary), path)
            directory = os.open(path.parent, os.O_RDONLY)
            cleanup.callback(os.close, directory)
            os.fsync(directory)
    except OSError as error:
        raise Failed(f"cannot write {path} ({error.strerror})") from None


def _require_unused(path: Path) -> None:
    if os.path.lexists(path):
        raise Problem(f"{path} exists, and a backup replaces no file. Choose another name")


def _publish(temporary: Path, path: Path) -> None:
    """Give the finished archive its final name.

    Unlike a rename, a hard link fails if another file has taken that name meanwhile.
    """
    try:
        os.link(temporary, path)
    except OSError:
        # Some file systems, such as exFAT, have no links.
        _require_unused(path)
        temporary.rename(path)
    else:
        temporary.unlink()


class Archive:
    """The archive at *path*. Making this object reads all of it, and raises Problem unless it is intact.

    Attributes:
        secrets: The files of the site's ``secrets``, by their relative names.
        digests: The SHA-256 of each member, by its name.
        id: Twelve hexadecimal digits that depend on the whole content.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        try:
            self._members = _list_members(path)
            checksums = self._read(CHECKSUMS)
            self.digests = {name: self._digest(name) for name in self._members if name != CHECKSUMS}
            _require_checksums(self.digests, checksums)
            if (version := msgspec.json.decode(self._read(MANIFEST), type=_Version).format) > FORMAT:
                raise ValueError(f"it has format {version}, but this Quorate reads only up to {FORMAT}. Update Quorate")
            self.manifest = msgspec.json.decode(self._read(MANIFEST), type=Manifest)
            for name in self.manifest.parts:
                if DATABASE + name not in self._members:
                    raise ValueError(f"it lacks {DATABASE}{name}")
        except OSError as error:
            raise Problem(f"cannot read {path} ({error.strerror})") from None
        except (ValueError, msgspec.DecodeError, RecursionError) as error:
            raise Problem(f"{path} cannot be restored: {str(error)[:300]}. Nothing was changed") from None
        self.id = hashlib.sha256(checksums).hexdigest()[:12]
        names = (name for name in self._members if name.startswith(SECRETS))
        self.secrets = {name.removeprefix(SECRETS): self._read(name) for name in names}

    def size(self, name: str) -> int:
        """Return the size in bytes of the file *name* in the archive."""
        return self._members[name].size

    def chunks(self, name: str) -> Iterator[bytes]:
        """Yield the member *name* in pieces of CHUNK bytes. Raises Failed."""
        member = self._members[name]
        try:
            with self.path.open("rb") as file:
                file.seek(member.offset_data)
                for offset in range(0, member.size, CHUNK):
                    yield file.read(min(CHUNK, member.size - offset))
        except OSError as error:
            raise Failed(f"cannot read {self.path} ({error.strerror})") from None

    def _read(self, name: str) -> bytes:
        if name not in self._members:
            raise ValueError(f"it has no {name}, so it is truncated or is not from `quorate backup`")
        return b"".join(self.chunks(name))

    def _digest(self, name: str) -> str:
        digest = hashlib.sha256()
        for chunk in self.chunks(name):
            digest.update(chunk)
        return digest.hexdigest()


def _list_members(path: Path) -> dict[str, tarfile.TarInfo]:
    """Return the members by name. Raises ValueError for any that a backup would not have, and OSError."""
    truncated = "it is truncated, or is not an uncompressed tar file"
    status = path.stat()
    if not stat.S_ISREG(status.st_mode):
        raise ValueError("it is not a regular file. A restore reads it twice, so save the output of a pipe first")
    if status.st_size % tarfile.RECORDSIZE:
        raise ValueError(truncated)
    members: dict[str, tarfile.TarInfo] = {}
    try:
        with tarfile.open(path, "r:") as tar:
            for index, member in enumerate(tar):
                name = member.name
                if index == _MAX_MEMBERS:
                    raise ValueError(f"it has more than {_MAX_MEMBERS} members")
                if name.startswith("/") or ".." in name.split("/"):
                    raise ValueError(f"the path {name[:100]!r} leads outside the archive")
                # Skip directory entries, which tar adds if an operator packs the files again.
                if member.isdir():
                    continue
                if not member.isfile() or member.issparse() or member.size < 0:
                    raise ValueError(f"{name[:100]!r} is not a regular file")
                is_known = name in (MANIFEST, CHECKSUMS) or re.fullmatch(f"({SECRETS}|{DATABASE}).+", name)
                if not is_known or name in members:
                    raise ValueError(f"it has the unexpected member {name[:100]!r}")
                members[name] = member
    except (tarfile.TarError, MemoryError, OverflowError):
        raise ValueError(truncated) from None
    if sum(member.size for name, member in members.items() if not name.startswith(DATABASE)) > 4 * CHUNK:
        raise ValueError("its manifest or its secrets are too large")
    return members


def _checksum_lines(digests: Mapping[str, str]) -> dict[str, bytes]:
    return {name: os.fsencode(f"{digest}  {name}\n") for name, digest in digests.items()}


def _require_checksums(digests: Mapping[str, str], checksums: bytes) -> None:
    listed = set(checksums.splitlines(keepends=True))
    for name, line in _checksum_lines(digests).items():
        if line not in listed:
            raise ValueError(f"the checksum of {name[:100]} is wrong")
    if len(listed) != len(digests):
        raise ValueError(f"it lacks a file that {CHECKSUMS} lists")
