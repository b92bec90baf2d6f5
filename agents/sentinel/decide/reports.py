"""What the sentinels tell each other. Times are seconds on the monotonic clock of the node that holds the value."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from functools import cached_property
from typing import NamedTuple

from quorate.agents.common.engine import Confirmation, Request

READY = "ready"
NOT_READY = "not ready"
UNKNOWN = "unknown"
NEVER = float("-inf")
WHOLE_NODE = ""
"""The service name that means all services of a node."""
RING = "Corosync link"
"""The name under which Corosync's own packets are measured, and under which a node is excluded from Corosync."""
PROXY = "haproxy"
"""The service through which a node's other services reach the database, the brokers and Keystone."""


@dataclass(frozen=True)
class ReadinessVerdict:
    """The result of one readiness check. *is_broken* is set after a :class:`quorate.lib.ocf.readiness.LocalFault`."""

    state: str
    reason: str = ""
    is_broken: bool = False


NOT_CHECKED = ReadinessVerdict(UNKNOWN, "Not checked yet")


@dataclass(frozen=True, kw_only=True)
class Member:
    """A running instance as a member of a database or broker cluster.

    Attributes:
        nodes, client_service, test_queue, clients: See :class:`quorate.agents.common.engine.Engine`.
        since: When the member's sentinel began to watch the member's process.
        confirmation: The member's recently queried state. None unless a cut-off or an eviction may soon be due.
    """

    nodes: tuple[str, ...]
    since: float
    client_service: str = ""
    test_queue: str = ""
    clients: int = 0
    confirmation: Confirmation | None = None


@dataclass(frozen=True)
class InstanceReport:
    """What a sentinel knows about one of its instances.

    Attributes:
        agent: The name of the resource agent.
        withdrawn: Whether the instance has withdrawn itself.
        ready_at: When the last successful check began.
        port: The TCP port to which the peers' probes may connect without sending a request, or 0.
        writer: A proxy's choice of a database server. See :func:`quorate.agents.network.writer.choose`.
        scheme: ``http`` or ``https`` if that port is one of an API or a web site, or else "".
    """

    agent: str
    verdict: ReadinessVerdict = NOT_CHECKED
    withdrawn: bool = False
    ready_at: float = NEVER
    port: int = 0
    writer: str | None = ""
    scheme: str = ""
    member: Member | None = None


class Target(NamedTuple):
    """One kind of *request* to a *service* on a *node*, or through the floating *address* that this node holds.

    *service* is the name of an agent. Any other measured thing has a name with a space, such as "link eth1".
    """

    node: str
    service: str
    request: Request = Request.PLAIN
    address: str = ""


class Lateness(NamedTuple):
    """For how many *seconds* within the last WINDOW the requests to a target have failed or been late.

    *is_current* is true if the requests are still late. *alone* is the part of *seconds* in which the requests were
    also far slower than the same request to another node, or than the normal delay.
    """

    seconds: float = 0.0
    is_current: bool = False
    alone: float = 0.0


class EscalationStep(StrEnum):
    WITHDRAW = "withdraw"
    CUT_OFF = "cut off"
    EVICT = "evict"


@dataclass(frozen=True, kw_only=True)
class MajorityFinding:
    """The *step* that is due for a *service* on a sick *node*.

    Attributes:
        cause: The kind of request that fails or is late.
        witnesses: The nodes whose measurements show the problem.
        obstacle: Why the step is only reported and not carried out, or "".
    """

    node: str
    service: str
    step: EscalationStep
    cause: str
    evidence: str
    witnesses: tuple[str, ...]
    obstacle: str = ""


@dataclass(frozen=True, kw_only=True)
class Penalty:
    """A withdrawal or a ban. *length* is its duration in seconds, and *until* is the earliest time at which it ends.

    Attributes:
        confirmed_at: For a withdrawal, when there was last evidence. For a ban, when a majority last held it.
        ended_at: None while the penalty is in force. An ended penalty is kept, so that a relapse is recognised.
        has_returned: After a ban, the member has run for long enough to get clients again.
    """

    finding: MajorityFinding
    length: float
    until: float
    confirmed_at: float
    ended_at: float | None = None
    has_returned: bool = False


