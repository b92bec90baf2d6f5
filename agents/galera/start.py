"""Start a Galera node: publish its position, take part in the election, then bootstrap or join."""

from __future__ import annotations

from collections.abc import Callable

from quorate.agents.common.clustered import DEAD_PEER_TIMEOUT
from quorate.agents.common.decision import Decision, Step
from quorate.agents.common.rebuild import advise_rebuild
from quorate.agents.common.recovery import Condition, DataState
from quorate.agents.common.timeline import Survey
from quorate.agents.galera import divergence, election, layout, options, transfer
from quorate.agents.galera.client import DISABLED, Disconnected, GaleraClient, NotPrimary
from quorate.agents.galera.datadir import Datadir
from quorate.agents.galera.position import UnreadableData, read_position
from quorate.agents.galera.state import (
    BOOT,
    CONDITIONS,
    DISK_FULL,
    INTERRUPTED_DDL,
    JOIN,
    NORMAL,
    RECOVERED,
    RUN,
    SAFE_TO_BOOTSTRAP,
    STANDALONE,
    SYNC,
    TRANSFER,
    UNKNOWN,
    WAIT,
    GaleraStore,
    NodeState,
)
from quorate.agents.galera.stop import confirm_eviction
from quorate.lib.ocf.declare import Command
from quorate.lib.ocf.params import Params
from quorate.lib.ocf.startup import Startup
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.system.addresses import with_port
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import Result
from quorate.lib.system.process import BASE_PATH, TAG

# All times are in seconds. Each poll runs several Pacemaker commands.
POLL_INTERVAL = 0.5
# Used for the first FAST_POLL_PERIOD of a start, by which time most have finished. Every node adds its polling delay
# to the start of the next one.
FAST_POLL_INTERVAL = 0.2
FAST_POLL_PERIOD = 10.0
# Wait for peers that are not being started. The start then fails, so that Pacemaker can start all nodes together.
PEER_START_TIMEOUT = 15.0
# Wait for online peers that the bootstrap does not need. One that is being started usually reports within this time.
LATE_PEER_TIMEOUT = 5.0
# A joiner with no primary component left to join is stopped after this time, and the election is repeated.
NO_PRIMARY_TIMEOUT = 20.0
# Time that an earlier joiner gets to launch its server, and then to finish or to begin a long transfer.
LAUNCH_TURN_TIMEOUT = 4.0
JOIN_TURN_TIMEOUT = 20.0
# A joiner that has become Disconnected never recovers, so it is restarted after this time.
DISCONNECTED_TIMEOUT = 2.0
# One that has left the primary component, e.g. after a failed IST, may not either. Its start fails after this time,
# so that Pacemaker can monitor the peers and recover other resources.
NON_PRIMARY_TIMEOUT = 5.0
# Time for the server to parse its options. It usually needs 0.1 s.
DRY_RUN_TIMEOUT = 10.0
# Lines of the error log that are searched for rejected options.
LOG_LINES = 500


