"""Copy files into and out of containers through Docker's tar archive API."""

from __future__ import annotations

import io
import tarfile
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.admin.workstation.cluster import File
from quorate.lib.errors import Failed
from quorate.lib.untrusted import is_safe_path

if TYPE_CHECKING:
    from docker.models.containers import Container


@dataclass(frozen=True)
class ImageAccounts:
    """The user and group ids of an image, by name."""

    users: Mapping[str, int]
    groups: Mapping[str, int]


def parse_accounts(passwd: str, group: str) -> ImageAccounts:
    """Parse the contents of ``/etc/passwd`` and ``/etc/group``."""
    return ImageAccounts(_ids(passwd), _ids(group))


def read_accounts(container: Container) -> ImageAccounts:
    """Read the accounts of *container*, which may be stopped."""
    return parse_accounts(get_file(container, "/etc/passwd").decode(), get_file(container, "/etc/group").decode())


def pack(files: Iterable[File], accounts: ImageAccounts) -> bytes:
    """Return a tar archive of *files* with their owners and modes. It has no entries for parent directories."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for file in files:
            entry = tarfile.TarInfo(file.path.lstrip("/"))
            entry.size = len(file.content)
            entry.mode = file.mode
            try:
                entry.uid = accounts.users[file.owner]
                entry.gid = accounts.groups[file.group]
            except KeyError as error:
                raise Failed(f"{file.path}: the image has no account {error}") from None
            archive.addfile(entry, io.BytesIO(file.content))
    return packed.getvalue()


def put_files(container: Container, files: Iterable[File], accounts: ImageAccounts) -> None:
    """Write *files* into *container*, which may be stopped."""
    copied = container.put_archive("/", pack(files, accounts))
    if not copied:
        raise Failed(f"Docker could not copy files into {container.name}")


def get_file(container: Container, path: str) -> bytes:
    """Read the file *path* from *container*. Raises ``docker.errors.NotFound`` if it is missing."""
    stream, _ = container.get_archive(path)
    return next((content for _, content in regular_files(stream)), b"")


def regular_files(stream: Iterable[bytes]) -> Iterator[tuple[str, bytes]]:
    """Yield the relative path and content of each regular file in an untrusted tar stream.

    Links, devices, FIFOs, sparse files and unsafe paths are skipped, and owners and modes are ignored. Use this
    instead of ``TarFile.extractall``, which has no filters in Debian 12's Python 3.11.2.
    """
    with tempfile.TemporaryFile() as spool:
        spool.writelines(stream)
        spool.seek(0)
        with tarfile.open(fileobj=spool, mode="r:") as archive:
            for entry in archive:
                wanted = entry.isfile() and not entry.issparse() and is_safe_path(entry.name)
                if wanted and (file := archive.extractfile(entry)):
                    yield entry.name, file.read()


def _ids(text: str) -> dict[str, int]:
    fields = (line.split(":") for line in text.splitlines() if line.count(":") >= 2)
    return {name: int(number) for name, _, number, *_ in fields}
