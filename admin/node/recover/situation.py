"""Describe the data of each Galera or NDB node, and choose the data from which the cluster can start."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.admin.node.recover.shared import (
    Refused,
    running_nodes,
)
from quorate.agents.common import rebuild
from quorate.agents.common import timeline as timelines
from quorate.agents.common.recovery import (
    Condition,
    DataState,
    RecoveryReport,
    read_reports,
)
from quorate.lib.table import aligned

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

DESCRIPTIONS = {
    Condition.NOT_READ: "online, but no start has read its data (standby, banned or failed)",
    Condition.EMPTY: "no data, or an incomplete copy",
    Condition.ERASED: "was a member, but its datadir is empty (is the volume mounted?)",
    Condition.USABLE: "waiting to start",
    Condition.STANDALONE: "has databases but no cluster history",
    Condition.DIVERGED: "diverged: it may have accepted writes that the others lack",
    Condition.UNREADABLE: "has data whose position cannot be read",
}


@dataclass(frozen=True)
class StartPlan:
    """A start from *data* without the *excluded* nodes. The *warning* says what may be lost."""

    excluded: tuple[str, ...]
    data: DataState
    warning: str


class Situation:
    """What the nodes have published about *resource*. Nodes in *ignored* are treated as absent.

    Raises:
        Refused: No node has published anything.
        OcfError: Pacemaker does not answer.
    """

    def __init__(self, host: Host, resource: str, ignored: Sequence[str] = ()) -> None:
        self.resource = resource
        self.running = running_nodes(host, resource)
        self.reports = read_reports(host, resource)
        if not self.reports:
            raise Refused(
                f"No node has published a position for '{resource}'. Give the id of a galera, ndb-data or rabbitmq "
                "primitive, not its clone. If the id is right, wait until Pacemaker has probed the resource. "
                "For RabbitMQ, run this command on a node that may run a broker"
            )
        self.peers = tuple(dict.fromkeys(peer for report in self.reports.values() for peer in report.peers))
        self._ignored = ignored
        self.usable = [node for node in self._stopped_nodes(Condition.USABLE) if node not in ignored]
        known = {node: report.timeline for node, report in self.reports.items()}
        self._survey = timelines.Survey(len(self.peers), known, {n: self.data(n).position for n in self.usable})
        running_timeline = timelines.newest(known.get(node, ()) for node in self.running)
        self._timeline = running_timeline if self.running else self._survey.timeline

    def data(self, node: str) -> DataState:
        return self.reports.get(node, RecoveryReport(())).data

    def _stopped_nodes(self, *conditions: Condition) -> list[str]:
        return [node for node in self.peers if node not in self.running and self.data(node).condition in conditions]

    def with_data(self) -> list[str]:
        """Return the stopped nodes whose last start attempt found data."""
        return self._stopped_nodes(Condition.USABLE, Condition.STANDALONE, Condition.UNREADABLE, Condition.DIVERGED)

    def describe(self, node: str) -> str:
        if node in self.running:
            return "running"
        if node not in self.reports:
            return "absent"
        timeline = self.reports[node].timeline
        data = self.data(node)
        if node in self._ignored:
            return "left out by --without"
        if data.condition is Condition.USABLE and not data.can_follow(timeline, self._timeline):
            shared = timelines.branch_point(timeline, self._timeline)
            return f"diverged: its transactions after position {shared} are not in the cluster"
        cluster = next((state.split(":")[1] for state in self.running.values() if ":" in state), "")
        if data.cluster and cluster and data.cluster != cluster:
            return f"belongs to another cluster than the running one ({cluster})"
        return DESCRIPTIONS[data.condition]

    def table(self) -> str:
        """Render one line per node."""
        rows = [("NODE", "POSITION", "STATE")]
        for node in self.peers:
            data = self.data(node)
            known = node in self._stopped_nodes(Condition.USABLE, Condition.DIVERGED)
            position = f"{data.cluster}:{data.position}".lstrip(":") if known else "-"
            rows.append((node, position, self.describe(node)))
        return "\n".join(aligned(rows))

    def plan_start(self) -> StartPlan:
        """Return the start that keeps the newest available data. Raises Refused."""
        standalone = self._stopped_nodes(Condition.STANDALONE)
        if len({self.data(node).cluster for node in self.usable}) > 1 or (len(standalone) > 1 and not self.usable):
            raise Refused(
                f"The nodes have unrelated databases. Choose one, and for each other node {self.rebuild_hint()}"
            )
        sources = [node for node in self.usable if node not in self._survey.diverged] or standalone
        if not sources and self._stopped_nodes(Condition.DIVERGED):
            raise Refused(
                "Every available node has diverged. On the one whose data you keep, delete DATADIR.diverged, and run "
                "this command again"
            )
        if not sources:
            raise Refused("No available node has usable data. Bring back the other nodes, or restore a backup")
        source = max(sources, key=lambda node: self.data(node).position)
        empty = self._stopped_nodes(Condition.EMPTY)
        if not self.usable:
            empty += self._stopped_nodes(Condition.ERASED)
        taking_part = {*sources, *empty}.difference(self._ignored)
        excluded = tuple(node for node in self.peers if node not in taking_part)
        if not excluded:
            raise Refused(
                "Every node has reported its data. If Pacemaker no longer starts one, add --without NODE. "
                "If crm_mon reports a split brain and you have only edited safe_to_bootstrap, set it to 0 again. "
                f"Otherwise choose the side to give up, and for each of its nodes {self.rebuild_hint()}"
            )
        names = ", ".join(excluded)
        data = self.data(source)
        shared = [timelines.branch_point(self.reports[node].timeline, self._timeline) for node in self._survey.diverged]
        kept = min([data.position, *(position for position in shared if position is not None)])
        after = f" after position {kept}" if data.condition is Condition.USABLE else ""
        warning = (
            f"The cluster can start from the data of {source}, without {names}.\n"
            f"MAY BE LOST: every transaction committed on {names}{after}.\n"
            "A node that returns with such transactions keeps its files and stays out of the cluster."
        )
        if 2 * len(taking_part) <= len(self.peers):
            warning += f"\nNo majority of the nodes takes part. Until {names} can rejoin, do not start there while"
            warning += f" {source} is offline: that would cause a split brain."
        return StartPlan(excluded, data, warning)

    def rebuild_hint(self, node: str = "NODE") -> str:
        return f"run on {node}: {rebuild.rebuild_command(self.resource, node)}"

    def advise_running_cluster(self) -> str:
        """Return what to do about the stopped nodes. Only a running majority is presumed to have the right data."""
        stopped = self.with_data()
        running = ", ".join(self.running)
        if rebuild.is_majority(len(self.running), len(self.peers)) or not stopped:
            hints = (f"If {node} cannot join, {self.rebuild_hint(node)}" for node in stopped)
            return "\n".join(["The cluster is running.", *hints])
        return (
            f"The cluster is running only on {running}, which may lack transactions that {', '.join(stopped)} have.\n"
            f"If they cannot join, decide whose data to keep. For each node of the other side, {self.rebuild_hint()}"
        )
