"""Distinguish an overloaded service from a hung one. Both let a health check time out.

Restarting an overloaded instance would move its clients to the others, which then fail in the same way.
"""

from __future__ import annotations

import os

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

    from quorate.lib.system.host import Host
    from quorate.lib.system.process import Process

# The CPU demand from which a service counts as overloaded.
OVERLOAD_CORES = 0.5
# The load average per CPU from which the host counts as overloaded.
OVERLOAD_PER_CPU = 4.0
# Seconds over which the demand is measured. The sentinel discards a check that overruns by half a second.
CPU_SAMPLE_TIME = 0.25
# The CPU demand below which a service is waiting, and the seconds over which that is measured.
IDLE_CORES, IDLE_SAMPLE_TIME = 0.01, 2.0
# Seconds after which an unresponsive service is restarted even if it is busy: it may be in an endless loop.
OVERLOAD_TIMEOUT = 600.0
# Seconds without a timeout that end a series of timeouts.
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
        # The next timeout then starts a new series.
        pass
    return first


def describe_overload(host: Host, processes: Sequence[Process], unresponsive_since: float) -> str:
    """Measure the CPU demand of an unresponsive service. Return a message if it is overloaded, or "" if it is hung.

    Demand includes the time spent waiting for a CPU, which dominates on an overloaded host. This takes CPU_SAMPLE_TIME.
    """
    if not 0 <= host.clock.time() - unresponsive_since < OVERLOAD_TIMEOUT or any(each.stopped for each in processes):
        return ""
    if (load := _load_per_cpu(host)) >= OVERLOAD_PER_CPU:
        # The service's workers may be idle only because they wait for another slow service.
        return f"Overloaded (load average {load:.0f} per CPU)"
    cores = _measure_cores(host, processes, CPU_SAMPLE_TIME) or 0.0
    return f"Overloaded (CPU demand {cores:.1f} cores)" if cores >= OVERLOAD_CORES else ""


def is_busy(host: Host, processes: Sequence[Process]) -> bool:
    """Return whether *processes* themselves want OVERLOAD_CORES during IDLE_SAMPLE_TIME, whatever the host's load."""
    return (_measure_cores(host, processes, IDLE_SAMPLE_TIME) or 0.0) >= OVERLOAD_CORES


def is_idle(host: Host, processes: Sequence[Process]) -> bool:
    """Return whether *processes* want almost no CPU time during IDLE_SAMPLE_TIME, on a host that is not overloaded."""
    if _load_per_cpu(host) >= OVERLOAD_PER_CPU:
        return False
    cores = _measure_cores(host, processes, IDLE_SAMPLE_TIME)
    return cores is not None and cores < IDLE_CORES


def _measure_cores(host: Host, processes: Sequence[Process], duration: float) -> float | None:
    """Return the CPU demand over *duration* seconds, or None if it cannot be measured."""
    before, started_at = _cpu_demand(host, processes), host.clock.monotonic()
    if not before:
        return None
    host.clock.sleep(duration)
    after = _cpu_demand(host, processes)
    seconds = sum(after[thread] - before[thread] for thread in before.keys() & after.keys())
    return seconds / (host.clock.monotonic() - started_at)


def _load_per_cpu(host: Host) -> float:
    try:
        return float(host.files.read("/proc/loadavg").split()[0]) / (os.cpu_count() or 1)
    except (OSError, ValueError, IndexError):
        return 0.0


def _cpu_demand(host: Host, processes: Sequence[Process]) -> dict[str, float]:
    """Return the seconds that each thread has spent running or runnable. Empty if the kernel has no schedstat."""
    demand = {}
    for process in processes:
        tasks = f"/proc/{process.pid}/task"
        try:
            threads = host.files.listdir(tasks)
        except OSError:
            continue
        for thread in threads:
            try:
                running, runnable, *_ = host.files.read(f"{tasks}/{thread}/schedstat").split()
                demand[thread] = (int(running) + int(runnable)) / 1e9
            except (OSError, ValueError):
                continue
    return demand
