"""A rendered configuration file."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace


@dataclass(frozen=True)
class ConfigFile:
    """A file to install at the absolute *path* on a node. *owner* and *group* are account names.

    *key_store* is set for keys, which are replaced only on request. It is either *path*, or the directory that holds
    nothing but these keys and is replaced as a whole. *log_directory* is the (path, owner) of a directory that the
    file refers to, which is created if it is missing. *precondition* is shell code that ``install.sh`` runs before it
    changes anything. It calls ``fail MESSAGE`` if the file would separate the node from its cluster or its data.

    *overrides* is the path of another file, whose settings this file overrides. A file with a password must not be
    readable by others, because ``install.sh`` looks for passwords in use only in such files.

    *read_by* names the agents of the services that must restart to see a change of the file. *checker* is
    ``corosync`` or ``haproxy`` if that program must accept the file before anything is installed.
    """

    path: str
    content: bytes = field(repr=False)
    owner: str = "root"
    group: str = "root"
    mode: int = 0o644
    key_store: str = ""
    log_directory: tuple[str, str] | None = None
    precondition: str = field(default="", repr=False)
    overrides: str = ""
    read_by: tuple[str, ...] = ()
    checker: str = ""


def read_by(services: Iterable[str], files: Iterable[ConfigFile]) -> Iterator[ConfigFile]:
    """Yield *files*, marked as read by *services* when these start."""
    names = tuple(services)
    return (replace(file, read_by=names) for file in files)
