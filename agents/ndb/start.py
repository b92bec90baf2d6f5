"""Start a data node: join the running cluster, or restart it together with the other nodes after a total outage."""

from __future__ import annotations

import re
from typing import Protocol

from quorate.agents.common import repair
from quorate.agents.common.clustered import DEAD_PEER_TIMEOUT
from quorate.agents.common.decision import Decision, Step
from quorate.agents.common.recovery import Condition, DataState
from quorate.agents.common.timeline import Survey
from quorate.agents.ndb import config, sysfile
from quorate.agents.ndb.client import NOT_CONNECTED, STARTED, ManagementClient, ManagementUnavailable, NodeStatus
from quorate.agents.ndb.election import decide, launch_is_obsolete, peer_needs_recovery, peers_not_starting
from quorate.agents.ndb.monitor import current_config_digest
from quorate.agents.ndb.state import EMPTY, RUN, UNREACHABLE, UNREADABLE, WAIT, DataNodeStore, NodeState
from quorate.lib.ocf.agent import Context
from quorate.lib.ocf.declare import Command
from quorate.lib.ocf.params import Params
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import ERR_ARGS, ERR_GENERIC, OcfError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import PidRecord

# All times are in seconds. Each poll runs several Pacemaker commands.
POLL_INTERVAL = 0.5
# Wait for peers that are not being started. The start then fails, so that Pacemaker can start all nodes together.
PEER_START_TIMEOUT = 15.0
# No absent node times out this early in a start, because it may be starting just after this one.
MIN_ABSENT_WAIT = 8.0
# After this start phase, NDB has all the nodes that it needs.
LAST_WAITING_PHASE = 1
# NDB's classes of file system errors (https://dev.mysql.com/doc/ndb-internals/en/ndbd-error-classifications.html). It
# checks much of what it reads only with assertions, so a failed one counts too. It reports a truncated redo log like a
# changed FragmentLogFileSize, which also needs an initial node restart.
DAMAGE = re.compile(
    r"file system (?:inconsistency )?error|initial node restart|failed ndbrequire|invalid file size for redo",
    re.IGNORECASE,
)


class DataNode(Protocol):
    """The identity and process control that a start needs. See :class:`quorate.lib.ocf.daemon.Daemon`."""

    def own_id(self) -> int: ...
    def groups(self) -> tuple[tuple[str, ...], ...]: ...
    def node_command(self, without: tuple[str, ...]) -> Command: ...
    def spawn(self, command: Command) -> None: ...
    def check_deadline(self) -> Deadline: ...
    def startup_problem(self) -> str: ...
    def announce_running(self) -> None: ...
    def abort_start(self) -> None: ...
    def log_excerpt(self) -> str: ...
    def pid_record(self) -> PidRecord | None: ...
    def errors_of(self, pid: int) -> list[str]: ...


