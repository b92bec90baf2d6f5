"""Measure the CPU time that the host spends on other things than a lab. See proc_pid_stat(5)."""

from __future__ import annotations

import os
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

_ENGINE = ("dockerd", "containerd", "runc")
_KTHREADD = 2

# Positions in /proc/PID/stat, counted from the field after the command. See proc_pid_stat(5).
_PARENT = 1
_CPU_TIMES = slice(11, 15)


def cpu_ticks(container_ids: Collection[str]) -> int:
    """Return the clock ticks used so far outside these containers, Docker, the kernel and this process.

    The time of a process that has ended is added to its parent's time. The exception is init, which also inherits the
    time of the lab's containers, so the result can be too low.
    """
    total = 0
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            head, _, tail = (process / "stat").read_text(errors="replace").rpartition(")")
            fields = tail.split()
            cgroups = (process / "cgroup").read_text(errors="replace")
            if (
                int(process.name) not in (1, _KTHREADD, os.getpid())
                and int(fields[_PARENT]) != _KTHREADD
                and not head.partition(" (")[2].startswith(_ENGINE)
                and not any(container_id in cgroups for container_id in container_ids)
            ):
                total += sum(map(int, fields[_CPU_TIMES]))
    return total
