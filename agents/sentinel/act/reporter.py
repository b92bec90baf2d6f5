"""The worker thread that checks incidents against the CIB and reports them to Pacemaker.

Incidents that arrive while it is busy are batched: they share one CIB query, and are reported in parallel.
"""

from __future__ import annotations

import threading
import traceback
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import StrEnum
from queue import SimpleQueue
from xml.etree import ElementTree

from quorate.agents.sentinel.decide.state_machine import Incident
from quorate.agents.sentinel.pacemaker import Cluster, report_veto
from quorate.lib.cluster.parallel import call_each
from quorate.lib.ocf import Log


class OutcomeKind(StrEnum):
    REPORTED = "reported"
    SUPPRESSED = "suppressed"
    FAILED = "failed"
    CANCELLED = "cancelled"


@dataclass(frozen=True)
class IncidentOutcome:
    """The result of handling an incident. *retry* is true if it was suppressed for a reason that may be temporary."""

    incident: Incident
    kind: OutcomeKind
    reason: str = ""
    retry: bool = False


class Reporter:
    """Reports incidents from a background thread, which also runs the callbacks.

    Args:
        is_current: Called just before reporting. Returns whether the failed process is still registered.
        on_outcome: Receives exactly one Outcome per incident.
    """

    def __init__(
        self,
        cluster: Cluster,
        log: Log,
        *,
        is_current: Callable[[Incident], bool],
        on_outcome: Callable[[IncidentOutcome], object],
    ) -> None:
        self._cluster = cluster
        self._log = log
        self._is_current = is_current
        self._on_outcome = on_outcome
        self._queue: SimpleQueue[Incident] = SimpleQueue()
        self._last_error = ""
        self._thread = threading.Thread(target=self._run, name="reporter", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def put(self, incident: Incident) -> None:
        self._queue.put(incident)

    def is_alive(self) -> bool:
        return self._thread.is_alive()

    def _run(self) -> None:
        while True:
            batch = [self._queue.get()]
            while not self._queue.empty():
                batch.append(self._queue.get())
            self.handle(batch)

    def _log_once(self, message: str) -> None:
        """Log an error unless it repeats the previous one."""
        if message != self._last_error:
            self._last_error = message
            self._log.error(message)

    def handle(self, incidents: list[Incident]) -> None:
        """Handle a batch. Every incident gets an outcome, even after an unexpected exception."""
        remaining = list(incidents)
        try:
            for outcome in self._outcomes(incidents):
                remaining.remove(outcome.incident)
                self._on_outcome(outcome)
        except Exception as error:
            self._log_once(f"Unexpected error while reporting a failure\n{traceback.format_exc()}")
            for incident in remaining:
                self._on_outcome(IncidentOutcome(incident, OutcomeKind.FAILED, f"{type(error).__name__}: {error}"))

    def _outcomes(self, incidents: list[Incident]) -> Iterator[IncidentOutcome]:
        active = [incident for incident in incidents if not incident.cancelled]
        yield from (
            IncidentOutcome(incident, OutcomeKind.CANCELLED) for incident in incidents if incident not in active
        )
        if not active:
            return
        try:
            node = self._cluster.node()
            cib = ElementTree.fromstring(self._cluster.query())
        except (OSError, ElementTree.ParseError) as error:
            self._log_once(f"Cannot query the CIB, leaving failures to Pacemaker's monitors: {error}")
            yield from (
                IncidentOutcome(incident, OutcomeKind.SUPPRESSED, f"cannot query the CIB: {error}", retry=True)
                for incident in active
            )
            return
        self._last_error = ""
        due = []
        for incident in active:
            veto = report_veto(cib, incident.key.instance, node)
            if veto.reason:
                yield IncidentOutcome(incident, OutcomeKind.SUPPRESSED, veto.reason, retry=veto.retry)
            elif not self._is_current(incident):
                yield IncidentOutcome(
                    incident, OutcomeKind.SUPPRESSED, "the process is no longer registered with the sentinel"
                )
            elif incident.cancelled:
                yield IncidentOutcome(incident, OutcomeKind.CANCELLED)
            else:
                due.append(incident)
        results = call_each(lambda incident: self._cluster.report_failure(incident.key.instance), due)
        for incident, result in results.items():
            if result.rc == 0:
                yield IncidentOutcome(incident, OutcomeKind.REPORTED)
            else:
                yield IncidentOutcome(incident, OutcomeKind.FAILED, result.last_line())