class Start:
    """One start action, which must finish before *deadline*."""

    def __init__(
        self,
        context: Context,
        params: Params,
        deadline: Deadline,
        store: DataNodeStore,
        client: ManagementClient,
        data_node: DataNode,
    ) -> None:
        self._host = context.host
        self._log = context.log
        self._params = params
        self._deadline = deadline
        self._store = store
        self._client = client
        self._data_node = data_node
        self._me = store.node()
        self._peers = tuple(store.peers())
        self._names = config.names_by_id(config.FIRST_DATA_ID, self._peers)
        self._own = NodeState(WAIT)
        self._corrupt_sysfile = ""
        self._started_at = context.host.clock.monotonic()
        # The management nodes' last report, by node id. Empty if none responded.
        self._statuses: dict[int, NodeStatus] = {}
        self._absent = store.absent()
        self._recovery = store.recovery()

    def run(self) -> None:
        """Join or bootstrap. Return once the data node is started or is copying data, or raise OcfError or OSError."""
        clock = self._host.clock
        self._publish_position()
        last_logged = ""
        last_progress_at = clock.monotonic()
        while True:
            states = self._read_states()
            decision = self._decide(states)
            now = clock.monotonic()
            if decision.action is not Step.WAIT or not (
                decision.unproven or peers_not_starting(self._me, self._peers, states)
            ):
                last_progress_at = now
            # If no management node responds, running peers also appear unreachable.
            timeout = (
                DEAD_PEER_TIMEOUT if self._statuses and peer_needs_recovery(self._me, states) else PEER_START_TIMEOUT
            )
            if now - last_progress_at > timeout:
                raise self._recovery.timeout_error(decision, timeout)
            if str(decision) != last_logged:
                self._log.info(f"start: {decision}")
                last_logged = str(decision)
            if decision.action is Step.REFUSE:
                raise self._recovery.needs_operator(decision.reason)
            if decision.action is not Step.WAIT:
                self._choose_timeline(decision, states)
                if self._launch_or_repair(decision):
                    return
                last_progress_at = clock.monotonic()
            if self._deadline.remaining() < 2 * POLL_INTERVAL:
                raise self._recovery.timeout_error(decision, self._deadline.length)
            clock.sleep(POLL_INTERVAL)

    # --- election

    def _publish_position(self) -> None:
        """Read the stopped node's system files, move its data aside if the operator approved that, and publish."""
        names, own_id = self._names, self._data_node.own_id()
        directory = self._params.text("datadir")
        if foreign := sysfile.foreign_file_systems(self._host.files, directory, own_id):
            # Treating the directory as empty could create a new cluster beside the old data.
            raise OcfError(
                ERR_ARGS,
                f"{directory} contains {foreign[0]}, but this is data node {own_id}: restore the order of peers",
            )
        attempt, self._corrupt_sysfile = round(self._host.clock.time() * 1000), ""
        try:
            system = sysfile.read(self._host.files, directory, own_id)
        except (ValueError, OSError) as error:
            self._log.warning(f"start: cannot determine this node's last global checkpoint: {error}")
            self._own = NodeState(WAIT, UNREADABLE, attempt=attempt)
            # An OSError may be the host's fault.
            self._corrupt_sysfile = str(error) if isinstance(error, ValueError) else ""
        else:
            down = {names[node]: system.last[node] for node in system.down if node in names and node != own_id}
            self._own = NodeState(WAIT, system.last.get(own_id, 0), down, attempt=attempt)
            suffix = f", completed without {', '.join(sorted(down))}" if down else ""
            self._log.info(f"start: this node's data is at global checkpoint {self._own.gci}{suffix}")
        if self._own.gci != EMPTY and self._recovery.discard_approved(_data_state(self._own)):
            path = f"{directory}/ndb_{own_id}_fs"
            self._host.files.rename(path, f"{path}.discarded-{attempt}")
            self._log.warning(f"start: moved the data to {path}.discarded-{attempt}, as the operator confirmed")
            self._own, self._corrupt_sysfile = NodeState(WAIT, EMPTY, attempt=attempt), ""
        self._recovery.publish(self._recovery.empty_state() if self._own.gci == EMPTY else _data_state(self._own))
        self._store.publish(self._own.encode())

    def _read_states(self) -> dict[str, NodeState]:
        """Refresh the management nodes' report, and return the published states corrected by it.

        This node is omitted until attrd shows its current attempt. attrd applies writes asynchronously, in the same
        order on all nodes, so once ours is visible, so is every earlier one.
        """
        states = self._store.node_states()
        if self._me in states and states[self._me].attempt != self._own.attempt:
            del states[self._me]
        try:
            self._statuses = self._client.data_node_statuses(Deadline(self._host.clock, self._deadline.at_most(3.0)))
        except ManagementUnavailable:
            # Keep waiting: the local management node may still be starting.
            self._statuses = {}
        for node_id, node in self._names.items():
            if node == self._me:
                continue
            if node_id in self._statuses and self._statuses[node_id].status == STARTED:
                states[node] = NodeState(RUN)
            elif node in states and states[node].phase == RUN:
                states[node] = NodeState(UNREACHABLE)
        return states

    def _survey(self, states: dict[str, NodeState]) -> Survey:
        return self._recovery.survey({node: state.gci for node, state in states.items() if state.gci > EMPTY})

    def _choose_timeline(self, decision: Decision, states: dict[str, NodeState]) -> None:
        """Store the timeline that the data node is about to follow. Raises OcfError if its data has diverged."""
        if decision.action is Step.JOIN:
            target = self._recovery.timeline_of(node for node, state in states.items() if state.phase == RUN)
        else:
            survey = self._survey(states)
            target = survey.fork(decision.without) if decision.unproven else survey.timeline
            if decision.unproven:
                where = f"from checkpoint {survey.position} without {', '.join(decision.without)}"
                self._log.warning(f"start: forced start {where}; later transactions there may be lost")
        self._recovery.require_not_diverged(target)
        self._recovery.switch_to(target)

    def _adopt_cluster_timeline(self) -> None:
        """Store a fork that a peer decided on after this data node was launched. Never raises."""
        try:
            self._read_states()
            names = self._names
            members = [
                names[n] for n, state in self._statuses.items() if n in names and state.status not in NOT_CONNECTED
            ]
            self._recovery.switch_to(self._recovery.timeline_of([self._me, *members]))
        except OcfError as error:
            self._log.warning(f"start: cannot compare timelines with the peers: {error.reason}")

    def _decide(self, states: dict[str, NodeState]) -> Decision:
        survey = self._survey(states)
        timed_out = self._timed_out_peers(states)
        given_up = self._recovery.approved_absent(survey.position)
        # A timeout never creates a fork that too few nodes would record.
        if 2 * len(timed_out) <= len(self._peers):
            given_up |= timed_out
        if given_up != self._own.given_up:
            state = self._own
            self._own = NodeState(WAIT, state.gci, state.down, given_up, state.attempt)
            self._store.publish(self._own.encode())
            if given_up:
                self._log.warning(f"start: no longer waiting for {', '.join(sorted(given_up))}")
        quorate = self._host.attributes.quorate()
        return decide(
            self._me,
            self._data_node.groups(),
            states,
            quorate=quorate,
            ineligible=survey.ineligible,
            timeline_is_current=survey.is_current,
        )

    def _timed_out_peers(self, states: dict[str, NodeState]) -> frozenset[str]:
        """Update the absent-node timers, and return the nodes that have exceeded ``absent_node_timeout``."""
        others = [node for node in self._peers if node != self._me]
        silent = [node for node in others if node not in states]
        # A node whose starts keep failing publishes WAIT each time, which must not reset its timer.
        waiting = [node for node in others if node in states and states[node].phase == WAIT]
        timed_out = self._absent.update(silent, waiting)
        return frozenset() if self._host.clock.monotonic() - self._started_at < MIN_ABSENT_WAIT else timed_out

    # --- running the data node

    def _launch_or_repair(self, decision: Decision) -> bool:
        """Like :meth:`_launch`, but also return False if the node exited on damaged data, which was moved aside."""
        # Reading a large redo log takes longer than a start waits, so the previous process may have found the damage.
        damage = self._repairable_damage(decision, self._store.unfinished_restart())
        try:
            if not damage:
                self._store.forget_restart()
                return self._launch(decision)
        except OcfError:
            if not (damage := self._repairable_damage(decision, self._pid())):
                raise
        path = f"{self._params.text('datadir')}/ndb_{self._data_node.own_id()}_fs"
        target = repair.next_copy(self._host, f"{path}.damaged-", self._params.number("repair_limit"), damage)
        repair.require_room(self._host, path, self._params.text("user"), damage)
        self._data_node.abort_start()
        self._host.files.rename(path, target)
        self._store.forget_restart()
        self._log.warning(
            f"start: copying the data from the peers, because it is damaged ({damage}); moved to {target}"
        )
        self._publish_position()
        return False

    def _pid(self) -> int:
        record = self._data_node.pid_record()
        return record.pid if record else 0

    def _repairable_damage(self, decision: Decision, pid: int | None) -> str:
        """Return the damage on which process *pid* exited, or "" if there is none or the peers cannot repair it.

        NDB aborts on corrupt system files without writing its error log, so they explain an exit without an entry.
        """
        if not pid:
            return ""
        errors = self._data_node.errors_of(pid)
        damage = repair.find_damage(errors, DAMAGE) if errors else self._corrupt_sysfile
        return damage if damage and decision.action is Step.JOIN and self._peers_have_all_data() else ""

    def _peers_have_all_data(self) -> bool:
        """Return whether a majority is running, with a node of every group. A diverged node is never launched."""
        running = {node for node, state in self._read_states().items() if node != self._me and state.phase == RUN}
        groups = self._data_node.groups()
        return repair.is_majority(len(running), len(self._peers)) and all(map(running.intersection, groups))

    def _launch(self, decision: Decision) -> bool:
        """Start the data node. Return False, with the node stopped, if the election must be repeated."""
        data_node, clock = self._data_node, self._host.clock
        data_node.spawn(data_node.node_command(decision.without))
        last_progress_at = last_waiting_at = clock.monotonic()
        while True:
            problem = data_node.startup_problem()
            if not problem:
                self._adopt_cluster_timeline()
                self._record_configuration()
                # This only logs an attrd error, which is no reason to stop a working node.
                data_node.announce_running()
                return True
            now = clock.monotonic()
            try:
                current = self._decide(self._read_states())
            except OcfError as error:
                # One failed Pacemaker command must not abort a node restart.
                self._log.info(f"start: cannot read the peers' states: {error.reason}")
                current = decision
            if self._is_waiting_for_nodes() or current.action is not Step.JOIN:
                last_waiting_at = now
            elif now - last_waiting_at >= self._params.seconds("transfer_wait"):
                # NDB's own heartbeats and watchdog end a node restart that hangs or loses its source.
                self._adopt_cluster_timeline()
                self._record_configuration()
                self._store.record_restart(self._pid())
                self._store.mark_publish_pending()
                # Until it has started, peers read this as UNREACHABLE, and so do not wait for it.
                self._store.publish(RUN)
                self._log.info(f"start: the node restart continues; the monitor reports degraded until then: {problem}")
                return True
            if not self._is_waiting_for_nodes() or not launch_is_obsolete(decision, current):
                last_progress_at = now
            if now - last_progress_at > PEER_START_TIMEOUT:
                self._log.warning(f"start: stopping the data node to repeat the election: {current.reason}. {problem}")
                data_node.abort_start()
                self._publish_position()
                return False
            if self._deadline.passed():
                raise OcfError(
                    ERR_GENERIC,
                    f"Start timed out after {self._deadline.length:.0f} s: {problem}{data_node.log_excerpt()}",
                )
            clock.sleep(POLL_INTERVAL)

    def _record_configuration(self) -> None:
        try:
            digest = current_config_digest(self._client, self._params, self._data_node.check_deadline())
            self._store.save_config_digest(digest)
        except (HealthCheckError, OSError) as error:
            self._log.warning(
                f"start: cannot record the configuration digest for rolling restarts; a monitor will retry: {error}"
            )
            self._store.forget_config_digest()

    def _is_waiting_for_nodes(self) -> bool:
        """Return whether the data node is in a start phase in which it waits for other nodes."""
        state = self._statuses.get(self._data_node.own_id())
        return state is None or (state.status != STARTED and state.phase <= LAST_WAITING_PHASE)


def _data_state(state: NodeState) -> DataState:
    if state.gci > EMPTY:
        return DataState(Condition.USABLE, position=state.gci)
    return DataState(Condition.EMPTY if state.gci == EMPTY else Condition.UNREADABLE)
