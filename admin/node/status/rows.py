"""The verdict on one instance, on a node or on the cluster. No I/O."""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import IntEnum, StrEnum

from quorate.lib.cluster.status_codes import Code
from quorate.lib.untrusted import is_plain_name

CLUSTER = "(cluster)"
"""The *resource* of a row that is about a node or the whole cluster."""


class ClusterState(StrEnum):
    """The *pacemaker* field of a row that is about a node or the whole cluster. The values appear in the JSON."""

    UNKNOWN = "unknown"
    DOWN = "down"
    """Pacemaker does not respond."""
    NO_QUORUM = "no quorum"
    EMPTY = "empty"
    """No resource is configured."""
    UNFENCED = "unfenced"
    """Fencing is disabled although there is a fence device, or a device does not work."""
    UNMANAGED = "unmanaged"
    UNCLEAN = "unclean"
    OFFLINE = "offline"
    IN_STANDBY = "in standby"
    IN_MAINTENANCE = "in maintenance"
    SICK = "sick"
    """The majority of the sentinels finds the node, or a part of it, sick."""
    STRANDED = "stranded"
    """A resource has no other node to run on."""
    INCOMPLETE = "incomplete"
    """A database or broker cluster has fewer members than Pacemaker runs."""
    HINDERED = "hindered"
    """An instance is ready, but some of its clients are held up."""
    DEGRADED = "degraded"
    """An instance is ready, but its last monitor returned OCF_DEGRADED."""
    UNPROTECTED = "unprotected"
    """An instance lacks a safeguard."""
    UNREPLICATED = "unreplicated"
    """Some queues have too few replicas."""
    NO_SERVER = "no server"
    """The node's HAProxy has no usable server for a service."""
    UNCHECKED = "unchecked"
    """A database server refuses the account of HAProxy's check."""
    MISROUTED = "misrouted"
    """The traffic does not follow the instances' readiness."""
    LATE = "late"
    """The sentinels' requests fail or are late."""


class Verdict(IntEnum):
    """The exit codes of a monitoring plugin (https://www.monitoring-plugins.org/doc/guidelines.html)."""

    OK = 0
    WARNING = 1
    CRITICAL = 2
    UNKNOWN = 3

    @property
    def rank(self) -> int:
        """A key that sorts the worst verdict first."""
        return (Verdict.CRITICAL, Verdict.WARNING, Verdict.UNKNOWN, Verdict.OK).index(self)


@dataclass(frozen=True)
class Row:
    """One instance of a resource, or a problem of a node or the cluster.

    Attributes:
        node: Empty for an instance that runs nowhere.
        pacemaker: The instance's state according to Pacemaker, such as ``Started``, or a ClusterState.
        answers: Whether the instance responded to the live check. None if it was not checked.
        verdict: WARNING if clients cannot rely on this instance, UNKNOWN if that could not be verified.
        advice: The next step, with the placeholders ``{resource}`` and ``{node}``.
        affected_by: The :attr:`label` of the row that has the root cause, if this row's problem only follows from it.
        withdrawn: Whether the sentinel has taken the instance out of HAProxy and the DNS aliases.
        concerns: In a node's warning about an instance that clients can still use, the resource of that instance.
        age: The seconds since the sentinel's successful check began, unless a full live check has replaced that result.
        code: The kind of the cause. None if the row is OK.
    """

    resource: str
    node: str
    pacemaker: str
    answers: bool | None = None
    replication: str = ""
    verdict: Verdict = Verdict.OK
    cause: str = ""
    advice: str = ""
    affected_by: str = ""
    withdrawn: bool = False
    concerns: str = ""
    age: float | None = None
    code: Code | None = None

    def failing(self, verdict: Verdict, code: Code, cause: str, advice: str) -> Row:
        """Return this row with a problem."""
        return replace(self, verdict=verdict, code=code, cause=cause, advice=advice)

    @property
    def label(self) -> str:
        """``RESOURCE on NODE``, or only the resource if it runs nowhere."""
        return f"{self.resource} on {self.node}" if self.node else self.resource

    @property
    def next_step(self) -> str:
        """What the operator should do, or "" if the row is OK."""
        if self.affected_by:
            return f"correct {self.affected_by} first"
        # Not str.format, because the advice can contain names that came from a node.
        step = self.advice.replace("{resource}", for_command(self.resource, "RESOURCE"))
        return step.replace("{node}", for_command(self.node, "NODE"))


def cluster_row(state: ClusterState, verdict: Verdict, code: Code, cause: str, advice: str, *, node: str = "") -> Row:
    """Return the row for a problem of *node*, or of the whole cluster."""
    return Row(CLUSTER, node, state).failing(verdict, code, cause, advice)


def for_command(name: str, placeholder: str) -> str:
    """Return a *name* that a node supplied if it is safe in a command that the operator pastes, else *placeholder*."""
    return name if is_plain_name(name) else placeholder
