"""What the sentinels tell each other. Times are seconds on the monotonic clock of the node that holds the value."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from quorate.lib.ocf.symptoms import Cause, Examination

READY = "ready"
NOT_READY = "not ready"
UNKNOWN = "unknown"
NEVER = float("-inf")
WHOLE_NODE = ""
"""Stands for the name of a service where all services of a node are meant."""


@dataclass(frozen=True)
class Verdict:
    """The result of one readiness check. *is_broken* stands for :class:`quorate.lib.ocf.readiness.LocalFault`."""

    state: str
    reason: str = ""
    is_broken: bool = False


NOT_CHECKED = Verdict(UNKNOWN, "Not checked yet")


@dataclass(frozen=True, kw_only=True)
class Member:
    """An instance as a member of a database or broker cluster.

    Attributes:
        nodes: The configured members that can stand in for each other, including this one. Empty if none can.
        since: When its sentinel began to watch this process.
        wait: The longest time that a client's work has taken there in the last few seconds.
        leads_data: It leads queues or partitions, so the other members' clients wait whenever its own do.
        examination: None unless the sentinels are investigating.
    """

    nodes: tuple[str, ...]
    since: float
    wait: float = 0.0
    leads_data: bool = False
    examination: Examination | None = None


@dataclass(frozen=True)
class Report:
    """What a sentinel knows about one of its instances.

    Attributes:
        agent: The name of the resource agent.
        withdrawn: Whether the instance has withdrawn itself.
        ready_at: When the last successful check began.
        port: The TCP port on which the peers may open empty connections, or 0.
        writer: A proxy's choice of a database server. See :func:`quorate.agents.network.writer.choose`.
        is_steady: No check has failed for so long that the peers should have been able to connect.
    """

    agent: str
    verdict: Verdict = NOT_CHECKED
    withdrawn: bool = False
    ready_at: float = NEVER
    port: int = 0
    writer: str | None = ""
    is_steady: bool = False
    member: Member | None = None


class Path(StrEnum):
    """What a probe tests: a service's port for clients, that for its members, or the network of a floating address."""

    CLIENT = "client"
    CLUSTER = "cluster"
    LINK = "link"


@dataclass(frozen=True, order=True)
class Target:
    """A *service* on a *node*. That is the name of an agent, a text such as "link eth1", or WHOLE_NODE."""

    node: str
    service: str
    path: Path = Path.CLIENT


class Reach(StrEnum):
    CONNECTED = "connected"
    REFUSED = "refused"
    UNREACHABLE = "unreachable"


@dataclass(frozen=True)
class Probe:
    """One node's test of a target. *seconds* is how long it waited for an answer, or None if it sent no request."""

    reach: Reach
    seconds: float | None = None


class Step(StrEnum):
    WITHDRAW = "withdraw"
    STOP = "stop"
    EVICT = "evict"


@dataclass(frozen=True, kw_only=True)
class Finding:
    """The *step* that is due for a *service* on a sick *node*.

    Attributes:
        witnesses: The nodes whose observations show it.
        obstacle: Why a stop or an eviction is only reported, or "". The service is withdrawn in any case.
    """

    node: str
    service: str
    step: Step
    cause: Cause
    evidence: str
    witnesses: tuple[str, ...]
    obstacle: str = ""


@dataclass(frozen=True, kw_only=True)
class NodeReport:
    """One datagram of a sentinel.

    Attributes:
        instances: Its reports by resource id.
        probes: Its tests of the other nodes.
        loss: The share of its pings that each peer leaves unanswered, from 0 to 1, where that is known.
        hears: The peers whose datagrams it receives.
        connected: The Corosync ids of the nodes that it has not seen leave, or has yet to block.
        starvation: How late its own work was, as the severity of a symptom. It is 0 unless it is investigating.
        restriction: Why it allows no stop and no eviction, or "".
        votes: The stops and evictions to which it agrees.
        exclusion: Its vote to keep a node out of Corosync.
        is_older_version: It has version 0.3, which reports no members and obeys no votes.
    """

    instances: Mapping[str, Report]
    probes: Mapping[Target, Probe] = field(default_factory=dict)
    loss: Mapping[str, float] = field(default_factory=dict)
    hears: frozenset[str] = frozenset()
    connected: frozenset[int] = frozenset()
    starvation: float = 0.0
    restriction: str = ""
    votes: tuple[Finding, ...] = ()
    exclusion: Finding | None = None
    is_older_version: bool = False

    def members(self) -> dict[str, Member]:
        """Return its members of clusters by the name of their agent."""
        return {report.agent: report.member for report in self.instances.values() if report.member}


@dataclass(frozen=True, kw_only=True)
class Situation:
    """All that one sentinel knows at the time *now*.

    Attributes:
        node: The node of that sentinel.
        nodes: All nodes that are configured to run one.
        reports: The current reports, including its own.
        silent: The last report of each node that has fallen silent, but has not left Corosync.
        late: Those of the silent nodes whose last report is only a few seconds old.
        lagging: The nodes whose last report is only a few seconds old, and has ended a silence.
        absent: The nodes that have left Corosync.
        lost: Those of them that have not left cleanly.
        can_fence: Whether fencing is enabled.
    """

    now: float
    node: str
    nodes: tuple[str, ...]
    reports: Mapping[str, NodeReport]
    silent: Mapping[str, NodeReport] = field(default_factory=dict)
    late: frozenset[str] = frozenset()
    lagging: frozenset[str] = frozenset()
    absent: frozenset[str] = frozenset()
    lost: frozenset[str] = frozenset()
    can_fence: bool = True

    def members(self, service: str) -> dict[str, Member]:
        """Return the members of *service* that have a current report, by node."""
        members = {node: report.members().get(service) for node, report in self.reports.items()}
        return {node: member for node, member in members.items() if member}

    def clusters(self) -> dict[str, frozenset[str]]:
        """Return the configured nodes of each service that forms a cluster."""
        clusters: dict[str, frozenset[str]] = {}
        for report in (*self.reports.values(), *self.silent.values()):
            for service, member in report.members().items():
                clusters[service] = clusters.get(service, frozenset()).union(member.nodes)
        return clusters
