"""Deny a node its disk, memory, CPU time or network, from the host. This needs root and a local Docker engine.

See the kernel's ``admin-guide/cgroup-v1/{blkio-controller,memory}`` and ``admin-guide/cgroup-v2``.
"""

from __future__ import annotations

import os
import re
import select
import subprocess
import sys
import time
from collections.abc import Collection, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path

from quorate.lab.docker import fault_guard
from quorate.lab.docker.disks import Disk
from quorate.lib.errors import Failed

CGROUPS = Path("/sys/fs/cgroup")
_GUARD_TIMEOUT = 30.0
"""Seconds for the guard to cause or end a fault. A freeze first writes back all dirty pages."""
_OOM_TIMEOUT = 20.0
"""Seconds for a process to ask for memory."""
_POLL_INTERVAL = 0.05


@contextmanager
def frozen(disk: Disk, init: int, seconds: float) -> Iterator[None]:
    """Freeze *disk* during the block, but for at most *seconds*, and only until the process *init* is killed.

    Raises Failed if it is not the lab's own mounted disk, or is frozen already.
    """
    with disk.opened() as descriptor:
        guard = _start_guard(init, seconds, "freeze", str(descriptor), pass_fds=(descriptor,))
    try:
        yield
    finally:
        undone = _end_guard(guard)
        if not undone:
            disk.thaw()


def throttle_file(init: int, container_id: str) -> Path | None:
    """Return the file that limits the writes of the container whose first process is *init*, or None."""
    files = (
        _container_cgroup(init, container_id, controller) / name
        for controller, name in (("blkio", "blkio.throttle.write_iops_device"), ("", "io.max"))
    )
    return next((file for file in files if container_id in str(file) and os.access(file, os.W_OK)), None)


def throttled(disk: Disk, init: int, file: Path, writes: int, seconds: float) -> AbstractContextManager[None]:
    """Allow *writes* per second to *disk*, through the :func:`throttle_file` *file*. It ends like :func:`frozen`."""
    with disk.opened() as descriptor:
        number = os.fstat(descriptor).st_dev
    limits = (f"wiops={writes}", "wiops=max") if file.name == "io.max" else (str(writes), "0")
    rules = (f"{os.major(number)}:{os.minor(number)} {limit}" for limit in limits)
    return guarded(init, seconds, "write", str(file), *rules)


def process_cgroup(init: int, container_id: str) -> Path | None:
    """Return a cgroup that has all processes of the container, or None unless we are root on its host."""
    folders = (_container_cgroup(init, container_id, controller) for controller in ("pids", ""))
    usable = (folder for folder in folders if container_id in str(folder) and folder.is_dir())
    return next(usable, None) if os.geteuid() == 0 else None


def cpu_cgroup(init: int, container_id: str) -> Path | None:
    """Return the container's cgroup that has the CPU controller, or None if there is none that we can use.

    In version 2, the limits go to the cgroups of systemd's units, so the node must boot systemd.
    """
    version_1, version_2 = (_container_cgroup(init, container_id, controller) for controller in ("cpu", ""))
    if container_id in str(version_1):
        return version_1 if os.access(version_1 / "cpu.cfs_quota_us", os.W_OK) else None
    is_usable = os.access(version_2 / "cpu.max", os.W_OK) and (version_2 / "system.slice").is_dir()
    return version_2 if container_id in str(version_2) and is_usable else None


@contextmanager
def guarded(init: int, seconds: float, *arguments: str) -> Iterator[None]:
    """Hold the fault of :mod:`quorate.lab.docker.fault_guard` that *arguments* name. Raises Failed."""
    guard = _start_guard(init, seconds, *arguments)
    try:
        yield
    finally:
        undone = _end_guard(guard)
        if not undone:
            raise Failed(f"the fault `{' '.join(arguments)}` may still be in effect: run `quorate lab down`")


