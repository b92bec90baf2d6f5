"""Decide from readiness checks which instance loses its traffic, and which one is restarted. There is no I/O here.

An instance that fails its check is *not ready*. It is *withdrawn* from HAProxy and the DNS aliases only if it is alone
in that, because otherwise the cause is shared and moving its clients cannot help.

Invariants:
    1. An instance is withdrawn only if its check failed both before and after one that succeeded on a peer.
    2. An unknown verdict withdraws nothing, and ends a withdrawal.
    3. An instance is restarted only for a fault that its own check has found twice in a row, and only if at least as
       many instances were known to be without such a fault as with one, both before and after the second check.

Times are seconds on this node's monotonic clock.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection

READY, NOT_READY, UNKNOWN = "ready", "not ready", "unknown"
NEVER = float("-inf")

# A check that timed out is taken to have met its fault within this many seconds of its start.
ONSET = 0.5
# Seconds for which checks must fail before a withdrawal, and succeed before it ends. The second limits flapping.
WITHDRAW_AFTER, RETURN_AFTER = 1.0, 5.0
# A cause such as a full max_connections follows the clients. So an instance that is withdrawn again within RELAPSE
# seconds of its return must succeed twice as long as before, up to MAX_RETURN_AFTER.
RELAPSE, MAX_RETURN_AFTER = 30.0, 80.0
# The members of a cluster leave a shared stall, such as a DDL statement, at slightly different times. The last one gets
# this share of the stall's length to catch up, and at most MAX_CATCH_UP seconds.
CATCH_UP_SHARE, MAX_CATCH_UP = 0.25, 60.0
FAULTS_BEFORE_RESTART = 2
# The agents for whose services the OpenStack services wait.
BACK_ENDS = ("galera", "ndb-sql", "rabbitmq", "keystone")


class Verdict(NamedTuple):
    """The result of one check. *fault* is the kind of :class:`quorate.lib.ocf.readiness.LocalFault`, if any."""

    state: str
    reason: str = ""
    fault: str = ""


class Report(NamedTuple):
    """What a sentinel knows about one of its instances, and tells its peers.

    Attributes:
        agent: The name of the resource agent.
        ready_at: When the last successful check began.
        port: The TCP port on which the peers may test whether they reach the instance, or 0.
        writer: A proxy's choice of a database server. See :func:`quorate.agents.network.writer.choose`.
    """

    agent: str
    verdict: Verdict = Verdict(UNKNOWN, "Not checked yet")
    withdrawn: bool = False
    ready_at: float = NEVER
    port: int = 0
    writer: str | None = ""


class Tracker:
    """Follows the checks of one local instance.

    Attributes:
        report: The current result.
        needs_restart: Whether to report a failure to Pacemaker. Only a check sets it: between two checks, the peers
            may recover from a shared fault before this instance has noticed its end.
    """

    def __init__(self, agent: str) -> None:
        self.report = Report(agent)
        self.needs_restart = False
        self._failing_since: float | None = None
        self._ready_since: float | None = None
        self._faults = 0
        self._shared_until = self._returned_at = NEVER
        self._return_after = RETURN_AFTER

    def record(
        self, verdict: Verdict, started: float, ended: float, before: Collection[Report], after: Collection[Report]
    ) -> None:
        """Add a check that ran from *started* to *ended*. *before* and *after* are the peers' reports then."""
        withdrawn, ready_at = self.report.withdrawn, self.report.ready_at
        self._faults = self._faults + 1 if verdict.fault else 0
        self.needs_restart = self._faults >= FAULTS_BEFORE_RESTART and _is_rare(before) and _is_rare(after)
        if verdict.state == NOT_READY:
            self._ready_since = None
            if self._failing_since is None:
                self._failing_since = min(ended, started + ONSET)
            elif not self.is_outdone(before):
                self._shared_until = started
            elif not withdrawn and ended >= self._earliest_withdrawal(self._failing_since):
                withdrawn, has_relapsed = True, self._failing_since - self._returned_at < RELAPSE
                self._return_after = min(2 * self._return_after, MAX_RETURN_AFTER) if has_relapsed else RETURN_AFTER
        elif verdict.state == READY:
            self._failing_since, ready_at = None, started
            self._ready_since = ended if self._ready_since is None else self._ready_since
            if withdrawn and ended - self._ready_since >= self._return_after:
                withdrawn, self._returned_at = False, ended
        else:
            self._failing_since = self._ready_since = None
            withdrawn = False
        self.report = Report(self.report.agent, verdict, withdrawn, ready_at)

    def _earliest_withdrawal(self, failing_since: float) -> float:
        catch_up = min(CATCH_UP_SHARE * max(0.0, self._shared_until - failing_since), MAX_CATCH_UP)
        return max(failing_since + WITHDRAW_AFTER, self._shared_until + catch_up)

    def discard_failures(self) -> None:
        """Forget the current series of failures, because the sentinel itself has stalled. A withdrawal remains."""
        self._failing_since, self._faults, self.needs_restart = None, 0, False

    def is_outdone(self, peers: Collection[Report]) -> bool:
        """Return whether one of *peers* is ready, by a check that began after this instance had started to fail."""
        since = self._failing_since
        return since is not None and any(peer.verdict.state == READY and peer.ready_at > since for peer in peers)


def outage(agent: str, own: Collection[Report], peers: Collection[Report]) -> str:
    """Return a back end, or else *agent*, that fails on some node and is ready on none. Return "" if there is neither.

    *own* and *peers* are the reports of all instances on this node and on the others. Our own *agent* is left out.
    """
    reports = [*(report for report in own if report.agent != agent), *peers]
    for service in (*BACK_ENDS, agent):
        states = {report.verdict.state for report in reports if report.agent == service}
        if NOT_READY in states and READY not in states:
            return service
    return ""


def _is_rare(peers: Collection[Report]) -> bool:
    """Return whether the *peers* without a fault are at least as many as the instances with one, including ours."""
    known = [bool(peer.verdict.fault) for peer in peers if peer.verdict.state != UNKNOWN]
    return known.count(False) >= 1 + known.count(True)
