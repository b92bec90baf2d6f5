"""Keep a record of the cut-offs and evictions, and carry out an eviction."""

from __future__ import annotations

import json
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from quorate.agents.sentinel.background import Tasks
from quorate.agents.sentinel.decide.majority import Judgement
from quorate.agents.sentinel.decide.reports import NEVER, RING, EscalationStep, MajorityFinding, Situation
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf import Log
from quorate.lib.ocf.declare import StateFile

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

DECISIONS = StateFile(
    "{run}/decisions.json",
    purpose="The last cut-offs and evictions on which the sentinels have agreed, with their evidence.",
    lifetime="Until the next reboot.",
    if_lost="The status no longer shows them.",
)
LAST_EVICTION = StateFile(
    "/var/lib/quorate-last-eviction",
    purpose="The Unix time at which the sentinels last evicted a node.",
    lifetime="Until `quorate-sentinel clear-history`. It survives a reboot.",
    if_lost="This node can vote for a second eviction within an hour.",
)
MAX_DECISIONS = 20
EVICTION_INTERVAL = 3600.0
COMMAND_TIMEOUT = 3.0
_UNDO_EXCLUSION = "Repair the node's link. It rejoins Corosync when that link no longer loses packets"


class Decisions:
    """The record of decisions. Not thread-safe. Its files are written in the background.

    Attributes:
        entries: JSON data with the fields of each finding, and ``at``, ``undo`` and ``is_open``. Any thread may read
            it. A decision is open until its member or node is back.
    """

    def __init__(self, host: Host, cluster: Cluster, log: Log, tasks: Tasks, run_dir: str) -> None:
        self.entries: list[dict[str, Any]] = []
        self._host = host
        self._cluster = cluster
        self._log = log
        self._tasks = tasks
        self._path = DECISIONS.path(run=run_dir)
        self._evicted_at = NEVER
        self._banned: dict[str, str] = {}
        with suppress(OSError, ValueError):
            self._evicted_at = float(host.files.read(LAST_EVICTION.path()))
        with suppress(OSError, KeyError, TypeError, ValueError):
            saved = json.loads(host.files.read(self._path))
            self._banned = {
                each["service"]: each["node"]
                for each in saved
                if each["is_open"] and each["step"] == EscalationStep.CUT_OFF
            }
            self.entries = saved
        self._saved = (self.entries, self._evicted_at)

    def eviction_obstacle(self) -> str:
        """Return why this sentinel agrees to no eviction now, or "".

        If the clock was set far back since the last eviction, that eviction does not block a new one.
        """
        is_recent = abs(self._host.clock.time() - self._evicted_at) < EVICTION_INTERVAL
        return "the sentinels have already evicted a node within the last hour" if is_recent else ""

    def follow(self, situation: Situation, judgement: Judgement) -> None:
        """Record the bans that have begun, and close the decisions whose member or node is back."""
        banned = {service: ban.finding.node for service, ban in judgement.bans_in_force().items()}
        for service, node in banned.items() - self._banned.items():
            undo = (
                "It is readmitted when its ban has ended. To end that earlier, remove the cause and run on "
                f"{node}: quorate-recover {service} --cleanup"
            )
            self._record(judgement.bans[service].finding, _UNDO_EXCLUSION if service == RING else undo)
        self._banned = banned
        if any(entry["is_open"] and _is_back(situation, judgement, entry) for entry in self.entries):
            self.entries = [
                each | {"is_open": each["is_open"] and not _is_back(situation, judgement, each)}
                for each in self.entries
            ]
        if self._saved != (self.entries, self._evicted_at):
            self._tasks.start("save the decisions", self._save, interval=1.0)

    def evict(self, finding: MajorityFinding, node_id: str) -> None:
        """Make Corosync exit on the node that *finding* names.

        Every sentinel that has voted for the eviction does this, so the node may already have left.
        """
        if self._tasks.start(f"evict {finding.node}", partial(self._kill_corosync, node_id)):
            self._evicted_at = self._host.clock.time()
            undo = "Pacemaker fences it. If it does not rejoin, reboot it and run there: systemctl start pacemaker"
            self._record(finding, undo)

    def clear_history(self) -> None:
        """Forget the last eviction, and the decisions that are closed."""
        self.entries = [entry for entry in self.entries if entry["is_open"]]
        self._evicted_at = NEVER

    def _record(self, finding: MajorityFinding, undo: str) -> None:
        what = f"{finding.service} on {finding.node}" if finding.service else finding.node
        voters = " and ".join(finding.witnesses)
        self._log.warning(f"{voters} have decided to {finding.step} {what}: {finding.evidence}. {undo}")
        entry = vars(finding) | {"at": self._host.clock.time(), "undo": undo, "is_open": True}
        self.entries = [*self.entries, entry][-MAX_DECISIONS:]

    def _kill_corosync(self, node_id: str) -> None:
        result = self._cluster.run(["corosync-cfgtool", "-k", node_id], COMMAND_TIMEOUT)
        if result.rc:
            self._log.warning(f"'corosync-cfgtool -k {node_id}' did not succeed: {result.last_line()}")

    def _save(self) -> None:
        entries, evicted_at = self.entries, self._evicted_at
        self._host.files.write(self._path, json.dumps(entries).encode())
        if evicted_at == NEVER and self._saved[1] != NEVER:
            self._host.files.remove(LAST_EVICTION.path())
        elif evicted_at != self._saved[1]:
            self._host.files.write(LAST_EVICTION.path(), str(evicted_at).encode())
        self._saved = (entries, evicted_at)


def _is_back(situation: Situation, judgement: Judgement, entry: dict[str, Any]) -> bool:
    node, service = entry["node"], entry["service"]
    if node not in situation.nodes:
        return True
    ban = judgement.bans.get(service)
    if ban and ban.finding.node == node:
        return ban.has_returned
    needed = [name for name, members in situation.clusters.items() if node in members and service in ("", name)]
    is_running = node in situation.reports and all(situation.member(node, name) for name in needed)
    return is_running and judgement.useless[0] != node and node not in judgement.blocked_since
