"""The start action: run the election, prepare the data directory as decided, boot the broker, and verify the result.

:mod:`~quorate.agents.rabbitmq.coordinator` exchanges states with the peers, and
:mod:`~quorate.agents.rabbitmq.booting` follows the broker's boot. All durations are in seconds.
"""

from __future__ import annotations

from quorate.agents.rabbitmq import election, removal
from quorate.agents.rabbitmq.booting import BootRunner
from quorate.agents.rabbitmq.coordinator import POLL_INTERVAL, Coordinator
from quorate.agents.rabbitmq.election import (
    EXCLUSIVE,
    JOINS,
    USES_OWN_TABLES,
    USES_PEER_TABLES,
    BootDecision,
    StartAction,
)
from quorate.agents.rabbitmq.server import boot
from quorate.agents.rabbitmq.server.broker import CONNECT_TIMEOUT, Broker
from quorate.agents.rabbitmq.state import (
    DATA,
    FORM,
    FRESH,
    RUN,
    statuses_of,
)
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.probes.tcp import accepts, tcp_check
from quorate.lib.rc import ERR_GENERIC, OcfError

# Seconds for a test connection to a peer: long enough for TCP to repeat a lost connection request three times.
LINK_TIMEOUT = 8.0


class BrokerStart:
    """One start action. It may boot the broker several times if the decision changes."""

    def __init__(self, broker: Broker, daemon: Daemon) -> None:
        self._broker = broker
        self._daemon = daemon
        self._coordinator = Coordinator(broker)
        self._clock = broker.host.clock
        self._log = broker.log
        self._state = broker.state
        self._deadline = broker.deadline()
        self._me = broker.node()
        self._peers = tuple(broker.peers())
        self._others = broker.other_peers()
        self._data = broker.data_directory()
        self._boot = BootRunner(broker, daemon, self._coordinator)

    @property
    def still_booting(self) -> bool:
        """Whether the start has left the rest of the boot to the monitor."""
        return self._boot.still_booting

    def run(self) -> StartAction:
        """Start the broker, and return the action that succeeded. Raises OcfError."""
        coordinator = self._coordinator
        clock = self._clock
        was_restored = self._data.protect_feature_flags(self._state.feature_flags)
        if was_restored:
            self._log.warning(f"start: {self._data.feature_flags_path} was empty after the last boot; restored it")
        coordinator.enter_election()
        last_logged = ""
        last_progress_at = clock.monotonic()
        for _ in self._deadline.polls(POLL_INTERVAL):
            states = coordinator.poll()
            if self._data.has_database() and all(states.get(node) == FRESH for node in self._others):
                # There is no cluster left to join, and this database is the only one.
                self._state.joining.remove()
            coordinator.require_same_cluster(states)
            coordinator.publish(coordinator.next_state(states))
            decision = coordinator.decide(states)
            waiting = decision.action is StartAction.WAIT
            if not waiting or not election.peers_not_starting(self._me, self._peers, statuses_of(states)):
                last_progress_at = clock.monotonic()
            if clock.monotonic() - last_progress_at > coordinator.peer_timeout:
                raise OcfError(
                    ERR_GENERIC, f"No cluster to join after {coordinator.peer_timeout:.0f} s: {decision.reason}"
                )
            if repr(decision) != last_logged:
                self._log.info(f"start: {decision}")
                last_logged = repr(decision)
            has_started = False
            if not waiting:
                has_started = self._carry_out(decision)
            if has_started:
                if not self.still_booting:
                    self._data.sync_feature_flags(self._state.feature_flags)
                return decision.action
            if self._deadline.remaining() < 2 * POLL_INTERVAL:
                break
        raise OcfError(ERR_GENERIC, f"Start timed out after {self._deadline.length:.0f} s: {decision.reason}")

    def _carry_out(self, decision: BootDecision) -> bool:
        """Boot the broker as decided. Return False if the election has to be repeated."""
        broker = self._broker
        action = decision.action
        self._require_links()
        is_confirmed = self._confirm(decision)
        if not is_confirmed:
            return False
        if action is StartAction.JOIN_AS_NEW:
            removal.prepare_join_as_new(broker, decision.peers[0])
        for path in self._data.corrupt_status_files():
            new_path = self._data.rename_aside(path)
            self._log.warning(f"start: moved corrupt {path} to {new_path}; RabbitMQ recreates it")
        for path in self._data.repair_vhost_configs():
            self._log.warning(f"start: {path} was empty, probably after a power loss; restored the default")
        had_data = self._data.has_data()
        self._prepare(decision)
        try:
            booted = self._boot.run(decision)
        except OcfError:
            # Stop the broker now. Pacemaker would stop it only after the peers have started, and until then the peers
            # could load its old tables.
            if not boot.has_tables(self._boot.read_log()):
                self._daemon.abort_start()
            raise
        if not booted:
            self._daemon.abort_start()
            return False
        if action in JOINS and not self._is_clustered_with(decision.peers):
            self._undo_failed_join(decision.peers, had_data=had_data)
            return False
        if action in (*USES_OWN_TABLES, *USES_PEER_TABLES):
            try:
                self._coordinator.verify_same_cluster()
                self._boot.verify_stores()
            except OcfError:
                self._daemon.terminate(self._deadline)
                raise
        self._state.joining.remove()
        self._data.mark_separate(separate=False)
        if action in JOINS or (self._coordinator.removed and action is StartAction.FORM):
            removal.finish_join(broker)
        return True

    def _require_links(self) -> None:
        """Raise OcfError if a peer is running, but packets to its distribution port get no answer.

        Mnesia would join the other peers, and the unreachable peer would report a partition even after the link is
        repaired. If Mnesia reaches no peer, it creates empty tables for the transient queues, and keeps those tables
        when the links return.
        """
        port = self._broker.params.number("distribution_port")
        states = self._state.published_states()
        running = [node for node in self._others if states.get(node) == RUN]
        for node in running:
            if tcp_check(self._broker.host, (self._others[node], port), self._deadline.at_most(LINK_TIMEOUT)) is None:
                raise OcfError(ERR_GENERIC, f"Cannot reach port {port} of the broker on {node}: check the firewall")

    def _confirm(self, decision: BootDecision) -> bool:
        """Check the decision with the peers before changing any data. Return whether it still holds."""
        if decision.action in EXCLUSIVE:
            return self._coordinator.claim_bootstrap(decision.action)
        broker = self._broker
        coordinator = self._coordinator
        joins_empty = decision.action is StartAction.JOIN and not self._data.has_data()
        if joins_empty and removal.is_member_according_to(broker, decision.peers[0]):
            removal.require_nothing_to_lose(broker, decision.peers[0])
            coordinator.mark_removed("this node is listed as a member but has lost its data")
            self._state.last_database.remove()
            return False
        if decision.action is StartAction.JOIN_AS_NEW:
            removal.require_nothing_to_lose(broker, decision.peers[0])
        boots_alone = coordinator.stopped_earlier.issuperset(self._others) or self._data.will_force_boot()
        if decision.action is StartAction.REJOIN and boots_alone:
            # This broker will not wait for its peers. If it cannot reach the running peers, it would form a second
            # cluster. The query raises an error in that case.
            coordinator.query_own_membership()
        return True

    def _prepare(self, decision: BootDecision) -> None:
        broker = self._broker
        if decision.action is StartAction.FORM:
            self._coordinator.publish(FORM)
        elif decision.action is StartAction.FORGET_ABSENT:
            removal.forget_absent(broker, decision.peers)
        elif decision.action is StartAction.FORCE_BOOT:
            self._log.warning(f"start: running force_boot to boot without waiting for peers: {decision.reason}")
            broker.control().text("force_boot")
        elif decision.action in JOINS:
            self._state.joining.write()
            self._coordinator.publish(DATA)

    def _is_clustered_with(self, peers: tuple[str, ...]) -> bool:
        running = self._broker.control().mapping("cluster_status").get("running_nodes")
        return isinstance(running, list) and any(self._broker.name_of(node) in running for node in peers)

    def _undo_failed_join(self, peers: tuple[str, ...], *, had_data: bool) -> None:
        """Stop a broker that formed its own cluster because *peers* were briefly unreachable, and move its data aside.

        Raises OcfError and moves nothing if that data could be a member's, or the only copy.
        """
        host = self._broker.host
        port = self._broker.params.number("port")
        reachable = (accepts(host, (self._others[node], port), CONNECT_TIMEOUT) for node in peers)
        if had_data or not any(reachable) or not host.attributes.quorate():
            raise OcfError(ERR_GENERIC, f"Broker started but did not join {', '.join(peers)}: check the RabbitMQ log")
        self._log.warning(f"start: broker formed its own cluster instead of joining {', '.join(peers)}; retrying")
        self._daemon.terminate(self._deadline)
        removal.set_data_aside(self._broker)
