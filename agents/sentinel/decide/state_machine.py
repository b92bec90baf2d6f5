"""Decide when a watched instance has failed. This module performs no I/O.

Invariants:
    1. Each process is reported to Pacemaker at most once, and only while it is registered.
    2. A report needs a process exit, FAILURE_THRESHOLD errors with no successful check between them, or one check that
        got no response for the agent's full ``check_timeout``.
    3. A stall of the sentinel discards failed checks, but never a process exit.
    4. An instance in a crash loop is left to Pacemaker's monitors.

Times are seconds on one monotonic clock.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from quorate.lib.ocf.watch_records import WatchRecord

# Consecutive check errors that count as a failure.
FAILURE_THRESHOLD = 3
# A check that times out returns slightly early, so this fraction of the timeout counts as all of it.
TIMEOUT_TOLERANCE = 0.99
# Seconds between two attempts to report a failure whose report was vetoed, and seconds until the sentinel leaves that
# failure to Pacemaker's monitors.
SUPPRESSED_RETRY_INTERVAL = 2.0
SUPPRESSED_RETRY_LIMIT = 30.0
# How often a report is attempted if crm_resource fails, and the seconds between the attempts.
REPORT_ATTEMPTS = 3
REPORT_RETRY_INTERVAL = 1.0
# An instance with more than this many reported failures within CRASH_LOOP_WINDOW seconds is in a crash loop. The crash
# loop ends when the process has not exited for that long.
CRASH_LOOP_REPORTS = 3
CRASH_LOOP_WINDOW = 120.0

# Stalls detected within this many seconds count as one, because each thread detects the same stall.
STALL_MERGE_WINDOW = 1.0

PROCESS_EXITED = "main process exited"


class State(StrEnum):
    ALIVE = "alive"
    SUSPECT = "suspect"
    FAILED = "failed"
    UNWATCHED = "unwatched"
    SUPPRESSED = "suppressed"


@dataclass(frozen=True)
class ProcessKey:
    """Identifies one run of the resource *instance*. *start* is the process's start time in clock ticks since boot."""

    instance: str
    pid: int
    start: int

    @classmethod
    def of(cls, record: WatchRecord) -> ProcessKey:
        """Return the key of the process in *record*."""
        return cls(record.instance, record.pid, record.start)


@dataclass(eq=False)
class Incident:
    """A failure that is to be reported to Pacemaker.

    Attributes:
        cancelled: It must no longer be reported. The reporter thread checks this just before reporting.
        exited: The process has exited, so a later successful check cannot cancel the incident.
        retry_at: When to submit it again, or 0 if no retry is scheduled.
    """

    key: ProcessKey
    reason: str
    at: float
    exited: bool
    cancelled: bool = False
    attempts: int = 0
    retry_at: float = 0.0


@dataclass
class InstanceState:
    """The state of the current process of one instance.

    Attributes:
        counts_from: Checks that started before this time are ignored.
        incident: The open incident.
        in_flight: The incident that the reporter is handling, which may have been cancelled since.
        left_to_monitors: Reporting was abandoned, until a check succeeds or the process exits.
        suppressed: The report of the open incident was suppressed.
        errors: The failed checks that were not timeouts.
    """

    key: ProcessKey
    counts_from: float
    checked_at: float | None = None
    dead: bool = False
    reported: bool = False
    incident: Incident | None = None
    in_flight: Incident | None = None
    left_to_monitors: bool = False
    suppressed: bool = False
    detail: str = ""
    failed_checks: int = 0
    errors: int = 0

    def reset_failures(self) -> None:
        """Reset the failure counters and cancel the open incident, unless it is a process exit."""
        self.failed_checks = 0
        self.errors = 0
        if self.incident is not None and not self.incident.exited:
            self.close_incident()

    def close_incident(self) -> None:
        if self.incident is not None:
            self.incident.cancelled = True
        self.incident = None
        self.suppressed = False


