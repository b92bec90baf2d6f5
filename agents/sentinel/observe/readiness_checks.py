"""Run the readiness check of one watched instance in a thread of its own."""

from __future__ import annotations

import math
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Protocol

from quorate.agents.common.clustered import Clustered
from quorate.agents.openstack.http_service import HttpService
from quorate.agents.sentinel.background import LogOnce
from quorate.agents.sentinel.decide.readiness import Tracker
from quorate.agents.sentinel.decide.reports import NOT_READY, READY, UNKNOWN, InstanceReport, Member, ReadinessVerdict
from quorate.agents.sentinel.decide.rule import LATE
from quorate.lib.ocf import readiness
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.probes.mysql import LoginRefused
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import OcfError
from quorate.lib.redact import redact
from quorate.lib.system.deadline import Deadline

MIN_PAUSE = 0.2
"""The minimum number of seconds between two readiness checks."""
RETURN_INTERVAL = 1.0
"""The maximum number of seconds between two readiness checks while a withdrawn instance is recovering."""
MAX_OVERRUN = 5.0
"""If a readiness check is overdue by this many seconds, the instance's readiness becomes unknown."""


def assess(agent: Daemon) -> ReadinessVerdict:
    """Run the readiness check of *agent* within its ``readiness_timeout``. An error in the check makes it unknown."""
    try:
        agent.deadline = Deadline(agent.host.clock, readiness.check_timeout(agent.params))
        agent.check_readiness(agent.deadline)
    except (readiness.Unverified, LoginRefused) as error:
        return ReadinessVerdict(UNKNOWN, redact(error.reason if isinstance(error, OcfError) else error.detail))
    except HealthCheckError as error:
        return ReadinessVerdict(NOT_READY, redact(error.detail))
    except OcfError as error:
        return ReadinessVerdict(NOT_READY, redact(error.reason), is_broken=isinstance(error, readiness.LocalFault))
    except Exception as error:
        return ReadinessVerdict(UNKNOWN, redact(f"The check failed: {type(error).__name__}: {error}"))
    return ReadinessVerdict(READY)


class ClusterView(Protocol):
    """What a readiness check needs to know about the cluster. Each method takes a resource id."""

    def unmanaged_reason(self, name: str) -> str: ...

    def comparable_peers(self, name: str) -> list[InstanceReport]: ...


