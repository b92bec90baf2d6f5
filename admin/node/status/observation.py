"""What one node reports to ``quorate status``, and its encoding as JSON. No I/O."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field
from enum import StrEnum
from typing import Any

from quorate.admin.node.status.findings import MAJORITY_SHAPE, Majority, parse_majority
from quorate.admin.node.status.indirect import Symptom
from quorate.admin.node.status.shortages import SHORTAGE_SHAPE, Shortage, parse_shortages
from quorate.agents.sentinel.decide.reports import UNKNOWN
from quorate.lib.cluster.crm_mon import parse as parse_crm_mon
from quorate.lib.errors import Failed
from quorate.lib.redact import redact
from quorate.lib.untrusted import decode_json

PACEMAKER_DOWN = "Pacemaker does not respond"
"""The *error* of an Observation if crm_mon has failed. One that is only late shows nothing."""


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


READINESS_SHAPE = {str: {str: {"state": str, "reason": str, "withdrawn": bool, "age": (float, type(None))}}}
_CHECK = {
    **dict.fromkeys(("running", "joining", "diverged", "unverified", "late", "brief"), bool),
    **dict.fromkeys(("problem", "replication", "cluster", "member", "missing_safeguard", "unreplicated"), str),
    "answers": (bool, type(None)),
    "peers": {str: bool},
    "members": [str],
    "backends": [
        {**dict.fromkeys(("name", "service", "server", "problem"), str), "is_writer": bool, "account_error": int}
    ],
    "hindrance": str,
}
_OBSERVATION = {
    **dict.fromkeys(("node", "crm_mon", "error"), str),
    "checks": {str: _CHECK},
    "symptoms": [{"resource": str, "node": str, "problem": str, "joining": bool, "diverged": bool, "degraded": bool}],
    "readiness": READINESS_SHAPE,
    "reported": {str: str},
    "aliases": {str: {"name": str, "targets": [str], "listed": [str], "absent": [str], "error": str}},
    "peers": {str: [str]},
    "late": bool,
    "majority": MAJORITY_SHAPE,
    "addresses": {str: {"address": str, "holder": str, "reach": str}},
    "shortages": [SHORTAGE_SHAPE],
    "unmeasured": [str],
}


def parse_readiness(fields: dict[str, dict[str, dict[str, Any]]]) -> dict[str, dict[str, Readiness]]:
    """Convert JSON data that has READINESS_SHAPE."""
    return {
        node: {name: Readiness(**verdict) for name, verdict in verdicts.items()} for node, verdicts in fields.items()
    }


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

    def missing_nodes(self) -> list[str]:
        """Return the nodes that Pacemaker has lost or shows as offline, or none if it has not answered."""
        try:
            return [node.name for node in parse_crm_mon(self.crm_mon).nodes if not node.online]
        except (Failed, ValueError):
            return []

    def encode(self) -> str:
        """Return one line of JSON."""
        return json.dumps({name: value for name, value in asdict(self).items() if value is not None})

    @classmethod
    def decode(cls, node: str, output: str, error: str) -> Observation:
        """Parse the last line of *output*. If that fails, return an empty observation of *node* with *error*."""
        try:
            fields = decode_json(output.strip().rpartition("\n")[2], _OBSERVATION)
            for check in fields["checks"].values():
                check["backends"] = [Backend(**server) for server in check.get("backends", ())]
            return cls(
                node=fields["node"] or node,
                crm_mon=fields["crm_mon"],
                checks={name: Check(**check) for name, check in fields["checks"].items()},
                error=fields["error"],
                symptoms=[Symptom(**symptom) for symptom in fields.get("symptoms", ())],
                readiness=parse_readiness(fields.get("readiness", {})),
                reported=fields.get("reported", {}),
                aliases={name: Records(**records) for name, records in fields.get("aliases", {}).items()},
                peers=fields.get("peers", {}),
                late=fields.get("late", False),
                majority=parse_majority(fields.get("majority", {})),
                addresses={
                    name: AddressTest(test["address"], test["holder"], Reach(test["reach"]))
                    for name, test in fields.get("addresses", {}).items()
                },
                shortages=parse_shortages(fields.get("shortages", ())),
                unmeasured=fields.get("unmeasured", []),
            )
        except (KeyError, TypeError, ValueError):
            return cls(node, error=redact(error.strip().rpartition("\n")[2]) or "invalid response")
