"""The state that a lab keeps on disk between commands, and its locks."""

from __future__ import annotations

import json
import shutil
from contextlib import AbstractContextManager
from dataclasses import asdict, dataclass
from pathlib import Path

from quorate.cib.formats.files import write_atomically
from quorate.lab.cluster import lock
from quorate.lab.layout import state_dir

_FILE = "record.json"
_TOPOLOGY = "topology.yaml"


@dataclass(frozen=True)
class CreationRecord:
    """The progress of a lab's creation: Debian *release*, ids of its *containers*, and whether it is provisioned.

    *systemd* is whether the nodes boot systemd.
    """

    release: int
    containers: tuple[str, ...] = ()
    provisioned: bool = False
    systemd: bool = True


def read(name: str) -> CreationRecord | None:
    """Return the record of lab *name*, or None if it is missing or unreadable."""
    try:
        data = json.loads((state_dir(name) / _FILE).read_text(encoding="utf-8"))
        return CreationRecord(**{**data, "containers": tuple(data["containers"])})
    except (OSError, ValueError, TypeError, KeyError):
        return None


def write(name: str, record: CreationRecord) -> None:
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


def locked(name: str) -> AbstractContextManager[None]:
    """Lock lab *name* while it is created or removed. Raises Failed if it is already locked."""
    return lock.locked(state_dir(name) / "lock", f"the lab {name!r} is being changed")


def exclusive_lock(name: str) -> AbstractContextManager[None]:
    """Like ``Lab.exclusive_lock``, for a lab that may have no topology."""
    return lock.exclusive_lock(state_dir(name), f"the lab {name!r}")


def _write(path: Path, text: str) -> None:
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    write_atomically(path, text)
