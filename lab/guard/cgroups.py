"""Freeze a node, or limit its CPU time, its memory or its tasks.

See the kernel's ``scheduler/sched-bwc``, ``admin-guide/cgroup-v1`` and ``admin-guide/cgroup-v2``.
"""

from __future__ import annotations

import os
import time
from collections.abc import Collection
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

from quorate.lab.guard.container import COROSYNC, Container, ProgramSelector, is_exiting, processes
from quorate.lab.guard.mechanism import NEEDS_HOST_ACCESS, POLL_INTERVAL, Mechanism, Watch, undo_with
from quorate.lib.system.deadline import Deadline

# The CPU quota and period, in microseconds. The kernel has no smaller quota, and a longer period would stop a process
# for longer at a time.
_MIN_QUOTA = 1000
_MIN_PERIOD = 20000
_OOM_TIMEOUT = 20.0
"""Seconds for a process to ask for memory."""
_REMOVAL_TIMEOUT = 10.0


def _required(file: Path | None) -> Path:
    if file is None:
        raise OSError("the node is powered off, or its cgroup lacks the controller")
    return file


def _counter(file: Path, name: str) -> int:
    """Return the value of *name* in a cgroup's *file* of keys and values."""
    return int(dict(line.split() for line in file.read_text().splitlines())[name])


@dataclass(frozen=True)
class FreezeMachine(Mechanism):
    """Freeze every process, as when a hypervisor pauses a guest. No process notices, and the kernel still answers."""

    def _file(self, container: Container) -> Path | None:
        return container.control_file("freezer", "freezer.state", "cgroup.freeze")

    def unavailable_reason(self, container: Container) -> str:
        return "" if self._file(container) else NEEDS_HOST_ACCESS

    def cause(self, container: Container, undo: ExitStack) -> Watch:
        file = _required(self._file(container))
        frozen, thawed = ("FROZEN", "THAWED") if file.name == "freezer.state" else ("1", "0")
        file.write_text(frozen)
        undo_with(undo, file.write_text, thawed)

        def is_frozen() -> bool:
            return file.read_text().strip() != thawed

        return Watch(has_effect=is_frozen, remains=is_frozen)


@dataclass(frozen=True)
class LimitTasks(Mechanism):
    """Let the node start no further process or thread."""

    def cause(self, container: Container, undo: ExitStack) -> Watch:
        file = _required(container.control_file("pids", "pids.max", "pids.max"))
        before = file.read_text()
        events = file.with_name("pids.events")
        file.write_text("0")
        undo_with(undo, file.write_text, before)

        def refusals() -> int:
            # In cgroup v1, a refused fork is counted only in the cgroup of the unit that forks.
            return sum(_counter(found, "max") for found in file.parent.rglob(events.name))

        earlier = refusals()
        return Watch(has_effect=lambda: refusals() > earlier, remains=lambda: file.read_text() != before)


@dataclass(frozen=True)
class LimitCpu(Mechanism):
    """Give the processes of *programs* a *share* of one core together. Their new children count towards the same limit.

    Without *programs*, the limit applies to every process except Corosync.
    """

    share: float
    programs: tuple[ProgramSelector, ...] = ()

    def _file(self, container: Container) -> Path | None:
        file = container.control_file("cpu", "cpu.cfs_quota_us", "cpu.max")
        # In cgroup v2, the limits are set on the cgroups of systemd's units.
        lacks_units = file and file.name == "cpu.max" and not (file.parent / "system.slice").is_dir()
        return None if lacks_units else file

    def unavailable_reason(self, container: Container) -> str:
        if self._file(container):
            return ""
        return "a CPU limit requires root, a local Docker engine, and with cgroup version 2 nodes that boot systemd"

    def cause(self, container: Container, undo: ExitStack) -> Watch:
        period = max(_MIN_PERIOD, round(_MIN_QUOTA / self.share))
        quota = max(_MIN_QUOTA, round(period * self.share))
        file = _required(self._file(container))
        chosen = container.select(self.programs)
        if file.name == "cpu.max":
            return self._limit_units(file.parent, undo, chosen, f"{quota} {period}")
        group = _own_cgroup(undo, file.parent, origin=file.parent)
        undo_with(undo, (group / "cpu.cfs_quota_us").write_text, "-1")
        _move(chosen, group)
        (group / "cpu.cfs_period_us").write_text(str(period))
        (group / "cpu.cfs_quota_us").write_text(str(quota))
        return Watch(has_effect=lambda: _counter(group / "cpu.stat", "nr_throttled") > 0, remains=group.exists)

    def _limit_units(self, root: Path, undo: ExitStack, chosen: Collection[int], limit: str) -> Watch:
        """Set the limit on the processes' units.

        In cgroup v2, a process that gets its own cgroup would leave its unit.
        """
        if self.programs:
            groups = {_unit_cgroup(pid, root) for pid in chosen}
        else:
            groups = {root / "system.slice"}
            # Exempt Corosync by moving it to another cgroup. systemd still tracks the main process of Corosync's unit.
            if spared := [pid for pid, command in processes(root).items() if command == COROSYNC]:
                _move(spared, _own_cgroup(undo, root, origin=_unit_cgroup(min(spared), root)))
        for group in groups:
            undo_with(undo, (group / "cpu.max").write_text, "max")

        def renew() -> None:
            # systemd disables the controller again when it reloads. As in cgroup v1, a restarted service has no limit.
            if not self.programs or not all(map(is_exiting, chosen)):
                for group in groups:
                    _set_cpu_max(root, group, limit)

        def throttled_periods() -> int:
            return sum(_counter(group / "cpu.stat", "nr_throttled") for group in groups)

        renew()
        earlier = throttled_periods()
        return Watch(
            has_effect=lambda: throttled_periods() > earlier,
            remains=lambda: any((group / "cpu.max").read_text().strip() == limit for group in groups),
            renew=renew,
        )


