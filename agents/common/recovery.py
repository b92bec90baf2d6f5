"""State shared by the agents of the clustered services and the ``quorate-recover`` command.

None of it is in the CIB, where ``crm configure load`` would erase it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from quorate.agents.common import timeline as timelines
from quorate.agents.common.decision import StartDecision, StartStep
from quorate.agents.common.timeline import Survey, Timeline
from quorate.lib.ocf.declare import NodeAttribute, StateFile
from quorate.lib.rc import ERR_GENERIC, OcfError

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

COMMAND = "quorate-recover"

TIMELINE = StateFile(
    "{datadir}/quorate.timeline",
    purpose="The positions at which a Galera or NDB cluster started without some nodes. It stays with the data when a "
    "volume is swapped.",
    lifetime="As long as the data.",
    if_lost="It is restored from the copy. Without both, this node no longer proves that a returning node has "
    "diverged.",
)
TIMELINE_COPY = StateFile(
    "{datadir}.timeline",
    purpose="A copy of the timeline that survives an SST. It shows that a node with an empty datadir used to be a "
    "member.",
    lifetime="Permanent.",
    if_lost="It is restored from the original. Until then, an unmounted volume looks like a new node.",
)
REPORT_ATTRIBUTE = NodeAttribute(
    "quorate-{id}-data",
    purpose="The peers, timeline and position of a Galera or NDB data node.",
    lifetime="A stop leaves it in place, so it can be read between two start attempts.",
    if_lost="The next probe or start publishes it again.",
)
APPROVAL_ATTRIBUTE = NodeAttribute(
    "quorate-{id}-approval",
    purpose="The operator's approval of a Galera, NDB or RabbitMQ start without the absent nodes.",
    lifetime="While `quorate-recover` runs. It expires if that command is killed.",
    if_lost="The nodes keep waiting. Run `quorate-recover` again.",
)


class Condition(StrEnum):
    """What a datadir contains."""

    NOT_READ = "not-read"
    EMPTY = "empty"
    ERASED = "erased"
    USABLE = "usable"
    STANDALONE = "standalone"
    UNREADABLE = "unreadable"
    DIVERGED = "diverged"


class DataState(NamedTuple):
    """A datadir's condition, its cluster UUID (Galera only), and its seqno or global checkpoint (-1: none)."""

    condition: Condition = Condition.NOT_READ
    cluster: str = ""
    position: int = -1

    def encode(self) -> str:
        return f"{self.condition}:{self.cluster}:{self.position}"

    @classmethod
    def decode(cls, text: str) -> DataState:
        """Parse the output of :meth:`encode`. Raises ValueError."""
        condition, cluster, position = text.split(":")
        return cls(Condition(condition), cluster, int(position))

    def can_follow(self, own: Timeline, target: Timeline) -> bool:
        """Return whether this data, on timeline *own*, loses nothing by switching to *target*."""
        position = self.position if self.condition is Condition.USABLE else None
        return self.condition in (Condition.EMPTY, Condition.ERASED) or timelines.can_follow(own, position, target)


class RecoveryReport(NamedTuple):
    """A node's configured peers, its timeline, and what its last start attempt found in the datadir.

    *was_member* is false for a new or reinstalled node, whose empty timeline proves nothing.
    """

    peers: tuple[str, ...]
    timeline: Timeline = ()
    data: DataState = DataState()
    was_member: bool = True

    def encode(self) -> str:
        return f"{','.join(self.peers)}|{timelines.encode(self.timeline)}|{self.data.encode()}|{self.was_member:d}"

    @classmethod
    def decode(cls, text: str) -> RecoveryReport:
        """Parse the output of :meth:`encode`. Raises ValueError."""
        peers, timeline, data, was_member = text.split("|")
        return cls(tuple(peers.split(",")), timelines.decode(timeline), DataState.decode(data), was_member == "1")


class Approval(NamedTuple):
    """The operator approves a start without *nodes*, and accepts losing what only they have.

    It is valid until *expires* (seconds since the epoch), and only while the state that the operator was shown still
    holds: *data* is the state to start from. For RabbitMQ, which has no sequence numbers, *data* is empty.
    """

    nodes: tuple[str, ...]
    data: DataState
    expires: int

    def encode(self) -> str:
        return f"{','.join(self.nodes)}|{self.data.encode()}|{self.expires}"

    @classmethod
    def decode(cls, text: str) -> Approval:
        """Parse the output of :meth:`encode`. Raises ValueError."""
        nodes, data, expires = text.split("|")
        return cls(tuple(nodes.split(",")), DataState.decode(data), int(expires))


def recovery_advice(resource: str) -> str:
    """Return the end of an exit reason that sends the operator to ``quorate-recover``."""
    return f". Run: {COMMAND} {resource}"


def read_reports(host: Host, resource: str) -> dict[str, RecoveryReport]:
    """Return the report of each node that has published a valid one. Raises OcfError if attrd does not answer."""
    reports = {}
    for node, text in host.attributes.all(REPORT_ATTRIBUTE.name(resource)).items():
        try:
            reports[node] = RecoveryReport.decode(text)
        except ValueError:
            continue
    return reports


def read_approvals(host: Host, resource: str) -> list[Approval]:
    """Return the approvals that have not expired. Raises OcfError if attrd does not answer."""
    approvals = []
    for text in host.attributes.all(APPROVAL_ATTRIBUTE.name(resource)).values():
        with suppress(ValueError):
            approvals.append(Approval.decode(text))
    return [approval for approval in approvals if host.clock.time() < approval.expires]


