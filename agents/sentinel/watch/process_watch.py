"""Watch one process, and report its failure to Pacemaker.

One thread waits for the exit, and another runs a health check each second. So a hung check delays no report of an exit.
"""

from __future__ import annotations

import math
import os
import random
import select
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import ExitStack
from typing import TYPE_CHECKING
from xml.etree import ElementTree

from quorate.agents.sentinel.background import LogOnce
from quorate.agents.sentinel.decide.failures import REPORTED, RETRY_INTERVAL, Failure, ProcessState, State
from quorate.agents.sentinel.pacemaker import Cluster, Veto, report_veto
from quorate.agents.sentinel.watch.health_checks import HealthChecker
from quorate.lib.ocf import Log
from quorate.lib.ocf.watch_records import WatchRecord
from quorate.lib.system import pidfd
from quorate.lib.system.process import PidRecord, Process, read_recorded_process

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

CHECK_INTERVAL = 1.0
STALL_THRESHOLD = 0.5
"""A tick or a check that overruns by this many seconds means that the sentinel itself was paused or starved of CPU."""
STALL_LOG_INTERVAL = 60.0
CIB_SYNC_DELAY = 0.3
"""Seconds to wait before reading the CIB for a non-Quorate resource, whose agent does not announce a planned stop.

Pacemaker records the stop as pending before it begins, but the local CIB can lag by this much.
"""
_PHASE = random.random()
"""The checks of one node start together, which saves wake-ups, but not in step with those of the other nodes."""


class Stalls:
    """Notices that the sentinel has stalled, because a tick of its event loop is late."""

    def __init__(self, log: Log) -> None:
        self._due_at = math.inf
        self.count = 0
        self._log = log
        self._seen_at = self._logged_at = -math.inf

    def expect_tick(self, seconds: float) -> None:
        """Record a tick. The next one is due after *seconds*."""
        self.last()
        self._due_at = time.monotonic() + seconds

    def last(self) -> float:
        """Return the monotonic time at which the last stall has ended. Any thread may call this."""
        now = time.monotonic()
        if now > self._due_at + STALL_THRESHOLD:
            self.count += self._seen_at < self._due_at
            self._seen_at = now
            if now - self._logged_at > STALL_LOG_INTERVAL:
                self._logged_at = now
                self._log.info("The sentinel was paused or starved of CPU; discarding recent failed health checks")
        return self._seen_at


