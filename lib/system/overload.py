"""Distinguish an overloaded database, broker or proxy from a hung one. Both let a health check time out.

A hung instance stalls its peers or its node, so it must be restarted without the grace period that OpenStack services
get.

Restarting an overloaded instance would move its clients to the others, which then fail in the same way. The
evidence comes from the service's own threads. The load average is not used, because it also counts the threads that
wait for a hung disk.
"""

from __future__ import annotations

import os

from quorate.lib.system.disk import HUNG_AFTER

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from quorate.lib.system.host import Host
    from quorate.lib.system.process import Process

# The CPU demand, in cores, from which a service counts as overloaded.
OVERLOAD_CORES = 0.5
# The host has no CPU to spare if some thread waited for one during this percentage of the last 10 s. On a kernel
# without pressure stall information, the limit is a number of runnable threads per CPU.
SATURATED_PRESSURE, SATURATED_THREADS = 80.0, 4
# Seconds over which the demand is measured. The sentinel discards a check that overruns by half a second.
CPU_SAMPLE_TIME = 0.25
# A service whose CPU demand stays below this many cores counts as idle. The demand is measured over this many seconds.
IDLE_CORES, IDLE_SAMPLE_TIME = 0.01, 2.0
# Seconds after which an unresponsive service is restarted even if it is busy: it may be in an endless loop.
OVERLOAD_TIMEOUT = 600.0
# A series of health check timeouts ends after this many seconds without a timeout.
SERIES_GAP = 60.0


def record_timeout(host: Host, path: str) -> float:
    """Record a timeout in the file *path*, and return when the current series of timeouts began (Unix time)."""
    now = host.clock.time()
    try:
        first, last = map(float, host.files.read(path).split())
    except (OSError, ValueError):
        first, last = now, now
    if not 0 <= now - last < SERIES_GAP:
        first = now
    try:
        host.files.write(path, b"%.3f %.3f" % (first, now))
    except OSError:
        # If the time cannot be recorded, the next timeout starts a new series.
        pass
    return first


def explain_timeout(host: Host, processes: Sequence[Process], unresponsive_since: float) -> tuple[str, bool]:
    """Return why a service does not answer (or "" if that is unknown), and whether to wait instead of restarting it.

    This takes CPU_SAMPLE_TIME, or up to HUNG_AFTER seconds while a thread waits for a disk.

    Args:
        unresponsive_since: The Unix time of the first timeout. Overload is tolerated for OVERLOAD_TIMEOUT from then.
    """
    if any(process.stopped for process in processes):
        return "", False
    started_at = host.clock.monotonic()
    cores, blocked = _sample(host, processes, CPU_SAMPLE_TIME)
    stuck = blocked
    while stuck and host.clock.monotonic() - started_at < HUNG_AFTER:
        host.clock.sleep(CPU_SAMPLE_TIME)
        stuck = {thread: demand for thread, demand in stuck.items() if _is_still_blocked(host, thread, demand)}
    if stuck:
        return f"Hung disk ({_describe_wait(host, stuck)})", False
    if not 0 <= host.clock.time() - unresponsive_since < OVERLOAD_TIMEOUT:
        return "", False
    if cores is not None and cores >= OVERLOAD_CORES:
        return f"Overloaded (CPU demand {cores:.1f} cores)", True
    if blocked:
        return "Overloaded (its disk is slow, but answers)", True
    if _is_host_saturated(host):
        return "Overloaded (the host has no spare CPU time)", True
    return "", False


def is_busy(host: Host, processes: Sequence[Process]) -> bool:
    """Return whether the CPU demand of *processes* reaches OVERLOAD_CORES during IDLE_SAMPLE_TIME."""
    return (_sample(host, processes, IDLE_SAMPLE_TIME)[0] or 0.0) >= OVERLOAD_CORES


def is_idle(host: Host, processes: Sequence[Process]) -> bool:
    """Return whether *processes* need almost no CPU during IDLE_SAMPLE_TIME, although the host has CPU to spare."""
    if _is_host_saturated(host):
        return False
    cores, _ = _sample(host, processes, IDLE_SAMPLE_TIME)
    return cores is not None and cores < IDLE_CORES


def _sample(host: Host, processes: Sequence[Process], duration: float) -> tuple[float | None, dict[str, float]]:
    """Watch the threads for *duration* seconds.

    Returns their CPU demand in cores (None if it cannot be measured), and the :func:`_cpu_demand` of those that were in
    state D all the time. Demand includes the time spent waiting for a CPU, which dominates on an overloaded host.
    """
    before, started_at = _cpu_demand(host, processes), host.clock.monotonic()
    if not before:
        return None, {}
    host.clock.sleep(duration)
    after = _cpu_demand(host, processes)
    seconds = sum(after[thread] - before[thread] for thread in before.keys() & after.keys())
    cores = seconds / (host.clock.monotonic() - started_at)
    return cores, {thread: demand for thread, demand in before.items() if _is_still_blocked(host, thread, demand)}


def _cpu_demand(host: Host, processes: Sequence[Process]) -> dict[str, float]:
    """Return the seconds that each thread has been running or runnable, by its directory. Empty without schedstat."""
    demand = {}
    for process in processes:
        tasks = f"/proc/{process.pid}/task"
        try:
            threads = host.files.listdir(tasks)
        except OSError:
            continue
        for thread in threads:
            if (seconds := _thread_demand(host, f"{tasks}/{thread}")) is not None:
                demand[f"{tasks}/{thread}"] = seconds
    return demand


def _thread_demand(host: Host, thread: str) -> float | None:
    try:
        running, runnable, *_ = _read(host, f"{thread}/schedstat").split()
        return (int(running) + int(runnable)) / 1e9
    except ValueError:
        return None


def _is_still_blocked(host: Host, thread: str, demand: float) -> bool:
    """Return whether *thread* is in state D, and has not run since its demand was *demand*."""
    return _read(host, f"{thread}/stat").rpartition(b")")[2][:2] == b" D" and _thread_demand(host, thread) == demand


def _describe_wait(host: Host, threads: Collection[str]) -> str:
    """Name a file for which one of *threads* waits. If the kernel does not show one, name their working directory."""
    for thread in threads:
        # The first argument of write, fsync and similar calls is a file descriptor. Reading its link needs no disk.
        call = _read(host, f"{thread}/syscall").split()
        path = host.files.link(f"{thread}/fd/{int(call[1], 16)}") if len(call) > 3 else ""
        if path.startswith("/"):
            return f"a thread is in state D on {path}"
    return f"a thread is in state D, with working directory {host.files.link(f'{min(threads)}/cwd') or 'unknown'}"


def _is_host_saturated(host: Host) -> bool:
    """Return whether threads queue for the CPUs. See https://docs.kernel.org/accounting/psi.html."""
    if pressure := _read(host, "/proc/pressure/cpu").partition(b"some avg10=")[2].split():
        return float(pressure[0]) >= SATURATED_PRESSURE
    runnable = _read(host, "/proc/stat").partition(b"procs_running")[2].split()
    return bool(runnable) and int(runnable[0]) >= SATURATED_THREADS * (os.cpu_count() or 1)


def _read(host: Host, path: str) -> bytes:
    try:
        return host.files.read(path)
    except OSError:
        return b""
