"""Exchange states with the peers during a start, and choose the election rule. All durations are in seconds."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.agents.common.clustered import DEAD_PEER_TIMEOUT
from quorate.agents.common.recovery import read_approvals
from quorate.agents.rabbitmq import election, removal
from quorate.agents.rabbitmq.election import BootDecision, StartAction
from quorate.agents.rabbitmq.server import boot
from quorate.agents.rabbitmq.server.broker import Broker
from quorate.agents.rabbitmq.server.cluster_status import members_of
from quorate.agents.rabbitmq.server.ctl import ControlError
from quorate.agents.rabbitmq.state import (
    DATA,
    DOWN,
    FAILED,
    FORM,
    FRESH,
    LEFT,
    PAUSED,
    RUN,
    STANDALONE,
    Candidate,
    boot_requested_by,
    statuses_of,
)
from quorate.lib.rc import ERR_ARGS, ERR_GENERIC, OcfError

if TYPE_CHECKING:
    from quorate.agents.rabbitmq.state import States


POLL_INTERVAL = 0.5
# How long to wait for a peer that is not being started. Then this start fails, and Pacemaker starts both together.
PEER_START_TIMEOUT = 12.0
# How long to wait for a paused peer while a node with data is booting. That boot lets the paused peer resume.
PEER_RESUME_TIMEOUT = 30.0
# Nodes that Pacemaker starts together have all published a state within this time.
PUBLISH_WINDOW = 3.0
# How long the election winner waits for online peers without a state: they may be between two start attempts.
# Must be shorter than PEER_START_TIMEOUT.
LATE_PUBLISH_WINDOW = 10.0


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
        # Abort the start for a failed peer only if this broker has Mnesia tables, because only such a broker waits for
        # a hung peer. If no peer has failed, the call just resets the marker aborted_for.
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

    def decide(self, states: States, own_state: str | None = None) -> BootDecision:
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
            return BootDecision(StartAction.REJOIN, f"{requester} needs this broker to resolve an in-doubt transaction")
        decision = election.decide(me, peers, statuses, fresh=fresh, quorate=quorate)
        candidate = Candidate.decode(states[me])
        if decision.action is not StartAction.REJOIN or not candidate or RUN in statuses.values():
            return decision
        if candidate.given_up:
            return election.elect_without_absent(me, peers, states)
        return self._decide_after_outage(states) if candidate.last_write else decision

    def claim_bootstrap(self, action: StartAction) -> bool:
        """Publish ``form``, and return whether the election still gives *action* once attrd has confirmed it.

        attrd delivers writes to all nodes in the same order, but acknowledges them before delivery. Once this node's
        write is visible, all earlier writes are visible too. A node that writes later sees ``form`` and waits.
        """
        self.publish(FORM)
        for _ in self._broker.deadline().within(PEER_START_TIMEOUT).polls(POLL_INTERVAL / 5):
            states = self.poll()
            if states.get(self._me) == FORM:
                break
        else:
            raise OcfError(ERR_GENERIC, "Timed out waiting for attrd to confirm this node as bootstrap node")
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
            # Refuse even for a conflicting peer that is absent, because that peer still has the data of the first
            # cluster.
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
        # Also search Mnesia's schema for the peer. The cluster status file lags behind the schema during a join, and
        # after RabbitMQ has recreated the file.
        return frozenset(node for node in unlisted if not self._data.schema_mentions(self._broker.name_of(node)))

    def _require_bootable_database(self) -> None:
        """Raise OcfError if RabbitMQ would erase the database's tables, or fail or hang without saying why."""
        # Check the feature flags first, because they show whether the database uses Mnesia and so must have a schema.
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

    def _decide_after_outage(self, states: States) -> BootDecision:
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
            # Publish no election data, because Khepri holds its own Raft election.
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
