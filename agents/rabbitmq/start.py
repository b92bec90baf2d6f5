"""The start action: publish this node's state, run the election, and boot the broker as decided.

:class:`Coordinator` exchanges states with the peers and chooses the election rule. :class:`Start` carries out its
decisions. All durations are in seconds.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.agents.common.clustered import DEAD_PEER_TIMEOUT
from quorate.agents.common.recovery import read_approvals, recovery_advice
from quorate.agents.rabbitmq import election, removal
from quorate.agents.rabbitmq.election import Decision, StartAction
from quorate.agents.rabbitmq.server import boot, stores
from quorate.agents.rabbitmq.server.broker import CONNECT_TIMEOUT, Broker
from quorate.agents.rabbitmq.server.cluster_status import members_of
from quorate.agents.rabbitmq.server.ctl import ControlError
from quorate.agents.rabbitmq.state import (
    DATA,
    DOWN,
    FAILED,
    FORM,
    FRESH,
    LEFT,
    NEEDS_APPROVAL,
    PAUSED,
    RUN,
    STANDALONE,
    Candidate,
    boot_requested_by,
    statuses_of,
)
from quorate.lib.ocf.startup import Startup
from quorate.lib.probes.tcp import accepts, tcp_check
from quorate.lib.rc import ERR_ARGS, ERR_GENERIC, OcfError

if TYPE_CHECKING:
    from quorate.agents.rabbitmq.state import States


POLL_INTERVAL = 0.5
# How long to wait for a peer that is not being started. Then this start fails, and Pacemaker starts both together.
PEER_START_TIMEOUT = 12.0
# The same for a paused peer while a node with data is booting, which will let it resume.
PEER_RESUME_TIMEOUT = 30.0
# Nodes that Pacemaker starts together have all published a state within this time.
PUBLISH_WINDOW = 3.0
# How long the election winner waits for online peers without a state: they may be between two start attempts.
# Must be shorter than PEER_START_TIMEOUT.
LATE_PUBLISH_WINDOW = 10.0
# Brokers that boot this far apart do not collide.
BOOT_STAGGER = 2.0
# A broker with a running peer normally has its tables by then. The check costs a second of CPU time.
COOKIE_CHECK_DELAY = 8.0
# Long enough for TCP to repeat a lost connection request three times.
LINK_TIMEOUT = 8.0
# A supervisor in the broker restarts a crashing store for about this long before it gives up.
CRASH_LOOP_TIME = 6.0
LOG_LINES = 1000

# Actions that only one node may take at a time.
EXCLUSIVE = (StartAction.FORCE_BOOT, StartAction.FORGET_ABSENT, StartAction.UNPAUSE)
# Actions that boot an existing database, either with its own tables or with a peer's.
USES_OWN_TABLES = (StartAction.FORCE_BOOT, StartAction.FORGET_ABSENT)
USES_PEER_TABLES = (StartAction.REJOIN, StartAction.UNPAUSE)
JOINS = (StartAction.JOIN, StartAction.JOIN_AS_NEW)


class Coordinator:
    """This node's part in the election during one start.

    Attributes:
        published: The state that this start published last.
        removed: Whether this node was removed from the cluster, so that it must not boot its database.
        stopped_earlier: The peers that this broker saw stop before it stopped itself.
        failed_peers: The peers that published ``failed`` and were not paused at the last poll.
        peer_timeout: How long to wait for peers that are not starting, given the last poll.
    """

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._host = broker.host
        self._state = broker.state
        self._me = broker.node()
        self._addresses = broker.peers()
        self._peers = tuple(self._addresses)
        self._data = broker.data_directory()
        self._membership = broker.membership()
        self._started_at = broker.host.clock.monotonic()
        self._peers_with_state: frozenset[str] = frozenset()
        self._saved_candidates: dict[str, str] = {}
        self.published = ""
        self.removed = False
        self.stopped_earlier: frozenset[str] = frozenset()
        self.failed_peers: list[str] = []
        self.peer_timeout = PEER_START_TIMEOUT

    def enter_election(self) -> None:
        """Examine the local database and publish the first state. Raises OcfError if the node cannot start."""
        self._broker.record_last_write()
        self._refresh_membership()
        self.stopped_earlier = self._record_stopped_earlier()
        if not self.removed:
            self._require_bootable_database()
        if self._is_standalone():
            self._require_only_database()
        # Publish before reading: a peer that is about to remove this node either sees our state, or we see its state.
        self.publish(self._non_member_status() or self._candidate().encode())

    def publish(self, value: str) -> None:
        if value != self.published:
            self._state.publish(value)
            self.published = value

    def poll(self) -> dict[str, str]:
        """Return each node's state, and refresh the membership record and this object's attributes.

        Peers that publish ``run`` or ``failed`` are checked over TCP, because a crashed broker's state remains until
        Pacemaker stops it. Paused peers are returned as PAUSED. Unreachable and failed peers are omitted.

        Raises:
            OcfError: To abort the start, if this node has Mnesia data and a peer has newly failed.
        """
        published = {node: value for node, value in self._state.published_states().items() if node in self._peers}
        self._peers_with_state = frozenset(published)
        # Read the membership after the states: a peer publishes its name and any removal first.
        self._refresh_membership()
        observed: dict[str, str] = {
            node: self._broker.status_at(self._addresses[node])
            for node, value in published.items()
            if value in (RUN, FAILED) and node != self._me
        }
        self.failed_peers = [node for node in observed if published[node] == FAILED and observed[node] != PAUSED]
        observed |= dict.fromkeys(self.failed_peers, DOWN)
        # Only a broker with Mnesia tables waits for a hung peer. Without failed peers, the call resets the marker.
        if not self.failed_peers or (not self._is_fresh() and not self._data.uses_khepri()):
            boot.abort_for_failed_peers(self._state.aborted_for, self.failed_peers)
        states = {node: value for node, value in (published | observed).items() if value and value != DOWN}
        statuses = statuses_of({**states, self._me: self.published}).values()
        if PAUSED in statuses and (DATA in statuses or FORM in statuses):
            self.peer_timeout = PEER_RESUME_TIMEOUT
        elif PAUSED in statuses or DOWN in observed.values():
            self.peer_timeout = DEAD_PEER_TIMEOUT
        else:
            self.peer_timeout = PEER_START_TIMEOUT
        return states

    def next_state(self, states: States) -> str:
        """Return the state that this node should publish."""
        if status := self._non_member_status():
            return status
        peer_states = {value for node, value in states.items() if node != self._me}
        if RUN in peer_states or not self._host.attributes.quorate():
            return DATA
        if PAUSED in peer_states:
            # The paused broker will return, so no peer is removed until then.
            return self._candidate().encode()
        others = [node for node in self._peers if node != self._me]
        silent = {node for node in others if node not in states}
        given_up = self._given_up(silent)
        # The operator has given up the data of a rebuilt node, so Mnesia must not wait for it.
        rebuilt = {node for node in others if states.get(node) == FRESH and self._membership.is_removed(node)}
        return self._candidate(given_up | rebuilt).encode()

    def _given_up(self, silent: set[str]) -> frozenset[str]:
        """Return the *silent* peers that are offline, and without which the operator has approved a start."""
        approvals = read_approvals(self._host, self._broker.context.instance) if silent else []
        approved = frozenset(node for approval in approvals for node in approval.nodes) & silent
        return approved - self._host.attributes.members() if approved else approved

    def decide(self, states: States, own_state: str | None = None) -> Decision:
        """Apply the election rule that fits the situation. *own_state* defaults to the published state."""
        me = self._me
        peers = self._peers
        states = {**states, me: own_state or self.published}
        statuses = statuses_of(states)
        if self.removed and any(statuses.get(node) != FRESH for node in peers):
            members = tuple(node for node in peers if node != me and not self._membership.is_removed(node))
            return election.decide_after_removal(members, statuses)
        fresh = statuses[me] in (FRESH, LEFT)
        quorate = fresh and self._host.attributes.quorate()
        if not fresh and (requester := boot_requested_by(me, states)):
            return Decision(StartAction.REJOIN, f"{requester} needs this broker to resolve an in-doubt transaction")
        decision = election.decide(me, peers, statuses, fresh=fresh, quorate=quorate)
        candidate = Candidate.decode(states[me])
        if decision.action is not StartAction.REJOIN or not candidate or RUN in statuses.values():
            return decision
        if candidate.given_up:
            return election.elect_without_absent(me, peers, states)
        return self._decide_after_outage(states) if candidate.last_write else decision

    def claim_bootstrap(self, action: StartAction) -> bool:
        """Publish ``form``, and return whether the election still gives *action* once attrd has confirmed it.

        attrd delivers writes to all nodes in the same order, but acknowledges them before delivery. Once our write is
        visible, so is every earlier one, and any node that writes later sees ours and waits.
        """
        self.publish(FORM)
        deadline = self._broker.deadline().within(PEER_START_TIMEOUT)
        while True:
            states = self.poll()
            if states.get(self._me) == FORM:
                break
            if deadline.passed():
                raise OcfError(ERR_GENERIC, "Timed out waiting for attrd to confirm this node as bootstrap node")
            self._host.clock.sleep(POLL_INTERVAL / 5)
        decision = self.decide(states, self.next_state(states))
        if decision.action is not action:
            self._broker.log.warning(f"start: bootstrap cancelled: {decision.reason}")
        return decision.action is action

    def mark_removed(self, reason: str) -> None:
        """Record this node as removed, so that it moves its data aside and joins as a new member."""
        self._broker.log.warning(f"start: {reason}: joining as a new member")
        self._membership.record_removal(self._me)
        self.removed = True

    def query_own_membership(self) -> bool | None:
        """Ask a running peer whether this broker is a member. Return None without a running majority.

        Raises ControlError if that peer does not answer.
        """
        running = self._broker.serving_peers()
        return removal.is_member_according_to(self._broker, running[0]) if running else None

    def was_forgotten(self) -> bool:
        """Return whether a running majority has removed the broker that this database belongs to."""
        last = self._broker.last_database()
        if last and last.name != self._broker.name():
            return False
        try:
            return self.query_own_membership() is False
        except ControlError:
            return False

    def require_same_cluster(self, states: States) -> None:
        """Raise OcfError if booting the local database would create a second cluster."""
        if self._data.is_separate():
            # An absent peer still has the data of the first cluster.
            self._refuse_conflicts(frozenset(node for node in self._non_members() if states.get(node) != FRESH))
        self._refuse_conflicts(election.conflicting_peers(self._me, self._peers, states, self._non_members()))

    def verify_same_cluster(self) -> None:
        """Repeat :meth:`require_same_cluster` after the boot, when the list of members is reliable."""
        if not self._data.uses_khepri():
            members = self._data.members()
        elif self._state.policy_applied.exists():
            return
        else:
            # Khepri has no status files. Ask the broker, but only until the agent has started it once.
            members = frozenset(members_of(self._broker.control().mapping("cluster_status")))
        if non_members := self._membership.non_members(members):
            conflicts = election.conflicting_peers(self._me, self._peers, self.poll(), non_members)
            if conflicts:
                self._data.mark_separate()
            self._refuse_conflicts(conflicts)

    def _non_members(self) -> frozenset[str]:
        """Return the peers that are certainly unknown to this node's database."""
        if self._data.is_separate():
            return frozenset(self._peers) - {self._me}
        if self._is_fresh() or self._data.uses_khepri() or (self.removed and not self._data.has_database()):
            return frozenset()
        unlisted = self._membership.non_members(self._data.members())
        # The status file lags behind the schema during a join, and after RabbitMQ has recreated it.
        return frozenset(node for node in unlisted if not self._data.schema_mentions(self._broker.name_of(node)))

    def _require_bootable_database(self) -> None:
        """Raise OcfError if RabbitMQ would erase the database's tables, or fail or hang without saying why."""
        # The feature flags say whether there must be a schema.
        if self._data.has_corrupt_feature_flags():
            raise self._broker.needs_rebuild("The feature flags file is corrupt")
        if self._data.has_lost_schema():
            raise self._broker.needs_rebuild("schema.DAT is missing or corrupt")
        if self._data.has_truncated_vhost_config():
            raise self._broker.needs_rebuild("A virtual host's .config file is truncated")
        if self._data.belongs_to_another_node():
            reason = f"The database does not belong to {self._broker.name()}: correct NODENAME in rabbitmq-env.conf"
            raise OcfError(ERR_ARGS, reason)

    def _is_standalone(self) -> bool:
        return 0 < len(self._non_members()) == len(self._peers) - 1

    def _require_only_database(self) -> None:
        """Wait for the online peers' states, and raise OcfError if one of them also has a database.

        This precedes the election, in which a standalone broker would appear to have stopped last.
        """
        clock = self._host.clock
        marker = self._state.conflicts
        self.publish(STANDALONE)
        # A peer clears its state when its start fails. That must not let this node win on its next attempt.
        conflicts = frozenset(marker.read().split() if marker.exists() else ())
        while True:
            states = self.poll()
            pending = self._host.attributes.members().intersection(self._peers) - states.keys() - {self._me}
            conflicts &= pending
            conflicts |= election.conflicting_peers(self._me, self._peers, states, self._non_members())
            if not pending or clock.monotonic() - self._started_at >= LATE_PUBLISH_WINDOW:
                break
            clock.sleep(POLL_INTERVAL)
        marker.write(" ".join(sorted(conflicts)))
        if STANDALONE in map(states.get, conflicts):
            # Let those peers read our state before it is cleared.
            clock.sleep(self._broker.deadline().at_most(PUBLISH_WINDOW))
        self._refuse_conflicts(conflicts)

    def _refuse_conflicts(self, peers: frozenset[str]) -> None:
        if peers and 2 * len(self._broker.serving_peers()) > len(self._peers):
            raise self._broker.needs_rebuild(f"Database is not clustered with {', '.join(sorted(peers))}")
        if peers:
            raise OcfError(
                ERR_GENERIC,
                f"Database is not clustered with {', '.join(sorted(peers))}: to join as an empty node, move "
                f"{self._data.path} to a backup location; to keep it, stop those peers and move theirs",
            )

    def _decide_after_outage(self, states: States) -> Decision:
        elapsed = self._host.clock.monotonic() - self._started_at
        pending = set(self._peers) - self._peers_with_state - {self._me} if elapsed < LATE_PUBLISH_WINDOW else set()
        if pending:
            pending &= self._host.attributes.members()
        wait_for_pending = election.wait(f"no state published yet by {', '.join(sorted(pending))}")
        if pending and elapsed < PUBLISH_WINDOW:
            return wait_for_pending
        self._save_candidates(states)
        paused = sum(value == PAUSED for value in states.values())
        if 2 * paused > len(self._peers) and elapsed < LATE_PUBLISH_WINDOW:
            return election.wait("a majority of the brokers is paused and will resume once they reconnect")
        if paused:
            return election.elect_to_unpause(self._me, self._peers, states)
        decision = election.elect_after_outage(self._me, self._peers, {**self._saved_candidates, **states})
        return wait_for_pending if pending and decision.action is StartAction.FORCE_BOOT else decision

    def _save_candidates(self, states: States) -> None:
        """Keep the candidates' states across start attempts, because a peer clears its state when its start fails.

        Otherwise a node that had been isolated could conclude on its next attempt that its own data is the newest.
        """

        def with_write_time(states: States) -> dict[str, str]:
            return {node: value for node, value in states.items() if (c := Candidate.decode(value)) and c.last_write}

        marker = self._state.candidates
        if not self._saved_candidates and marker.exists():
            lines = [line.partition(" ") for line in marker.read().splitlines()]
            self._saved_candidates = with_write_time({node: value for node, _, value in lines if node in self._peers})
        merged = self._saved_candidates | with_write_time(states)
        if merged != self._saved_candidates:
            self._saved_candidates = merged
            marker.write("".join(f"{node} {value}\n" for node, value in sorted(merged.items())))

    def _is_fresh(self) -> bool:
        """Return whether the data directory has never belonged to a running cluster.

        The remains of an interrupted join count as fresh, so that the join is repeated and verified. But a broker that
        has recorded other members has joined, and they may be waiting for it.
        """
        return not self._data.has_data() or (self._state.joining.exists() and len(self._data.members()) < 2)

    def _non_member_status(self) -> str | None:
        """Return the status to publish if this node has to join. A node with a database is never FRESH."""
        if self._is_fresh():
            return LEFT if self._data.has_database() else FRESH
        return LEFT if self.removed else None

    def _candidate(self, given_up: frozenset[str] = frozenset()) -> Candidate:
        if self._data.uses_khepri():
            # Khepri holds its own Raft election.
            return Candidate()
        return Candidate(self._state.last_write_time(), given_up, self.stopped_earlier)

    def _refresh_membership(self) -> None:
        self._broker.synchronise_membership()
        self.removed = self._membership.is_removed(self._me)

    def _record_stopped_earlier(self) -> frozenset[str]:
        """Return the peers missing from ``nodes_running_at_shutdown``, as saved by the first start after the outage.

        A booting broker overwrites that file with the view of another booting peer.
        """
        marker = self._state.stopped_earlier
        try:
            if marker.exists():
                return frozenset(marker.read().split()).intersection(self._peers)
            running = self._data.running_at_shutdown()
            stopped_earlier = self._membership.absent_from(running) if running else frozenset()
            marker.write(" ".join(sorted(stopped_earlier)))
        except OSError:
            return frozenset()
        return stopped_earlier


