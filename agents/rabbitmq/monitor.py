"""Recognise the failed health checks that a restart would make worse: those of a paused or an overloaded broker."""

from __future__ import annotations

from quorate.agents.rabbitmq.state import PAUSED
from quorate.lib.rc import DEGRADED, OcfError
from quorate.lib.system.process import PidRecord, read_recorded_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from quorate.agents.rabbitmq.broker import Broker
    from quorate.agents.rabbitmq.state import Marker
    from quorate.lib.system.host import Host

# The CPU demand from which a broker counts as overloaded.
OVERLOAD_CORES = 0.5
# Seconds over which the demand is measured. The sentinel discards a check that overruns by half a second.
CPU_SAMPLE_TIME = 0.25
# Seconds after which an unresponsive broker is restarted even if it is overloaded.
OVERLOAD_TIMEOUT = 600.0
# Seconds without a handshake timeout that end a series of timeouts.
SERIES_GAP = 60.0


def tolerated_pause(broker: Broker, track_pause: Callable[[], float]) -> OcfError | None:
    """Return OCF_DEGRADED if the broker is paused and ``pause_timeout`` has not expired.

    It may resume at any moment, and a restart would then lose messages that only it has. *track_pause* starts the
    pause timer if necessary and returns its value in seconds.
    """
    if not broker.is_paused():
        return None
    paused_or_booting = 1 + sum(broker.status_at(address) == PAUSED for address in broker.other_peers().values())
    timeout = broker.params.seconds("pause_timeout") * (2 if 2 * paused_or_booting > len(broker.peers()) else 1)
    paused_for = track_pause()
    if paused_for >= timeout:
        return None
    return OcfError(DEGRADED, f"Broker paused by partition handling for {paused_for:.0f} s")


def record_handshake_timeout(marker: Marker, now: float) -> float:
    """Record an AMQP handshake timeout, and return when the current series of timeouts began (Unix time)."""
    try:
        first, last = map(float, marker.read().split())
    except (OSError, ValueError):
        first, last = now, now
    if not 0 <= now - last < SERIES_GAP:
        first = now
    try:
        marker.write(f"{first:.3f} {now:.3f}")
    except OSError:
        # The next timeout then starts a new series.
        pass
    return first


def describe_overload(host: Host, record: PidRecord | None, unresponsive_since: float) -> str | None:
    """Measure an unresponsive broker's CPU demand. Return a message if it is overloaded, or None if it should restart.

    Restarting an overloaded broker would move all its clients to the other brokers at once. Demand includes the time
    spent waiting for a CPU, which dominates on an overloaded host.
    """
    if not 0 <= host.clock.time() - unresponsive_since < OVERLOAD_TIMEOUT:
        return None
    process = read_recorded_process(host, record) if record else None
    if process is None or process.stopped:
        return None
    before, started_at = _cpu_demand(host, process.pid), host.clock.monotonic()
    host.clock.sleep(CPU_SAMPLE_TIME)
    after = _cpu_demand(host, process.pid)
    if before is None or after is None:
        return None
    cores = (after - before) / (host.clock.monotonic() - started_at)
    return f"Broker overloaded (CPU demand {cores:.1f} cores)" if cores >= OVERLOAD_CORES else None


def _cpu_demand(host: Host, pid: int) -> float | None:
    """Return the seconds that the threads of *pid* have spent running or runnable, or None without schedstat."""
    tasks, total = f"/proc/{pid}/task", 0
    try:
        for thread in host.files.listdir(tasks):
            running, runnable, *_ = host.files.read(f"{tasks}/{thread}/schedstat").split()
            total += int(running) + int(runnable)
    except (OSError, ValueError):
        return None
    return total / 1e9
