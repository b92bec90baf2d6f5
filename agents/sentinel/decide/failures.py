"""Decide when a watched process has failed, and when to report that. This module performs no I/O.

Invariants:
    1. Each process is reported to Pacemaker at most once.
    2. A report needs a process exit, FAILURE_THRESHOLD errors with no successful check between them, or one check that
        got no response for the agent's full ``check_timeout``.
    3. A stall of the sentinel discards failed checks, but never a process exit.
    4. An instance in a crash loop is left to Pacemaker's monitors.

Times are seconds on one monotonic clock.
"""

from __future__ import annotations

import math
from collections import deque
from dataclasses import dataclass
from enum import StrEnum

FAILURE_THRESHOLD = 3
# Seconds between two attempts to report a failure, and until the sentinel leaves that failure to Pacemaker's monitors.
RETRY_INTERVAL = 2.0
RETRY_LIMIT = 30.0
# An instance with more than this many failures within CRASH_LOOP_WINDOW seconds is in a crash loop. The crash loop ends
# when the process has not exited for that long.
CRASH_LOOP_REPORTS = 3
CRASH_LOOP_WINDOW = 120.0

PROCESS_EXITED = "main process exited"
PENDING = "pending"
REPORTED = "reported"


class State(StrEnum):
    ALIVE = "alive"
    SUSPECT = "suspect"
    FAILED = "failed"
    SUPPRESSED = "suppressed"


@dataclass(eq=False)
class Failure:
    """A failure that was found *at* that time. The next attempt to report it is *due_at* that time, or never.

    *outcome* is PENDING, REPORTED, or why the last attempt has not reported the failure.
    """

    reason: str
    at: float
    due_at: float
    outcome: str = PENDING


class History:
    """The number of *reports* about all processes of one instance, and the end of its crash loop."""

    def __init__(self) -> None:
        self.reports = 0
        self.loops_until = -math.inf
        self._reported_at = deque([-math.inf] * CRASH_LOOP_REPORTS, CRASH_LOOP_REPORTS)

    def add_failure(self, now: float, *, has_exited: bool) -> None:
        is_looping = now < self.loops_until
        is_frequent = now - self._reported_at[0] <= CRASH_LOOP_WINDOW
        if (is_looping and has_exited) or (is_frequent and not is_looping):
            self.loops_until = now + CRASH_LOOP_WINDOW

    def add_report(self, now: float) -> None:
        self.reports += 1
        self._reported_at.append(now)


@dataclass
class ProcessState:
    """What is known about one process of the instance that has this *history*.

    Attributes:
        detail: Why the last check has failed, or "".
        failure: The failure that has been reported, or that would justify a report now.
    """

    history: History
    checked_at: float | None = None
    detail: str = ""
    failed_checks: int = 0
    has_exited: bool = False
    failure: Failure | None = None

    @property
    def is_reported(self) -> bool:
        return self.failure is not None and self.failure.outcome == REPORTED

    def state(self, now: float) -> State:
        if self.is_reported:
            return State.FAILED
        if now < self.history.loops_until or (self.failure and self.failure.outcome != PENDING):
            return State.SUPPRESSED
        if self.failure:
            return State.FAILED
        return State.SUSPECT if self.failed_checks else State.ALIVE

    def on_exit(self, now: float) -> None:
        if not self.has_exited and not self.is_reported:
            self.history.add_failure(now, has_exited=True)
            self.failure = Failure(PROCESS_EXITED, at=now, due_at=now)
        self.has_exited = True

    def on_check(self, now: float, detail: str, *, timed_out: bool) -> None:
        """Record a health check. It has failed unless *detail* is empty."""
        if self.has_exited or self.is_reported:
            return
        self.checked_at, self.detail = now, detail
        if not detail:
            self.discard_failed_checks()
            return
        self.failed_checks += 1
        if self.failure is None and (timed_out or self.failed_checks >= FAILURE_THRESHOLD):
            self.history.add_failure(now, has_exited=False)
            self.failure = Failure(detail, at=now, due_at=now)

    def discard_failed_checks(self) -> None:
        if not self.has_exited and not self.is_reported:
            self.failed_checks, self.failure = 0, None

    def on_attempt(self, now: float, outcome: str, *, may_retry: bool) -> None:
        """Record the *outcome* of an attempt to report the failure."""
        assert self.failure
        self.failure.outcome = outcome
        if outcome == REPORTED:
            self.history.add_report(now)
        has_time = now + RETRY_INTERVAL <= max(self.failure.at, self.history.loops_until) + RETRY_LIMIT
        self.failure.due_at = now + RETRY_INTERVAL if may_retry and has_time and outcome != REPORTED else math.inf
