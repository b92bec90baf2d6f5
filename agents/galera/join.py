"""Join a running primary component, one node at a time. All times are in seconds."""

from __future__ import annotations

from quorate.agents.common.clustered import DEAD_PEER_TIMEOUT
from quorate.agents.galera import election, options, transfer
from quorate.agents.galera.client import Disconnected, GaleraClient, NotPrimary
from quorate.agents.galera.eviction import confirm_eviction
from quorate.agents.galera.starting_node import (
    LOG_LINES,
    StartingNode,
    start_position_option,
)
from quorate.agents.galera.state import (
    BOOT,
    INTERRUPTED_DDL,
    JOIN,
    RECOVERED,
    RUN,
    SYNC,
    TRANSFER,
    WAIT,
    GaleraState,
)
from quorate.lib.rc import ERR_GENERIC, OcfError

# A joiner with no primary component left to join is stopped after this time, and the election is repeated.
NO_PRIMARY_TIMEOUT = 20.0
# Seconds that this node waits for a node that joins before it to launch its server.
LAUNCH_TURN_TIMEOUT = 4.0
# Seconds that this node waits for the state transfer of a node that joins before it. This time covers the SST of a new
# or small database. A longer wait is not worth its cost, because Pacemaker recovers no other resource while a start
# runs.
JOIN_TURN_TIMEOUT = 60.0
# A joiner that has become Disconnected never recovers, so it is restarted after this time.
DISCONNECTED_TIMEOUT = 2.0
# A joiner that has left the primary component, e.g. after a failed IST, may never return. Its start fails after this
# time, so that Pacemaker can monitor the peers and recover other resources.
NON_PRIMARY_TIMEOUT = 5.0


