"""What ``quorate backup`` and ``quorate restore`` need from each kind of database. There is no I/O here.

An engine works only with files on the nodes. So a slow workstation can never prolong a lock in the database.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from quorate.admin.workstation.deploy.steps import Step

OUTGOING = "/var/backups/quorate-outgoing"
"""The directory on each node for the parts of a new backup. Only root can enter it. It is removed afterwards."""
INCOMING = "/var/backups/quorate-incoming"
"""The directory on each node for the parts of the backup to restore. It is removed when the restore has finished."""


@dataclass(frozen=True)
class Part:
    """The file *name* in OUTGOING on *node*, whose content takes *unpacked_size* bytes when it is unpacked.

    The name is unique in the backup, and consists of letters, digits, dots, hyphens and underscores.
    """

    name: str
    node: str
    unpacked_size: int


@dataclass(frozen=True)
class Dump:
    """A new database backup: its files (*parts*), and the *details* that a restore needs, such as the version."""

    parts: Sequence[Part]
    details: Mapping[str, str]


@dataclass(frozen=True)
class Space:
    """A need for *size* free bytes at *path* on *node*. The path need not exist yet.

    A negative size is space that is freed before the later needs arise.
    """

    node: str
    path: str
    size: int


@dataclass(frozen=True)
class Staging:
    """The directory *path* on *node*, in which an engine unpacks a backup. *discard* removes it, or raises Failed."""

    node: str
    path: str
    discard: Callable[[], None]


@dataclass(frozen=True)
class RestoreJob:
    """One restore, which may take several runs.

    Attributes:
        id: Letters, digits and hyphens, for the name of the kept data. It stays the same when the restore is resumed.
        parts: The unpacked size in bytes of each part, by its name.
        details: The *details* of the :class:`Dump`. They are untrusted, as is the content of the parts.
        stop_database, start_database: Stop or start the SQL servers on all nodes, and wait for that.
    """

    id: str
    parts: Mapping[str, int]
    details: Mapping[str, str]
    stop_database: Callable[[], None]
    start_database: Callable[[], None]


@dataclass(frozen=True)
class RestorePlan:
    """How an engine restores a backup.

    The caller records each finished step on the nodes, by its position, and never runs it again. So every run of a job
    must get the same steps. A step that was interrupted is repeated.

    Attributes:
        uploads: The names of the parts that each node needs in INCOMING.
        space: What the steps need besides the uploads. Needs on the same file system are added up.
        staging: The directory for unpacking. A new restore first discards what an earlier restore has left there.
        prepare: The steps that run while the cluster serves. They unpack and test the backup.
        replace: The steps that run while the database's clients are stopped. They keep the present data, and end with
            a database that serves the backup's. The caller then sets the accounts' passwords.
        kept: A sentence that says where the present data is afterwards.
    """

    uploads: Mapping[str, Sequence[str]]
    space: Sequence[Space]
    staging: Staging
    prepare: Sequence[Step]
    replace: Sequence[Step]
    kept: str


class Engine(Protocol):
    """The backup and restore operations of one kind of database. Its Session must be locked and identified."""

    def dump(self) -> Dump:
        """Create the directory OUTGOING, and write a consistent backup with every acknowledged commit there.

        The backup must not disturb a client or fill a disk. Possibly only the nodes in ``session.running`` are
        reachable, and some of those nodes may be sick. Raises Failed.
        """

    def plan_restore(self, job: RestoreJob) -> RestorePlan:
        """Return the steps for *job*, and change nothing. Raises Problem if the backup does not suit the cluster."""
