"""Keep a member that the majority has stopped out of its cluster until the cause is gone.

Most causes end with a restart, and cannot be tested without one. So a member gets one restart for each cause. If it is
stopped for the same cause again, it waits for an operator instead of interrupting the clients in a loop.
"""

from __future__ import annotations

import json
import time
from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING

from quorate.lib.ocf.declare import STOPPED_MEMBER
from quorate.lib.system.disk import DiskProbe, DiskProblem

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

RELAPSE_TIME = 3600.0
"""Seconds within which a second stop shows that the restart has not removed the cause."""
STOPPED_TWICE = "Stopped twice as sick"
"""How the exit reason of such a member's start begins. `quorate deploy` recognises the member by it."""
TEST_WRITES = 10
TEST_WRITES_TIMEOUT = 0.8
"""Seconds in which a disk that was slow must finish TEST_WRITES synchronous writes."""


@dataclass(frozen=True, kw_only=True)
class Stop:
    """The last stop of a member.

    Attributes:
        times: The monotonic time of the last stop for each cause.
        is_repeated: It had been stopped for the same *cause* within RELAPSE_TIME.
        has_returned: It has been allowed to start since.
    """

    cause: str
    evidence: str
    times: dict[str, float]
    is_repeated: bool
    has_returned: bool = False


def record(host: Host, instance: str, cause: str, evidence: str, *, run_dir: str = "") -> None:
    """Record that the resource *instance* is being stopped on this node. Raises OSError."""
    now = host.clock.monotonic()
    last = last_stop(host, instance, run_dir=run_dir)
    times = last.times if last else {}
    is_repeated = cause in times and now - times[cause] < RELAPSE_TIME
    if last and not last.has_returned:
        # This is another attempt at the same stop.
        is_repeated = last.is_repeated
    stop = Stop(cause=cause, evidence=evidence, times=times | {cause: now}, is_repeated=is_repeated)
    host.files.write(STOPPED_MEMBER.path(instance, run=run_dir), json.dumps(asdict(stop)).encode())


def record_return(host: Host, instance: str, stop: Stop) -> None:
    """Record that the resource *instance* may start after *stop*. Raises OSError."""
    host.files.write(STOPPED_MEMBER.path(instance), json.dumps(asdict(replace(stop, has_returned=True))).encode())


def last_stop(host: Host, instance: str, *, run_dir: str = "") -> Stop | None:
    """Return the last stop of the resource *instance* since its last cleanup, if there is a readable record."""
    try:
        return Stop(**json.loads(host.files.read(STOPPED_MEMBER.path(instance, run=run_dir))))
    except (OSError, TypeError, ValueError):
        return None


def slow_disk(directory: str) -> str:
    """Write to the disk of *directory*, and return why it is still too slow, or ""."""
    probe = DiskProbe(directory)
    end = time.monotonic() + TEST_WRITES_TIMEOUT
    try:
        for _ in range(TEST_WRITES):
            probe.check(max(0.0, end - time.monotonic()))
    except DiskProblem:
        return f"The disk of {directory} does not finish {TEST_WRITES} writes within {TEST_WRITES_TIMEOUT:g} s"
    return ""