@dataclass(frozen=True, kw_only=True)
class StandIn:
    """The *node* that is to answer for a floating address, which Pacemaker still has on the withdrawn *holder*."""

    node: str
    holder: str


@dataclass(frozen=True, kw_only=True)
class NodeReport:
    """The report that one sentinel sends to its peers in a datagram.

    Attributes:
        instances: The reports of the sender's instances, by resource id.
        lateness: The lateness of each target that the sender measures.
        hears: The peers whose datagrams the sender receives.
        restriction: Why the sender allows no cut-off or eviction, or "".
        votes: The cut-offs and the eviction to which it agrees.
        penalties: The withdrawals and bans that it holds.
        blocks: The services whose banned member it has blocked, and RING if it drops an excluded node's packets.
        pardons: The services for which an operator has just ended the ban of its own node.
        holds: The floating addresses that Pacemaker has on its node.
        stand_ins: Its vote for each floating address that needs a stand-in.
        connected: The Corosync ids of the nodes that it has not seen leave, or has yet to block.
        is_older_version: It has version 0.4.0, which sends only *instances*, *hears*, *restriction* and *connected*.
    """

    instances: Mapping[str, InstanceReport]
    lateness: Mapping[Target, Lateness] = field(default_factory=dict)
    hears: frozenset[str] = frozenset()
    restriction: str = ""
    votes: tuple[MajorityFinding, ...] = ()
    penalties: tuple[Penalty, ...] = ()
    blocks: frozenset[str] = frozenset()
    pardons: frozenset[str] = frozenset()
    holds: frozenset[str] = frozenset()
    stand_ins: Mapping[str, StandIn] = field(default_factory=dict)
    connected: frozenset[int] = frozenset()
    is_older_version: bool = False

    @cached_property
    def services(self) -> dict[str, InstanceReport]:
        """The sender's instances, by the name of their agent."""
        return {report.agent: report for report in self.instances.values()}

    @cached_property
    def members(self) -> dict[str, Member]:
        """The sender's members of database and broker clusters, by the name of their agent."""
        return {report.agent: report.member for report in self.instances.values() if report.member}


@dataclass(frozen=True, kw_only=True)
class Situation:
    """All that one sentinel knows at the time *now*.

    Attributes:
        node: The node of that sentinel.
        nodes: All nodes that are configured to run a sentinel.
        reports: The current reports, including this sentinel's own report.
        silent: The last report of each node that has fallen silent, but has not left Corosync.
        absent: The nodes that have left Corosync.
        lost: The absent nodes that did not leave cleanly.
        failed_stops: For each node on which a stop has failed, the resource.
        eviction_obstacle: Why this sentinel agrees to no eviction, or "".
        is_ring_broken: This node's Corosync is trying in vain to form a membership.
    """

    now: float
    node: str
    nodes: tuple[str, ...]
    reports: Mapping[str, NodeReport]
    silent: Mapping[str, NodeReport] = field(default_factory=dict)
    absent: frozenset[str] = frozenset()
    lost: frozenset[str] = frozenset()
    failed_stops: Mapping[str, str] = field(default_factory=dict)
    eviction_obstacle: str = ""
    is_ring_broken: bool = False

    def member(self, node: str, service: str) -> Member | None:
        """Return the member of *service* in the current report of *node*, if there is one."""
        return self.reports[node].members.get(service) if node in self.reports else None

    @cached_property
    def clusters(self) -> dict[str, frozenset[str]]:
        """The configured nodes of each service that forms a cluster."""
        clusters: dict[str, frozenset[str]] = {}
        for report in (*self.reports.values(), *self.silent.values()):
            for service, member in report.members.items():
                clusters[service] = clusters.get(service, frozenset()).union(member.nodes)
        return clusters


def is_majority(part: Collection[str], configured: Collection[str]) -> bool:
    """Return whether *part* has more than half of the *configured* nodes."""
    return 2 * len(set(part).intersection(configured)) > len(configured)