@dataclass(frozen=True)
class ExhaustMemory(Mechanism):
    """Deny new memory to the processes of *programs*, until the OOM killer has ended one of those processes.

    Other processes are not affected.

    In cgroup v2, a process cannot get a limit of its own without leaving its systemd unit.
    """

    programs: tuple[ProgramSelector, ...]

    def _file(self, container: Container) -> Path | None:
        return container.control_file("memory", "memory.limit_in_bytes")

    def unavailable_reason(self, container: Container) -> str:
        if self._file(container):
            return ""
        return "an OOM kill requires root, a local Docker engine, and the memory controller of cgroup version 1"

    def cause(self, container: Container, undo: ExitStack) -> Watch:
        file = _required(self._file(container))
        with ExitStack() as at_once:
            group = _own_cgroup(at_once, file.parent, origin=file.parent)
            undo_with(at_once, (group / file.name).write_text, "-1")
            (group / file.name).write_text("0")
            _move(container.select(self.programs), group)
            for _ in Deadline(time, _OOM_TIMEOUT).polls(POLL_INTERVAL):
                if _counter(group / "memory.oom_control", "oom_kill"):
                    break
            else:
                raise OSError(f"the kernel killed no process within {_OOM_TIMEOUT:.0f} s")
        return Watch(has_effect=lambda: True, remains=group.exists)


def _set_cpu_max(root: Path, group: Path, limit: str) -> None:
    file = group / "cpu.max"
    if not file.exists():
        for parent in reversed(group.relative_to(root).parents):
            (root / parent / "cgroup.subtree_control").write_text("+cpu")
    # Each write to this file begins a new period, with a full quota.
    if file.read_text().strip() != limit:
        file.write_text(limit)


def _unit_cgroup(pid: int, root: Path) -> Path:
    """Return the version 2 cgroup of *pid*, which is below the container's directory *root*."""
    path = Path(f"/proc/{pid}/cgroup").read_text().partition("0::")[2].strip()
    return root / path.partition(f"{root.name}/")[2]


def _own_cgroup(undo: ExitStack, parent: Path, *, origin: Path) -> Path:
    """Create a cgroup below *parent*. The undo returns its processes to *origin*, and removes it."""
    group = parent / f"quorate-guard-{os.getpid()}"
    group.mkdir()
    undo_with(undo, _remove_cgroup, group, origin)
    return group


def _move(pids: Collection[int], group: Path) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            (group / "cgroup.procs").write_text(str(pid))


def _remove_cgroup(group: Path, destination: Path) -> None:
    for _ in Deadline(time, _REMOVAL_TIMEOUT).polls(POLL_INTERVAL):
        if not group.exists():
            return
        # A process that is exiting cannot be moved, and others may fork meanwhile.
        with suppress(OSError):
            _move([int(pid) for pid in (group / "cgroup.procs").read_text().split()], destination)
            group.rmdir()
            return