def _start_guard(init: int, seconds: float, *arguments: str, pass_fds: tuple[int, ...] = ()) -> subprocess.Popen[str]:
    guard = subprocess.Popen(
        [sys.executable, "-I", "-S", fault_guard.__file__, str(init), str(seconds), *arguments],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        pass_fds=pass_fds,
        start_new_session=True,
    )
    assert guard.stdin is not None
    assert guard.stdout is not None
    if not select.select([guard.stdout], [], [], _GUARD_TIMEOUT)[0]:
        # It then ends the fault as soon as it has caused it. It must never be killed.
        guard.stdin.close()
        raise Failed(f"the fault did not take effect within {_GUARD_TIMEOUT:.0f} s")
    if (first := guard.stdout.readline()).strip() != fault_guard.HELD:
        with guard:
            lines = [first, *guard.stdout]
        raise Failed(f"cannot cause the fault: {lines[-1].strip()}")
    return guard


def _end_guard(guard: subprocess.Popen[str]) -> bool:
    """Make *guard* end its fault, and return whether it has."""
    with suppress(subprocess.TimeoutExpired):
        guard.communicate(timeout=_GUARD_TIMEOUT)
    return guard.returncode == 0


def memory_cgroup(init: int, container_id: str) -> Path | None:
    """Return the container's cgroup of the version 1 memory controller, or None if there is none that we may change.

    In version 2, a process cannot get a limit of its own without leaving its systemd unit.
    """
    folder = _container_cgroup(init, container_id, "memory")
    return folder if container_id in str(folder) and os.access(folder / "memory.limit_in_bytes", os.W_OK) else None


def exhaust_memory(cgroup: Path, pids: Collection[int]) -> None:
    """Deny new memory to some processes in the :func:`memory_cgroup` *cgroup*, until the kernel has killed one.

    *pids* are as the container sees them. No other process runs short of memory. Raises Failed.
    """
    starved = cgroup / f"quorate-oom-{os.urandom(4).hex()}"
    try:
        starved.mkdir()
        try:
            (starved / "memory.limit_in_bytes").write_text("0")
            for pid in _members(cgroup):
                with suppress(FileNotFoundError, ProcessLookupError):
                    if _innermost_pid(pid) in pids:
                        (starved / "cgroup.procs").write_text(pid)
            deadline = time.monotonic() + _OOM_TIMEOUT
            while "oom_kill 0" in (starved / "memory.oom_control").read_text().splitlines():
                if time.monotonic() > deadline:
                    raise Failed(f"the kernel killed no process within {_OOM_TIMEOUT:.0f} s")
                time.sleep(_POLL_INTERVAL)
        finally:
            _remove_cgroup(starved)
    except OSError as error:
        raise Failed(f"cannot limit the memory in {cgroup}: {error}") from error


def _remove_cgroup(cgroup: Path) -> None:
    """Lift the limit of *cgroup*, return its processes to the parent, and remove it."""
    (cgroup / "memory.limit_in_bytes").write_text("-1")
    deadline = time.monotonic() + _OOM_TIMEOUT
    while cgroup.exists() and time.monotonic() < deadline:
        # A process that is exiting cannot be moved, and keeps the cgroup busy.
        with suppress(OSError):
            for pid in _members(cgroup):
                (cgroup.parent / "cgroup.procs").write_text(pid)
            cgroup.rmdir()
        time.sleep(_POLL_INTERVAL)


def _members(cgroup: Path) -> list[str]:
    return (cgroup / "cgroup.procs").read_text().split()


def _innermost_pid(pid: str) -> int:
    return int(re.findall(r"(?m)^NSpid:.*\s(\d+)$", Path(f"/proc/{pid}/status").read_text())[0])


def _container_cgroup(init: int, container_id: str, controller: str) -> Path:
    """Return the container's directory for a version 1 *controller*, or for version 2 if that is "".

    If there is none, the result does not contain *container_id*.
    """
    with suppress(OSError):
        for line in Path(f"/proc/{init}/cgroup").read_text().splitlines():
            _, controllers, path = line.split(":", 2)
            # systemd moves itself to a cgroup below the container's.
            if controller in controllers.split(",") and (match := re.match(rf"/(.*{container_id}[^/]*)", path)):
                return CGROUPS / controller / match[1]
    return CGROUPS
