"""Keep a member that the majority has stopped out of its cluster for a while.

Most causes end with a restart, and cannot be tested without one. So the member returns by itself when its ban has
ended. Each relapse doubles the ban, so that a lasting cause interrupts the clients ever more rarely.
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

FIRST_BAN = 60.0
LONGEST_BAN = 3600.0
RELAPSE_TIME = 3600.0
"""Seconds after the end of a ban within which another stop is a relapse."""
RETRY_INTERVAL = 30
"""The most seconds between two starts during a ban. Each checks that the others can still do without the member."""
BANNED = "Stopped as sick"
"""How the exit reason of a start during the ban begins. `quorate deploy` recognises the member by it."""
TEST_WRITES = 10
TEST_WRITES_TIMEOUT = 0.8
"""Seconds in which a disk that was slow must finish TEST_WRITES synchronous writes."""


@dataclass(frozen=True, kw_only=True)
class Stop:
    """The last stop of a member.

    Attributes:
        times: The monotonic time of the last stop for each cause.
        ban: Seconds from the last stop until the member may start.
        has_returned: It has been allowed to start since.
    """

    cause: str
    evidence: str
    times: dict[str, float]
    ban: float = FIRST_BAN
    has_returned: bool = False

    @property
    def banned_until(self) -> float:
        """The monotonic time at which the ban ends."""
        return max(self.times.values(), default=0.0) + self.ban


def record(host: Host, instance: str, cause: str, evidence: str, *, run_dir: str = "") -> None:
    """Record that the resource *instance* is being stopped on this node. Raises OSError."""
    now = host.clock.monotonic()
    last = last_stop(host, instance, run_dir=run_dir)
    if last is None or now - last.banned_until >= RELAPSE_TIME:
        ban = FIRST_BAN
    elif last.has_returned:
        ban = min(2 * last.ban, LONGEST_BAN)
    else:
        # This is another attempt at the same stop.
        ban = last.ban
    stop = Stop(cause=cause, evidence=evidence, times=(last.times if last else {}) | {cause: now}, ban=ban)
    host.files.write(STOPPED_MEMBER.path(instance, run=run_dir), json.dumps(asdict(stop)).encode())


def record_return(host: Host, instance: str, stop: Stop) -> None:
    """Record that the resource *instance* may start after *stop*. Raises OSError."""
    host.files.write(STOPPED_MEMBER.path(instance), json.dumps(asdict(replace(stop, has_returned=True))).encode())


def last_stop(host: Host, instance: str, *, run_dir: str = "") -> Stop | None:
    """Return the last stop of the resource *instance* since its last cleanup, if there is a readable record."""
    try:
        fields = dict(json.loads(host.files.read(STOPPED_MEMBER.path(instance, run=run_dir))))
        # Version 0.4.0 marks a relapse instead of giving it a length.
        if fields.pop("is_repeated", False):
            fields["ban"] = LONGEST_BAN
        return Stop(**fields)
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
