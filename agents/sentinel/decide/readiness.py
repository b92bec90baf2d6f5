"""Decide from its own readiness checks whether an instance withdraws itself.

An instance that fails its check is *not ready*. It is *withdrawn* from HAProxy and the DNS aliases only if a peer
passes the same check. If all instances fail, they share the cause, and moving the clients cannot help.

Invariants:
    1. An instance withdraws itself only if its check failed both before and after a check that succeeded on a peer.
    2. A check with an unknown result withdraws nothing, and ends a withdrawal. A check that hangs changes nothing.
    3. No instance withdraws itself for a failure that a sick peer explains.

Times are seconds on this node's monotonic clock.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from quorate.agents.sentinel.decide import rule
from quorate.agents.sentinel.decide.majority import Judgement
from quorate.agents.sentinel.decide.reports import (
    NEVER,
    NOT_CHECKED,
    NOT_READY,
    READY,
    WHOLE_NODE,
    InstanceReport,
    MajorityFinding,
    NodeReport,
    ReadinessVerdict,
    Situation,
)

ONSET = 0.5
"""A fault that makes a check time out is assumed to have begun at most this many seconds after the check's start."""
WITHDRAW_AFTER = 1.0
"""Seconds for which checks must fail before a withdrawal."""
RETURN_AFTER = 5.0
"""Seconds for which checks must succeed before a withdrawal ends. This limits flapping."""
# Some faults, such as reaching max_connections, return as soon as the clients do. So an instance that is withdrawn
# again within RELAPSE seconds of its return must succeed twice as long as before, up to MAX_RETURN_AFTER.
RELAPSE = 30.0
MAX_RETURN_AFTER = 80.0
# The members of a cluster leave a shared stall, such as a DDL statement, at slightly different times. The last member
# gets this fraction of the stall's length to catch up, and at most MAX_CATCH_UP seconds.
CATCH_UP_SHARE = 0.25
MAX_CATCH_UP = 60.0
DATABASES = ("galera", "ndb-sql")
BACK_ENDS = (*DATABASES, "rabbitmq", "keystone")
"""The agents of the services on which the OpenStack services depend: the databases, the broker and Keystone."""


class Tracker:
    """Follows the checks of one local instance. Its attributes are those of :class:`InstanceReport`."""

    def __init__(self) -> None:
        self.verdict = NOT_CHECKED
        self.withdrawn = False
        self.ready_at = NEVER
        self._failing_since: float | None = None
        self._ready_since: float | None = None
        self._shared_until = NEVER
        self._returned_at = NEVER
        self._return_after = RETURN_AFTER

    def record(
        self, verdict: ReadinessVerdict, *, started: float, ended: float, peers: Collection[InstanceReport]
    ) -> None:
        """Record the result of a readiness check that ran from *started* to *ended*.

        *peers* are the peers' reports for the same resource, as they were when the check began.
        """
        self.verdict = verdict
        if verdict.state == NOT_READY:
            self._record_failure(started, ended, peers)
        elif verdict.state == READY:
            self._record_success(started, ended)
        else:
            self._failing_since = None
            self._ready_since = None
            self.withdrawn = False

    def _record_failure(self, started: float, ended: float, peers: Collection[InstanceReport]) -> None:
        self._ready_since = None
        if self._failing_since is None:
            self._failing_since = min(ended, started + ONSET)
        elif not self.is_outdone(peers):
            self._shared_until = started
        elif not self.withdrawn and ended >= self._earliest_withdrawal(self._failing_since):
            self.withdrawn = True
            has_relapsed = self._failing_since - self._returned_at < RELAPSE
            self._return_after = min(2 * self._return_after, MAX_RETURN_AFTER) if has_relapsed else RETURN_AFTER

    def _record_success(self, started: float, ended: float) -> None:
        self._failing_since = None
        self.ready_at = started
        if self._ready_since is None:
            self._ready_since = ended
        if self.withdrawn and ended - self._ready_since >= self._return_after:
            self.withdrawn = False
            self._returned_at = ended

    def _earliest_withdrawal(self, failing_since: float) -> float:
        catch_up = min(CATCH_UP_SHARE * max(0.0, self._shared_until - failing_since), MAX_CATCH_UP)
        return max(failing_since + WITHDRAW_AFTER, self._shared_until + catch_up)

    def is_outdone(self, peers: Collection[InstanceReport]) -> bool:
        """Return whether one of *peers* is ready, by a check that began after this instance had started to fail."""
        since = self._failing_since
        return since is not None and any(peer.verdict.state == READY and peer.ready_at > since for peer in peers)


def is_failure_shared(agent: str, situation: Situation, judgement: Judgement) -> bool:
    """Return whether a failure of the local instance of *agent* may have its cause on another node.

    While one sick member delays a database or broker cluster, the checks on the healthy nodes also fail at random.
    """
    needed = {agent} if agent in situation.clusters else set(DATABASES)
    suspects = {each.node for each in judgement.suspicions if each.service in (WHOLE_NODE, *needed)}
    return situation.node not in suspects and not needed.isdisjoint(rule.held_up(situation, ONSET))


def withdrawn_pairs(
    situation: Situation,
    judgement: Judgement,
    findings: Collection[MajorityFinding],
    *,
    recent: Mapping[str, NodeReport],
    services: Collection[str],
) -> frozenset[tuple[str, str]]:
    """Return the (service, node) pairs that get no traffic, given the peers' *recent* reports and all *services*."""
    pairs = {(service, node) for node in situation.lost for service in services}
    for finding in findings:
        pairs.update((service, finding.node) for service in ([finding.service] if finding.service else services))
    for node, report in {**recent, **situation.reports}.items():
        pairs.update((instance.agent, node) for instance in report.instances.values() if instance.withdrawn)
    for service, ban in judgement.bans.items():
        node = ban.finding.node
        # After a ban, a member gets no clients until it has run for long enough.
        if not ban.has_returned and situation.member(node, service):
            pairs.add((service, node))
        # During the ban of an NDB data node, also withdraw the SQL node on the same host, because the peers' firewall
        # rules block that SQL node too.
        members = (situation.member(other, service) for other in situation.reports if ban.ended_at is None)
        pairs.update((member.client_service, node) for member in members if member and member.client_service)
    return frozenset(pairs)


def outage(agent: str, own: Collection[InstanceReport], peers: Collection[InstanceReport]) -> str:
    """Return the first of BACK_ENDS and *agent* that fails on some node and is ready on no node, or "".

    *own* and *peers* are the reports of all instances on this node and on the others. The local instance of *agent* is
    not counted.
    """
    reports = [*(report for report in own if report.agent != agent), *peers]
    for service in (*BACK_ENDS, agent):
        states = {report.verdict.state for report in reports if report.agent == service}
        if NOT_READY in states and READY not in states:
            return service
    return ""
