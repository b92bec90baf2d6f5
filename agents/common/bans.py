"""Make the start of a member wait while the other nodes' sentinels hold its ban, or while it would do harm again."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from quorate.lib.ocf import sentinel_client
from quorate.lib.ocf.backoff import StartDeferred
from quorate.lib.ocf.declare import RUN_DIR
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.system.disk import DiskProbe, DiskProblem

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

BANNED = "Stopped as sick"
"""How the exit reason of a start during the ban begins. `quorate deploy` recognises the member by it."""
SHORTEST_DELAY = 5
LONGEST_DELAY = 30
"""Seconds between two starts during a ban. Each checks that the others can still do without the member."""
TEST_WRITES = 10
TEST_WRITES_TIMEOUT = 0.8
"""Seconds in which the disk of a returning member must finish TEST_WRITES synchronous writes."""


def start_obstacle(host: Host, service: str, instance: str, remaining_cause: Callable[[], str]) -> OcfError | None:
    """Return the error with which the start of the resource *instance* should fail, or None.

    *remaining_cause* returns why the member would hold up its cluster again, or "". It is called only after a ban.
    """
    state, _, seconds = sentinel_client.ask(host, f"ban {service}", RUN_DIR).partition(" ")
    if state == "banned" and seconds.isdecimal():
        length = f"for another {seconds} s" if int(seconds) else "until its node answers in time"
        reason = f"{BANNED}, and banned {length}. To end that: quorate-recover {instance} --cleanup"
        return StartDeferred(reason, min(max(int(seconds), SHORTEST_DELAY), LONGEST_DELAY))
    if state == "returning" and (cause := remaining_cause()):
        return OcfError(ERR_GENERIC, cause)
    return None


def slow_disk(directory: str) -> str:
    """Write to the disk of *directory*, and return why it is too slow, or ""."""
    probe = DiskProbe(directory)
    end = time.monotonic() + TEST_WRITES_TIMEOUT
    try:
        for _ in range(TEST_WRITES):
            probe.check(max(0.0, end - time.monotonic()))
    except DiskProblem:
        return f"The disk of {directory} does not finish {TEST_WRITES} writes within {TEST_WRITES_TIMEOUT:g} s"
    return ""