class Start:
    """One start action, which runs *command* through *startup*, and calls *on_running* once the server is ready."""

    def __init__(
        self,
        params: Params,
        *,
        store: GaleraStore,
        datadir: Datadir,
        client: GaleraClient,
        startup: Startup,
        command: Command,
        on_running: Callable[[], None],
    ) -> None:
        context = startup.processes.context
        self._host = context.host
        self._log = context.log
        self._instance = context.instance
        self._params = params
        self._deadline = startup.processes.deadline
        self._store = store
        self._datadir = datadir
        self._client = client
        self._startup = startup
        self._command = command
        self._on_running = on_running
        self._me = store.node()
        self._peers = tuple(store.peers())
        self._recovery = store.recovery()
        self._guard = divergence.Guard(context, store, datadir)
        self._published_as_starting = False
        self._primary_exists = False
        self._last_logged = ""
        # Monotonic times: when this start last had a way forward, and when each earlier joiner's turn began.
        self._last_progress_at = 0.0
        self._join_turns: dict[str, float] = {}

    def run(self) -> None:
        """Bootstrap or join. Return once the server is ready or in a long transfer. Raises OcfError or OSError."""
        try:
            self._elect(self._publish_initial_state())
        except (OcfError, OSError):
            if self._published_as_starting or self._primary_exists:
                # Peers must not wait for this node: Pacemaker retries it only after their starts have returned.
                self._store.clear()
            raise

    # --- election

    def _publish_initial_state(self) -> NodeState:
        moved_to = self._datadir.move_truncated_tc_log()
        if moved_to:
            self._log.warning(f"start: tc.log has no valid header; moved it to {moved_to}")
        own = self._read_and_report()
        if self._datadir.disk_full and own.condition in (SAFE_TO_BOOTSTRAP, NORMAL):
            own = NodeState(WAIT, own.uuid, own.seqno, DISK_FULL, view=own.view, failures=own.failures)
        self._publish(own)
        self._log.info(f"start: this node's data is at {own.uuid}:{own.seqno} ({CONDITIONS[own.condition]})")
        return own

    def _elect(self, own: NodeState) -> None:
        clock = self._host.clock
        obstacle = ""
        self._last_progress_at = clock.monotonic()
        while True:
            states = self._store.node_states()
            running = [name for name, state in states.items() if name != self._me and state.phase == RUN]
            self._primary_exists = bool(running)
            if running and not self._datadir.was_alone(own.uuid, own.seqno):
                # A flag that is left from a bootstrap that never ran must not count in a later election.
                self._datadir.clear_safe_to_bootstrap()
            if self._me in states and states[self._me].encode() != own.encode():
                # What an earlier start published must not decide whether this data may be overwritten.
                del states[self._me]
            decision = self._decide(states)
            self._fail_if_stalled(decision, states, obstacle)
            self._check_preconditions(decision, running)
            obstacle = ""
            if decision.action is Step.BOOTSTRAP:
                obstacle = self.try_bootstrap(own, states)
                if not obstacle:
                    return
            joining = decision.action is Step.JOIN
            own = self._follow_leaders(own, states, joining=joining)
            may_join = False
            if joining:
                may_join = self._ready_to_join(running, states)
            if may_join:
                has_joined = self._try_join(own, states[running[0]].uuid)
                if has_joined:
                    return
                self._join_turns.clear()
                # The failed join may have changed the data.
                own = self._read_and_report()
                self._publish(own)
                self._last_progress_at = clock.monotonic()
            if self._deadline.remaining() < 2 * POLL_INTERVAL:
                raise self._recovery.timeout_error(decision, self._deadline.length)
            self._wait_for_next_poll()

    def _wait_for_next_poll(self) -> None:
        early = self._deadline.length - self._deadline.remaining() < FAST_POLL_PERIOD
        self._host.clock.sleep(FAST_POLL_INTERVAL if early else POLL_INTERVAL)

    def _fail_if_stalled(self, decision: Decision, states: dict[str, NodeState], obstacle: str) -> None:
        """Track progress, and raise OcfError if there has been none for too long."""
        now = self._host.clock.monotonic()
        if decision.action is Step.JOIN or not election.peers_not_starting(self._me, self._peers, states):
            self._last_progress_at = now
        timeout = DEAD_PEER_TIMEOUT if election.peer_needs_recovery(self._me, states) else PEER_START_TIMEOUT
        blocked = decision.action is not Step.REFUSE and (obstacle or decision.action is Step.WAIT)
        if blocked and now - self._last_progress_at > timeout:
            raise self._recovery.timeout_error(decision, timeout, obstacle)

    def _check_preconditions(self, decision: Decision, running: list[str]) -> None:
        """Log a new decision. Raise OcfError if it is a refusal, or if acting on it would endanger the data."""
        if str(decision) != self._last_logged:
            self._log.info(f"start: {decision}")
            self._last_logged = str(decision)
        if decision.action is Step.REFUSE:
            raise self._recovery.needs_operator(decision.reason)
        if decision.action is Step.JOIN:
            self._recovery.require_not_diverged(self._recovery.timeline_of(running))
        if decision.action is not Step.WAIT:
            self._wait_for_disk_space()

    def _follow_leaders(self, own: NodeState, states: dict[str, NodeState], *, joining: bool) -> NodeState:
        """Acknowledge a peer's new primary component: drop this node's claims to be the last, and follow its timeline.

        Returns:
            This node's state, published again if it changed.
        """
        leaders = [name for name, state in states.items() if name != self._me and state.phase in (BOOT, RUN)]
        if not leaders:
            return own
        if own.view:
            self._datadir.forget_view()
        condition = own.condition
        target = self._recovery.timeline_of(name for name in leaders if not joining or states[name].phase == RUN)
        same_cluster = own.fresh or all(states[name].uuid == own.uuid for name in leaders)
        # A bootstrap may still be abandoned: until it runs, only a later fork is taken over.
        extends = same_cluster and target[-1:] > self._recovery.timeline()[-1:]
        switches = (joining or extends) and target != self._recovery.timeline() and self._recovery.can_follow(target)
        # The last member of a component is ahead of all others, so a cluster that runs without it lacks its commits.
        if (joining or switches) and self._datadir.was_alone(own.uuid, own.seqno):
            self._store.clear()
            self._guard.record(divergence.WAS_ALONE)
        if switches:
            self._datadir.clear_safe_to_bootstrap()
            self._recovery.switch_to(target)
            condition = NORMAL if condition == SAFE_TO_BOOTSTRAP else condition
        if own.view or condition != own.condition:
            own = NodeState(WAIT, own.uuid, own.seqno, condition, failures=own.failures)
            self._publish(own)
        return own

    def _wait_for_disk_space(self) -> None:
        """Raise OcfError if the disk stays full, because starting the server could damage its files."""
        deadline = Deadline(self._host.clock, DEAD_PEER_TIMEOUT)
        while self._datadir.disk_full:
            if deadline.passed():
                raise OcfError(ERR_GENERIC, f"Disk full: free some space in {self._datadir.path}")
            self._host.clock.sleep(POLL_INTERVAL)

    def _publish(self, state: NodeState) -> None:
        self._published_as_starting = state.phase != WAIT
        self._store.publish(state.encode())

    def _survey(self, states: dict[str, NodeState]) -> Survey:
        return self._recovery.survey({name: state.seqno for name, state in states.items() if state.comparable})

    def _decide(self, states: dict[str, NodeState]) -> Decision:
        survey = self._survey(states)
        decision = election.decide(
            self._me,
            self._peers,
            states,
            quorate=self._host.attributes.quorate(),
            lost=self._recovery.approved_absent(survey.position),
            ineligible=survey.ineligible,
            timeline_is_current=survey.is_current,
        )
        if decision.action is Step.BOOTSTRAP or decision.unproven:
            timelines = self._recovery.timelines()
            current = {name: state for name, state in states.items() if timelines.get(name, ()) == survey.timeline}
            if rivals := election.rival_claims(self._peers, current):
                return Decision(Step.REFUSE, f"Split brain: {' and '.join(rivals)} were each primary without the other")
        # A proof for bootstrapping without a peer is wrong after a split brain, which only that peer's state can show.
        early = self._deadline.length - self._deadline.remaining() < LATE_PEER_TIMEOUT
        proven = decision.without if early and not decision.unproven else ()
        if proven and (late := sorted(self._host.attributes.members().intersection(proven))):
            return Decision(Step.WAIT, f"{', '.join(late)} may be about to report a position")
        return decision

    # --- bootstrap

    def try_bootstrap(self, own: NodeState, elected_by: dict[str, NodeState]) -> str:
        """Publish BOOT, confirm the election and bootstrap. Return what prevented that, or "" on success."""
        try:
            # This comes first, because the peers drop their saved views when they see BOOT.
            self._checked_settings()
        except OcfError:
            self._store.record_failed_start()
            raise
        self._publish(NodeState(BOOT, own.uuid, own.seqno, own.condition, view=own.view, failures=own.failures))
        states = self._wait_for_acknowledgement(elected_by)
        # Repeat the election: a node that had not published before may have newer data.
        decision = self._decide(states)
        listening = [name for name in self._peers if name != self._me and self._store.group_port_accepts(name)]
        if decision.action is not Step.BOOTSTRAP or listening:
            self._publish(own)
            port = self._params.number("group_port")
            obstacle = f"{listening[0]} is already listening on Galera port {port}" if listening else decision.reason
            self._log.warning(f"start: not bootstrapping: {obstacle}")
            return obstacle
        if decision.without:
            self._record_fork(decision, states)
        try:
            self.bootstrap(own)
        except OcfError as error:
            if self._startup.processes.main():
                raise
            self._store.record_failed_start()
            # The flag would elect this node again. But if a peer is absent, it is now the only proof of our data.
            if own.condition != SAFE_TO_BOOTSTRAP and not decision.without:
                self._datadir.clear_safe_to_bootstrap()
            raise self._explain_exit(error) from None
        return ""

    def _explain_exit(self, error: OcfError) -> OcfError:
        """Return the error for a server that has exited: its own words, and the command that rebuilds the node."""
        if error.reason == DISABLED or not self._startup.spawned:
            return error
        if failure := transfer.find_failure(self._startup.boot_log(LOG_LINES)):
            return OcfError(ERR_GENERIC, failure.describe())
        return advise_rebuild(self._startup.logged_error() or error.reason, self._instance, self._me)

    def _checked_settings(self) -> dict[str, str]:
        """Return MariaDB's settings. Raises OcfError if the server would keep its position where we do not look."""
        settings = layout.server_options(self._host, self._params, self._deadline)
        layout.require_state_in_datadir(settings, self._datadir.path)
        return settings

    def _spawn(self, *extra: str) -> None:
        command = self._command
        self._startup.spawn(Command([*command.argv, *extra], user=command.user, log=command.log))

    def _wait_for_acknowledgement(self, elected_by: dict[str, NodeState]) -> dict[str, NodeState]:
        """Wait until attrd shows our BOOT, and the peers have dropped their views or we have lost the election.

        attrd applies writes asynchronously, in the same order on all nodes. Once ours is visible, so is every earlier
        one: if two nodes publish BOOT, the second sees the first.

        Returns:
            The current states, with the views that they had in *elected_by*.
        """
        deadline = self._deadline.within(PEER_START_TIMEOUT)
        while True:
            current = self._store.node_states()
            confirmed = self._me in current and current[self._me].phase == BOOT
            pending = election.peers_yet_to_acknowledge(self._me, current)
            states = {name: election.restore_view(state, elected_by.get(name)) for name, state in current.items()}
            if confirmed and (not pending or self._decide(states).action is not Step.BOOTSTRAP):
                return states
            if deadline.passed():
                awaited = ", ".join(pending) if confirmed else "attrd"
                raise OcfError(ERR_GENERIC, f"Timed out waiting for {awaited} to confirm this node as bootstrap node")
            self._host.clock.sleep(POLL_INTERVAL / 5)

    def _record_fork(self, decision: Decision, states: dict[str, NodeState]) -> None:
        """Store the new timeline. For a forced bootstrap, wait until every participant has stored it too."""
        own = states[self._me]
        target = self._survey(states).fork(decision.without)
        self._recovery.switch_to(target)
        where = f"from {own.uuid}:{own.seqno} without {', '.join(decision.without)}"
        if not decision.unproven:
            self._log.info(f"start: bootstrapping {where}, which left the primary component earlier")
            return
        self._log.warning(f"start: forced bootstrap {where}; later transactions there may be lost")
        deadline = self._deadline.within(PEER_START_TIMEOUT)
        while True:
            stored = self._recovery.timelines()
            pending = [name for name in states if name not in decision.without and stored.get(name) != target]
            if not pending:
                return
            if deadline.passed():
                raise OcfError(
                    ERR_GENERIC, f"Timed out waiting for {', '.join(pending)} to record the forced bootstrap"
                )
            self._host.clock.sleep(POLL_INTERVAL / 2)

    def bootstrap(self, own: NodeState) -> None:
        """Start a new primary component from position *own*. The caller must have won the election."""
        self._recovery.publish()
        self._datadir.prepare_bootstrap(own.uuid, own.seqno)
        extra = ("--wsrep-cluster-address=gcomm://", "--wsrep-new-cluster", *_start_position_option(own))
        self._spawn(*extra)
        self._startup.wait_until_ready(self._deadline)
        self._on_running()

    # --- join

    def _ready_to_join(self, running: list[str], states: dict[str, NodeState]) -> bool:
        """Return whether our crashed server, if any, has been evicted, and all earlier joiners have had their turn."""
        is_evicted = confirm_eviction(self._store, running, self._params.seconds("suspect_timeout"))
        if not is_evicted:
            return False
        now = self._host.clock.monotonic()
        for name in election.earlier_joiners(self._me, self._peers, states):
            if name not in self._join_turns:
                self._log.info(f"start: waiting for {name} to join first")
                self._join_turns[name] = now
            timeout = LAUNCH_TURN_TIMEOUT if states[name].phase == WAIT else JOIN_TURN_TIMEOUT
            if now - self._join_turns[name] < timeout:
                return False
        return True

    def _try_join(self, own: NodeState, cluster: str) -> bool:
        """Like :meth:`join`, but the error of a server that has exited also names the command that rebuilds it."""
        transfer.require_retry_due(self._store)
        self._require_corrected_options()
        try:
            return self.join(own, cluster)
        except OcfError as error:
            if self._startup.processes.main():
                raise
            if self._datadir.members():
                # It crashed as a member. A server that found no primary component is not at fault.
                self._store.record_failed_start()
            raise self._explain_exit(error) from None

    def _require_corrected_options(self) -> None:
        """Raise OcfError if an option that made the server exit is still rejected."""
        # After a long transfer, the server exits when its start has already returned. Only its log has the cause.
        earlier = options.rejected_in(self._host.files.tail(self._params.text("log"), LOG_LINES))
        if earlier and (names := ", ".join(sorted(earlier & self._rejected_options()))):
            raise OcfError(ERR_GENERIC, f"MariaDB rejects option {names}: correct its name or value")

    def _spawn_joiner(self, own: NodeState, cluster: str) -> None:
        """Publish JOIN, prepare the datadir, and start the server as a joiner of the cluster with this UUID."""
        settings = self._checked_settings()
        # The data is about to change, so the published position must no longer count in an election.
        self._publish(NodeState(JOIN, own.uuid))
        self._recovery.publish()
        # Without a start position the server requests an SST, as an operator who deletes grastate.dat expects.
        # A damaged file is no such request. It is written again, with the position that InnoDB has reported.
        if own.condition == RECOVERED and self._datadir.has_grastate:
            self._datadir.restore_position(own.uuid, own.seqno)
        needs_sst = own.condition == INTERRUPTED_DDL or not self._datadir.has_grastate
        start_position = () if needs_sst else _start_position_option(own)
        # rsync overwrites files in place, so their names would not show that it has begun.
        replaces_files = "rsync" not in settings.get("wsrep_sst_method", "rsync")
        self._datadir.begin_join(cluster, own.seqno if start_position and replaces_files else -1)
        self._spawn(self._cluster_address(), *start_position)

    def join(self, own: NodeState, cluster: str) -> bool:
        """Join the cluster with this UUID. Return False, with the server stopped, if the election must be repeated."""
        startup = self._startup
        clock = self._host.clock
        check_timeout = self._params.seconds("check_timeout")
        self._spawn_joiner(own, cluster)
        primary_seen_at = connected_at = in_primary_at = clock.monotonic()
        entered_view_at: float | None = None
        while True:
            if entered_view_at is None and self._datadir.members():
                entered_view_at = clock.monotonic()
                self._publish(NodeState(SYNC, own.uuid))
            problem = self._joiner_problem()
            if not problem:
                self._on_running()
                return True
            now = clock.monotonic()
            error = None if entered_view_at is None else self._client.problem(self._deadline.within(check_timeout))
            if not isinstance(error, Disconnected):
                connected_at = now
            elif now - connected_at > DISCONNECTED_TIMEOUT:
                self._log.warning(f"start: restarting the server, which disconnected after joining: {problem}")
                startup.abort()
                return False
            if not isinstance(error, NotPrimary):
                in_primary_at = now
            states = self._store.node_states()
            if any(state.phase in (RUN, BOOT) for name, state in states.items() if name != self._me):
                primary_seen_at = now
                if now - in_primary_at > NON_PRIMARY_TIMEOUT:
                    raise OcfError(ERR_GENERIC, f"Left the primary component while joining{startup.log_excerpt()}")
                if not isinstance(error, NotPrimary) and self._is_long_transfer(entered_view_at):
                    self._leave_transfer_to_monitor(cluster)
                    return True
            timeout = DEAD_PEER_TIMEOUT if election.peer_needs_recovery(self._me, states) else NO_PRIMARY_TIMEOUT
            if now - primary_seen_at > timeout:
                self._log.warning(f"start: no primary component is left to join; repeating the election: {problem}")
                startup.abort()
                return False
            if self._deadline.passed():
                raise OcfError(
                    ERR_GENERIC, f"Join timed out after {self._deadline.length:.0f} s: {problem}{startup.log_excerpt()}"
                )
            self._wait_for_next_poll()

    def _is_long_transfer(self, began: float | None) -> bool:
        """Return whether ``transfer_wait`` has passed since the monotonic time *began*. None means not yet begun."""
        return began is not None and self._host.clock.monotonic() - began >= self._params.seconds("transfer_wait")

    def _leave_transfer_to_monitor(self, cluster: str) -> None:
        self._store.mark_publish_pending()
        self._publish(NodeState(TRANSFER, cluster))
        self._log.info("start: the state transfer continues; the monitor reports degraded until it ends")

    def _cluster_address(self) -> str:
        group_port = self._params.number("group_port")
        addresses = ",".join(with_port(address, group_port) for address in self._store.peers().values())
        return f"--wsrep-cluster-address=gcomm://{addresses}"

    def _joiner_problem(self) -> str:
        """Return why the server is not ready, or "". If it has exited, raise OcfError only while a peer is running."""
        try:
            return self._startup.problem()
        except OcfError:
            peers_up = any(state.phase == RUN for name, state in self._store.node_states().items() if name != self._me)
            if peers_up or self._startup.processes.main():
                raise
            return "the server exited and no peer is running"

    # --- reading the position

    def _read_and_report(self) -> NodeState:
        """Read the position and publish the report. Raises OcfError if the data cannot be read."""
        try:
            own = self.position()
        except UnreadableData as error:
            self._recovery.publish(DataState(Condition.UNREADABLE))
            raise advise_rebuild(error.reason, self._instance, self._me) from None
        if cause := self._datadir.divergence():
            self._recovery.publish(DataState(Condition.DIVERGED, own.uuid, own.seqno))
            self._store.clear()
            raise self._guard.error(cause)
        self._recovery.publish(
            self._recovery.empty_state() if own.empty and own.condition == NORMAL else _data_state(own)
        )
        # A rejected option does not prove that the server will crash, so the node only loses ties and joins last.
        # As the first joiner, its crash would leave the bootstrap node outside the primary component.
        own.failures = self._store.failed_starts() or int(bool(self._rejected_options()))
        return own

    def _rejected_options(self) -> set[str]:
        timeout = self._deadline.at_most(DRY_RUN_TIMEOUT)
        return options.rejected_by_dry_run(self._host, self._command, timeout)

    def position(self) -> NodeState:
        """Return the state of the datadir. See :func:`read_position` for errors."""
        return read_position(self._datadir, self._wsrep_recover, self._log)

    def _wsrep_recover(self) -> Result:
        self._startup.require_datadir_unused()
        return self._host.run(
            [*self._command.argv, self._cluster_address(), "--wsrep-recover", "--skip-log-error", "--skip-networking"],
            # Crash recovery is not repeated, so the real start needs little time afterwards.
            timeout=self._deadline.share(0.9).remaining(),
            user=self._command.user,
            # Tagged, so that a stop finds it if this agent is killed meanwhile.
            env={"PATH": BASE_PATH, "LANG": "C.UTF-8", TAG: self._instance},
        )


def _data_state(position: NodeState) -> DataState:
    if position.comparable:
        return DataState(Condition.USABLE, position.uuid, position.seqno)
    conditions = {STANDALONE: Condition.STANDALONE, UNKNOWN: Condition.UNREADABLE}
    return DataState(conditions.get(position.condition, Condition.EMPTY))


def _start_position_option(position: NodeState) -> tuple[str, ...]:
    """Return ``--wsrep-start-position``, without which a crashed server would create a new cluster UUID."""
    if position.fresh or position.seqno < 0:
        return ()
    return (f"--wsrep-start-position={position.uuid}:{position.seqno}",)
