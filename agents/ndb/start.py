"""Start a data node: join the running cluster, or restart it together with the other nodes after a total outage."""

from __future__ import annotations

from quorate.agents.common.clustered import DEAD_PEER_TIMEOUT
from quorate.agents.common.decision import StartDecision, StartStep
from quorate.agents.common.rebuild import advise_rebuild
from quorate.agents.common.recovery import TIMELINE_COPY, Condition, DataState, read_reports
from quorate.agents.common.timeline import Survey
from quorate.agents.ndb import checkpoint, config, sysfile
from quorate.agents.ndb.client import NOT_CONNECTED, STARTED, ManagementClient, ManagementUnavailable, NodeStatus
from quorate.agents.ndb.election import check_join, decide, launch_is_obsolete, peer_needs_recovery, peers_not_starting
from quorate.agents.ndb.error_log import PEER_FAILED, DataNodeExit, read_error
from quorate.agents.ndb.monitor import current_config_digest
from quorate.agents.ndb.state import EMPTY, RUN, TRANSFER, UNREACHABLE, UNREADABLE, WAIT, DataNodeStore, NdbState
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.declare import Command
from quorate.lib.ocf.params import Params
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import ERR_ARGS, ERR_GENERIC, OcfError

# All times are in seconds. Each poll runs several Pacemaker commands.
POLL_INTERVAL = 0.5
# Seconds that a start waits for peers that Pacemaker is not starting. The start then fails, so that Pacemaker can start
# all nodes together.
PEER_START_TIMEOUT = 15.0
# After this start phase, NDB has all the nodes that it needs.
LAST_WAITING_PHASE = 1


