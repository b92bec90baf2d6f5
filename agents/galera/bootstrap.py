"""Start a new primary component on the node that has won the election."""

from __future__ import annotations

from quorate.agents.common.decision import StartDecision, StartStep
from quorate.agents.galera import election
from quorate.agents.galera.starting_node import (
    PEER_START_TIMEOUT,
    POLL_INTERVAL,
    StartingNode,
    start_position_option,
)
from quorate.agents.galera.state import (
    BOOT,
    SAFE_TO_BOOTSTRAP,
    GaleraState,
)
from quorate.lib.rc import ERR_GENERIC, OcfError


class Bootstrapper:
    """Confirms the election with the peers, and starts the server of *node* with ``--wsrep-new-cluster``."""

    def __init__(self, node: StartingNode) -> None:
        self._node = node
        self._daemon = node.daemon
        self._log = node.daemon.log
        self._params = node.daemon.params
        self._deadline = node.deadline
        self._store = node.store
        self._datadir = node.datadir
        self._recovery = node.recovery
        self._me = node.name
        self._peers = node.peers

    def try_bootstrap(self, own: GaleraState, elected_by: dict[str, GaleraState]) -> str:
        """Publish BOOT, confirm the election and bootstrap. Return what prevented that, or "" on success."""
        try:
            # Check the settings before publishing BOOT, because the peers then drop their saved views.
            self._node.checked_settings()
        except OcfError:
            self._store.record_failed_start()
            raise
        self._node.publish(GaleraState(BOOT, own.uuid, own.seqno, own.condition, view=own.view, failures=own.failures))
        states = self._wait_for_acknowledgement(elected_by)
        # Repeat the election: a node that had not published before may have newer data.
        decision = self._node.decide(states)
        listening = [name for name in self._peers if name != self._me and self._store.group_port_accepts(name)]
        if decision.action is not StartStep.BOOTSTRAP or listening:
            self._node.publish(own)
            port = self._params.number("group_port")
            obstacle = f"{listening[0]} is already listening on Galera port {port}" if listening else decision.reason
            self._log.warning(f"start: not bootstrapping: {obstacle}")
            return obstacle
        if decision.without:
            self._record_fork(decision, states)
        try:
            self.bootstrap(own)
        except OcfError as error:
            if self._daemon.processes.main():
                raise
            self._store.record_failed_start()
            # The bootstrap has failed. Clear safe_to_bootstrap, or this node would be elected again. But keep the flag
            # if a peer is absent, because the flag is then the only proof that this node has the newest data.
            if own.condition != SAFE_TO_BOOTSTRAP and not decision.without:
                self._datadir.clear_safe_to_bootstrap()
            raise self._node.explain_exit(error) from None
        return ""

    def _wait_for_acknowledgement(self, elected_by: dict[str, GaleraState]) -> dict[str, GaleraState]:
        """Wait until attrd shows our BOOT, and the peers have dropped their views or we have lost the election.

        attrd applies writes asynchronously, in the same order on all nodes. Once this node's write is visible, all
        earlier writes are visible too. If two nodes publish BOOT, the second sees the first.

        Returns:
            The current states, with the views that they had in *elected_by*.
        """
        for _ in self._deadline.within(PEER_START_TIMEOUT).polls(POLL_INTERVAL / 5):
            current = self._store.node_states()
            confirmed = self._me in current and current[self._me].phase == BOOT
            pending = election.peers_yet_to_acknowledge(self._me, current)
            states = {name: election.restore_view(state, elected_by.get(name)) for name, state in current.items()}
            if confirmed and (not pending or self._node.decide(states).action is not StartStep.BOOTSTRAP):
                return states
        awaited = ", ".join(pending) if confirmed else "attrd"
        raise OcfError(ERR_GENERIC, f"Timed out waiting for {awaited} to confirm this node as bootstrap node")

    def _record_fork(self, decision: StartDecision, states: dict[str, GaleraState]) -> None:
        """Store the new timeline. For a forced bootstrap, wait until every participant has stored it too."""
        own = states[self._me]
        target = self._node.survey(states).fork(decision.without)
        self._recovery.switch_to(target)
        where = f"from {own.uuid}:{own.seqno} without {', '.join(decision.without)}"
        if not decision.unproven:
            self._log.info(f"start: bootstrapping {where}, which left the primary component earlier")
            return
        self._log.warning(f"start: forced bootstrap {where}; later transactions there may be lost")
        for _ in self._deadline.within(PEER_START_TIMEOUT).polls(POLL_INTERVAL / 2):
            stored = self._recovery.timelines()
            pending = [name for name in states if name not in decision.without and stored.get(name) != target]
            if not pending:
                return
        raise OcfError(ERR_GENERIC, f"Timed out waiting for {', '.join(pending)} to record the forced bootstrap")

    def bootstrap(self, own: GaleraState) -> None:
        """Start a new primary component from position *own*. The caller must have won the election."""
        self._recovery.publish()
        self._datadir.prepare_bootstrap(own.uuid, own.seqno)
        extra = ("--wsrep-cluster-address=gcomm://", "--wsrep-new-cluster", *start_position_option(own))
        self._node.spawn(*extra)
        self._daemon.wait_until_ready(self._deadline)
        self._daemon.on_running()
