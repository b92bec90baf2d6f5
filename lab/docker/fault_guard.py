"""Hold a fault that is caused from the host, and end it whatever happens to the program that asked for it.

Nothing in a node could end such a fault. A frozen file system even outlives its container, and its writers ignore
SIGKILL, so Docker could neither kill nor remove the node. This program therefore runs on the host, in its own session,
and uses only the standard library::

    fault_guard.py PID SECONDS freeze DESCRIPTOR
    fault_guard.py PID SECONDS write FILE TEXT UNDO_TEXT
    fault_guard.py PID SECONDS hang CGROUP
    fault_guard.py PID SECONDS cpu CGROUP SHARE [COMMAND...]
    fault_guard.py PID SECONDS cable CGROUP ADDRESS pull|drop

It prints ``held`` once the fault is in effect. It ends the fault when its standard input is closed, after SECONDS, and
on SIGTERM. All but ``cable`` also end when the node's init process PID has been killed. The caller must have verified
DESCRIPTOR. CGROUP is the container's directory.
See the kernel's ``scheduler/sched-bwc`` and ``admin-guide/cgroup-v2``.
"""

from __future__ import annotations

import fcntl
import json
import os
import select
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Collection
from contextlib import ExitStack, suppress
from pathlib import Path

# From linux/fs.h and linux/sched.h.
FIFREEZE = 0xC0045877
FITHAW = 0xC0045878
_PF_EXITING = 0x4
HELD = "held"
_POLL_INTERVAL = 0.1
_ENDING_SIGNALS = {signal.SIGTERM, signal.SIGINT, signal.SIGHUP}
_COROSYNC = "corosync"
"""It is spared because it has real-time priority and locked memory, and so outlives most illnesses of a machine."""
# In microseconds. The kernel has no smaller quota, and a longer period would stop a process for longer at a time.
_MIN_QUOTA = 1000
_MIN_PERIOD = 20000

Renewal = Callable[[], object] | None
"""What must be called regularly to keep a fault in effect, if anything."""


def is_exiting(pid: int) -> bool:
    """Return whether *pid* has begun to exit. A killed init process stays in that state until all its children end."""
    try:
        flags = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[6])
        pending = int(Path(f"/proc/{pid}/status").read_text().partition("ShdPnd:")[2].split()[0], 16)
    except OSError:
        return True
    # Under a CPU limit, a process can wait long before it acts on SIGKILL. Fencing must not wait for that.
    is_killed = pending & (1 << (signal.SIGKILL - 1))
    return bool(flags & _PF_EXITING or is_killed)


def _processes(container: Path) -> dict[int, str]:
    """Return the command name of each process in and below the cgroup *container*, by its pid on the host."""
    commands = {}
    # Unlike a glob, this skips a cgroup that disappears meanwhile.
    for group, _, _ in os.walk(container):
        with suppress(OSError):
            for pid in Path(group, "cgroup.procs").read_text().split():
                with suppress(OSError):
                    commands[int(pid)] = Path("/proc", pid, "comm").read_text(errors="replace").strip()
    return commands


def _undo_with(undo: ExitStack, step: Callable[..., object], *arguments: object) -> None:
    """Register a *step* that may find nothing left to undo: processes, links and cgroups go with their container."""

    def run() -> None:
        with suppress(OSError):
            step(*arguments)

    undo.callback(run)


# -- Disks -------------------------------------------------------------------------------------------------------------


def _freeze(undo: ExitStack, descriptor: str) -> Renewal:
    fcntl.ioctl(int(descriptor), FIFREEZE, 0)
    _undo_with(undo, fcntl.ioctl, int(descriptor), FITHAW, 0)
    return None


def _write(undo: ExitStack, file: str, text: str, undo_text: str) -> Renewal:
    Path(file).write_text(text)
    _undo_with(undo, Path(file).write_text, undo_text)
    return None


# -- Processes ---------------------------------------------------------------------------------------------------------