class DataNodeStart:
    """One start action, which runs the data node through *daemon*.

    Args:
        own_id: This data node's id.
        groups: The node names in each node group.
    """

    def __init__(
        self,
        params: Params,
        *,
        store: DataNodeStore,
        client: ManagementClient,
        daemon: Daemon,
        own_id: int,
        groups: tuple[tuple[str, ...], ...],
    ) -> None:
        context = daemon.context
        self._host = context.host
        self._log = context.log
        self._resource = context.instance
        self._params = params
        self._deadline = daemon.deadline
        self._store = store
        self._client = client
        self._daemon = daemon
        self._groups = groups
        self._me = store.node()
        self._peers = tuple(store.peers())
        self._own_id = own_id
        self._check_timeout = params.seconds("check_timeout")
        self._names = config.names_by_id(config.FIRST_DATA_ID, self._peers)
        self._own = NdbState(WAIT)
        # Why this node's position is UNREADABLE.
        self._unreadable = ""
        # The management nodes' last report, by node id. Empty if none responded.
        self._statuses: dict[int, NodeStatus] = {}
        self._recovery = store.recovery()

    def run(self) -> None:
        """Join or bootstrap. Return once the data node is started or is copying data, or raise OcfError or OSError."""
        clock = self._host.clock
        self._publish_position()
        last_logged = ""
        last_progress_at = clock.monotonic()
        for _ in self._deadline.polls(POLL_INTERVAL):
            states = self._read_states()
            decision = self._decide(states)
            obstacle = self._find_obstacle(decision, states)
            now = clock.monotonic()
            if obstacle:
                decision = obstacle
            elif decision.action is not StartStep.WAIT or not (
                decision.unproven or peers_not_starting(self._me, self._peers, states)
            ):
                last_progress_at = now
            # Use the short timeout for a crashed peer only if a management node responds. Without a response, running
            # peers also appear unreachable.
            timeout = (
                DEAD_PEER_TIMEOUT if self._statuses and peer_needs_recovery(self._me, states) else PEER_START_TIMEOUT
            )
            if now - last_progress_at > timeout:
                raise self._recovery.timeout_error(decision, timeout)
            if str(decision) != last_logged:
                self._log.info(f"start: {decision}")
                last_logged = str(decision)
            if decision.action is StartStep.REFUSE:
                raise self._recovery.needs_operator(decision.reason)
            if decision.action is not StartStep.WAIT:
                self._choose_timeline(decision, states)
                has_started = self._launch(decision)
                if has_started:
                    return
                last_progress_at = clock.monotonic()
            if self._deadline.remaining() < 2 * POLL_INTERVAL:
                break
        raise self._recovery.timeout_error(decision, self._deadline.length)

    # --- election

    def _publish_position(self) -> None:
        """Read the stopped node's system files, and publish its position."""
        own_id = self._own_id
        directory = self._params.text("datadir")
        if foreign := sysfile.foreign_file_systems(self._host.files, directory, own_id):
            # Refuse to start. Treating the directory as empty could create a new cluster beside the old data.
            raise OcfError(
                ERR_ARGS,
                f"{directory} contains {foreign[0]}, but this is data node {own_id}: restore the order of peers",
            )
        attempt = round(self._host.clock.time() * 1000)
        try:
            self._own = self._store.position(attempt)
            if self._own.gci > EMPTY:
                checkpoint.require_control_files(self._host.files, f"{directory}/ndb_{own_id}_fs")
        except (ValueError, OSError) as error:
            self._log.warning(f"start: cannot use this node's files: {error}")
            self._unreadable = str(error).replace(f"{directory}/", "")
            self._own = NdbState(WAIT, UNREADABLE, attempt=attempt)
        else:
            suffix = f", completed without {', '.join(sorted(self._own.down))}" if self._own.down else ""
            self._log.info(f"start: this node's data is at global checkpoint {self._own.gci}{suffix}")
        self._recovery.publish(self._recovery.empty_state() if self._own.gci == EMPTY else _data_state(self._own))
        self._store.publish(self._own.encode())

    def _read_states(self) -> dict[str, NdbState]:
        """Refresh the management nodes' report, and return the published states corrected by it.

        This node is omitted until attrd shows its current attempt. attrd applies writes asynchronously, in the same
        order on all nodes, so once this node's write is visible, all earlier writes are visible too.
        """
        states = self._store.node_states()
        if self._me in states and states[self._me].attempt != self._own.attempt:
            del states[self._me]
        try:
            self._statuses = self._client.data_node_statuses(self._deadline.within(3.0))
        except ManagementUnavailable:
            # Keep waiting: the local management node may still be starting.
            self._statuses = {}
        for node_id, node in self._names.items():
            if node == self._me:
                continue
            if node_id in self._statuses and self._statuses[node_id].status == STARTED:
                states[node] = NdbState(RUN, shared=states[node].shared if node in states else None)
            elif node in states and states[node].phase == RUN:
                states[node] = NdbState(UNREACHABLE)
        return states

    def _survey(self, states: dict[str, NdbState]) -> Survey:
        return self._recovery.survey({node: state.gci for node, state in states.items() if state.gci > EMPTY})

    def _find_obstacle(self, decision: StartDecision, states: dict[str, NdbState]) -> StartDecision | None:
        """Return a WAIT if *decision* cannot be carried out yet. Raises OcfError if it would endanger any data."""
        if decision.action in (StartStep.WAIT, StartStep.REFUSE):
            return None
        try:
            self._require_own_file_system()
        except HealthCheckError as error:
            return StartDecision(StartStep.WAIT, f"cannot read the configuration: {error.detail}")
        if decision.action is StartStep.BOOTSTRAP:
            self._store.forget_restart()
            self._require_no_lost_volume(states)
            return None
        if self._own.gci == UNREADABLE:
            # Refuse to start with unreadable files, because NDB would reinitialise the directory or start without this
            # node's rows. The cause may be as simple as a wrong file owner.
            raise advise_rebuild(self._unreadable, self._resource, self._me)
        running = {node: state for node, state in states.items() if node != self._me and state.phase == RUN}
        obstacle = check_join(self._me, self._own, running)
        if obstacle and obstacle.action is StartStep.REFUSE:
            raise advise_rebuild(obstacle.reason, self._resource, self._me, certain=True)
        self._report_failed_restart()
        return obstacle

    def _require_own_file_system(self) -> None:
        """Raise OcfError unless the data node will use the files that the election read. Raises HealthCheckError.

        With other files, NDB could create an empty cluster. Once the path is corrected, that empty cluster would
        overwrite the real data.
        """
        lines = self._client.show_config(self._own_id, self._deadline.within(self._check_timeout))
        settings = {name: value for name, _, value in (line.partition("=") for line in lines)}
        if settings.get("Diskless", "0") != "0":
            raise OcfError(ERR_GENERIC, "Diskless would lose all data in an outage: remove it from options of ndb-mgmd")
        own = self._params.text("datadir")
        used = settings.get("FileSystemPath", own)
        if used != own and self._host.file_id(used) != (self._host.file_id(own) or None):
            raise OcfError(ERR_GENERIC, f"ndb-mgmd puts the data in {used}, but parameter datadir is {own}")

    def _require_no_lost_volume(self, states: dict[str, NdbState]) -> None:
        """Raise OcfError instead of creating a cluster if a node has lost its data, which may only be unmounted.

        NDB has no cluster id, so the old data would later join the empty cluster and be overwritten.
        """
        if any(state.gci > EMPTY for state in states.values()):
            return
        for node, report in read_reports(self._host, self._resource).items():
            if node in self._peers and report.data.condition is Condition.ERASED:
                marker = TIMELINE_COPY.path(datadir=self._params.text("datadir").rstrip("/"))
                raise OcfError(
                    ERR_GENERIC, f"The datadir of {node} is empty: mount it, or for a new cluster delete {marker}"
                )

    def _report_failed_restart(self) -> None:
        """Raise OcfError once if the last data node exited during its node restart, after its start had returned."""
        if pid := self._store.unfinished_restart():
            logged = self._error_of(pid)
            cause = logged.text or "it exited without logging an error"
            self._store.record_failed_restart(cause)
            raise self._explain_exit(f"Node restart failed: {cause}", logged.code)

    def _explain_exit(self, cause: str, code: str) -> OcfError:
        """Return the error for an exit with NDB's error *code*. It names the rebuild command if that could help."""
        self._log.error(f"start: the data node failed: {cause}")
        if self._own.gci == EMPTY or code == PEER_FAILED:
            return OcfError(ERR_GENERIC, cause)
        return advise_rebuild(cause, self._resource, self._me)

    def _choose_timeline(self, decision: StartDecision, states: dict[str, NdbState]) -> None:
        """Store the timeline that the data node is about to follow. Raises OcfError if its data has diverged."""
        if decision.action is StartStep.JOIN:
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

    def _decide(self, states: dict[str, NdbState]) -> StartDecision:
        survey = self._survey(states)
        given_up = self._recovery.approved_absent(survey.position)
        if given_up != self._own.given_up:
            state = self._own
            self._own = NdbState(WAIT, state.gci, state.down, given_up=given_up, attempt=state.attempt)
            self._store.publish(self._own.encode())
            if given_up:
                self._log.warning(f"start: no longer waiting for {', '.join(sorted(given_up))}")
        quorate = self._host.attributes.quorate()
        return decide(
            self._me,
            self._groups,
            states,
            quorate=quorate,
            ineligible=survey.ineligible,
            timeline_is_current=survey.is_current,
        )

    # --- running the data node

    def _error_of(self, pid: int) -> DataNodeExit:
        return read_error(self._host.files, self._params.text("datadir"), self._own_id, pid)

    def _command(self, without: tuple[str, ...]) -> Command:
        """Return the command that starts the data node without waiting for the nodes named in *without*."""
        ids = ",".join(str(config.node_id(config.FIRST_DATA_ID, self._peers, node)) for node in without)
        command = self._daemon.command()
        command.argv = [word + ids if word == config.NOWAIT_NODES else word for word in command.argv]
        return command

    def _launch(self, decision: StartDecision) -> bool:
        """Start the data node. Return False, with the node stopped, if the election must be repeated."""
        daemon = self._daemon
        clock = self._host.clock
        daemon.spawn(self._command(decision.without))
        last_progress_at = last_waiting_at = clock.monotonic()
        for _ in self._deadline.polls(POLL_INTERVAL):
            try:
                problem = daemon.startup_problem()
            except OcfError as error:
                logged = self._error_of(daemon.processes.pid())
                raise self._explain_exit(logged.text or error.reason, logged.code) from None
            if not problem:
                self._adopt_cluster_timeline()
                self._record_configuration()
                # An attrd error is only logged here, because it is no reason to stop a working node.
                daemon.announce_running()
                return True
            now = clock.monotonic()
            try:
                current = self._decide(self._read_states())
            except OcfError as error:
                # One failed Pacemaker command must not abort a node restart.
                self._log.info(f"start: cannot read the peers' states: {error.reason}")
                current = decision
            if self._is_waiting_for_nodes() or current.action is not StartStep.JOIN:
                last_waiting_at = now
            elif now - last_waiting_at >= self._params.seconds("transfer_wait"):
                # Leave the rest of the node restart to the monitor. If the restart hangs or loses the node that it
                # copies from, NDB's own heartbeats and watchdog end it.
                self._adopt_cluster_timeline()
                self._record_configuration()
                self._store.record_restart(daemon.processes.pid())
                self._store.mark_publish_pending()
                # Until the data node has started, peers read TRANSFER as UNREACHABLE, and do not wait for this node.
                self._store.publish(TRANSFER)
                self._log.info(f"start: the node restart continues; the monitor reports degraded until then: {problem}")
                return True
            if not self._is_waiting_for_nodes() or not launch_is_obsolete(decision, current):
                last_progress_at = now
            if now - last_progress_at > PEER_START_TIMEOUT:
                self._log.warning(f"start: stopping the data node to repeat the election: {current.reason}. {problem}")
                daemon.abort_start()
                self._publish_position()
                return False
        raise OcfError(
            ERR_GENERIC, f"Start timed out after {self._deadline.length:.0f} s: {problem}{daemon.log_excerpt()}"
        )

    def _record_configuration(self) -> None:
        try:
            digest = current_config_digest(self._client, self._params, self._deadline.within(self._check_timeout))
            self._store.save_config_digest(digest)
        except (HealthCheckError, OSError) as error:
            self._log.warning(
                f"start: cannot record the configuration digest for rolling restarts; a monitor will retry: {error}"
            )
            self._store.forget_config_digest()

    def _is_waiting_for_nodes(self) -> bool:
        """Return whether the data node is in a start phase in which it waits for other nodes."""
        state = self._statuses.get(self._own_id)
        return state is None or (state.status != STARTED and state.phase <= LAST_WAITING_PHASE)


def _data_state(state: NdbState) -> DataState:
    if state.gci > EMPTY:
        return DataState(Condition.USABLE, position=state.gci)
    return DataState(Condition.EMPTY if state.gci == EMPTY else Condition.UNREADABLE)
