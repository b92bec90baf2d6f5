"""What one node reports to ``quorate status``, and its encoding as JSON. No I/O."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field, replace
from enum import StrEnum

from quorate.admin.node.status.activities import Change
from quorate.admin.node.status.findings import Majority
from quorate.admin.node.status.indirect import Symptom
from quorate.admin.node.status.shortages import Shortage
from quorate.agents.sentinel.decide.reports import UNKNOWN
from quorate.lib.cluster.crm_mon import NodeState
from quorate.lib.cluster.crm_mon import parse as parse_crm_mon
from quorate.lib.errors import Failed
from quorate.lib.redact import redact
from quorate.lib.untrusted import decode_dataclass

NO_WEIGHT = "weight 0"
"""The *problem* of a Backend that is up, but withdrawn. The other values begin with HAProxy's own state."""


class Evidence(StrEnum):
    """What shows that an instance is ready. An instance for which that is missing gets the full live check."""

    RECENT = "recent"
    """The latest result of its sentinel, which itself discards a result whose successor is overdue."""
    FRESH = "fresh"
    """A check that its sentinel began after the request, and so after any change that the caller has made."""
    FULL = "full"
    """Only the full live check."""


@dataclass(frozen=True)
class Backend:
    """HAProxy's view of one *server* in the backend *name*, which offers *service*.

    *problem* is why the server gets no new connections, such as ``DOWN (L4TOUT)``, or "". For *is_writer* and
    *account_error*, see :class:`quorate.lib.probes.haproxy.Server`.
    """

    name: str
    service: str
    server: str
    problem: str = ""
    is_writer: bool = False
    account_error: int = 0


@dataclass(frozen=True)
class Check:
    """The live check of one instance.

    Attributes:
        running: Whether its main process exists, and is not suspended.
        answers: Whether it responded, or None if the check itself failed.
        problem: Why clients cannot use it, or why that is not known. Otherwise "".
        replication: The replication state of a usable clustered service.
        peers: Whether the same port of each other node accepts a connection from here.
        joining: Whether the problem is only that it is still copying data from its peers.
        diverged: Whether the problem is that it may have writes which its peers lack.
        unverified: Whether the problem is only that the check could not do what a client does.
        lacks_credentials: Whether that is because the resource is configured without an account for the check.
        late: Whether the problem is only that the time for the status was over before the check's own timeout.
        brief: Whether it has left the expensive parts to the sentinel and the monitors.
        cluster, members, member: Its :class:`quorate.agents.common.membership.Membership`, if it reports one.
        missing_safeguard: A protection that it should have and lacks, although clients can use it.
        unreplicated: Describes the queues of a broker's cluster that have too few replicas.
        hindrance: What holds up some of its clients, such as a lock on one table.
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

    *age* is the seconds since the check began that found it ready, or None if it is not ready.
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
    """A sentinel's report to Pacemaker. *outcome* begins with a :class:`.reporter.OutcomeKind`, or is ``pending``."""

    instance: str
    reason: str
    outcome: str


@dataclass(frozen=True)
class SentinelStatus:
    """The parts of a sentinel's status that are used here. See :func:`quorate.agents.sentinel.status.document`."""

    node: str = ""
    readiness: dict[str, dict[str, Readiness]] = field(default_factory=dict)
    majority: Majority | None = None
    reports: list[ReportedFailure] = field(default_factory=list)


@dataclass(frozen=True)
class Observation:
    """One node's output of crm_mon and its checks by resource id. If something is missing, *error* says why.

    Attributes:
        symptoms: The problems of any node's instances that this node knows of without a check.
        readiness: Its sentinel's verdicts by node and resource id, for itself and for the peers that it hears.
        reported: The reason for its sentinel's last report to Pacemaker, by resource id.
        aliases: The records of each dns-alias resource.
        peers: The configured nodes of each database and broker, by resource id.
        late: Whether the *error* is only that something did not answer in time.
        majority: What its sentinel knows about sick nodes, or None if that does not say.
        addresses: Its tests of the floating addresses, by resource id.
        shortages: What will run out. It is not measured for fresh evidence, which a change asks for again and again.
        unmeasured: Why some shortages may be missing.
        stand_ins: The node that answers for a floating address instead of its holder, by resource id.
        change: What it knows about a command that changes the cluster.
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
    shortages: list[Shortage] = field(default_factory=list)
    unmeasured: list[str] = field(default_factory=list)
    stand_ins: dict[str, str] = field(default_factory=dict)
    change: Change = field(default_factory=Change)

    @property
    def is_pacemaker_down(self) -> bool:
        """Whether crm_mon has failed on a node that could run its checks. False if crm_mon only timed out."""
        return bool(self.checks) and not self.crm_mon and not self.late

    def missing_nodes(self) -> list[str]:
        """Return the nodes that Pacemaker has lost or shows as offline, or none if it has not answered."""
        return [node.name for node in self._node_states() if not node.online]

    def sick_peers(self) -> set[str]:
        """Return the other nodes that wait for their fencing, or that its sentinel expects no timely answer from."""
        unclean = {node.name for node in self._node_states() if node.unclean}
        return unclean.union(self.majority.unusable_nodes() if self.majority else ()) - {self.node}

    def _node_states(self) -> tuple[NodeState, ...]:
        try:
            return parse_crm_mon(self.crm_mon).nodes
        except (Failed, ValueError):
            return ()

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