def _hang(undo: ExitStack, cgroup: str) -> Renewal:
    """Stop every process but Corosync, including systemd, which only a signal from outside its namespace can stop."""
    stopped: set[int] = set()
    # A process can fork before the signal reaches it.
    while running := {pid for pid, name in _processes(Path(cgroup)).items() if name != _COROSYNC} - stopped:
        for pid in sorted(running):
            with suppress(ProcessLookupError):
                # Unlike a pid, the descriptor cannot come to mean another process.
                descriptor = os.pidfd_open(pid)
                signal.pidfd_send_signal(descriptor, signal.SIGSTOP)
                _undo_with(undo, signal.pidfd_send_signal, descriptor, signal.SIGCONT)
        stopped |= running
    return None


def _limit_cpu(undo: ExitStack, cgroup: str, share: str, *commands: str) -> Renewal:
    """Give the processes called *commands*, or all but Corosync, a *share* of one core together.

    *cgroup* is the container's directory in the hierarchy that has the CPU controller.
    """
    period = max(_MIN_PERIOD, round(_MIN_QUOTA / float(share)))
    quota = max(_MIN_QUOTA, round(period * float(share)))
    container = Path(cgroup)
    processes = _processes(container)
    spared = [pid for pid, name in processes.items() if name == _COROSYNC]
    chosen = [pid for pid, name in processes.items() if name in commands] if commands else processes.keys() - spared
    if not chosen:
        sys.exit(f"there is no process {' or '.join(commands)}")
    if (container / "cpu.cfs_quota_us").exists():
        _limit_in_version_1(undo, container, chosen, quota=quota, period=period)
        return None
    # In version 2, a process that gets a cgroup of its own leaves its unit. So the limit goes to the unit's cgroup.
    if commands:
        groups = {_cgroup_of(pid, container) for pid in chosen}
    else:
        groups = {container / "system.slice"}
        _move_out_of_slice(undo, container, spared)
    for group in groups:
        _undo_with(undo, (group / "cpu.max").write_text, "max")

    def limit() -> None:
        # systemd disables the controller again when it reloads. As in version 1, a restarted service has no limit.
        for group in groups if not commands or not all(map(is_exiting, chosen)) else ():
            _limit_in_version_2(container, group, f"{quota} {period}")

    limit()
    return limit


def _limit_in_version_1(undo: ExitStack, container: Path, pids: Collection[int], *, quota: int, period: int) -> None:
    group = container / "quorate-slow"
    group.mkdir()
    _undo_with(undo, _remove_cgroup, group, container)
    _undo_with(undo, (group / "cpu.cfs_quota_us").write_text, "-1")
    _move(pids, group)
    (group / "cpu.cfs_period_us").write_text(str(period))
    (group / "cpu.cfs_quota_us").write_text(str(quota))


def _limit_in_version_2(container: Path, group: Path, limit: str) -> None:
    file = group / "cpu.max"
    if not file.exists():
        for parent in reversed(group.relative_to(container).parents):
            (container / parent / "cgroup.subtree_control").write_text("+cpu")
    # Each write begins a new period, with a full quota.
    if file.read_text().strip() != limit:
        file.write_text(limit)


def _move_out_of_slice(undo: ExitStack, container: Path, pids: Collection[int]) -> None:
    """Move the processes of one unit beside ``system.slice``. systemd keeps following its main process."""
    if not pids:
        return
    unit = _cgroup_of(min(pids), container)
    group = container / "quorate-unlimited"
    group.mkdir()
    _undo_with(undo, _remove_cgroup, group, unit)
    _move(pids, group)


def _cgroup_of(pid: int, container: Path) -> Path:
    """Return the version 2 cgroup of *pid*, which is below *container*."""
    path = Path(f"/proc/{pid}/cgroup").read_text().partition("0::")[2].strip()
    return container / path.partition(f"{container.name}/")[2]


def _move(pids: Collection[int], group: Path) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            (group / "cgroup.procs").write_text(str(pid))