class ProcessWatch:
    """The watch on the process in *record*.

    Args:
        failures: Receives the Unix time, the resource id and the :class:`Failure` of each failure.
        on_exit: Is called from another thread when the process has exited.
        is_registered: Returns whether the watch record or the pid file still names the process.

    Attributes:
        checker: The health check, or None to watch only for the exit.
        healthy_until: The monotonic time until which the last check justifies a health lease.
    """

    def __init__(
        self,
        host: Host,
        log: Log,
        cluster: Cluster,
        *,
        record: WatchRecord,
        state: ProcessState,
        stalls: Stalls,
        is_registered: Callable[[WatchRecord], bool],
        failures: deque[tuple[float, str, Failure]],
        on_exit: Callable[[ProcessWatch], object],
    ) -> None:
        self.record = record
        self.state = state
        self.checker: HealthChecker | None = None
        self.healthy_until = -math.inf
        self._host = host
        self._log = log
        self._cluster = cluster
        self._stalls = stalls
        self._is_registered = is_registered
        self._failures = failures
        self._on_exit = on_exit
        self._log_error = LogOnce(log.error)
        self._lock = threading.Lock()
        self._closed = threading.Event()
        self._announced: Failure | None = None
        self._checked_from = time.monotonic()

    def start(self) -> None:
        for name, work in (("checks", self._repeat_checks), ("exit", self._watch_for_exit)):
            threading.Thread(target=work, name=f"{name} of {self.record.instance}", daemon=True).start()

    def close(self) -> None:
        """Report nothing from now on. This does not wait for the threads."""
        self._closed.set()

    def is_healthy(self, now: float) -> bool:
        return now < self.healthy_until and self.state.state(now) is State.ALIVE

    def _process(self) -> Process | None:
        return read_recorded_process(self._host, PidRecord(self.record.pid, self.record.start))

    def _watch_for_exit(self) -> None:
        with ExitStack() as stack:
            exits = select.poll()
            try:
                stack.callback(os.close, descriptor := pidfd.open_process(self.record.pid))
                exits.register(descriptor, select.POLLIN)
            except OSError:
                # The loop below then finds the exit a little later.
                pass
            # The pid may have been reused before the descriptor was opened, so only /proc shows the exit.
            while not self._closed.is_set() and not self._guarded(self._notice_exit):
                exits.poll(1000 * RETRY_INTERVAL)
        while self.state.failure and self.state.failure.due_at < math.inf and not self._closed.wait(RETRY_INTERVAL):
            self._guarded(self._notice_exit)

    def _notice_exit(self) -> bool:
        if not self.state.has_exited:
            if self._process():
                return False
            self._on_exit(self)
        with self._lock:
            self.state.on_exit(time.monotonic())
            self._report_if_due()
        return True

    def _repeat_checks(self) -> None:
        while not self._closed.wait(CHECK_INTERVAL - (time.monotonic() - _PHASE) % CHECK_INTERVAL):
            if self.state.has_exited or self.state.is_reported:
                return
            self._guarded(self._check)

    def _check(self) -> None:
        checker, process = self.checker, self._process()
        if checker is None or process is None:
            return
        previous, started = self._checked_from, time.monotonic()
        self._checked_from = started
        result = checker.check(process)
        now, stalled_at = time.monotonic(), self._stalls.last()
        longest = checker.timeout + STALL_THRESHOLD
        self.healthy_until = now + CHECK_INTERVAL + longest if result.healthy else -math.inf
        with self._lock:
            if stalled_at >= previous:
                self.state.discard_failed_checks()
            # A check that a stall of the sentinel has interrupted does not show that the service has failed.
            if not result.detail or (stalled_at < started and now - started < longest):
                self.state.on_check(now, result.detail, timed_out=result.timed_out)
                self._report_if_due()

    def _guarded(self, step: Callable[[], bool | None]) -> bool | None:
        """Run *step*. An error in the sentinel is no failure of the service, so it is only logged."""
        try:
            return step()
        except Exception as error:
            self._log_error(f"{self.record.instance}: cannot run health checks: {type(error).__name__}: {error}")
            self._closed.wait(CHECK_INTERVAL)
            return None

    def _report_if_due(self) -> None:
        failure, instance = self.state.failure, self.record.instance
        if failure is None or failure.due_at > time.monotonic() or self._closed.is_set():
            return
        if failure is not self._announced:
            self._announced = failure
            self._failures.append((time.time(), instance, failure))
            time.sleep(0.0 if self.record.agent else CIB_SYNC_DELAY)
        before, veto = failure.outcome, self._veto()
        result = None if veto.reason else self._cluster.report_failure(instance)
        if result is None:
            outcome = f"suppressed: {veto.reason}"
        else:
            outcome = f"failed: {result.last_line()}" if result.rc else REPORTED
        now = time.monotonic()
        self.state.on_attempt(now, outcome, may_retry=result is not None or veto.retry)
        if outcome == REPORTED:
            self._log.warning(f"{instance}: {failure.reason}; reported to Pacemaker after {now - failure.at:.3f} s")
        elif outcome != before:
            self._log.warning(f"{instance}: {failure.reason}; not reported to Pacemaker: {outcome.partition(': ')[2]}")

    def _veto(self) -> Veto:
        if time.monotonic() < self.state.history.loops_until:
            return Veto("a crash loop is left to the monitors", retry=not self.state.has_exited)
        try:
            node = self._cluster.node()
            veto = report_veto(ElementTree.fromstring(self._cluster.query()), self.record.instance, node)
        except (OSError, ElementTree.ParseError) as error:
            return Veto(f"cannot query the CIB: {error}", retry=True)
        if not veto.reason and (self._closed.is_set() or not self._is_registered(self.record)):
            return Veto("the process is no longer registered with the sentinel")
        return veto
