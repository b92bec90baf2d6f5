"""Check the replication of all queues, and repair what RabbitMQ does not repair by itself."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from quorate.agents.rabbitmq.queues import policies, queue_repair
from quorate.agents.rabbitmq.queues.queue_repair import QueueId
from quorate.agents.rabbitmq.server import cluster_status, stores
from quorate.agents.rabbitmq.server.broker import Broker
from quorate.agents.rabbitmq.server.cluster_status import MIRRORING_REMOVED_IN, has_one_replica, version_of
from quorate.agents.rabbitmq.server.ctl import EX_TEMPFAIL, TOOL_TIMED_OUT, Control, ControlError
from quorate.agents.rabbitmq.state import RUN
from quorate.lib.rc import OcfError
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.agents.rabbitmq.server.cluster_status import Row, Status

# The number of suspect quorum queues for which one monitor runs quorum_status.
MAX_RAFT_CHECKS = 3
# The number of queues whose length is kept for the status and the metrics.
MAX_LONGEST_QUEUES = 10
# Seconds that must remain to start another command.
MIN_COMMAND_TIME = 3.0


class OutOfTime(str):
    """The problem that a check has no result, because its time ran out."""


def run_check(deadline: Deadline, subject: str, check: Callable[[], list[str]]) -> list[str]:
    """Return the problems that *check* finds. A failed command or a lack of time is also a problem."""
    if deadline.remaining() < MIN_COMMAND_TIME:
        return [OutOfTime(f"No time left to check {subject}")]
    try:
        return check()
    except ControlError as error:
        problem = f"Cannot check {subject}: {error.reason}"
        return [OutOfTime(problem) if error.status in (EX_TEMPFAIL, TOOL_TIMED_OUT) else problem]


def unreplicated_queues(broker: Broker, status: Status, deadline: Deadline) -> str:
    """Describe the queues that have too few replicas, if several brokers exist and all run. Raises ControlError."""
    members = cluster_status.members_of(status)
    running = cluster_status.string_list(status.get("running_nodes"))
    if len(members) < 2 or set(members) - set(running):
        return ""
    columns = cluster_status.queue_columns(has_mirroring=version_of(status, broker.name()) < MIRRORING_REMOVED_IN)
    queues = [
        (str(row.get("name")), row)
        for vhost in policies.managed_vhosts(broker.params)
        for row in broker.control(deadline).rows("list_queues", "--vhost", vhost, *columns)
    ]
    if names := [name for name, row in queues if cluster_status.is_service_queue(name) and has_one_replica(row)]:
        return f"OpenStack queues have only one replica: {cluster_status.abbreviate(sorted(names))}"
    if len(members) > 2 and (names := [name for name, row in queues if cluster_status.has_two_members(row)]):
        return f"Quorum queues have only two members: {cluster_status.abbreviate(sorted(names))}"
    return ""


def repair_mirrors_after_pause(broker: Broker) -> None:
    """Repair queues that still wait for their mirror on this broker, or have dropped it. Failed commands are logged."""
    if broker.params.text("mirror") == "none" or not broker.may_change("repair mirrors"):
        return
    control = broker.control(broker.deadline().share(0.8))
    try:
        status = control.mapping("cluster_status")
        if version_of(status, broker.name()) < MIRRORING_REMOVED_IN:
            queue_repair.unblock_queues(broker, control)
            queues = QueueCheck(broker, status, control=control)
            added = queues.add_missing_mirrors(queues.scan())
            if added:
                # Reapplying the policy resynchronises all of its queues, which can block them again.
                queue_repair.unblock_queues(broker, control)
    except OcfError as error:
        broker.log.info(f"monitor: mirror repair postponed to the next depth-20 monitor: {error.reason}")


@dataclass
class Scan:
    """The findings of one pass over all queues."""

    # (problem, queue name for display)
    problems: list[tuple[str, str]] = field(default_factory=list)
    # One message per virtual host whose queues could not be listed.
    errors: list[str] = field(default_factory=list)
    # The messages that wait for a consumer, by the queue's name for display.
    backlogs: Counter[str] = field(default_factory=Counter)
    # The virtual hosts in which a queue with our mirroring policy lacks a mirror.
    vhosts_missing_mirrors: set[str] = field(default_factory=set)
    unsynchronised: list[QueueId] = field(default_factory=list)
    quorum_queues: set[QueueId] = field(default_factory=set)
    # Quorum queues to check with quorum_status: down, without an online leader, or with too few members.
    suspect: list[QueueId] = field(default_factory=list)
    # Quorum queues whose member on this broker is down while the leader and a majority are online.
    local_member_down: list[QueueId] = field(default_factory=list)
    # Streams without a replica on this broker.
    absent_streams: list[QueueId] = field(default_factory=list)


class QueueCheck:
    """Checks the queues of *vhosts* through the local broker. If *vhosts* is None, the next scan lists them."""

    def __init__(
        self,
        broker: Broker,
        status: Status,
        vhosts: list[str] | None = None,
        control: Control | None = None,
    ) -> None:
        self.vhosts = vhosts
        self._broker = broker
        self._control = control or broker.control()
        self._log = broker.log
        self._deadline = broker.deadline()
        self._version = version_of(status, broker.name())
        self._cluster_size = len(broker.peers())
        # RabbitMQ lists a broker as running before it can host queues, so its start must have finished too.
        started = {broker.name_of(node) for node, value in broker.state.published_states().items() if value == RUN}
        self._serving = [name for name in cluster_status.string_list(status.get("running_nodes")) if name in started]
        self._stale_leaders: list[QueueId] = []

    def check_and_repair(self) -> list[str]:
        """Repair the queues where possible, and return the remaining problems. Raises ControlError."""
        scan = self.scan()
        self._record_longest_queues(scan)
        added = self.add_missing_mirrors(scan)
        synchronised = self._synchronise_mirrors(scan)
        if added or synchronised:
            scan = self.scan()
        if scan.quorum_queues and scan.problems and stores.are_quorum_queues_down(self._broker):
            # Repair nothing while all quorum queues are down on this broker. A queue member that was deleted now could
            # not be added again.
            return [
                self._broker.needs_rebuild("Quorum queues are down on this broker: restart it", certain=False).reason
            ]
        problems: list[str] = []
        if scan.absent_streams and self._broker.may_change("add stream replicas"):
            problems += queue_repair.add_stream_replicas(self._broker, self._deadline.share(0.5), scan.absent_streams)
        if scan.quorum_queues and self._broker.params.flag("inject_code"):
            problems += run_check(self._deadline, "quorum queue logs", self._check_local_members)
        finished = self._finish_replacements(scan)
        if finished:
            scan = self.scan()
        if down_before := scan.local_member_down:
            # Scan again, because a member also appears to be down while its queue is being declared.
            scan = self.scan()
            replaced = self._replace_members([queue for queue in scan.local_member_down if queue in down_before])
            if replaced:
                scan = self.scan()
        suspects = list(dict.fromkeys([*scan.suspect, *self._stale_leaders]))
        suspects = [(vhost, name) for vhost, name in suspects if not cluster_status.is_probe_queue(name)]
        for vhost, name in suspects[:MAX_RAFT_CHECKS]:
            problems += run_check(self._deadline, f"members of queue {name}", partial(self._check_raft, vhost, name))
        return problems + cluster_status.summarise(scan.problems) + scan.errors

    def _record_longest_queues(self, scan: Scan) -> None:
        # An incomplete list of queues must not clear a warning.
        if scan.errors:
            return
        marker = self._broker.state.longest_queues
        try:
            marker.write(json.dumps(dict(scan.backlogs.most_common(MAX_LONGEST_QUEUES))))
        except OSError as error:
            self._log.warning(f"monitor: cannot write {marker.path}: {error.strerror}")

    def scan(self) -> Scan:
        """List and classify all queues. Raises ControlError if the virtual hosts cannot be listed."""
        scan = Scan()
        if self.vhosts is None:
            self.vhosts = [str(row.get("name")) for row in self._control.rows("list_vhosts", "name")]
        for vhost in self.vhosts:
            scan.errors += run_check(self._deadline, f"queues in vhost {vhost}", partial(self._scan_vhost, scan, vhost))
        return scan

    def _scan_vhost(self, scan: Scan, vhost: str) -> list[str]:
        for row in self._list_queues(vhost):
            name = str(row.get("name"))
            uses_our_policy = row.get("policy") in (policies.NAME, policies.BACKLOG_NAME)
            if cluster_status.is_probe_queue(name):
                continue
            label = name if vhost == "/" else f"{name} ({vhost})"
            if messages := cluster_status.backlog(row):
                scan.backlogs[label] = messages
            mirrors = self._expected_mirrors() if uses_our_policy else 1
            problem = cluster_status.queue_problem(row, self._cluster_size, self._serving, mirrors)
            if problem:
                scan.problems.append((problem, label))
            if uses_our_policy and problem == cluster_status.MISSING_MIRRORS:
                scan.vhosts_missing_mirrors.add(vhost)
            not_syncing = row.get("state") in cluster_status.NOT_SYNCING_STATES
            if uses_our_policy and problem == cluster_status.UNSYNCHRONISED and not_syncing:
                scan.unsynchronised.append((vhost, name))
            if row.get("type") == "quorum":
                scan.quorum_queues.add((vhost, name))
            if cluster_status.has_replaceable_member(row, self._broker.name()):
                scan.local_member_down.append((vhost, name))
            if cluster_status.is_stream_without(row, self._broker.name()):
                scan.absent_streams.append((vhost, name))
            if cluster_status.needs_raft_check(row, self._cluster_size):
                scan.suspect.append((vhost, name))
        return []

    def _list_queues(self, vhost: str) -> Sequence[Row]:
        """List the queues. If that times out, unblock any that are stuck in mirror synchronisation and retry."""
        has_mirroring = self._version < MIRRORING_REMOVED_IN
        args = ["list_queues", "--vhost", vhost, *cluster_status.queue_columns(has_mirroring=has_mirroring)]
        try:
            # Leave time for the repair and the retry.
            return self._broker.control(self._deadline.share(0.5)).rows(*args)
        except ControlError as error:
            timed_out = error.status in (EX_TEMPFAIL, TOOL_TIMED_OUT) or "unresponsive" in error.reason
            if not (timed_out and has_mirroring and self._broker.may_change("unblock queues")):
                raise
            unblocked = queue_repair.unblock_queues(self._broker, self._control)
            if not unblocked:
                raise
        return self._control.rows(*args)

    def _expected_mirrors(self) -> int:
        params = self._broker.params
        brokers = len(self._serving)
        replicas = min(brokers, params.number("mirror_count")) if params.text("mirror") == "exactly" else brokers
        return replicas - 1

    def add_missing_mirrors(self, scan: Scan) -> bool:
        """Reapply the policy where mirrors are missing. Return whether it was reapplied anywhere.

        RabbitMQ does not replace a mirror whose node it considered dead in a partition while that node kept running.
        """
        params = self._broker.params
        changed = False
        for vhost in sorted(scan.vhosts_missing_mirrors.intersection(policies.managed_vhosts(params))):
            if not self._broker.may_change("add mirrors"):
                break
            try:
                policies.reapply(params, self._control, vhost)
            except ControlError as error:
                self._log.warning(f"monitor: cannot add missing mirrors in vhost {vhost}: {error.reason}")
            else:
                self._log.info(f"monitor: reapplied the mirroring policy in vhost {vhost} to add missing mirrors")
                changed = True
        return changed

    def _synchronise_mirrors(self, scan: Scan) -> bool:
        """Run ``sync_queue`` where automatic synchronisation was skipped. Return whether any queue finished.

        RabbitMQ overlooks a mirror that joins while another is being synchronised, until yet another one joins.
        """
        if self._broker.params.text("mirror_sync") != "automatic":
            return False
        # Leave time for the other checks. An unfinished synchronisation continues in the background.
        deadline = self._deadline.share(0.5)
        changed = False
        for vhost, name in scan.unsynchronised:
            if deadline.remaining() < MIN_COMMAND_TIME or not self._broker.may_change("synchronise mirrors"):
                break
            try:
                self._broker.control(deadline).text("sync_queue", "--vhost", vhost, name)
            except ControlError as error:
                self._log.warning(f"monitor: the mirrors of {name} are not synchronised yet: {error.reason}")
            else:
                self._log.info(f"monitor: synchronised the mirrors of {name}, which RabbitMQ had skipped")
                changed = True
        return changed

    def _check_local_members(self) -> list[str]:
        repair = self._version < queue_repair.NAMES_DETS_FIXED_IN and self._broker.may_change("repair names.dets")
        self._stale_leaders = queue_repair.check_local_members(self._log, self._control, repair=repair)
        return []

    def _finish_replacements(self, scan: Scan) -> bool:
        """Add the members that an earlier monitor has deleted but not added. Return whether any was added."""
        unfinished = queue_repair.unfinished_replacements(self._broker)
        # Only a complete list proves that a queue was deleted. It can lack the queues that a stopped broker led.
        if not (scan.errors or scan.problems) and len(self._serving) >= self._cluster_size:
            for queue in unfinished - scan.quorum_queues:
                queue_repair.forget_replacement(self._broker, queue)
        return self._replace_members(sorted(unfinished & scan.quorum_queues), delete=False)

    def _replace_members(self, queues: list[QueueId], *, delete: bool = True) -> bool:
        """Replace the local member of each of *queues*. Return whether any was replaced."""
        changed = False
        for queue in queues:
            if self._deadline.remaining() < 2 * MIN_COMMAND_TIME or not self._broker.may_change(
                "replace quorum queue members"
            ):
                break
            changed |= queue_repair.replace_member(self._broker, self._control, queue, delete=delete)
        return changed

    def _check_raft(self, vhost: str, name: str) -> list[str]:
        rows = self._control.rows("quorum_status", "--vhost", vhost, name, tool="rabbitmq-queues")
        return cluster_status.raft_problems(name, rows)
