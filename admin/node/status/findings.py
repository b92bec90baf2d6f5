"""The decisions of the sentinels' majority, as one sentinel reports them. No I/O."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum

from quorate.agents.common.engine import Request

_UNRESPONSIVE_AFTER = 1.0
"""Seconds for which plain requests to a node with a silent sentinel must have been late."""


class Step(StrEnum):
    """What the majority does about a sick node or member, from the mildest to the most severe."""

    WITHDRAW = "withdraw"
    STOP = "stop"
    CUT_OFF = "cut off"
    EVICT = "evict"


@dataclass(frozen=True)
class Finding:
    """The *witnesses* find that *node* is sick now.

    Attributes:
        service: The name of a service, a link such as ``link eth1``, or "" for the whole node.
        obstacle: Why the sentinels only report the *step* instead of taking it, or "".
    """

    node: str
    service: str = ""
    step: Step = Step.WITHDRAW
    evidence: str = ""
    witnesses: list[str] = field(default_factory=list)
    obstacle: str = ""

    @property
    def is_about_service(self) -> bool:
        """Whether the finding is about one service. The name of a link contains a space, and a service's does not."""
        return bool(self.service) and " " not in self.service

    @property
    def is_about_node(self) -> bool:
        """Whether the finding is about the whole node, so that none of its services can be relied on."""
        return not self.service or self.step is Step.EVICT


@dataclass(frozen=True)
class Decision:
    """A stop, a cut-off or an eviction at the Unix time *at*. It *is_open* until the node has recovered."""

    node: str
    service: str = ""
    step: Step = Step.STOP
    evidence: str = ""
    witnesses: list[str] = field(default_factory=list)
    undo: str = ""
    at: float = 0
    is_open: bool = False


@dataclass(frozen=True)
class LateRequest:
    """Requests of *observer* to *service* on *node*, or through its floating *address*, that fail or are late now.

    Attributes:
        request: The name of a :class:`quorate.agents.common.engine.Request`, in lower case.
        seconds: For how long the requests have been late within the sentinel's observation window.
    """

    observer: str
    node: str
    service: str
    request: str = ""
    address: str = ""
    seconds: float = 0

    def is_kind(self, *requests: Request) -> bool:
        return self.request.upper() in [request.name for request in requests]


@dataclass(frozen=True)
class Majority:
    """The key ``majority`` of a sentinel's status.

    Attributes:
        held_up: The agents of the services whose clients are blocked on every member.
        late: The late requests of this sentinel, and of the peers that it hears.
        silent: The members of Corosync from whose sentinels this sentinel no longer receives messages.
        stand_ins: The node that answers for each floating address which Pacemaker still has on a withdrawn node.
    """

    held_up: list[str] = field(default_factory=list)
    findings: list[Finding] = field(default_factory=list)
    decisions: list[Decision] = field(default_factory=list)
    late: list[LateRequest] = field(default_factory=list)
    silent: list[str] = field(default_factory=list)
    stand_ins: dict[str, str] = field(default_factory=dict)

    def unresponsive(self) -> dict[str, list[str]]:
        """Return the witnesses for each node whose sentinel is silent.

        A node counts only if the requests of at least two other nodes to it fail too.
        """
        witnesses: dict[str, set[str]] = {node: set() for node in self.silent}
        for late in self.late:
            if late.node in witnesses and late.is_kind(Request.PLAIN) and late.seconds >= _UNRESPONSIVE_AFTER:
                witnesses[late.node].add(late.observer)
        return {node: sorted(observers) for node, observers in witnesses.items() if len(observers) > 1}

    def unusable_nodes(self) -> set[str]:
        """Return the nodes from which no timely answer is to be expected."""
        return {finding.node for finding in self.findings if finding.is_about_node}.union(self.unresponsive())
