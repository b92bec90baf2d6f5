"""The part of ``quorate chaos run`` that needs Docker: starting the lab, and creating it again."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from quorate.admin.workstation.progress import ConsoleProgress
from quorate.lab import layout, paths
from quorate.lab.chaos import suite
from quorate.lab.docker import bringup, engine, state
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lab.docker.restore import LabRestorer
from quorate.lab.images import apt


def default_release(name: str) -> int:
    """Return the Debian release of the lab *name*, or the default one if there is no such lab."""
    saved = state.read(name)
    return saved.release if saved else paths.DEFAULT_RELEASE


def default_topology(name: str, release: int, database: str | None) -> Path:
    """Return the bundled topology for *database*. Without one, prefer the topology of the existing lab *name*."""
    if database:
        return paths.default_topology(release, database)
    saved = state.topology_file(name)
    return saved if saved.exists() else paths.default_topology(release, paths.DATABASES[0])


def bring_up(name: str, source: Path, *, subnet: str | None, release: int, progress: ConsoleProgress) -> Lab:
    """Start and provision the lab. A running lab with the same topology and release is reused."""
    apt.suite_of(release)
    text = layout.topology_text(source, subnet)
    lab = open_lab(name, engine.connect(), source, subnet)
    with state.exclusive_lock(name):
        bringup.up(lab, release, text, progress)
    return lab


@contextmanager
def removed_afterwards(name: str, progress: ConsoleProgress) -> Iterator[None]:
    """Remove the lab *name* after the block."""
    try:
        yield
    finally:
        bringup.down(name, engine.connect(), progress)


def restorer(lab: Lab, release: int, progress: ConsoleProgress) -> suite.Restorer:
    """Return a restorer that removes *lab* and creates it again if it does not recover from a scenario."""

    def rebuild_lab() -> None:
        progress.note("The lab is not healthy, and is being created again. The reason will be in steps.log.")
        text = state.topology_file(lab.name).read_text(encoding="utf-8")
        with_systemd = lab.has_systemd
        bringup.down(lab.name, lab.client)
        bringup.up(lab, release, text, with_systemd=with_systemd)

    return LabRestorer(lab, rebuild_lab, progress)
