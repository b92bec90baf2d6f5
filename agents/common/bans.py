"""Delay the start of a member while the other nodes' sentinels ban it, or while its disk is still too slow."""

from __future__ import annotations

import time
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.lib.ocf import sentinel_client
from quorate.lib.ocf.backoff import StartDeferred
from quorate.lib.ocf.declare import RUN_DIR
from quorate.lib.system.disk import DiskProbe, DiskProblem

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

BANNED = "[banned]"
"""The code that begins the exit reason of a start during a ban. `quorate deploy` recognises a banned member by it."""
SHORTEST_DELAY = 5
LONGEST_DELAY = 30
"""The longest delay in seconds between two start attempts of a banned member.

Each attempt checks that a majority still runs without this member.
"""
TEST_WRITES = 10
TEST_WRITES_TIMEOUT = 0.8
"""Seconds in which the disk of a returning member must finish TEST_WRITES synchronous writes."""


@dataclass(frozen=True)
class BanStatus:
    """What the local sentinel knows about the ban of this node's member.

    Attributes:
        error: The error with which a start must fail while the ban lasts, or None.
        has_just_ended: The ban is over, and the member has not rejoined yet.
    """

    error: StartDeferred | None = None
    has_just_ended: bool = False


def read_status(host: Host, service: str, instance: str) -> BanStatus:
    """Ask the local sentinel about the resource *instance*. Without an answer, there is no ban."""
    state, _, seconds = sentinel_client.ask(host, f"ban {service}", RUN_DIR).partition(" ")
    if state == "banned" and seconds.isdecimal():
        length = f"for at least another {seconds} s" if int(seconds) else "until its node answers in time"
        reason = f"{BANNED} Stopped as sick {length}. To end that: quorate-recover {instance} --cleanup"
        return BanStatus(error=StartDeferred(reason, min(max(int(seconds), SHORTEST_DELAY), LONGEST_DELAY)))
    return BanStatus(has_just_ended=state == "returning")


def slow_disk(directory: str) -> str:
    """Write to the disk of *directory*. Return a message if the disk is too slow, and otherwise ""."""
    probe = DiskProbe(directory)
    end = time.monotonic() + TEST_WRITES_TIMEOUT
    try:
        for _ in range(TEST_WRITES):
            probe.check(max(0.0, end - time.monotonic()))
    except DiskProblem:
        return f"The disk of {directory} does not finish {TEST_WRITES} writes within {TEST_WRITES_TIMEOUT:g} s"
    return ""