class Joiner:
    """Waits for the turn of *node*, starts its server, and follows the state transfer through *client*."""

    def __init__(self, node: StartingNode, client: GaleraClient) -> None:
        self._node = node
        self._daemon = node.daemon
        self._host = node.daemon.host
        self._log = node.daemon.log
        self._params = node.daemon.params
        self._deadline = node.deadline
        self._store = node.store
        self._datadir = node.datadir
        self._recovery = node.recovery
        self._me = node.name
        self._peers = node.peers
        self._client = client
        # The monotonic time at which each earlier joiner's turn began.
        self._join_turns: dict[str, float] = {}

    def is_ready(self, running: list[str], states: dict[str, GaleraState]) -> bool:
        """Return whether this node's crashed server, if any, is evicted, and earlier joiners have had their turn."""
        is_evicted = confirm_eviction(self._store, running, self._params.seconds("suspect_timeout"))
        if not is_evicted:
            return False
        now = self._host.clock.monotonic()
        for name in election.earlier_joiners(self._me, self._peers, states):
            if name not in self._join_turns:
                self._log.info(f"start: waiting for {name} to join first")
                self._join_turns[name] = now
            timeout = LAUNCH_TURN_TIMEOUT if states[name].phase == WAIT else self._join_turn_timeout()
            if now - self._join_turns[name] < timeout:
                return False
        return True

    def reset_turns(self) -> None:
        """Restart the timeouts for which this node waits for the nodes that join before it."""
        self._join_turns.clear()

    def _join_turn_timeout(self) -> float:
        """Return the seconds for which this node waits for one other node to join.

        That is at most a third of the start's timeout, so that enough time remains for the next node.
        """
        return min(JOIN_TURN_TIMEOUT, self._deadline.length / 3)

    def try_join(self, own: GaleraState, cluster: str) -> bool:
        """Like :meth:`join`, but if the server exits, the error also names the command that rebuilds this node."""
        transfer.require_retry_due(self._store)
        self._require_corrected_options()
        try:
            return self.join(own, cluster)
        except OcfError as error:
            if self._daemon.processes.main():
                raise
            if self._datadir.members():
                # Count the failure only if the server crashed after becoming a member. A server that found no primary
                # component is not at fault.
                self._store.record_failed_start()
            raise self._node.explain_exit(error) from None

    def _require_corrected_options(self) -> None:
        """Raise OcfError if an option that made the server exit is still rejected."""
        # After a long transfer, the server exits when its start has already returned. Only its log has the cause.
        earlier = options.rejected_in(self._host.files.tail(self._params.text("log"), LOG_LINES))
        if earlier and (names := ", ".join(sorted(earlier & self._node.rejected_options()))):
            raise OcfError(ERR_GENERIC, f"MariaDB rejects option {names}: correct its name or value")

    def join(self, own: GaleraState, cluster: str) -> bool:
        """Join the cluster with this UUID. Return False, with the server stopped, if the election must be repeated."""
        daemon = self._daemon
        clock = self._host.clock
        check_timeout = self._params.seconds("check_timeout")
        self._spawn_joiner(own, cluster)
        primary_seen_at = connected_at = in_primary_at = clock.monotonic()
        entered_view_at: float | None = None
        last_committed: int | None = None
        while True:
            if entered_view_at is None and self._datadir.members():
                entered_view_at = clock.monotonic()
                self._node.publish(GaleraState(SYNC, own.uuid))
            problem = self._joiner_problem()
            if not problem:
                self._daemon.on_running()
                return True
            now = clock.monotonic()
            error = None if entered_view_at is None else self._client.problem(self._deadline.within(check_timeout))
            if not isinstance(error, Disconnected):
                connected_at = now
            elif now - connected_at > DISCONNECTED_TIMEOUT:
                self._log.warning(f"start: restarting the server, which disconnected after joining: {problem}")
                daemon.abort_start()
                return False
            previous = last_committed
            last_committed = error.last_committed if isinstance(error, NotPrimary) else None
            # A joiner that still applies write sets has not left, whatever status it reports.
            is_applying = previous is not None and last_committed is not None and last_committed > previous
            is_member = is_applying or not isinstance(error, NotPrimary)
            if is_member:
                in_primary_at = now
            states = self._store.node_states()
            if any(state.phase in (RUN, BOOT) for name, state in states.items() if name != self._me):
                primary_seen_at = now
                if now - in_primary_at > NON_PRIMARY_TIMEOUT:
                    raise OcfError(ERR_GENERIC, f"Left the primary component while joining{daemon.log_excerpt()}")
                if is_member and self._is_long_transfer(entered_view_at, states):
                    self._leave_transfer_to_monitor(cluster)
                    return True
            timeout = DEAD_PEER_TIMEOUT if election.peer_needs_recovery(self._me, states) else NO_PRIMARY_TIMEOUT
            if now - primary_seen_at > timeout:
                self._log.warning(f"start: no primary component is left to join; repeating the election: {problem}")
                daemon.abort_start()
                return False
            if self._deadline.passed():
                raise OcfError(
                    ERR_GENERIC, f"Join timed out after {self._deadline.length:.0f} s: {problem}{daemon.log_excerpt()}"
                )
            self._node.wait_for_next_poll()

    def _spawn_joiner(self, own: GaleraState, cluster: str) -> None:
        """Publish JOIN, prepare the datadir, and start the server as a joiner of the cluster with this UUID."""
        settings = self._node.checked_settings()
        # The data is about to change, so the published position must no longer count in an election.
        self._node.publish(GaleraState(JOIN, own.uuid))
        self._recovery.publish()
        # Without a start position the server requests an SST, as an operator who deletes grastate.dat expects.
        # A damaged grastate.dat must not cause an SST, so it is rewritten with the position from InnoDB.
        if own.condition == RECOVERED and self._datadir.has_grastate:
            self._datadir.restore_position(own.uuid, own.seqno)
        needs_sst = own.condition == INTERRUPTED_DDL or not self._datadir.has_grastate
        start_position = () if needs_sst else start_position_option(own)
        # rsync overwrites files in place, so the file names would not show that an SST has begun.
        replaces_files = "rsync" not in settings.get("wsrep_sst_method", "rsync")
        self._datadir.begin_join(cluster, own.seqno if start_position and replaces_files else -1)
        self._node.spawn(self._node.cluster_address(), *start_position)

    def _joiner_problem(self) -> str:
        """Return why the server is not ready, or "". If it has exited, raise OcfError only while a peer is running."""
        try:
            return self._daemon.startup_problem()
        except OcfError:
            peers_up = any(state.phase == RUN for name, state in self._store.node_states().items() if name != self._me)
            if peers_up or self._daemon.processes.main():
                raise
            return "the server exited and no peer is running"

    def _is_long_transfer(self, began: float | None, states: dict[str, GaleraState]) -> bool:
        """Return whether the start should return, and leave the running state transfer to the monitor.

        *began* is the monotonic time at which the transfer began, or None if no transfer runs. While a peer waits for
        its turn to join, this start keeps following the transfer. Only this start can tell the peer that the transfer
        has ended, because Pacemaker begins the monitors after all starts have returned.
        """
        if began is None:
            return False
        limit = self._params.seconds("transfer_wait")
        if any(state.phase == WAIT for name, state in states.items() if name != self._me):
            limit = max(limit, self._join_turn_timeout())
        return self._host.clock.monotonic() - began >= limit

    def _leave_transfer_to_monitor(self, cluster: str) -> None:
        self._store.mark_publish_pending()
        self._node.publish(GaleraState(TRANSFER, cluster))
        self._log.info("start: the state transfer continues; the monitor reports degraded until it ends")