class StateMachine:
    """The states of all watched instances.

    The caller drains ``reports`` (incidents to report) and ``notices`` (log messages). It must return each incident
    exactly once, through ``on_reported``, ``on_suppressed``, ``on_report_failed`` or ``on_cancelled``.
    """

    def __init__(self) -> None:
        self.instances: dict[str, InstanceState] = {}
        self.reports: list[Incident] = []
        self.notices: list[str] = []
        self.counts: dict[str, int] = {}
        self.stall_count = 0
        self._stalled_at = float("-inf")
        # Keyed by instance and kept across restarts, because a crash loop spans several processes.
        self._report_times: dict[str, list[float]] = {}
        self._crash_loop_until: dict[str, float] = {}

    # --- registration

    def watch(self, key: ProcessKey, now: float) -> bool:
        """Start watching a process and return whether it is new. A process that is already watched keeps its state."""
        tracked = self.instances.get(key.instance)
        if tracked is not None:
            if tracked.key == key:
                return False
            tracked.close_incident()
        self.instances[key.instance] = InstanceState(key, counts_from=now)
        return True

    def forget(self, instance: str) -> None:
        """Stop watching *instance* and cancel its open incident."""
        tracked = self.instances.pop(instance, None)
        if tracked is not None:
            tracked.close_incident()

    def state(self, instance: str, now: float) -> State:
        """Return ALIVE, SUSPECT (checks are failing), FAILED, SUPPRESSED (not being reported) or UNWATCHED."""
        tracked = self.instances.get(instance)
        if tracked is None:
            return State.UNWATCHED
        if tracked.reported:
            return State.FAILED
        if tracked.left_to_monitors or tracked.suppressed or self._in_crash_loop(instance, now):
            return State.SUPPRESSED
        if tracked.dead or tracked.incident is not None:
            return State.FAILED
        return State.SUSPECT if tracked.failed_checks else State.ALIVE

    def _current(self, key: ProcessKey) -> InstanceState | None:
        tracked = self.instances.get(key.instance)
        return tracked if tracked is not None and tracked.key == key else None

    # --- observations

    def on_exit(self, key: ProcessKey, now: float) -> None:
        """Record that the process has exited."""
        tracked = self._current(key)
        if tracked is None or tracked.dead:
            return
        tracked.dead = True
        if tracked.reported:
            return
        if self._in_crash_loop(key.instance, now):
            self._crash_loop_until[key.instance] = now + CRASH_LOOP_WINDOW
            tracked.close_incident()
            tracked.left_to_monitors = True
            return
        tracked.left_to_monitors = False
        if tracked.incident is not None:
            # The incident is in flight or awaiting a retry. From now on a successful check cannot cancel it.
            tracked.incident.exited = True
        elif tracked.in_flight is not None:
            # The reporter still has an incident that was cancelled. Reopen it to avoid reporting twice.
            tracked.incident = tracked.in_flight
            tracked.incident.cancelled = False
            tracked.incident.exited = True
        else:
            self._report(tracked, PROCESS_EXITED, now, exited=True)

    def on_check(
        self, key: ProcessKey, started: float, now: float, detail: str, *, timed_out: bool, check_timeout: float
    ) -> None:
        """Record a health check. The arguments are those of ``health_checks.CheckResult``."""
        tracked = self._current(key)
        if tracked is None or started < tracked.counts_from or started <= self._stalled_at:
            return
        tracked.checked_at = now
        if tracked.dead or tracked.reported:
            return
        if not detail:
            tracked.reset_failures()
            tracked.left_to_monitors = False
            tracked.detail = ""
            return
        tracked.detail = detail
        tracked.failed_checks += 1
        if not timed_out:
            tracked.errors += 1
        if (
            tracked.left_to_monitors
            or tracked.incident is not None
            or tracked.in_flight is not None
            or self._in_crash_loop(key.instance, now)
        ):
            return
        # Only a check that waited as long as the monitor would proves a hang. Any number of shorter timeouts could come
        # from a service that is merely slow.
        hung = timed_out and now - started >= check_timeout * TIMEOUT_TOLERANCE
        if tracked.errors >= FAILURE_THRESHOLD or hung:
            self._report(tracked, detail, now, exited=False)

    def on_stall(self, now: float) -> None:
        """Record that the sentinel itself was paused or starved of CPU, which invalidates recent failed checks."""
        if now - self._stalled_at > STALL_MERGE_WINDOW:
            self.stall_count += 1
        self._stalled_at = now
        for tracked in self.instances.values():
            tracked.reset_failures()

    # --- report outcomes

    def on_reported(self, incident: Incident, now: float) -> None:
        """Record a successful report. It counts even if the incident was cancelled in the meantime."""
        instance = incident.key.instance
        self.counts[instance] = self.counts.get(instance, 0) + 1
        self._report_times.setdefault(instance, []).append(now)
        tracked = self._clear_in_flight(incident)
        if tracked is not None:
            tracked.close_incident()
            tracked.reported = True

    def on_suppressed(self, incident: Incident, now: float, *, retry: bool) -> None:
        """Record that a report was vetoed. If *retry* is true, try again until SUPPRESSED_RETRY_LIMIT has passed."""
        tracked = self._clear_in_flight(incident)
        if tracked is None or tracked.incident is not incident:
            return
        tracked.suppressed = True
        retry_at = now + SUPPRESSED_RETRY_INTERVAL
        may_retry = retry and retry_at <= incident.at + SUPPRESSED_RETRY_LIMIT
        self._retry_or_abandon(tracked, incident, retry_at if may_retry else 0.0)

    def on_report_failed(self, incident: Incident, now: float) -> None:
        """Record that ``crm_resource`` failed, and schedule a retry if attempts remain."""
        tracked = self._clear_in_flight(incident)
        if tracked is None or tracked.incident is not incident:
            return
        incident.attempts += 1
        self._retry_or_abandon(
            tracked, incident, now + REPORT_RETRY_INTERVAL if incident.attempts < REPORT_ATTEMPTS else 0.0
        )

    def on_cancelled(self, incident: Incident) -> None:
        """Record that the reporter skipped a cancelled incident.

        Resubmit it if a process exit has since reopened it.
        """
        tracked = self._clear_in_flight(incident)
        if tracked is not None and tracked.incident is incident:
            self._submit(tracked, incident)

    def _clear_in_flight(self, incident: Incident) -> InstanceState | None:
        tracked = self._current(incident.key)
        if tracked is None:
            return None
        if tracked.in_flight is incident:
            tracked.in_flight = None
        return tracked

    @staticmethod
    def _retry_or_abandon(tracked: InstanceState, incident: Incident, when: float) -> None:
        if when:
            incident.retry_at = when
        else:
            tracked.close_incident()
            tracked.left_to_monitors = True

    # --- timers

    def tick(self, now: float) -> None:
        """Resubmit the incidents whose retry is due, and end expired crash loops."""
        for tracked in self.instances.values():
            incident = tracked.incident
            if incident is not None and incident.retry_at and incident.retry_at <= now and tracked.in_flight is None:
                self._submit(tracked, incident)
        for instance, until in list(self._crash_loop_until.items()):
            if now >= until:
                del self._crash_loop_until[instance]
                looped = self.instances.get(instance)
                if looped is not None and not looped.dead:
                    # Discard the checks that failed during the crash loop.
                    looped.reset_failures()
                    looped.counts_from = now
                self.notices.append(f"{instance}: crash loop has ended, resuming failure reports")
        for instance, timestamps in list(self._report_times.items()):
            if now - timestamps[-1] > CRASH_LOOP_WINDOW:
                del self._report_times[instance]

    # --- helpers

    def _in_crash_loop(self, instance: str, now: float) -> bool:
        return now < self._crash_loop_until.get(instance, 0.0)

    def _report(self, tracked: InstanceState, reason: str, now: float, *, exited: bool) -> None:
        instance = tracked.key.instance
        recent = [
            timestamp for timestamp in self._report_times.get(instance, []) if now - timestamp <= CRASH_LOOP_WINDOW
        ]
        if len(recent) >= CRASH_LOOP_REPORTS:
            self._crash_loop_until[instance] = now + CRASH_LOOP_WINDOW
            tracked.left_to_monitors = tracked.dead
            self.notices.append(
                f"{instance}: {reason}; crash loop detected ({len(recent)} failures in {CRASH_LOOP_WINDOW:.0f} s), "
                f"leaving it to Pacemaker's monitors until it has not crashed for {CRASH_LOOP_WINDOW:.0f} s"
            )
            return
        tracked.incident = Incident(tracked.key, reason, at=now, exited=exited)
        self._submit(tracked, tracked.incident)

    def _submit(self, tracked: InstanceState, incident: Incident) -> None:
        incident.retry_at = 0.0
        tracked.in_flight = incident
        self.reports.append(incident)
