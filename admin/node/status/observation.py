"""What one node reports to ``quorate status``, and its encoding as JSON. No I/O."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field, replace
from enum import StrEnum
from functools import cached_property

from quorate.admin.node.status.activities import Change
from quorate.admin.node.status.capacity_warnings import CapacityWarning
from quorate.admin.node.status.findings import Majority
from quorate.admin.node.status.indirect import Symptom
from quorate.agents.sentinel.decide.reports import UNKNOWN
from quorate.lib.cluster.crm_mon import ClusterStatus, NodeState
from quorate.lib.cluster.crm_mon import parse as parse_crm_mon
from quorate.lib.errors import Failed
from quorate.lib.redact import redact
from quorate.lib.untrusted import decode_dataclass


class Evidence(StrEnum):
    """What shows that an instance is ready. Without a sentinel, the instance gets a live check instead."""

    RECENT = "recent"
    """The sentinel's latest result. The sentinel discards a result if the next check is overdue."""
    FRESH = "fresh"
    """A check that the sentinel began after the status was requested, and so after the caller's last change."""
    FULL = "full"
    """Only the full live check."""


@dataclass(frozen=True)
class Backend:
    """HAProxy's view of one *server* in the backend *name*, which offers *service*.

    Attributes:
        problem: Why the server gets no new connections, such as ``DOWN (L4TOUT)``, or "". Only for display.
        is_writer, account_error: See :class:`quorate.lib.probes.haproxy.BackendServer`.
        is_withdrawn: Whether the server is up, but has the weight 0.
        is_disabled: Whether the server is in the administrative state MAINT or DRAIN.
    """

    name: str
    service: str
    server: str
    problem: str = ""
    is_writer: bool = False
    account_error: int = 0
    is_withdrawn: bool = False
    is_disabled: bool = False


@dataclass(frozen=True)
class Check:
    """The live check of one instance.

    Attributes:
        running: Whether the instance's main process exists, and is not suspended.
        answers: Whether the instance responded, or None if the check itself failed.
        problem: Why clients cannot use the instance, or why its state is unknown. Otherwise "".
        replication: The replication state of a usable clustered service.
        peers: Whether the same port of each other node accepts a connection from here.
        joining: Whether the only problem is that the instance is still copying data from its peers.
        diverged: Whether the problem is that the instance may have writes which its peers lack.
        unverified: Whether the only problem is that the check could not do what a client does.
        lacks_credentials: Whether the check is *unverified* because the resource has no account for the check.
        late: Whether the only problem is that the status reached its time limit before the check's own timeout.
        brief: Whether the check has left its expensive parts to the sentinel and the monitors.
        cluster, members, member: The instance's :class:`quorate.agents.common.membership.Membership`, if it reports
            one.
        missing_safeguard: A protection that the instance should have and lacks, although clients can use it.
        unreplicated: Describes the queues of a broker's cluster that have too few replicas.
        hindrance: What blocks some of the instance's clients, such as a lock on one table.
        backends: The servers of an HAProxy, in the order of its configuration.
    """

    running: bool
    answers: bool | None
    problem: str = ""
    replication: str = ""
    peers: dict[str, bool] = field(default_factory=dict)
    joining: bool = False
    diverged: bool = False
    unverified: bool = False
    late: bool = False
    brief: bool = False
    cluster: str = ""
    members: list[str] = field(default_factory=list)
    member: str = ""
    missing_safeguard: str = ""
    unreplicated: str = ""
    backends: list[Backend] = field(default_factory=list)
    hindrance: str = ""
    lacks_credentials: bool = False


@dataclass(frozen=True)
class Readiness:
    """A sentinel's latest verdict on one instance. See :mod:`quorate.agents.sentinel.decide.readiness`.

    *age* is the seconds since the start of the last successful check, or None if the instance is not ready.
    """

    state: str = UNKNOWN
    reason: str = ""
    withdrawn: bool = False
    age: float | None = None


@dataclass(frozen=True)
class Records:
    """What the DNS server returns for the *name* of an alias, unless there is an *error*.

    Attributes:
        targets: The resources that the alias is colocated with.
        listed: The node of each address that is returned, or the address itself if it is no node's.
        absent: The nodes that have an address which is not returned.
    """

    name: str
    targets: list[str] = field(default_factory=list)
    listed: list[str] = field(default_factory=list)
    absent: list[str] = field(default_factory=list)
    error: str = ""


class Reach(StrEnum):
    """The result of one node's test of a floating address."""

    CONNECTED = "connected"
    FAILED = "failed"
    FAILED_ON_WORKING_LINK = "failed on a working link"
    """Another address on the same network has answered."""
    NO_CARRIER = "no carrier"
    """The node has the address itself, on an interface without a carrier."""


