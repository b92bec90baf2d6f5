"""What an operator is doing to the cluster: a change, a restore or maintenance.

A change or a restore has no row, because its own command waits until all rows are OK.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from quorate.admin.node.status.rows import CLUSTER, Row
from quorate.lib.cluster.status_codes import Code

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

LOCK_FILE = "/run/quorate-deploy.lock"
"""The deployment's lock file. It contains the Unix time at which the lock expires, a space, and the owner."""
MARKERS = "/var/lib/quorate-deploy"
_EFFECTS_OF_CHANGE = (Code.NOT_STARTED, Code.IN_TRANSITION)
_EFFECTS_OF_RESTORE = (*_EFFECTS_OF_CHANGE, Code.JOINING, Code.NO_SERVER, Code.MISROUTED, Code.DNS_RECORDS)


@dataclass(frozen=True)
class Change:
    """The *owner* of the lock, or "", and whether a change or a restore has begun and not finished."""

    owner: str = ""
    is_unfinished: bool = False
    is_restore: bool = False


@dataclass(frozen=True)
class Activity:
    """Something that an operator has begun. *title* is short enough for the first line of the status."""

    code: Code
    title: str
    text: str


def lock_owner() -> str:
    """Return the identifier under which this process holds the lock."""
    return f"process {os.getpid()} on {socket.gethostname()}"


def read_change(host: Host) -> Change:
    """Return what the lock and the markers on this node show."""
    owner = ""
    with suppress(OSError, ValueError):
        until, _, name = host.files.read(LOCK_FILE).decode(errors="replace").strip().partition(" ")
        if int(until) > host.clock.time():
            owner = name[:100]
    return Change(owner, host.files.exists(f"{MARKERS}/run"), host.files.exists(f"{MARKERS}/restore"))


def combine(changes: Sequence[Change]) -> Change:
    """Merge the *changes* that the nodes report. Return an empty Change if this process itself holds the lock."""
    owner = max((change.owner for change in changes), default="")
    if owner.endswith(lock_owner()):
        return Change()
    return Change(owner, any(change.is_unfinished for change in changes), any(change.is_restore for change in changes))


def describe(change: Change, rows: Iterable[Row]) -> Iterator[Activity]:
    """Yield the *change*, and each kind of maintenance that the *rows* show."""
    if change.is_restore and change.owner:
        yield Activity(Code.RESTORE_RUNNING, "A restore is running", f"The cluster is locked by {change.owner}")
    elif change.is_restore:
        yield Activity(Code.RESTORE_UNFINISHED, "A restore is unfinished", "Run the same quorate restore again")
    elif change.owner:
        yield Activity(Code.CHANGE_RUNNING, "A change is running", f"The cluster is locked by {change.owner}")
    elif change.is_unfinished:
        yield Activity(Code.CHANGE_UNFINISHED, "A change is unfinished", "Run the interrupted command again")
    for row in rows:
        if row.resource == CLUSTER and row.code is Code.STANDBY:
            yield Activity(row.code, f"{row.node} is in standby", "Pacemaker runs no resource there")
        elif row.resource == CLUSTER and row.code is Code.MAINTENANCE:
            title = f"{row.node} is in maintenance" if row.node else "Maintenance is on"
            yield Activity(row.code, title, "Pacemaker and the sentinels recover nothing that is unmanaged")


def explained(row: Row, change: Change) -> Row:
    """Return *row* with the *change* as its cause, if a deployment or a restore normally causes the row's problem."""
    if change.is_restore and row.code in _EFFECTS_OF_RESTORE:
        if change.owner:
            return replace(row, code=Code.RESTORE_RUNNING, cause="Stopped for a restore", advice="wait for the restore")
        advice = "run the same quorate restore again, and start nothing by hand"
        return replace(row, code=Code.RESTORE_UNFINISHED, cause="Stopped for a restore", advice=advice)
    if change.owner and row.code in _EFFECTS_OF_CHANGE:
        advice = "wait for the command that has locked the cluster, and read its output"
        return replace(row, code=Code.CHANGE_RUNNING, cause="Not started, while a change is running", advice=advice)
    return row
