"""Carry out the stops and evictions on which a majority has agreed, and keep a record of them."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

from quorate.agents.common import stopped_member
from quorate.agents.common.clustered import Clustered
from quorate.agents.sentinel.act.lost_nodes import LostNodeHandler
from quorate.agents.sentinel.background import Tasks
from quorate.agents.sentinel.decide.reports import NEVER, Finding, Situation, Step
from quorate.agents.sentinel.observe.configuration import Configuration
from quorate.agents.sentinel.observe.datagrams import decode_finding
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf.declare import StateFile
from quorate.lib.ocf.log import Log
from quorate.lib.ocf.symptoms import Cause

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

DECISIONS = StateFile(
    "{run}/decisions.json",
    purpose="The last stops and evictions on which the sentinels have agreed, with their evidence.",
    lifetime="Until the next reboot.",
    if_lost="The status no longer shows them, and a node that is still sick is evicted once more before its standby.",
)
MAX_DECISIONS = 20
COMMAND_TIMEOUT = 3.0
MAX_EVICTIONS = 3
"""The number of evictions within ``stopped_member.RELAPSE_TIME`` after which a node stays in standby."""
REPEAT_AFTER = 8.0
"""Seconds after which the same votes are a new decision. They stay in the reports for a while after their effect."""


@dataclass(kw_only=True)
class Decision:
    """A stop or an eviction at the Unix time *at*. It *is_open* until its node is fully back."""

    finding: Finding
    at: float
    undo: str
    is_open: bool = True
    has_left_corosync: bool = False
    monotonic_time: float = NEVER


class SickNodes:
    """This node's part in each decision. Commands run in the background.

    Args:
        on_stopped: Receives the resource id of a local member that has been killed, and the reason.
    """

    def __init__(
        self,
        host: Host,
        log: Log,
        *,
        cluster: Cluster,
        configuration: Configuration,
        lost_nodes: LostNodeHandler,
        run_dir: str,
        on_stopped: Callable[[str, str], None],
    ) -> None:
        self._host = host
        self._log = log
        self._cluster = cluster
        self._configuration = configuration
        self._lost_nodes = lost_nodes
        self._run_dir = run_dir
        self._on_stopped = on_stopped
        self._tasks = Tasks(log)
        self._decisions: deque[Decision] = deque(maxlen=MAX_DECISIONS)
        # The stops of peers whose connections cannot close by themselves, with the ports of those.
        self._to_disconnect: dict[Finding, tuple[int, ...]] = {}
        with suppress(OSError, KeyError, TypeError, ValueError):
            for entry in json.loads(host.files.read(DECISIONS.path(run=run_dir))):
                finding = decode_finding(entry)
                decision = Decision(finding=finding, at=entry["at"], undo=entry["undo"], is_open=entry["is_open"])
                decision.has_left_corosync = True
                self._decisions.append(decision)

    def removed(self) -> list[Finding]:
        """Return the decisions whose nodes are not fully back."""
        return [decision.finding for decision in self._decisions if decision.is_open]

    def document(self) -> list[dict[str, Any]]:
        """Return the decisions as JSON data: the fields of each finding, and ``at``, ``undo`` and ``is_open``."""
        return [
            vars(decision.finding) | {"at": decision.at, "undo": decision.undo, "is_open": decision.is_open}
            for decision in self._decisions
        ]

    def note_absence(self, nodes: Collection[str]) -> None:
        """Record that *nodes* have left Corosync. Until then, further votes only repeat their last eviction."""
        latest = {each.finding.node: each for each in self._decisions if each.finding.step == Step.EVICT}
        for node in latest.keys() & set(nodes):
            latest[node].has_left_corosync = True

    def clear_history(self) -> None:
        """Forget the decisions whose nodes are fully back."""
        self._decisions = deque((each for each in self._decisions if each.is_open), maxlen=MAX_DECISIONS)
        self._save()

    def close_decisions(self, node: str) -> None:
        """Record that *node* is fully back, or is no longer configured."""
        for decision in self._decisions:
            if decision.finding.node == node:
                decision.is_open = False
                self._to_disconnect.pop(decision.finding, None)
        self._save()

    def carry_out(self, agreed: Collection[Finding], situation: Situation, members: Collection[Clustered]) -> None:
        """Act on those of the *agreed* findings that are new. *members* are the agents of this node's members."""
        for finding in agreed:
            if self._is_under_way(finding, situation.now):
                continue
            if finding.step == Step.EVICT:
                undo = self._begin_eviction(finding, situation, members)
            else:
                undo = self._begin_stop(finding, situation, members)
            self._record(finding, undo, situation.now)
        self._disconnect_stopped_members(situation)

    def note_exclusion(self, finding: Finding, now: float) -> None:
        """Record why a node is kept out of Corosync, if it had left before the majority could evict it."""
        if not any(each.node == finding.node and each.cause == finding.cause for each in self.removed()):
            self._record(finding, _return_after_packet_loss(finding.node), now)

    def _record(self, finding: Finding, undo: str, now: float) -> None:
        what = f"{finding.service} on {finding.node}" if finding.service else finding.node
        voters = " and ".join(finding.witnesses)
        self._log.warning(f"{voters} have decided to {finding.step} {what}: {finding.evidence}. {undo}")
        self._decisions.append(Decision(finding=finding, at=self._host.clock.time(), undo=undo, monotonic_time=now))
        self._save()

    def _is_under_way(self, finding: Finding, now: float) -> bool:
        recent = (decision.finding for decision in self._decisions if now - decision.monotonic_time < REPEAT_AFTER)
        return any(each.node == finding.node and each.service == finding.service for each in recent)

    def _save(self) -> None:
        try:
            self._host.files.write(DECISIONS.path(run=self._run_dir), json.dumps(self.document()).encode())
        except OSError as error:
            self._log.warning(f"Cannot save the decisions: {error}")

    def _begin_stop(self, finding: Finding, situation: Situation, members: Collection[Clustered]) -> str:
        """Return how the member gets back."""
        agent = next((member for member in members if member.name == finding.service), None)
        resource = agent.context.instance if agent else finding.service
        if agent and finding.node == situation.node:
            self._tasks.start(f"stop {resource}", partial(self._stop, agent, finding))
        elif agent and finding.cause == Cause.UNREACHABLE:
            self._to_disconnect[finding] = agent.cluster_ports()
        return (
            "Pacemaker starts it again. If it stays stopped, remove the cause and run: "
            f"quorate-recover {resource} --cleanup"
        )

    def _stop(self, agent: Clustered, finding: Finding) -> None:
        """Kill the member. A clean shutdown would hold up its cluster for longer, and its peers have all its data."""
        resource = agent.context.instance
        if reason := self._configuration.current().unmanaged_reason(resource, finding.node):
            self._log.warning(f"{resource} is not stopped: {reason}")
            return
        try:
            stopped_member.record(self._host, resource, finding.cause, finding.evidence, run_dir=self._run_dir)
        except OSError as error:
            self._log.warning(f"Cannot record why {resource} is stopped: {error}")
        agent.processes.cut_off()
        self._on_stopped(resource, f"Stopped by {' and '.join(finding.witnesses)}: {finding.evidence}")

    def _disconnect_stopped_members(self, situation: Situation) -> None:
        for finding in list(self._to_disconnect):
            # Disconnecting a broker that still runs would look like a partial partition.
            if finding.node in situation.reports and finding.node not in situation.members(finding.service):
                disconnect = partial(self._lost_nodes.disconnect_member, finding.node, self._to_disconnect.pop(finding))
                self._tasks.start(f"disconnect {finding.service} on {finding.node}", disconnect)

    def _begin_eviction(self, finding: Finding, situation: Situation, members: Collection[Clustered]) -> str:
        """Return how the node gets back."""
        node = finding.node
        is_repeated = self._has_relapsed(node)
        if node != situation.node:
            ports = {port for agent in members for port in (agent.params.number("port"), *agent.cluster_ports())}
            self._lost_nodes.expect_eviction(node, ports)
            self._tasks.start(f"evict {node}", partial(self._evict, node, with_standby=is_repeated))
        if is_repeated:
            return (
                "Its last eviction did not cure it, so it stays in standby. Repair it, and run: "
                f"crm_standby --node {node} --delete"
            )
        if finding.cause == Cause.PACKET_LOSS:
            return _return_after_packet_loss(node)
        return f"Pacemaker fences it. If it does not rejoin, reboot {node} and run there: systemctl start pacemaker"

    def _has_relapsed(self, node: str) -> bool:
        """Return whether *node* has not been fully back since its last eviction, or keeps falling sick."""
        earlier = [
            decision
            for decision in self._decisions
            if decision.finding.node == node and decision.finding.step == Step.EVICT and decision.has_left_corosync
        ]
        recent = [each for each in earlier if self._host.clock.time() - each.at < stopped_member.RELAPSE_TIME]
        return any(decision.is_open for decision in earlier) or len(recent) + 1 >= MAX_EVICTIONS

    def _evict(self, node: str, *, with_standby: bool) -> None:
        """Make Corosync on *node* exit. Every sentinel of the majority does this, so a later one may find it gone."""
        commands = [["corosync-cfgtool", "-k", self._configuration.settings.node_ids[node]]]
        if with_standby:
            commands.append(["crm_attribute", "--type", "nodes", "--node", node, "--name", "standby", "--update", "on"])
        for argv in commands:
            result = self._cluster.run(argv, COMMAND_TIMEOUT)
            if result.rc:
                self._log.warning(f"'{' '.join(argv)}' did not succeed: {result.last_line()}")


def _return_after_packet_loss(node: str) -> str:
    return (
        "Pacemaker fences it, and it is kept out of Corosync until it answers all pings. Repair its network. "
        f"If it does not rejoin then, reboot {node} and run there: systemctl start pacemaker"
    )