@dataclass(frozen=True)
class AddressTest:
    """A test of the floating *address*, which began while Pacemaker had it on the node *holder*."""

    address: str
    holder: str
    reach: Reach


@dataclass(frozen=True)
class ReportedFailure:
    """A sentinel's report to Pacemaker. *outcome* is ``pending``, ``reported``, or why it was not reported."""

    instance: str
    reason: str
    outcome: str


@dataclass(frozen=True)
class SentinelStatus:
    """The parts of a sentinel's status that are used here. See :mod:`quorate.agents.sentinel.daemon`."""

    node: str = ""
    readiness: dict[str, dict[str, Readiness]] = field(default_factory=dict)
    majority: Majority | None = None
    reports: list[ReportedFailure] = field(default_factory=list)


@dataclass(frozen=True)
class Observation:
    """One node's output of crm_mon and its checks by resource id. If something is missing, *error* says why.

    Attributes:
        symptoms: The problems of any node's instances that this node knows of without a check.
        readiness: The verdicts of this node's sentinel by node and resource id, including those received from peers.
        reported: The reason for the last failure that this node's sentinel has reported to Pacemaker, by resource id.
        aliases: The records of each dns-alias resource.
        peers: The configured nodes of each database and broker, by resource id.
        late: Whether the *error* is only that something did not answer in time.
        majority: What this node's sentinel knows about sick nodes, or None if the sentinel does not report that.
        addresses: This node's connection tests of the floating addresses, by resource id.
        shortages: The capacity warnings. They are not measured with ``Evidence.FRESH``, which a deployment requests
            repeatedly.
        unmeasured: Why some capacity warnings may be missing.
        stand_ins: The node that answers for a floating address instead of its holder, by resource id.
        change: What this node knows about a command that changes the cluster.
        delegated: The resources that have no live check, because the sentinel and the monitors cover them.
    """

    node: str
    crm_mon: str = ""
    checks: dict[str, Check] = field(default_factory=dict)
    error: str = ""
    symptoms: list[Symptom] = field(default_factory=list)
    readiness: dict[str, dict[str, Readiness]] = field(default_factory=dict)
    reported: dict[str, str] = field(default_factory=dict)
    aliases: dict[str, Records] = field(default_factory=dict)
    peers: dict[str, list[str]] = field(default_factory=dict)
    late: bool = False
    majority: Majority | None = None
    addresses: dict[str, AddressTest] = field(default_factory=dict)
    shortages: list[CapacityWarning] = field(default_factory=list)
    unmeasured: list[str] = field(default_factory=list)
    stand_ins: dict[str, str] = field(default_factory=dict)
    change: Change = field(default_factory=Change)
    delegated: list[str] = field(default_factory=list)

    @property
    def is_pacemaker_down(self) -> bool:
        """Whether crm_mon has failed on a node that could run its checks. False if crm_mon only timed out."""
        return bool(self.checks) and not self.crm_mon and not self.late

    def missing_nodes(self) -> list[str]:
        """Return the nodes that Pacemaker has lost or shows as offline, or none if it has not answered."""
        return [node.name for node in self._node_states() if not node.online]

    def sick_peers(self) -> set[str]:
        """Return the peers that wait to be fenced, or from which this node's sentinel expects no timely answer."""
        unclean = {node.name for node in self._node_states() if node.unclean}
        return unclean.union(self.majority.unusable_nodes() if self.majority else ()) - {self.node}

    def has_cluster_overview(self) -> bool:
        """Return whether this node has quorum, and its sentinel hears most nodes and does not find this node sick."""
        view = self.pacemaker
        if view is None or not view.quorate or self.majority is None or self.node in self.majority.unusable_nodes():
            return False
        members = [node.name for node in view.nodes if not node.remote]
        return 2 * sum(name in self.readiness for name in members) > len(members)

    @cached_property
    def pacemaker(self) -> ClusterStatus | None:
        """The parsed output of crm_mon, or None if that is missing or invalid."""
        try:
            return parse_crm_mon(self.crm_mon)
        except (Failed, ValueError):
            return None

    def _node_states(self) -> tuple[NodeState, ...]:
        return self.pacemaker.nodes if self.pacemaker else ()

    def encode(self) -> str:
        """Return one line of JSON."""
        return json.dumps({name: value for name, value in asdict(self).items() if value is not None})

    @classmethod
    def decode(cls, node: str, output: str, error: str) -> Observation:
        """Parse the last line of *output*. If that fails, return an empty observation of *node* with *error*."""
        try:
            observation = decode_dataclass(output.strip().rpartition("\n")[2], cls)
        except ValueError:
            return cls(node, error=redact(error.strip().rpartition("\n")[2]) or "invalid response")
        return replace(observation, node=observation.node or node)