class Start:
    """One start action. It may boot the broker several times if the decision changes.

    Attributes:
        still_booting: Whether the start has left the rest of the boot to the monitor.
    """

    def __init__(self, broker: Broker, startup: Startup) -> None:
        self._broker = broker
        self._startup = startup
        self._coordinator = Coordinator(broker)
        self._clock = broker.host.clock
        self._log = broker.log
        self._state = broker.state
        self._deadline = broker.deadline()
        self._me = broker.node()
        self._peers = tuple(broker.peers())
        self._others = broker.other_peers()
        self._data = broker.data_directory()
        self._hung_peers = boot.HungPeerDetector(broker.host, self._others, broker.params.number("port"))
        self._collided = False
        self._cookie_checked = False
        self.still_booting = False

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
        while True:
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
                raise OcfError(ERR_GENERIC, f"Start timed out after {self._deadline.length:.0f} s: {decision.reason}")
            clock.sleep(POLL_INTERVAL)

    def _carry_out(self, decision: Decision) -> bool:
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
            booted = self._boot(decision)
        except OcfError:
            # Pacemaker stops this broker only after the peers have started. Until then they could load its old tables.
            if not boot.has_tables(self._boot_log()):
                self._startup.abort()
            raise
        if not booted:
            self._startup.abort()
            return False
        if action in JOINS and not self._is_clustered_with(decision.peers):
            self._undo_failed_join(decision.peers, had_data=had_data)
            return False
        if action in (*USES_OWN_TABLES, *USES_PEER_TABLES):
            try:
                self._coordinator.verify_same_cluster()
                self._verify_stores()
            except OcfError:
                self._startup.terminate(self._deadline)
                raise
        self._state.joining.remove()
        self._data.mark_separate(separate=False)
        if action in JOINS or (self._coordinator.removed and action is StartAction.FORM):
            removal.finish_join(broker)
        return True

    def _require_links(self) -> None:
        """Raise OcfError if a peer is running, but packets to its distribution port get no answer.

        Mnesia would join the other peers, and that one would report a partition even after the link is repaired.
        If it reaches none, it creates empty tables for the transient queues, and keeps them when the links return.
        """
        port = self._broker.params.number("distribution_port")
        states = self._state.published_states()
        running = [node for node in self._others if states.get(node) == RUN]
        for node in running:
            if tcp_check(self._broker.host, (self._others[node], port), self._deadline.at_most(LINK_TIMEOUT)) is None:
                raise OcfError(ERR_GENERIC, f"Cannot reach port {port} of the broker on {node}: check the firewall")

    def _confirm(self, decision: Decision) -> bool:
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
            # This broker will not wait for its peers. If it cannot reach the running ones, it would serve beside them.
            coordinator.query_own_membership()
        return True

    def _prepare(self, decision: Decision) -> None:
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

    def _boot(self, decision: Decision) -> bool:
        """Spawn the broker and follow its boot. Return False if it has to be terminated and booted again."""
        action = decision.action
        coordinator = self._coordinator
        if self._collided:
            self._stagger_boot()
        alone = action is StartAction.FORCE_BOOT and coordinator.stopped_earlier.issuperset(self._others)
        known_members = self._data.members()
        self._startup.spawn(self._broker.command(decision.peers if action in JOINS else (), alone=alone))
        try:
            if action in (*USES_OWN_TABLES, *USES_PEER_TABLES):
                may_continue = self._wait_for_tables(action)
                if not may_continue:
                    return False
            self.still_booting = False
            if action is StartAction.REJOIN:
                self.still_booting = self._outlasts_transfer_wait()
            if not self.still_booting:
                self._startup.wait_until_ready(self._deadline)
                # Clear Mnesia's master nodes now, because the broker can resume from a pause without another start.
                # If this boot has learnt of a removal, it has set some that are not on disk yet.
                if known_members - self._data.members() or self._data.names_master_nodes():
                    removal.clear_master_nodes(self._broker)
        except OcfError as error:
            if action not in USES_PEER_TABLES:
                raise
            may_retry = self._record_first_collision(self._boot_log())
            if not may_retry:
                if not coordinator.was_forgotten():
                    raise self._explain(error) from None
                coordinator.mark_removed("this broker is no longer a cluster member")
            return False
        return True

    def _outlasts_transfer_wait(self) -> bool:
        """Wait for a broker that has its tables. Return True if it may finish its boot after the start has returned.

        That needs a serving majority, so that no election depends on this broker. It is not allowed twice in a row,
        or after a crash report, because only a start can say why a boot fails. Raises OcfError if the broker exits.
        """
        broker = self._broker
        if self._state.background_boot.exists() or not self._state.policy_applied.exists():
            return False
        deadline = self._deadline.within(broker.params.seconds("transfer_wait"))
        while not self._deadline.passed() and self._startup.problem():
            if deadline.passed():
                has_majority = 2 * len(broker.serving_peers()) > len(self._peers)
                return has_majority and broker.is_paused() and not boot.has_crash_report(self._boot_log())
            self._clock.sleep(POLL_INTERVAL / 5)
        return False

    def _verify_stores(self) -> None:
        """Raise OcfError if the broker serves without one of its stores, and a majority can serve in its place."""
        broker = self._broker
        if self.still_booting or 2 * len(broker.serving_peers()) <= len(self._peers):
            return
        written = self._deadline.within(boot.LOG_DELAY)
        while (log := self._boot_log()) and not boot.is_complete(log) and not written.passed():
            self._clock.sleep(POLL_INTERVAL / 5)
        if not boot.has_crash_report(log):
            return
        self._clock.sleep(self._deadline.at_most(CRASH_LOOP_TIME))
        try:
            self._startup.wait_until_ready(self._deadline)
        except OcfError as error:
            raise self._explain(error) from None
        try:
            down = "Quorum queues" if stores.are_quorum_queues_down(broker) else ""
        except ControlError:
            # An unanswered question is no reason to stop a broker that serves.
            return
        if not down and stores.down_vhosts(broker):
            down = "Virtual host"
        if down:
            raise broker.needs_rebuild(f"{down} down: {self._startup.logged_error()}", certain=False)

    def _explain(self, error: OcfError) -> OcfError:
        """Add the rebuild command to the *error* of a broker that has begun to boot, but does not serve."""
        cause = self._startup.logged_error() if self._boot_log() else ""
        exited = self._startup.processes.main() is None
        return (
            self._broker.needs_rebuild(cause, certain=False) if cause and (exited or self._deadline.passed()) else error
        )

    def _wait_for_tables(self, action: StartAction) -> bool:
        """Follow the peers' states until the broker has loaded its tables. Return False to cancel the boot.

        Raises OcfError if the broker exits, or is blocked by a peer that Pacemaker has to stop or start first.
        """
        coordinator = self._coordinator
        clock = self._clock
        spawned_at = last_progress_at = clock.monotonic()
        resolver = boot.InDoubtResolver(self._me, coordinator.stopped_earlier, clock)
        khepri = self._data.uses_khepri()
        has_master_nodes = self._data.names_master_nodes()
        gave_way = self._begin_turn(action)
        while not self._deadline.passed() and self._startup.problem():
            log = self._boot_log()
            if boot.has_tables(log):
                if action is not StartAction.FORGET_ABSENT:
                    # Lets the peers that stopped earlier boot now.
                    coordinator.publish(DATA)
                break
            if action in USES_PEER_TABLES:
                may_retry = self._record_first_collision(log)
                if may_retry:
                    return False
            states = coordinator.poll()
            action = self._review_unpause(action, states, clock.monotonic() - spawned_at, gave_way=gave_way)
            may_continue = self._reconfirm(action, states, log)
            if not may_continue:
                return False
            if action in USES_OWN_TABLES:
                self._publish_boot_request(resolver.poll(log, states))
            self._require_no_hung_peer(states)
            self._check_cookie_if_slow(states, clock.monotonic() - spawned_at)
            missing: tuple[str, ...] = ()
            waiting = boot.is_waiting_for_peers(log, khepri=khepri)
            if waiting and has_master_nodes:
                removal.clear_master_nodes(self._broker)
                has_master_nodes = False
            if waiting or not log:
                missing = election.peers_not_starting(
                    self._me, self._peers, statuses_of(states), majority_suffices=khepri
                )
            timeout = coordinator.peer_timeout if log else boot.EMPTY_LOG_TIMEOUT
            if not missing:
                last_progress_at = clock.monotonic()
            if clock.monotonic() - last_progress_at > timeout:
                raise OcfError(ERR_GENERIC, self._why_waiting(missing, timeout))
            clock.sleep(POLL_INTERVAL)
        return True

    def _publish_boot_request(self, request: str) -> None:
        if request != self._coordinator.published:
            self._log.warning(f"start: boot stalled; asking peers to resolve in-doubt transactions ({request})")
            self._coordinator.publish(request)

    def _require_no_hung_peer(self, states: States) -> None:
        hung = self._hung_peers.poll(states, self._coordinator.failed_peers)
        if hung:
            raise OcfError(ERR_GENERIC, f"Start aborted: Mnesia table sync is blocked by unresponsive peer {hung}")

    def _begin_turn(self, action: StartAction) -> bool:
        """Return whether this node gave way in its previous turn to unpause a broker, and forget that."""
        if action is not StartAction.UNPAUSE:
            return False
        gave_way = self._state.gave_way.exists()
        self._state.gave_way.remove()
        return gave_way

    def _review_unpause(self, action: StartAction, states: States, elapsed: float, *, gave_way: bool) -> StartAction:
        """Return the action as which the boot continues. Raises OcfError to give way to another node."""
        if action is not StartAction.UNPAUSE:
            return action
        decision = election.review_unpause(self._me, self._peers, states, elapsed, gave_way=gave_way)
        if decision.action is StartAction.WAIT:
            self._state.gave_way.write()
            reason = f"Broker has no tables after {elapsed:.0f} s, so {decision.reason}: check the RabbitMQ log"
            raise OcfError(ERR_GENERIC, reason)
        if decision.action is StartAction.REJOIN:
            self._log.info(f"start: {decision}")
            self._coordinator.publish(DATA)
        return decision.action

    def _why_waiting(self, missing: tuple[str, ...], seconds: float) -> str:
        """Return the exit reason. It names ``quorate-recover`` if giving up the offline peers would end the wait."""
        online = self._broker.host.attributes.members()
        if (offline := [node for node in missing if node not in online]) and not self._data.uses_khepri():
            advice = recovery_advice(self._broker.context.instance)
            return f"{NEEDS_APPROVAL}{', '.join(offline)} may have newer data{advice}"
        return f"Broker waited {seconds:.0f} s for peers that are not starting: {', '.join(missing)}"

    def _check_cookie_if_slow(self, states: States, elapsed: float) -> None:
        """Raise OcfError if a running peer rejects the Erlang cookie. Mnesia would wait for it without saying why."""
        running = [node for node in self._others if states.get(node) == RUN]
        if self._cookie_checked or not running or elapsed < COOKIE_CHECK_DELAY:
            return
        self._cookie_checked = True
        control = self._broker.control(self._deadline.within(PEER_START_TIMEOUT))
        try:
            control.text("await_startup", "--node", self._broker.name_of(running[0]))
        except ControlError as error:
            if error.cookie_refused:
                raise

    def _reconfirm(self, action: StartAction, states: States, log: list[str]) -> bool:
        """Repeat the election for a broker that is waiting for tables. Return whether it may keep booting."""
        if self._coordinator.removed:
            return False
        if action is not StartAction.REJOIN:
            return True
        if PAUSED in states.values() and RUN not in states.values():
            # The last running broker has paused. Become a candidate again, as only one node may unpause it.
            self._coordinator.publish(self._coordinator.next_state(states))
        if log and (decision := self._coordinator.decide(states)).action is not StartAction.REJOIN:
            self._log.info(f"start: cancelling the boot because the election result changed to {decision}")
            return False
        return True

    def _boot_log(self) -> list[str]:
        return self._startup.boot_log(LOG_LINES)

    def _record_first_collision(self, log: list[str]) -> bool:
        """Return whether to retry after a boot collision. A second crash in one start has some other cause."""
        if self._collided or not boot.has_collided(log):
            return False
        self._log.warning("start: Mnesia crashed because another broker booted at the same moment; retrying")
        self._collided = True
        return True

    def _stagger_boot(self) -> None:
        """Give each booting peer that precedes this node in the configured order a head start."""
        statuses = statuses_of(self._coordinator.poll())
        ahead = sum(statuses.get(node) == DATA for node in self._peers[: self._peers.index(self._me)])
        self._clock.sleep(self._deadline.at_most(ahead * BOOT_STAGGER))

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
        self._startup.terminate(self._deadline)
        removal.set_data_aside(self._broker)
