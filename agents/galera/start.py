"""Start a Galera node: publish its position, take part in the election, then bootstrap or join.

The election's rules are in :mod:`~quorate.agents.galera.election`. Its result is carried out by
:mod:`~quorate.agents.galera.bootstrap` or :mod:`~quorate.agents.galera.join`.
"""

from __future__ import annotations

from quorate.agents.common.clustered import DEAD_PEER_TIMEOUT
from quorate.agents.common.decision import StartDecision, StartStep
from quorate.agents.galera import divergence, election
from quorate.agents.galera.bootstrap import Bootstrapper
from quorate.agents.galera.client import GaleraClient
from quorate.agents.galera.join import Joiner
from quorate.agents.galera.starting_node import (
    PEER_START_TIMEOUT,
    POLL_INTERVAL,
    StartingNode,
)
from quorate.agents.galera.state import (
    BOOT,
    CONDITIONS,
    DISK_FULL,
    NORMAL,
    RUN,
    SAFE_TO_BOOTSTRAP,
    WAIT,
    GaleraState,
)
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.system.deadline import Deadline


class GaleraStart:
    """One start action of *node*. *client* queries the local server."""

    def __init__(self, node: StartingNode, client: GaleraClient) -> None:
        self._node = node
        self._host = node.daemon.host
        self._log = node.daemon.log
        self._deadline = node.deadline
        self._store = node.store
        self._datadir = node.datadir
        self._recovery = node.recovery
        self._guard = node.guard
        self._me = node.name
        self._peers = node.peers
        self._bootstrapper = Bootstrapper(node)
        self._joiner = Joiner(node, client)
        self._primary_exists = False
        self._last_logged = ""
        # The monotonic time at which this start could last expect to bootstrap or to join.
        self._last_progress_at = 0.0

    def run(self) -> None:
        """Bootstrap or join. Return once the server is ready or in a long transfer. Raises OcfError or OSError."""
        try:
            self._elect(self._publish_initial_state())
        except (OcfError, OSError):
            if self._node.published_as_starting or self._primary_exists:
                # Peers must not wait for this node: Pacemaker retries this start only after the peers' starts return.
                self._store.clear()
            raise

    def _publish_initial_state(self) -> GaleraState:
        moved_to = self._datadir.move_truncated_tc_log()
        if moved_to:
            self._log.warning(f"start: tc.log has no valid header; moved it to {moved_to}")
        own = self._node.read_and_report()
        if self._datadir.disk_full and own.condition in (SAFE_TO_BOOTSTRAP, NORMAL):
            own = GaleraState(WAIT, own.uuid, own.seqno, DISK_FULL, view=own.view, failures=own.failures)
        self._node.publish(own)
        self._log.info(f"start: this node's data is at {own.uuid}:{own.seqno} ({CONDITIONS[own.condition]})")
        return own

    def _elect(self, own: GaleraState) -> None:
        clock = self._host.clock
        obstacle = ""
        self._last_progress_at = clock.monotonic()
        while True:
            states = self._store.node_states()
            running = [name for name, state in states.items() if name != self._me and state.phase == RUN]
            self._primary_exists = bool(running)
            if running and not self._datadir.was_alone(own.uuid, own.seqno):
                # A bootstrap that never ran can leave safe_to_bootstrap set. That must not win a later election.
                self._datadir.clear_safe_to_bootstrap()
            if self._me in states and states[self._me].encode() != own.encode():
                # Ignore this node's state from an earlier start. An outdated state must not decide whether the data may
                # be overwritten.
                del states[self._me]
            decision = self._node.decide(states)
            self._fail_if_stalled(decision, states, obstacle)
            self._check_preconditions(decision, running)
            obstacle = ""
            if decision.action is StartStep.BOOTSTRAP:
                obstacle = self._bootstrapper.try_bootstrap(own, states)
                if not obstacle:
                    return
            joining = decision.action is StartStep.JOIN
            own = self._follow_leaders(own, states, joining=joining)
            may_join = False
            if joining:
                may_join = self._joiner.is_ready(running, states)
            if may_join:
                has_joined = self._joiner.try_join(own, states[running[0]].uuid)
                if has_joined:
                    return
                self._joiner.reset_turns()
                # Read the position again, because the failed join may have changed the data.
                own = self._node.read_and_report()
                self._node.publish(own)
                self._last_progress_at = clock.monotonic()
            if self._deadline.remaining() < 2 * POLL_INTERVAL:
                raise self._recovery.timeout_error(decision, self._deadline.length)
            self._node.wait_for_next_poll()

    def _fail_if_stalled(self, decision: StartDecision, states: dict[str, GaleraState], obstacle: str) -> None:
        """Track progress, and raise OcfError if there has been none for too long."""
        now = self._host.clock.monotonic()
        if decision.action is StartStep.JOIN or not election.peers_not_starting(self._me, self._peers, states):
            self._last_progress_at = now
        timeout = DEAD_PEER_TIMEOUT if election.peer_needs_recovery(self._me, states) else PEER_START_TIMEOUT
        blocked = decision.action is not StartStep.REFUSE and (obstacle or decision.action is StartStep.WAIT)
        if blocked and now - self._last_progress_at > timeout:
            raise self._recovery.timeout_error(decision, timeout, obstacle)

    def _check_preconditions(self, decision: StartDecision, running: list[str]) -> None:
        """Log a new decision. Raise OcfError if it is a refusal, or if acting on it would endanger the data."""
        if str(decision) != self._last_logged:
            self._log.info(f"start: {decision}")
            self._last_logged = str(decision)
        if decision.action is StartStep.REFUSE:
            raise self._recovery.needs_operator(decision.reason)
        if decision.action is StartStep.JOIN:
            self._recovery.require_not_diverged(self._recovery.timeline_of(running))
        if decision.action is not StartStep.WAIT:
            self._wait_for_disk_space()

    def _follow_leaders(self, own: GaleraState, states: dict[str, GaleraState], *, joining: bool) -> GaleraState:
        """Acknowledge a peer's new primary component.

        This node drops its claims to have the newest data, and adopts the peer's timeline.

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
        # The peer may still abandon its bootstrap. Until the peer runs, adopt its timeline only if it has a later fork.
        extends = same_cluster and target[-1:] > self._recovery.timeline()[-1:]
        switches = (joining or extends) and target != self._recovery.timeline() and self._recovery.can_follow(target)
        # If this server was the only member of its last primary component, it has the newest commits. A cluster that
        # was started without this node lacks those commits, so the data has diverged.
        if (joining or switches) and self._datadir.was_alone(own.uuid, own.seqno):
            self._store.clear()
            self._guard.record(divergence.WAS_ALONE)
        if switches:
            self._datadir.clear_safe_to_bootstrap()
            self._recovery.switch_to(target)
            condition = NORMAL if condition == SAFE_TO_BOOTSTRAP else condition
        if own.view or condition != own.condition:
            own = GaleraState(WAIT, own.uuid, own.seqno, condition, failures=own.failures)
            self._node.publish(own)
        return own

    def _wait_for_disk_space(self) -> None:
        """Raise OcfError if the disk stays full, because starting the server could damage its files."""
        for _ in Deadline(self._host.clock, DEAD_PEER_TIMEOUT).polls(POLL_INTERVAL):
            if not self._datadir.disk_full:
                return
        raise OcfError(ERR_GENERIC, f"Disk full: free some space in {self._datadir.path}")
