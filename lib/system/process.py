"""Inspect processes. :mod:`quorate.lib.system.ownership` decides which ones belong to a resource.

A process is identified by its pid and its start time, so that a reused pid is never mistaken for it.
"""

from __future__ import annotations

import os

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.host import Host

BASE_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
TAG = "QUORATE_INSTANCE"
SIGKILL = 9
SIGTERM = 15
SIGCONT = 18
POLL_INTERVAL = 0.1


class Process:
    """One process as ``/proc/PID/stat`` shows it. *start* is in clock ticks since the machine booted."""

    __slots__ = ("comm", "parent", "pid", "session", "start", "state", "threads")

    def __init__(
        self, pid: int, comm: str, state: str, *, parent: int, session: int, start: int, threads: int = 1
    ) -> None:
        self.pid = pid
        self.comm = comm
        self.state = state
        self.parent = parent
        self.session = session
        self.start = start
        self.threads = threads

    @property
    def dead(self) -> bool:
        """Whether the main thread has exited."""
        return self.state in "ZXx"

    @property
    def gone(self) -> bool:
        """Whether all threads have exited, so that its sockets, files and memory are released.

        A killed database is shown as a zombie but keeps its sockets and files while the kernel frees its memory, which
        takes about 1 s for 800 MB.
        """
        return self.dead and self.threads <= 1

    @property
    def stopped(self) -> bool:
        """Whether the process is suspended by SIGSTOP or a debugger. The kernel still accepts connections for it."""
        return self.state in "Tt"


class PidRecord:
    """The identity of a daemon's main process, as written under ``/run/quorate``."""

    __slots__ = ("pid", "start")

    def __init__(self, pid: int, start: int) -> None:
        self.pid = pid
        self.start = start

    def encode(self) -> bytes:
        return b"%d %d\n" % (self.pid, self.start)

    @classmethod
    def decode(cls, data: bytes) -> PidRecord | None:
        """Parse a pid file. Return None if it is malformed, for example truncated by a full disk."""
        fields = data.split()
        if len(fields) != 2 or not all(field.isdigit() and len(field) < 20 for field in fields):
            return None
        return cls(int(fields[0]), int(fields[1])) if int(fields[0]) > 1 else None


def parse_stat(text: str) -> Process:
    """Parse ``/proc/PID/stat``. The command name may contain spaces and parentheses."""
    head, _, tail = text.rpartition(")")
    pid, _, comm = head.partition(" (")
    fields = tail.split()
    return Process(
        int(pid),
        comm,
        fields[0],
        parent=int(fields[1]),
        session=int(fields[3]),
        start=int(fields[19]),
        threads=int(fields[17]),
    )


def read_process(host: Host, pid: int) -> Process | None:
    """Return the process, or None if it does not exist. Raises OSError if that cannot be determined."""
    try:
        return parse_stat(host.files.read(f"/proc/{pid}/stat").decode("utf-8", "replace"))
    except (FileNotFoundError, ProcessLookupError):
        # Other errors, such as EMFILE, do not prove that the process has exited.
        return None


def read_recorded_process(host: Host, record: PidRecord) -> Process | None:
    """Return the live process that matches both the pid and the start time in *record*, if any."""
    process = read_process(host, record.pid)
    if process is None or process.dead or process.start != record.start:
        return None
    return process


def descendants(host: Host, pid: int) -> list[Process]:
    """Return the processes that the main thread of *pid* has forked, and theirs, without reading all of ``/proc``.

    The list is empty on a kernel without CONFIG_PROC_CHILDREN.
    """
    processes = []
    parents = [pid]
    while parents:
        parent = parents.pop()
        try:
            children = [int(child) for child in host.files.read(f"/proc/{parent}/task/{parent}/children").split()]
        except OSError:
            continue
        processes += [process for child in children if (process := read_process(host, child))]
        parents += children
    return processes


def age(host: Host, process: Process) -> float:
    """Return the seconds since *process* was created."""
    return float(host.files.read("/proc/uptime").split()[0]) - process.start / os.sysconf("SC_CLK_TCK")


def own_age(host: Host) -> float:
    """Return the seconds since this process was created, or 0 if that is unknown.

    The result can be too large in a container whose ``/proc/uptime`` is not the kernel's.
    """
    try:
        own = read_process(host, os.getpid())
        return max(0.0, age(host, own)) if own else 0.0
    except (OSError, ValueError, IndexError):
        return 0.0


def user_ids(host: Host, pid: int) -> set[int]:
    """Return the real, effective, saved and file system user ids of a process, or none if it has exited."""
    try:
        status = host.files.read(f"/proc/{pid}/status")
    except (FileNotFoundError, ProcessLookupError):
        return set()
    # Find the line by its preceding newline. The kernel escapes newlines in the process name, but no other line
    # separator.
    return {int(field) for field in status.partition(b"\nUid:")[2].partition(b"\n")[0].split()}


def describe(processes: list[Process]) -> str:
    """Summarise processes for a message, for example 'beam.smp (pid 17) and 3 more'."""
    if not processes:
        return "no process"
    first = f"{processes[0].comm} (pid {processes[0].pid})"
    return first if len(processes) == 1 else f"{first} and {len(processes) - 1} more"
