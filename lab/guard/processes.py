"""Stop or kill the processes of a node, or limit their open files.

:meth:`Container.select` explains *programs*.
"""

from __future__ import annotations

import os
import re
import signal
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

from quorate.lab.guard.container import Container, ProgramSelector, is_exiting, is_stopped, owner, processes
from quorate.lab.guard.mechanism import Mechanism, Watch, run, undo_with
from quorate.lib.system import pidfd


@dataclass(frozen=True)
class StopProcesses(Mechanism):
    """Send SIGSTOP. The signal also stops systemd, because the signal comes from outside its namespace."""

    programs: tuple[ProgramSelector, ...] = ()

    def cause(self, container: Container, undo: ExitStack) -> Watch:
        stopped: set[int] = set()
        # A process can fork before the signal reaches it.
        while running := container.select(self.programs) - stopped:
            for pid in sorted(running):
                with suppress(ProcessLookupError):
                    # A pid can be reused by another process, but a pidfd always refers to the same process.
                    descriptor = pidfd.open_process(pid)
                    pidfd.send_signal(descriptor, signal.SIGSTOP)
                    undo_with(undo, pidfd.send_signal, descriptor, signal.SIGCONT)
            stopped |= running

        def any_is_stopped() -> bool:
            return any(map(is_stopped, stopped))

        return Watch(has_effect=any_is_stopped, remains=any_is_stopped)


@dataclass(frozen=True)
class KillProcesses(Mechanism):
    """Send SIGKILL once."""

    programs: tuple[ProgramSelector, ...]

    def cause(self, container: Container, undo: ExitStack) -> Watch:
        killed = container.select(self.programs)
        for pid in killed:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        return Watch(has_effect=lambda: all(map(is_exiting, killed)), remains=bool)


@dataclass(frozen=True)
class LimitFiles(Mechanism):
    """Lower each process's limit on open files to the number that it has open. Its new children inherit the limit."""

    programs: tuple[ProgramSelector, ...]

    def cause(self, container: Container, undo: ExitStack) -> Watch:
        cgroup = container.process_cgroup()
        original_by_lowered: dict[int, int] = {}

        def limited() -> dict[int, int]:
            """Return the original limit of each process whose limit has been lowered."""
            limits = {pid: _file_limit(pid) for pid in processes(cgroup)}
            return {pid: original_by_lowered[now] for pid, now in limits.items() if now in original_by_lowered}

        def restore() -> None:
            for pid, original in limited().items():
                _set_file_limit(pid, original)

        undo.callback(restore)
        others = {_file_limit(pid) for pid in processes(cgroup)}
        for pid in container.select(self.programs):
            with suppress(FileNotFoundError):
                lowered = len(os.listdir(f"/proc/{pid}/fd"))
                original = _file_limit(pid)
                # The undo recognises a child process by its lowered limit, so each lowered limit must map to one
                # original limit.
                while lowered in others or original_by_lowered.get(lowered, original) != original:
                    lowered -= 1
                original_by_lowered[lowered] = original
                _set_file_limit(pid, lowered)
        return Watch(has_effect=lambda: bool(limited()), remains=lambda: bool(limited()))


def _file_limit(pid: int) -> int:
    """Return the soft limit of *pid*, or -1 if it has exited."""
    with suppress(OSError):
        if match := re.search(r"Max open files +(\d+)", Path(f"/proc/{pid}/limits").read_text()):
            return int(match[1])
    return -1


def _set_file_limit(pid: int, limit: int) -> None:
    """Set the soft limit as the owner of *pid*, because the owner needs no capability. The process may have exited."""
    with suppress(OSError):
        user, group = owner(pid)
        run("prlimit", f"--pid={pid}", f"--nofile={limit}:", user=user, group=group)
