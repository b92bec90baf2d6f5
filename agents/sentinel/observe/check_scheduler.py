"""Run a health check on each watched instance about once a second, in a thread for each instance.

Each check waits as long as the agent's monitor would. A shorter wait would make a busy service do the work of each
check twice, and the monitors a third time.
"""

from __future__ import annotations

import random
import threading
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from quorate.agents.sentinel.observe.health_checks import CheckResult, HealthChecker

if TYPE_CHECKING:
    from quorate.lib.system.host import Clock

CHECK_INTERVAL = 1.0
STALL_THRESHOLD = 0.5
"""A tick or a check that overruns by this many seconds means that the sentinel itself was paused or starved of CPU."""


class CheckScheduler:
    """Runs health checks in background threads, which call *on_result*.

    Only one thread may call :meth:`add` and :meth:`remove`.
    """

    def __init__(
        self, clock: Clock, on_result: Callable[[CheckResult], object], *, interval: float = CHECK_INTERVAL
    ) -> None:
        self._clock = clock
        self._on_result = on_result
        self._interval = interval
        # The checks of one node start together, which saves wake-ups, but not in step with those of the other nodes.
        self._phase = random.uniform(0, interval)
        # The checkers by instance. The mapping is replaced, and never changed, so any thread may read it.
        self._checkers: Mapping[str, HealthChecker] = {}

    def add(self, checker: HealthChecker) -> None:
        """Start checking an instance, replacing its previous checker."""
        instance = checker.watched.instance
        self._checkers = {**self._checkers, instance: checker}
        threading.Thread(target=self._run, args=(checker,), name=f"checks of {instance}", daemon=True).start()

    def remove(self, instance: str) -> None:
        """Stop checking *instance*."""
        self._checkers = {other: checker for other, checker in self._checkers.items() if other != instance}

    def _run(self, checker: HealthChecker) -> None:
        while True:
            self._clock.sleep(self._interval - (self._clock.monotonic() - self._phase) % self._interval)
            if self._checkers.get(checker.watched.instance) is not checker:
                return
            if result := checker.check():
                # Discard a failure that overran its timeout: the sentinel stalled, so the service may be healthy.
                has_overrun = self._clock.monotonic() - result.started >= result.check_timeout + STALL_THRESHOLD
                if not (has_overrun and result.detail):
                    self._on_result(result)
