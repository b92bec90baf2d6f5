"""Spawn the broker during a start, and follow its boot until it serves. All durations are in seconds."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.agents.common.recovery import recovery_advice
from quorate.agents.rabbitmq import election, removal
from quorate.agents.rabbitmq.coordinator import PEER_START_TIMEOUT, POLL_INTERVAL, Coordinator
from quorate.agents.rabbitmq.election import (
    JOINS,
    USES_OWN_TABLES,
    USES_PEER_TABLES,
    BootDecision,
    StartAction,
)
from quorate.agents.rabbitmq.server import boot, stores
from quorate.agents.rabbitmq.server.broker import Broker
from quorate.agents.rabbitmq.server.ctl import ControlError
from quorate.agents.rabbitmq.state import (
    DATA,
    NEEDS_APPROVAL,
    PAUSED,
    RUN,
    statuses_of,
)
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.rc import ERR_GENERIC, OcfError

if TYPE_CHECKING:
    from quorate.agents.rabbitmq.state import States


# Seconds between the boots of two brokers. Mnesia can crash if two brokers boot at the same moment.
BOOT_STAGGER = 2.0
# Check the Erlang cookie only after this time, because the check costs a second of CPU time. A broker with a running
# peer normally has its tables earlier.
COOKIE_CHECK_DELAY = 8.0
# A supervisor in the broker restarts a crashing store for about this long before it gives up.
CRASH_LOOP_TIME = 6.0
LOG_LINES = 1000


class BootRunner:
    """Runs the boots of one start action. While the broker waits for its tables, *coordinator* repeats the election.

    Attributes:
        still_booting: Whether the start has left the rest of the boot to the monitor.
    """

    def __init__(self, broker: Broker, daemon: Daemon, coordinator: Coordinator) -> None:
        self._broker = broker
        self._daemon = daemon
        self._coordinator = coordinator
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

    def run(self, decision: BootDecision) -> bool:
        """Spawn the broker and follow its boot. Return False if it has to be terminated and booted again."""
        action = decision.action
        coordinator = self._coordinator
        if self._collided:
            self._stagger_boot()
        alone = action is StartAction.FORCE_BOOT and coordinator.stopped_earlier.issuperset(self._others)
        known_members = self._data.members()
        self._daemon.spawn(self._broker.command(decision.peers if action in JOINS else (), alone=alone))
        try:
            if action in (*USES_OWN_TABLES, *USES_PEER_TABLES):
                may_continue = self._wait_for_tables(action)
                if not may_continue:
                    return False
            self.still_booting = False
            if action is StartAction.REJOIN:
                self.still_booting = self._outlasts_transfer_wait()
            if not self.still_booting:
                self._daemon.wait_until_ready(self._deadline)
                # Clear Mnesia's master nodes now, because the broker can resume from a pause without another start.
                # A boot that has learnt of a removal has set master nodes that are not on disk yet.
                if known_members - self._data.members() or self._data.names_master_nodes():
                    removal.clear_master_nodes(self._broker)
        except OcfError as error:
            if action not in USES_PEER_TABLES:
                raise
            may_retry = self._record_first_collision(self.read_log())
            if not may_retry:
                if not coordinator.was_forgotten():
                    raise self._explain(error) from None
                coordinator.mark_removed("this broker is no longer a cluster member")
            return False
        return True

    def _stagger_boot(self) -> None:
        """Give each booting peer that precedes this node in the configured order a head start."""
        statuses = statuses_of(self._coordinator.poll())
        ahead = sum(statuses.get(node) == DATA for node in self._peers[: self._peers.index(self._me)])
        self._clock.sleep(self._deadline.at_most(ahead * BOOT_STAGGER))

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
        while not self._deadline.passed() and self._daemon.startup_problem():
            log = self.read_log()
            if boot.has_tables(log):
                if action is not StartAction.FORGET_ABSENT:
                    # Publish the state "data" without election details, which lets the peers that stopped earlier boot
                    # now.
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

    def _begin_turn(self, action: StartAction) -> bool:
        """Return whether this node ended its previous UNPAUSE boot to let another node try, and clear that record."""
        if action is not StartAction.UNPAUSE:
            return False
        gave_way = self._state.gave_way.exists()
        self._state.gave_way.remove()
        return gave_way

    def _review_unpause(self, action: StartAction, states: States, elapsed: float, *, gave_way: bool) -> StartAction:
        """Review a boot that should let a paused broker resume, and return the action with which the boot continues.

        Raises OcfError if this node must end its boot, so that another node can try.
        """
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

    def _publish_boot_request(self, request: str) -> None:
        if request != self._coordinator.published:
            self._log.warning(f"start: boot stalled; asking peers to resolve in-doubt transactions ({request})")
            self._coordinator.publish(request)

    def _require_no_hung_peer(self, states: States) -> None:
        hung = self._hung_peers.poll(states, self._coordinator.failed_peers)
        if hung:
            raise OcfError(ERR_GENERIC, f"Start aborted: Mnesia table sync is blocked by unresponsive peer {hung}")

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

    def _why_waiting(self, missing: tuple[str, ...], seconds: float) -> str:
        """Return the exit reason. It names ``quorate-recover`` if giving up the offline peers would end the wait."""
        online = self._broker.host.attributes.members()
        if (offline := [node for node in missing if node not in online]) and not self._data.uses_khepri():
            advice = recovery_advice(self._broker.context.instance)
            return f"{NEEDS_APPROVAL}{', '.join(offline)} may have newer data{advice}"
        return f"Broker waited {seconds:.0f} s for peers that are not starting: {', '.join(missing)}"

    def _outlasts_transfer_wait(self) -> bool:
        """Wait for a broker that has its tables. Return True if it may finish its boot after the start has returned.

        The start returns early only if a majority serves, so that no election depends on this broker. It does not
        return early twice in a row, or after a crash report, because only a start can say why a boot fails. Raises
        OcfError if the broker exits.
        """
        broker = self._broker
        if self._state.background_boot.exists() or not self._state.policy_applied.exists():
            return False
        deadline = self._deadline.within(broker.params.seconds("transfer_wait"))
        for _ in self._deadline.polls(POLL_INTERVAL / 5):
            if self._deadline.passed() or not self._daemon.startup_problem():
                break
            if deadline.passed():
                has_majority = 2 * len(broker.serving_peers()) > len(self._peers)
                return has_majority and broker.is_paused() and not boot.has_crash_report(self.read_log())
        return False

    def verify_stores(self) -> None:
        """Raise OcfError if the broker serves without one of its stores, and a majority can serve in its place."""
        broker = self._broker
        if self.still_booting or 2 * len(broker.serving_peers()) <= len(self._peers):
            return
        for _ in self._deadline.within(boot.LOG_DELAY).polls(POLL_INTERVAL / 5):
            log = self.read_log()
            if not log or boot.is_complete(log):
                break
        if not boot.has_crash_report(log):
            return
        self._clock.sleep(self._deadline.at_most(CRASH_LOOP_TIME))
        try:
            self._daemon.wait_until_ready(self._deadline)
        except OcfError as error:
            raise self._explain(error) from None
        try:
            down = "Quorum queues" if stores.are_quorum_queues_down(broker) else ""
        except ControlError:
            # A failed query is no reason to stop a broker that serves.
            return
        if not down and stores.down_vhosts(broker):
            down = "Virtual host"
        if down:
            raise broker.needs_rebuild(f"{down} down: {self._daemon.logged_error()}", certain=False)

    def _record_first_collision(self, log: list[str]) -> bool:
        """Return whether to retry after a boot collision. A second crash in one start has some other cause."""
        if self._collided or not boot.has_collided(log):
            return False
        self._log.warning("start: Mnesia crashed because another broker booted at the same moment; retrying")
        self._collided = True
        return True

    def _explain(self, error: OcfError) -> OcfError:
        """Add the rebuild command to the *error* of a broker that has begun to boot, but does not serve."""
        cause = self._daemon.logged_error() if self.read_log() else ""
        exited = self._daemon.processes.main() is None
        return (
            self._broker.needs_rebuild(cause, certain=False) if cause and (exited or self._deadline.passed()) else error
        )

    def read_log(self) -> list[str]:
        return self._daemon.boot_log(LOG_LINES)