class CheckedInstance:
    """The checks of the instance that *agent* manages.

    Attributes:
        wake: Set it to get the next check at once.
        port, scheme, writer: See :class:`InstanceReport`.
        stop_reason: Why the sentinel has killed the instance, or "".
    """

    def __init__(self, agent: Daemon, cluster_view: ClusterView) -> None:
        self.name = agent.context.instance
        self.agent = agent
        self.tracker = Tracker()
        self.wake = threading.Event()
        self.port = 0
        self.scheme = ""
        self.writer: str | None = ""
        self.stop_reason = ""
        self._cluster_view = cluster_view
        self._clock = agent.host.clock
        self._is_closed = False
        self._valid_until = self._clock.monotonic() + MAX_OVERRUN
        self._running_since: float | None = None
        self._last_duration = 0.0

    def start(self, after_check: Callable[[CheckedInstance, bool], None]) -> None:
        """Start the thread of the readiness checks.

        After each check, the thread calls *after_check* with this object and with whether its state has changed.
        """
        threading.Thread(target=self._run, args=(after_check,), name=f"{self.name} ready", daemon=True).start()

    def close(self) -> None:
        """End the checks, without waiting for the current one."""
        self._is_closed = True
        self.wake.set()

    def delay(self, now: float) -> float | None:
        """Return the seconds that the last or the running readiness check has taken, or infinity if it has failed.

        Return None if the readiness is unknown, or if the sentinel has killed the instance.
        """
        started = self._running_since
        if self.stop_reason or self.tracker.verdict.state == UNKNOWN:
            return None
        if self.tracker.verdict.state == NOT_READY:
            return math.inf
        return max(self._last_duration, 0.0 if started is None else now - started)

    def report(self, now: float, member: Member | None = None) -> InstanceReport:
        """Return the report on the instance that is sent to the peers."""
        if self.stop_reason:
            return InstanceReport(self.agent.name, ReadinessVerdict(NOT_READY, self.stop_reason), withdrawn=True)
        is_overdue = now > self._valid_until
        return InstanceReport(
            self.agent.name,
            ReadinessVerdict(UNKNOWN, "The readiness check has not returned") if is_overdue else self.tracker.verdict,
            withdrawn=self.tracker.withdrawn,
            ready_at=self.tracker.ready_at,
            port=self.port if self.agent.ignores_empty_connections else 0,
            writer=self.writer,
            scheme=self.scheme,
            member=member,
        )

    def _run(self, after_check: Callable[[CheckedInstance, bool], None]) -> None:
        readiness.preload(self.agent.readiness_module())
        log_once = LogOnce(self.agent.log.error)
        while not self._is_closed:
            self.wake.clear()
            started = self._clock.monotonic()
            try:
                has_changed = self._check()
                if not self._is_closed:
                    after_check(self, has_changed)
            except Exception as error:
                # Catch every error, so that this thread keeps running. For HAProxy, no other thread restores the
                # servers' weights.
                log_once(f"{self.name}: the checks continue after an unexpected error: {type(error).__name__}: {error}")
            self._pause(started)
        self.agent.end_readiness_checks()

    def _pause(self, started: float) -> None:
        interval = self.agent.readiness_interval
        if self.tracker.withdrawn and self.tracker.verdict.state == READY:
            interval = min(interval, RETURN_INTERVAL)
        if self.tracker.verdict.state == READY and self._last_duration >= LATE and isinstance(self.agent, Clustered):
            # Check again at once, so that one slow check does not count as late for a whole second.
            interval = 0.0
        was_woken = self.wake.wait(max(MIN_PAUSE, started + interval - self._clock.monotonic()))
        if was_woken:
            self._clock.sleep(max(0.0, started + MIN_PAUSE - self._clock.monotonic()))

    def _check(self) -> bool:
        """Run one check, and return whether it has changed the state or the withdrawal."""
        agent = self.agent
        unmanaged = self._cluster_view.unmanaged_reason(self.name)
        peers = self._comparable_peers()
        started = self._clock.monotonic()
        if unmanaged:
            verdict = ReadinessVerdict(UNKNOWN, f"Not checked: {unmanaged}")
            # The failed check has not renewed the gauges. An old value could keep an alert firing, or hide an alert.
            agent.gauges.clear()
        else:
            verdict = self._assess(started)
        ended = self._clock.monotonic()
        if self._is_closed:
            return False
        # Find the service's port, which the DNS aliases need. Galera's agent runs a command to find the port, so that
        # agent is asked only once.
        if agent.ignores_empty_connections or not self.port:
            agent.deadline = Deadline(self._clock, readiness.check_timeout(agent.params))
            with suppress(OcfError, OSError):
                _, self.port = agent.listens_on() or ("", 0)
                if isinstance(agent, HttpService) and agent.ignores_empty_connections:
                    self.scheme = "https" if agent.health.endpoint().tls else "http"
        if peers and not self._comparable_peers():
            # A failure that all nodes share began during the check, so do not compare this instance with its peers.
            peers = []
        before = self.report(started)
        self.tracker.record(verdict, started=started, ended=ended, peers=peers)
        self._valid_until = ended + agent.readiness_interval + readiness.check_timeout(agent.params) + MAX_OVERRUN
        if before.verdict.state == verdict.state and before.withdrawn == self.tracker.withdrawn:
            return False
        self._log_change(before)
        return True

    def _comparable_peers(self) -> list[InstanceReport]:
        # Compare with the peers only from the second failure in a row.
        return self._cluster_view.comparable_peers(self.name) if self.tracker.verdict.state == NOT_READY else []

    def _assess(self, started: float) -> ReadinessVerdict:
        self._running_since = started
        verdict = assess(self.agent)
        self._last_duration = self._clock.monotonic() - started
        self._running_since = None
        return verdict

    def _log_change(self, before: InstanceReport) -> None:
        log = self.agent.log
        verdict = self.tracker.verdict
        if self.stop_reason:
            return
        if self.tracker.withdrawn and not before.withdrawn:
            log.warning(f"{self.name}: withdrawn from HAProxy and DNS, because only it fails: {verdict.reason}")
        elif before.withdrawn and not self.tracker.withdrawn:
            log.info(f"{self.name}: back in service")
        elif verdict.reason:
            log.info(f"{self.name}: {verdict.state}: {verdict.reason}")
        elif before.verdict.state == NOT_READY:
            log.info(f"{self.name}: {verdict.state}")