def _remove_cgroup(group: Path, destination: Path) -> None:
    """Move the processes of *group* to *destination*, and remove it."""
    deadline = time.monotonic() + 10
    # A process that is exiting cannot be moved, and others may fork meanwhile.
    while (pids := (group / "cgroup.procs").read_text().split()) and time.monotonic() < deadline:
        _move([int(pid) for pid in pids], destination)
        time.sleep(_POLL_INTERVAL)
    group.rmdir()


# -- Cables ------------------------------------------------------------------------------------------------------------


class _SwitchPort:
    """The host's end of the cable on which a container has *address*. Each boot of the container creates a new one."""

    def __init__(self, container: Path, address: str) -> None:
        self._container = container
        self._address = address
        self._name = ""
        self._pid = 0

    def exists(self) -> bool:
        """Return whether the port belongs to the current boot. That of an earlier one can linger for minutes."""
        return bool(self._name) and not is_exiting(self._pid) and Path("/sys/class/net", self._name).exists()

    def switch_off(self) -> None:
        """Take the port down, so that the node sees no carrier."""
        if int(self._read("flags"), 16) & 1:
            _run("ip", "link", "set", "dev", self._name, "down")

    def switch_on(self) -> None:
        _run("ip", "link", "set", "dev", self._name, "up")

    def drop_frames(self) -> None:
        """Put the port in the bridge's state ``disabled``. The node keeps its carrier."""
        if self._read("brport/state") != "0":
            # The same setting through `ip link` counts as a change of the link, which enables the port again.
            _run("bridge", "link", "set", "dev", self._name, "state", "0")

    def forward_frames(self) -> None:
        _run("bridge", "link", "set", "dev", self._name, "state", "3")

    def _read(self, attribute: str) -> str:
        if not self.exists():
            self._pid, self._name = self._find()
        return Path("/sys/class/net", self._name, attribute).read_text().strip()

    def _find(self) -> tuple[int, str]:
        """Return a process of the container, and the name of the port."""
        for pid in sorted(_processes(self._container))[:3]:
            with suppress(OSError):
                output = _run(
                    "nsenter", f"--target={pid}", "--net", "ip", "-json", "address", "show", "to", self._address
                )
                for link in json.loads(output):
                    if "link_index" in link:
                        return pid, socket.if_indextoname(link["link_index"])
        raise OSError(f"the node has no interface with the address {self._address}")


def _run(*argv: str) -> str:
    result = subprocess.run(argv, capture_output=True, text=True, check=False)
    if result.returncode:
        raise OSError(f"{argv[0]}: {result.stderr.strip()}")
    return result.stdout


def _break_cable(undo: ExitStack, cgroup: str, address: str, how: str) -> Renewal:
    """A node that reboots gets its new port broken during its firmware delay, before any service starts."""
    port = _SwitchPort(Path(cgroup), address)
    cause, repair = (port.switch_off, port.switch_on) if how == "pull" else (port.drop_frames, port.forward_frames)
    cause()

    def end() -> None:
        try:
            repair()
        except OSError:
            # The port disappears a moment after its node has been powered off.
            time.sleep(1)
            if port.exists():
                raise

    undo.callback(end)
    return cause


_FAULTS: dict[str, Callable[..., Renewal]] = {
    "freeze": _freeze,
    "write": _write,
    "hang": _hang,
    "cpu": _limit_cpu,
    "cable": _break_cable,
}


def main(argv: list[str]) -> None:
    """Cause the fault, wait, and end it. What cannot be caused is not undone: it may belong to another guard."""
    init = int(argv[0])
    deadline = time.monotonic() + float(argv[1])
    kind = argv[2]
    signal.pthread_sigmask(signal.SIG_BLOCK, _ENDING_SIGNALS)
    with ExitStack() as undo:
        renew = _FAULTS[kind](undo, *argv[3:])
        print(HELD, flush=True)
        while time.monotonic() < deadline and not signal.sigpending():
            if select.select([sys.stdin], [], [], _POLL_INTERVAL)[0] or (kind != "cable" and is_exiting(init)):
                break
            if renew:
                # The node may be off, or booting.
                with suppress(OSError):
                    renew()


if __name__ == "__main__":
    main(sys.argv[1:])
