"""The state that a lab keeps on disk between commands, and its locks."""

from __future__ import annotations

import fcntl
import json
import shutil
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path

from quorate.lab.layout import state_dir
from quorate.lib.errors import Failed

_FILE = "record.json"
_TOPOLOGY = "topology.yaml"


@dataclass(frozen=True)
class Record:
    """The progress of a lab's creation: Debian *release*, ids of its *containers*, and whether it is provisioned.

    *systemd* is whether the nodes boot systemd.
    """

    release: int
    containers: tuple[str, ...] = ()
    provisioned: bool = False
    systemd: bool = True


def read(name: str) -> Record | None:
    """Return the record of lab *name*, or None if it is missing or unreadable."""
    try:
        data = json.loads((state_dir(name) / _FILE).read_text(encoding="utf-8"))
        return Record(**{**data, "containers": tuple(data["containers"])})
    except (OSError, ValueError, TypeError, KeyError):
        return None


def write(name: str, record: Record) -> None:
    """Save the record of lab *name* atomically."""
    _write(state_dir(name) / _FILE, json.dumps(asdict(record), indent=1))


def topology_file(name: str) -> Path:
    """Return the path of the saved topology of lab *name*."""
    return state_dir(name) / _TOPOLOGY


def save_topology(name: str, text: str) -> None:
    """Save the lab's topology, so that later commands do not need ``--topology``."""
    _write(topology_file(name), text)


def delete(name: str) -> None:
    """Delete the lab's state directory, and its parent if no other lab remains."""
    shutil.rmtree(state_dir(name), ignore_errors=True)
    try:
        state_dir(name).parent.rmdir()
    except OSError:
        pass


@contextmanager
def locked(name: str, file: str = "lock", busy: str = "being changed") -> Iterator[None]:
    """Hold the lock *file* of lab *name*. If it is taken, raise Failed with *busy* describing the other activity."""
    directory = state_dir(name)
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    with (directory / file).open("w") as lock_file:
        try:
            fcntl.flock(lock_file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise Failed(f"the lab {name!r} is {busy} by another command: wait for it to end") from None
        yield


def exclusive_lock(name: str) -> AbstractContextManager[None]:
    """Lock lab *name* for fault injection or a benchmark. Raises Failed if it is already locked.

    Concurrent runs would heal each other's faults and delete each other's test data as leftovers.
    """
    return locked(name, "chaos.lock", "in use")


def _write(path: Path, text: str) -> None:
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    temporary = path.with_name(path.name + ".new")
    temporary.write_text(text, encoding="utf-8")
    temporary.replace(path)
