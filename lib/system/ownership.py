"""Decide which processes belong to a resource, using only evidence that other local accounts cannot forge.

Any user can choose the name, arguments and environment of a process. These count only after the kernel's credentials
have shown that the process runs under the service's account.
"""

from __future__ import annotations

import sys

from quorate.lib.system.process import TAG, read_process, user_ids

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from quorate.lib.system.host import Host
    from quorate.lib.system.process import PidRecord, Process

# See getauxval(3).
AT_SECURE = 23
# The kernel truncates process names to this length.
COMM_LENGTH = 15


def read_proc(host: Host, pid: int, name: str) -> bytes:
    """Return ``/proc/PID/NAME``, or nothing if the process has exited or may not be inspected."""
    try:
        return host.files.read(f"/proc/{pid}/{name}")
    except (FileNotFoundError, ProcessLookupError, PermissionError):
        return b""


def all_processes(host: Host) -> list[Process]:
    """Return every process that still holds resources."""
    processes = (read_process(host, int(name)) for name in host.files.listdir("/proc") if name.isdigit())
    return [process for process in processes if process and not process.gone]


def runs_as(host: Host, pid: int, accounts: Collection[int | None]) -> bool:
    """Return whether the process has only user ids in *accounts*, and did not become root through a setuid program.

    sudo and passwd set even their real user id to 0 while they keep the caller's environment. The ids are those of our
    own user namespace, so root of an unprivileged namespace appears as the user who created it.
    """
    uids = user_ids(host, pid)
    if not uids or any(uid not in accounts for uid in uids):
        return False
    if 0 not in uids:
        return True
    vector = read_proc(host, pid, "auxv")
    # A 64-bit kernel also runs 32-bit programs.
    for size in (4, 8):
        secure = AT_SECURE.to_bytes(size, sys.byteorder) + (1).to_bytes(size, sys.byteorder)
        if any(vector.startswith(secure, offset) for offset in range(0, len(vector), 2 * size)):
            return False
    return True


def in_our_pid_namespace(host: Host, pid: int) -> bool:
    """Return false for processes of containers, which are visible from the host."""
    return host.files.link(f"/proc/{pid}/ns/pid") == host.files.link("/proc/self/ns/pid")


def claimed_instance(host: Host, pid: int) -> str:
    """Return the resource named in the environment of a process. Check :func:`runs_as` first."""
    prefix = f"{TAG}=".encode()
    for entry in read_proc(host, pid, "environ").split(b"\0"):
        if entry.startswith(prefix):
            return entry[len(prefix) :].decode("utf-8", "replace")
    return ""


def members(
    host: Host,
    instance: str,
    record: PidRecord | None,
    user: str = "root",
    *,
    worker_uids: Collection[int] | None = None,
    known: Iterable[Process] = (),
    by_tag: bool = True,
) -> list[Process]:
    """Return the recorded process, its session, tagged processes of *user*, and all their descendants.

    Args:
        host: The machine.
        instance: The resource name that tagged processes carry in their environment.
        record: The main process, which may have exited.
        user: The account of the service.
        worker_uids: The accounts that a service running as root has switched to. None if not known.
        known: Processes identified earlier or by other evidence.
        by_tag: Whether the tag alone identifies a process.
    """
    uid = host.user_id(user)
    everything = all_processes(host)
    identities = {(process.pid, process.start) for process in known}
    pids = {process.pid for process in everything if (process.pid, process.start) in identities}
    if record:
        leader = read_process(host, record.pid)
        session = [process.pid for process in everything if record.pid in (process.session, process.pid)]
        if leader is None and (uid or worker_uids is not None):
            # Once the session is empty, any user can obtain its id by forking until the pid is reused.
            pids.update(pid for pid in session if runs_as(host, pid, {0, uid, *(worker_uids or ())}))
        elif leader is None or leader.start == record.start:
            pids.update(session)
    unidentified = {process.pid for process in everything} - pids if by_tag else set()
    for pid in unidentified:
        # Check the process's user ids before its environment, because reading the environment of a hostile process can
        # block indefinitely.
        if runs_as(host, pid, (uid,)) and claimed_instance(host, pid) == instance and in_our_pid_namespace(host, pid):
            pids.add(pid)
    while children := {process.pid for process in everything if process.parent in pids} - pids:
        pids |= children
    return [process for process in everything if process.pid in pids]


def running_programs(host: Host, programs: Iterable[str], user: str) -> list[Process]:
    """Return the processes of root or *user* that are named like one of *programs* (names or paths)."""
    names = {program.rpartition("/")[2][:COMM_LENGTH] for program in programs}
    accounts = (0, host.user_id(user))
    return [p for p in all_processes(host) if p.comm in names and runs_as(host, p.pid, accounts)]


def open_files(host: Host, pid: int) -> list[str]:
    """Return what the file descriptors of a process refer to: paths, or strings such as ``socket:[INODE]``."""
    try:
        descriptors = host.files.listdir(f"/proc/{pid}/fd")
    except (FileNotFoundError, ProcessLookupError, PermissionError):
        return []
    return [host.files.link(f"/proc/{pid}/fd/{descriptor}") for descriptor in descriptors]


def has_open_file_in(host: Host, pid: int, directory: str) -> bool:
    """Return whether the process has a file open below *directory*, under whichever path it sees that directory."""
    wanted = host.file_id(directory)
    parents = set()
    for path in open_files(host, pid):
        parts = path.split("/")
        parents.update(["/".join(parts[:length]) for length in range(2, len(parts))])
    return bool(wanted) and any(host.file_id(f"/proc/{pid}/root{parent}") == wanted for parent in parents)


def write_lock_holders(host: Host, paths: Iterable[str]) -> list[Process]:
    """Return the holders of POSIX write locks on *paths*. Unlike flock(2), these require write permission."""
    wanted = {host.file_id(path) for path in paths} - {""}
    if not wanted:
        return []
    rows = [line.split() for line in host.files.read("/proc/locks").decode().splitlines()]
    pids = {int(row[4]) for row in rows if row[1:4] == ["POSIX", "ADVISORY", "WRITE"] and row[5] in wanted}
    return [process for pid in sorted(pids) if (process := read_process(host, pid))]


def servers_in(
    host: Host, datadir: str, programs: Iterable[str], user: str, lock_files: Iterable[str] = ()
) -> list[Process]:
    """Return the servers whose working directory is *datadir*, as it is for every MariaDB, MySQL and NDB server.

    A server is one of *programs* run by root or *user*, or any process that has write-locked one of *lock_files*
    (relative to *datadir*). A shell or a backup tool in that directory is not a server.
    """
    wanted = host.file_id(datadir)
    if not wanted:
        return []
    candidates = running_programs(host, programs, user)
    candidates += write_lock_holders(host, [f"{datadir}/{name}" for name in lock_files])
    return list({p.pid: p for p in candidates if host.file_id(f"/proc/{p.pid}/cwd") == wanted}.values())
