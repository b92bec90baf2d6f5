"""A node's container as the host sees it: its processes and its cgroups."""

from __future__ import annotations

import os
import re
import signal
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

CGROUPS = Path("/sys/fs/cgroup")
COROSYNC = "corosync"
_PF_EXITING = 0x4
"""The process flag PF_EXITING, from linux/sched.h."""


@dataclass(frozen=True)
class ProgramSelector:
    """Selects the processes that have one of the names *commands*, and that belong to *user* if that is set."""

    commands: tuple[str, ...]
    user: str = ""


@dataclass(frozen=True)
class Container:
    """The container *id*, whose first process has the pid *init* on the host."""

    init: int
    id: str

    def cgroup(self, controller: str) -> Path | None:
        """Return the container's directory for a version 1 *controller*, or for version 2 if that is ""."""
        with suppress(OSError):
            for line in Path(f"/proc/{self.init}/cgroup").read_text().splitlines():
                _, controllers, path = line.split(":", 2)
                # systemd moves itself to a cgroup below the container's.
                if controller in controllers.split(",") and (match := re.match(rf"/(.*{self.id}[^/]*)", path)):
                    return CGROUPS / controller / match[1]
        return None

    def control_file(self, controller: str, version_1: str, version_2: str = "") -> Path | None:
        """Return the control file of *controller* with one of these names, or None if we may change no such file."""
        for folder, name in ((self.cgroup(controller), version_1), (self.cgroup(""), version_2)):
            if folder and name and os.access(folder / name, os.W_OK):
                return folder / name
        return None

    @property
    def is_accessible(self) -> bool:
        """Whether this program runs as root on the container's host."""
        return os.geteuid() == 0 and self.control_file("pids", "cgroup.procs", "cgroup.procs") is not None

    def process_cgroup(self) -> Path:
        """Return a cgroup that has all processes of the container, also after a reboot. Raises OSError."""
        if file := self.control_file("pids", "cgroup.procs", "cgroup.procs"):
            return file.parent
        raise OSError("the node is powered off")

    def select(self, programs: Collection[ProgramSelector]) -> set[int]:
        """Return the host's pids of the processes of *programs*. Raises OSError if no process matches.

        Without *programs*, select all but Corosync. Corosync has real-time priority and locked memory, so it keeps
        working through most faults of a machine.
        """
        commands = processes(self.process_cgroup())
        if not programs:
            return {pid for pid, command in commands.items() if command != COROSYNC}
        selected = set()
        for program in programs:
            uid = self._uid(program.user) if program.user else None
            for pid, command in commands.items():
                with suppress(OSError):
                    if command in program.commands and uid in (None, owner(pid)[0]):
                        selected.add(pid)
        if not selected:
            raise OSError(f"there is no process {' or '.join(program.commands[0] for program in programs)}")
        return selected

    def _uid(self, user: str) -> int:
        accounts = Path(f"/proc/{self.init}/root/etc/passwd").read_text(errors="replace")
        match = re.search(rf"(?m)^{re.escape(user)}:[^:]*:(\d+):", accounts)
        return int(match[1]) if match else -1


def processes(cgroup: Path) -> dict[int, str]:
    """Return the command name of each process in and below *cgroup*, by its pid on the host."""
    commands = {}
    # Unlike a glob, this skips a cgroup that disappears meanwhile.
    for group, _, _ in os.walk(cgroup):
        with suppress(OSError):
            for pid in Path(group, "cgroup.procs").read_text().split():
                with suppress(OSError):
                    commands[int(pid)] = Path("/proc", pid, "comm").read_text(errors="replace").strip()
    return commands


def _status(pid: int, field: str) -> str:
    """Return the first word of *field* in ``/proc/PID/status``. Raises OSError."""
    return Path(f"/proc/{pid}/status").read_text(errors="replace").partition(f"\n{field}:")[2].split()[0]


def owner(pid: int) -> tuple[int, int]:
    """Return the real user id and group id of *pid*. Raises OSError."""
    return int(_status(pid, "Uid")), int(_status(pid, "Gid"))


def is_stopped(pid: int) -> bool:
    """Return whether *pid* exists, and is stopped by a signal."""
    try:
        return _status(pid, "State") == "T"
    except OSError:
        return False


def is_exiting(pid: int) -> bool:
    """Return whether *pid* has begun to exit. A killed init process stays in that state until all its children end."""
    try:
        flags = int(Path(f"/proc/{pid}/stat").read_text(errors="replace").rpartition(")")[2].split()[6])
        pending = int(_status(pid, "ShdPnd"), 16)
    except OSError:
        return True
    # Under a CPU limit, a process can wait long before it acts on SIGKILL. Fencing must not wait for the process to
    # exit.
    is_killed = pending & (1 << (signal.SIGKILL - 1))
    return bool(flags & _PF_EXITING or is_killed)
