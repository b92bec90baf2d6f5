"""Run a health check on each watched instance about once a second.

One shared thread checks all instances back to back, which costs a third of the CPU of waking up for each with cold
caches. The interval has jitter so that the nodes do not run their checks in step.

The shared thread uses a short timeout, so a hung service barely delays the others. Exceeding it is not a failure: the
instance moves to a dedicated thread that waits as long as its monitor would, until it responds quickly again.
"""

from __future__ import annotations

import random
import threading
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from quorate.agents.sentinel.observe.health_checks import CheckResult, HealthChecker

if TYPE_CHECKING:
    from quorate.lib.system.host import Clock

# Seconds between rounds of checks, and the random variation as a fraction of that.
CHECK_INTERVAL = 1.0
JITTER = 0.04
# The timeout in seconds of a check in the shared thread, and the minimum timeout of a check in a dedicated thread.
FAST_TIMEOUT = 0.2
MIN_SLOW_TIMEOUT = 1.0
# A sleep or check that overruns by this many seconds means that the sentinel itself was paused or starved of CPU.
STALL_THRESHOLD = 0.5
# Seconds without a heartbeat after which the shared thread counts as hung.
HEARTBEAT_TIMEOUT = 4.5


class CheckScheduler:
    """Runs health checks in background threads.

    These threads call *on_result* with each CheckResult, or with None when they detect that the sentinel has stalled.
    Only one thread may call :meth:`add` and :meth:`remove`.
    """

    def __init__(
        self, clock: Clock, on_result: Callable[[CheckResult | None], object], *, interval: float = CHECK_INTERVAL
    ) -> None:
        self._clock = clock
        self._on_result = on_result
        # The checkers by instance. The mapping is replaced, and never changed, so any thread may read it.
        self._checkers: Mapping[str, HealthChecker] = {}
        # The checkers that have a dedicated thread.
        self._slow: set[HealthChecker] = set()
        self._thread = threading.Thread(target=self._run, name="checks", daemon=True)
        self.heartbeat_at = clock.monotonic()
        self.interval = interval
        self._rng = random.Random()

    def start(self) -> None:
        self._thread.start()

    def add(self, checker: HealthChecker) -> None:
        """Start checking an instance, replacing its previous checker."""
        self._checkers = {**self._checkers, checker.watched.instance: checker}

    def remove(self, instance: str) -> None:
        """Stop checking *instance*."""
        self._checkers = {other: checker for other, checker in self._checkers.items() if other != instance}

    def is_running(self, now: float) -> bool:
        """Return whether the shared thread is still making progress."""
        return self._thread.is_alive() and now - self.heartbeat_at < HEARTBEAT_TIMEOUT

    # --- shared thread

    def _run(self) -> None:
        self.heartbeat_at = self._clock.monotonic()
        due = self.heartbeat_at + self.interval * self._rng.random()
        while True:
            wait = max(0.0, due - self._clock.monotonic())
            self._clock.sleep(wait)
            self._heartbeat(wait)
            started = self.heartbeat_at
            for checker in self._checkers.values():
                if checker not in self._slow:
                    self._check(checker)
            # Count from the due time to avoid drift, but leave at least half an interval between rounds.
            due = max(self._next_due(due), started + self.interval / 2)

    def _heartbeat(self, planned: float) -> bool:
        """Record a heartbeat and return whether it came on time, *planned* seconds after the previous one.

        A late heartbeat is reported as a stall. The measured intervals are contiguous, so no stall can be missed.
        """
        before = self.heartbeat_at
        self.heartbeat_at = self._clock.monotonic()
        if self.heartbeat_at - before - planned <= STALL_THRESHOLD:
            return True
        self._on_result(None)
        return False

    def _check(self, checker: HealthChecker) -> None:
        started = self._clock.monotonic()
        result = checker.check(FAST_TIMEOUT)
        # Report a stall of the sentinel before the check's result, so that the state machine discards a check that the
        # stall interrupted.
        on_time = self._heartbeat(FAST_TIMEOUT)
        if result is not None:
            # A check that exceeds FAST_TIMEOUT marks the instance as suspect, but does not count towards a failure.
            self._on_result(result)
        slow = self.heartbeat_at - started >= FAST_TIMEOUT * 0.95
        if not slow or (not on_time and result is not None and not result.timed_out):
            return
        instance = checker.watched.instance
        self._slow.add(checker)
        threading.Thread(target=self._run_dedicated, args=(checker,), name=f"checks of {instance}", daemon=True).start()

    def _next_due(self, previous: float) -> float:
        return previous + self.interval * (1 + JITTER * (2 * self._rng.random() - 1))

    # --- dedicated thread of a slow instance

    def _run_dedicated(self, checker: HealthChecker) -> None:
        instance = checker.watched.instance
        while self._checkers.get(instance) is checker:
            started = self._clock.monotonic()
            # Wait as long as the agent's monitor would: slow responses are not failures.
            timeout = max(MIN_SLOW_TIMEOUT, checker.check_timeout)
            result = checker.check(timeout)
            duration = self._clock.monotonic() - started
            # Discard a failure that overran its timeout: the sentinel stalled, so the service may be healthy.
            if result is not None and (duration < timeout + STALL_THRESHOLD or not result.detail):
                self._on_result(result)
            if duration < FAST_TIMEOUT / 2:
                break
            # Yield to other threads even if the next check is overdue.
            self._clock.sleep(max(0.01, self._next_due(started) - self._clock.monotonic()))
        self._slow.discard(checker)
