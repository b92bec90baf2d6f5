"""Locks that keep two commands on this host from changing the same cluster."""

from __future__ import annotations

import fcntl
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from quorate.lib.errors import Failed


@contextmanager
def locked(path: Path, busy: str) -> Iterator[None]:
    """Hold a lock on the file *path*, creating its directory.

    If the lock is taken, raise Failed with a message that begins with *busy*.
    """
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    with path.open("w") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise Failed(f"{busy} by another command: wait for it to end") from None
        yield


def exclusive_lock(folder: Path, label: str) -> AbstractContextManager[None]:
    """Lock the cluster *label*, whose state is in *folder*, for fault injection or a benchmark.

    Raises Failed if it is already locked. Concurrent runs would heal each other's faults and delete each other's test
    data as leftovers.
    """
    return locked(folder / "chaos.lock", f"{label} is in use")