class RecoveryState:
    """One node's timeline and report. Methods raise OcfError if attrd does not answer."""

    def __init__(self, host: Host, resource: str, node: str, peers: Iterable[str], datadir: str) -> None:
        self._host = host
        self._resource = resource
        self._node = node
        self._peers = tuple(peers)
        self._inner_path = TIMELINE.path(datadir=datadir.rstrip("/"))
        self._outer_path = TIMELINE_COPY.path(datadir=datadir.rstrip("/"))
        self._data = DataState()

    def _read(self, path: str) -> Timeline | None:
        try:
            return timelines.decode(self._host.files.read(path).decode("utf-8", "replace").strip())
        except FileNotFoundError:
            return None
        except OSError:
            return timelines.DAMAGED

    def _copies(self) -> list[Timeline]:
        return [copy for copy in map(self._read, (self._inner_path, self._outer_path)) if copy is not None]

    def _write(self, timeline: Timeline) -> None:
        for path in (self._outer_path, self._inner_path):
            if self._read(path) != timeline:
                self._host.files.write(path, timelines.encode(timeline).encode() + b"\n")

    def timeline(self) -> Timeline:
        """Read this node's timeline from the first intact copy."""
        return min(self._copies(), key=lambda copy: copy == timelines.DAMAGED, default=())

    def empty_state(self) -> DataState:
        """Describe a datadir without data. If the node has joined before, its volume may just be unmounted."""
        erased = self._read(self._inner_path) is None and self._read(self._outer_path) is not None
        return DataState(Condition.ERASED if erased else Condition.EMPTY)

    def mark_running(self) -> None:
        """Record that this node is a member, restoring a lost copy of its timeline, and publish the report."""
        # Ignore a write error, because a full disk must not fail a running service. Every change of the timeline was
        # already stored before the start.
        with suppress(OSError):
            self._write(self.timeline())
        self.publish()

    def publish(self, data: DataState | None = None) -> None:
        """Publish this node's timeline with *data*. Omit *data* when it has not been read or is about to change."""
        self._data = data or DataState()
        self._host.attributes.set(REPORT_ATTRIBUTE.name(self._resource), self._report().encode())

    def _report(self) -> RecoveryReport:
        return RecoveryReport(self._peers, self.timeline(), self._data, bool(self._copies()))

    def _reports(self) -> dict[str, RecoveryReport]:
        reports = {**read_reports(self._host, self._resource), self._node: self._report()}
        return {node: report for node, report in reports.items() if node in self._peers}

    def timelines(self) -> dict[str, Timeline]:
        """Return each node's timeline.

        Call this after reading the node states, because a node publishes its timeline before its state.
        """
        return {node: report.timeline for node, report in self._reports().items()}

    def timeline_of(self, nodes: Iterable[str]) -> Timeline:
        """Return the newest timeline among *nodes*."""
        known = self.timelines()
        return timelines.newest(known.get(node, ()) for node in nodes)

    def survey(self, positions: Mapping[str, int]) -> Survey:
        """Compare the *positions* of the starting nodes that have usable data."""
        reports = self._reports()
        members = {node: report.timeline for node, report in reports.items() if report.was_member}
        erased = [node for node, report in reports.items() if report.data.condition is Condition.ERASED]
        return Survey(len(self._peers), members, positions, erased)

    def can_follow(self, target: Timeline) -> bool:
        """Return whether the data last given to :meth:`publish` is entirely contained in *target*."""
        return self._data.can_follow(self.timeline(), target)

    def require_not_diverged(self, target: Timeline) -> None:
        """Raise OcfError(ERR_GENERIC) if this node may have transactions that timeline *target* lacks."""
        if not self.can_follow(target):
            shared = timelines.branch_point(self.timeline(), target)
            own = self._data.position if self._data.condition is Condition.USABLE else "an unknown position"
            raise self.needs_operator(f"Data diverged from the cluster after position {shared} (this node is at {own})")

    def switch_to(self, target: Timeline) -> None:
        """Store *target* durably as this node's timeline, then publish it."""
        if target == self.timeline():
            return
        try:
            self._write(target)
        except OSError as error:
            raise OcfError(
                ERR_GENERIC,
                f"Cannot write {self._outer_path} or {self._inner_path}, which detect diverged data: {error.strerror}",
            ) from None
        self.publish(self._data)

    def approved_absent(self, position: int) -> frozenset[str]:
        """Return the nodes without which the operator has approved a start from *position*."""
        approvals = read_approvals(self._host, self._resource)
        return frozenset(
            node for approval in approvals if approval.data.position == position for node in approval.nodes
        )

    def needs_operator(self, cause: str) -> OcfError:
        """Return the error for a start that only the operator can unblock. Keep *cause* short: crm_mon truncates."""
        return OcfError(ERR_GENERIC, cause + recovery_advice(self._resource))

    def timeout_error(self, decision: StartDecision, seconds: float, obstacle: str = "") -> OcfError:
        """Return the error for a start that gives up after *seconds*. *obstacle* replaces the decision's reason."""
        if decision.action is StartStep.WAIT and decision.unproven:
            return self.needs_operator(decision.reason)
        return OcfError(ERR_GENERIC, f"Could not join or bootstrap in {seconds:.0f} s: {obstacle or decision.reason}")
