"""How a Galera node is brought up: an election by what the data directories hold, then a bootstrap or a join."""

from __future__ import annotations

from signal import SIGKILL

from quorate.agents.common.clustered import DEAD_PEER_TIMEOUT
from quorate.agents.common.recovery import Condition, DataState
from quorate.agents.common.timeline import Survey
from quorate.agents.galera.datadir import parse_position
from quorate.agents.galera.election import (
    BOOT,
    FULL,
    JOIN,
    LAST,
    NO_UUID,
    PARTIAL,
    PLAIN,
    RECOVERED,
    RUN,
    STANDALONE,
    SYNC,
    TORN,
    UNKNOWN,
    WAIT,
    Decision,
    Position,
    ahead,
    decide,
    forsaken,
    obstructed,
    recalled,
    unheard,
)
from quorate.agents.galera.eviction import Departure
from quorate.lib.ocf.daemon import BASE_PATH
from quorate.lib.probes.tcp import accepts
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import TIMED_OUT
from quorate.lib.system.process import TAG, read_recorded_process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.galera.agent import Galera

# How a recovery ends that says nothing of the data: killed at its deadline or for want of memory, or never begun.
CUT_SHORT = (TIMED_OUT, -SIGKILL, 126, 127)
# Between two looks at what the peers say. Each look starts a few of Pacemaker's commands.
ELECTION_POLL = 0.5
_STATES = {
    LAST: "the last to leave in good order",
    PLAIN: "not the last to leave",
    FULL: "on a full disk",
    TORN: "killed within a change of tables",
    PARTIAL: "an incomplete copy of a peer's",
    RECOVERED: "read from InnoDB, because grastate.dat is missing or damaged",
    STANDALONE: "databases without Galera history",
    UNKNOWN: "position unknown",
}
# Seconds to wait for peers that nobody starts while this start is under way: it ends, and all start together.
PATIENCE = 15.0
PEER_TIMEOUT = 1.0
# A joiner that finds nobody of a primary component is given up after this long (s), and the peers are asked again.
LONELY = 20.0
# Seconds in which a peer that goes first is in the primary component, or will not be.
TURN = 4.0
# A server that has joined its peers and left them is started anew after this long (s): it does not come back by itself.
LEFT = 2.0


class Start:
    """One start of *agent*'s server; its deadline is the action's."""

    def __init__(self, agent: Galera) -> None:
        self._agent = agent
        self._host = agent.host
        self._log = agent.log
        self._deadline = agent.deadline
        self._me = agent.node()
        self._data = agent.data()
        self._absent = agent.absent()
        self._recovery = agent.recovery()
        # Whether what is published says that this node's server is starting.
        self._under_way = False
        # Whether a primary component was seen, which only has to be joined.
        self._component = False
        # Until when each peer that goes first is let go first (s, monotonic).
        self._turns: dict[str, float] = {}

    def run(self) -> None:
        """Bootstrap or join as the published positions of all say; returns when the server is a member."""
        try:
            self._elect()
        except (OcfError, OSError):
            if self._under_way or self._component:
                # Its peers shall not wait for a server that Pacemaker starts again only when their starts have ended.
                self._agent.clear_node_state()
            raise

    def _elect(self) -> None:
        agent, clock = self._agent, self._host.clock
        if aside := self._data.set_torn_log_aside():
            self._log.warning(f"start: a log that a full disk had cut short was moved to {aside}")
        mine = self._read_and_report()
        if self._data.crowded and mine.state in (LAST, PLAIN):
            mine = Position(WAIT, mine.uuid, mine.seqno, FULL, mine.view)
        self._say(mine)
        self._log.info(f"start: this node's data is at {mine.uuid}:{mine.seqno} ({_STATES[mine.state]})")
        peers = tuple(agent.peers())
        before = obstacle = ""
        hopeful = clock.monotonic()
        while True:
            said = agent.said()
            running = [name for name, position in said.items() if name != self._me and position.phase == RUN]
            self._component = bool(running)
            if self._me in said and said[self._me].encode() != mine.encode():
                # What an earlier start published must not decide whether this data may be overwritten.
                del said[self._me]
            decision = self._decide(peers, said)
            now = clock.monotonic()
            if decision.action == "join" or not forsaken(self._me, peers, said):
                hopeful = now
            patience = DEAD_PEER_TIMEOUT if obstructed(self._me, said) else PATIENCE
            if now - hopeful > patience and decision.action != "refuse" and (obstacle or decision.action == "wait"):
                raise self._timeout(decision, f"nothing to join or bootstrap for {patience:.0f} s", obstacle)
            if repr(decision) != before:
                self._log.info(f"start: {decision}")
                before = repr(decision)
            if decision.action == "refuse":
                raise self._recovery.needs_operator(decision.why)
            if decision.action == "join":
                self._recovery.require_not_diverged(self._recovery.timeline_of(running))
            if decision.action != "wait":
                self._await_room()
            obstacle = self.claim(peers, mine, said) if decision.action == "bootstrap" else ""
            if decision.action == "bootstrap" and not obstacle:
                return
            mine = self._follow_leaders(mine, said, joining=decision.action == "join")
            if decision.action == "join" and Departure(agent).accepted(running) and self._is_next(said):
                if self.join(mine, said[running[0]].uuid):
                    return
                self._turns.clear()
                # Its data may have moved while it tried.
                mine = self._read_and_report()
                self._say(mine)
                hopeful = clock.monotonic()
            if self._deadline.remaining() < 2 * ELECTION_POLL:
                raise self._timeout(decision, f"waited {self._deadline.length:.0f} s to join or bootstrap")
            clock.sleep(ELECTION_POLL)

    def _timeout(self, decision: Decision, summary: str, obstacle: str = "") -> OcfError:
        if decision.action == "wait" and decision.unproven:
            return self._recovery.needs_operator(decision.why)
        return OcfError(ERR_GENERIC, f"{summary}: {obstacle or decision.why}")

    def _follow_leaders(self, mine: Position, states: dict[str, Position], *, joining: bool) -> Position:
        """Acknowledge a peer's new primary component: drop this node's claims to be the last, and follow its timeline.

        Returns:
            This node's state, published again if it changed.
        """
        leaders = [name for name, state in states.items() if name != self._me and state.phase in (BOOT, RUN)]
        if not leaders:
            return mine
        if mine.view:
            self._data.forget_view()
        state = mine.state
        target = self._recovery.timeline_of(name for name in leaders if not joining or states[name].phase == RUN)
        same_cluster = mine.fresh or all(states[name].uuid == mine.uuid for name in leaders)
        # A bootstrap may still be abandoned: until it runs, only a later fork is taken over.
        extends = same_cluster and target[-1:] > self._recovery.timeline()[-1:]
        if (joining or extends) and target != self._recovery.timeline() and self._recovery.can_follow(target):
            self._data.clear_safe_to_bootstrap()
            self._recovery.switch_to(target)
            state = PLAIN if state == LAST else state
        if mine.view or state != mine.state:
            mine = Position(WAIT, mine.uuid, mine.seqno, state)
            self._say(mine)
        return mine

    def _await_room(self) -> None:
        """A server that is to serve on a full disk may break what is there. Raises OcfError if the disk stays full."""
        patience = Deadline(self._host.clock, DEAD_PEER_TIMEOUT)
        while self._data.crowded:
            if patience.passed():
                raise OcfError(ERR_GENERIC, f"the disk of {self._agent.params.text('datadir')} is full")
            self._host.clock.sleep(ELECTION_POLL)

    def _say(self, position: Position) -> None:
        self._under_way = position.phase != WAIT
        self._agent.publish_position(position)

    def _survey(self, states: dict[str, Position]) -> Survey:
        return self._recovery.survey({name: state.seqno for name, state in states.items() if state.comparable})

    def _decide(self, peers: tuple[str, ...], states: dict[str, Position]) -> Decision:
        survey = self._survey(states)
        timed_out = self._absent.timed_out(name for name in peers if name not in states)
        lost = self._recovery.approved_absent(survey.position)
        # A timeout never creates a new cluster, nor a fork that too few nodes would record.
        if survey.position >= 0 and 2 * len(timed_out) <= len(peers):
            lost |= timed_out
        return decide(
            self._me,
            peers,
            states,
            quorate=self._host.attributes.quorate(),
            lost=lost,
            diverged=survey.diverged,
            timeline_is_current=survey.is_current,
        )

    # --- bootstrap

    def claim(self, peers: tuple[str, ...], mine: Position, before: dict[str, Position]) -> str:
        """Start a new primary component, as elected by what all said *before*; or why not, after all."""
        agent = self._agent
        self._say(Position(BOOT, mine.uuid, mine.seqno, mine.state, mine.view))
        # attrd orders all writes alike on all nodes, but answers before its own have come back. Once ours is seen,
        # so is everything written before it: of two nodes that both got here, the second to write sees the first.
        patience = Deadline(self._host.clock, self._deadline.at_most(PATIENCE))
        while True:
            now = agent.said()
            heard = self._me in now and now[self._me].phase == BOOT
            silent = unheard(self._me, now)
            said = {name: recalled(position, before.get(name)) for name, position in now.items()}
            if heard and (not silent or self._decide(peers, said).action != "bootstrap"):
                break
            if patience.passed():
                who = ", ".join(silent) if heard else "the cluster"
                raise OcfError(ERR_GENERIC, f"{who} did not take notice that this node bootstraps")
            self._host.clock.sleep(ELECTION_POLL / 5)
        # Held again over what was heard meanwhile: a node that had not said anything yet may hold newer data.
        decision = self._decide(peers, said)
        group_port = agent.params.number("group_port")
        listening = [
            name
            for name, address in agent.peers().items()
            if name != self._me and accepts(self._host, (address, group_port), PEER_TIMEOUT)
        ]
        if decision.action != "bootstrap" or listening:
            self._say(mine)
            why = f"{listening[0]} has port {group_port} open" if listening else decision.why
            self._log.warning(f"start: not bootstrapping, {why}")
            return why
        if decision.behind:
            self._record_fork(decision, said)
        self.bootstrap(mine)
        return ""

    def _record_fork(self, decision: Decision, states: dict[str, Position]) -> None:
        """Store the new timeline. For a forced bootstrap, wait until every participant has stored it too."""
        mine = states[self._me]
        target = self._survey(states).fork(decision.behind)
        self._recovery.switch_to(target)
        where = f"from {mine.uuid}:{mine.seqno} without {', '.join(decision.behind)}"
        if not decision.unproven:
            self._log.info(f"start: bootstrapping {where}, which left the primary component earlier")
            return
        self._log.warning(f"start: forced bootstrap {where}; later transactions there may be lost")
        deadline = Deadline(self._host.clock, self._deadline.at_most(PATIENCE))
        while True:
            stored = self._recovery.timelines()
            pending = [name for name in states if name not in decision.behind and stored.get(name) != target]
            if not pending:
                return
            if deadline.passed():
                raise OcfError(
                    ERR_GENERIC, f"Timed out waiting for {', '.join(pending)} to record the forced bootstrap"
                )
            self._host.clock.sleep(ELECTION_POLL / 2)

    def bootstrap(self, mine: Position) -> None:
        """Start the server as the first of a primary component, from the position of its data."""
        self._recovery.publish()
        self._data.bless(mine.uuid, mine.seqno)
        options = ("--wsrep-cluster-address=gcomm://", "--wsrep-new-cluster", *_start_at(mine))
        self._agent.spawn(self._agent.server_command(*options))
        self._agent.wait_until_ready(self._deadline)
        self._agent.on_running()

    # --- join

    def _is_next(self, said: dict[str, Position]) -> bool:
        """Whether nobody is to enter the component before this node, or has not done so in its turn."""
        now = self._host.clock.monotonic()
        for name in ahead(self._me, tuple(self._agent.peers()), said):
            if name not in self._turns:
                self._log.info(f"start: {name} joins first")
                self._turns[name] = now + TURN
            if now < self._turns[name]:
                return False
        return True

    def join(self, mine: Position, cluster: str) -> bool:
        """Join the cluster with UUID *cluster*. False if it disappeared meanwhile; the server is stopped then."""
        agent, clock = self._agent, self._host.clock
        # From here on the data moves: a position published earlier must not decide who is ahead of whom.
        self._say(Position(JOIN, mine.uuid))
        self._recovery.publish()
        self._data.begin_join(cluster)
        # Without a start position the server requests an SST, as an operator who deletes grastate.dat expects.
        where_from = () if mine.state in (TORN, RECOVERED) else _start_at(mine)
        agent.spawn(agent.server_command(self._cluster_address(), *where_from))
        alone_since = member_at = clock.monotonic()
        inside = False
        while True:
            if not inside and self._data.members():
                inside = True
                self._say(Position(SYNC, mine.uuid))
            seen = self._attempt()
            if not seen:
                agent.on_running()
                return True
            now = clock.monotonic()
            if not inside or not agent.has_left():
                member_at = now
            elif now - member_at > LEFT:
                self._log.warning(f"start: the server joined its peers and left them again ({seen}); starting it anew")
                agent.abort_start()
                return False
            said = agent.said()
            if any(p.phase in (RUN, BOOT) for name, p in said.items() if name != self._me):
                alone_since = now
            if now - alone_since > (DEAD_PEER_TIMEOUT if obstructed(self._me, said) else LONELY):
                self._log.warning(f"start: no peer is left to join ({seen}); asking the peers again")
                self._agent.abort_start()
                return False
            if self._deadline.passed():
                raise OcfError(
                    ERR_GENERIC, f"waited {self._deadline.length:.0f} s to join, but {seen}{agent.log_tail()}"
                )
            clock.sleep(ELECTION_POLL)

    def _cluster_address(self) -> str:
        group_port = self._agent.params.number("group_port")
        addresses = ",".join(f"{address}:{group_port}" for address in self._agent.peers().values())
        return f"--wsrep-cluster-address=gcomm://{addresses}"

    def _attempt(self) -> str:
        """Like the agent's, but a server that ended while its peers vanished is asked to try again, not failed."""
        try:
            return self._agent.startup_problem()
        except OcfError:
            record = self._agent.pid_record()
            peers_up = any(p.phase == RUN for name, p in self._agent.said().items() if name != self._me)
            if peers_up or (record and read_recorded_process(self._host, record)):
                raise
            return "the server ended and no peer runs"

    # --- the position of the data

    def _read_and_report(self) -> Position:
        """Read the position, discard the data if the operator has approved that, and publish the report."""
        failure = None
        try:
            mine = self.position()
        except Unreadable as error:
            mine, failure = Position(WAIT, self._data.last_cluster(), state=UNKNOWN), error
        if not mine.empty and self._recovery.discard_approved(_data_state(mine)):
            self._log.warning(f"start: discarding the data at {mine.uuid}:{mine.seqno}, as the operator confirmed")
            self._data.discard(mine.uuid)
            mine, failure = Position(WAIT, state=PARTIAL), None
        self._recovery.publish(_data_state(mine))
        if failure:
            raise failure
        return mine

    def position(self) -> Position:
        """Return what the datadir holds. InnoDB is asked unless ``grastate.dat`` records a clean shutdown.

        Raises:
            Unreadable: InnoDB recovery failed, and nothing suggests that an SST is wanted.
            OcfError: The recovery was interrupted.
        """
        data, saved = self._data, self._data.saved()
        # Galera removes the UUID from the file during DDL and during an SST.
        intact = saved is not None and saved.uuid != NO_UUID
        if saved and not intact and data.joining:
            return Position(WAIT, state=PARTIAL)
        cluster = saved.uuid if saved and intact else data.last_cluster()
        try:
            uuid, seqno = (saved.uuid, saved.seqno) if saved and saved.seqno >= 0 else self._recover(cluster)
        except Unreadable as error:
            if intact or data.crowded or cluster == NO_UUID:
                raise
            self._log.warning(f"start: {error.reason}")
            return Position(WAIT, state=PARTIAL) if data.joining else Position(WAIT, cluster, state=UNKNOWN)
        if seqno < 0 and saved and (interrupted_bootstrap := data.blessed()):
            uuid, seqno = interrupted_bootstrap
            intact = intact and seqno >= 0
        if seqno < 0:
            return self._without_position(cluster if intact else NO_UUID)
        if saved is None and data.joining and uuid == cluster:
            # InnoDB's files may have arrived before the rest of an SST.
            return Position(WAIT, state=PARTIAL)
        state = RECOVERED if saved is None else LAST if saved.safe else PLAIN if intact else TORN
        return Position(WAIT, uuid, seqno, state, data.view())

    def _without_position(self, cluster: str) -> Position:
        """Classify a datadir in which InnoDB has no position. *cluster* is the UUID in ``grastate.dat``, if any."""
        if not self._data.has_user_data():
            return Position(WAIT, state=PARTIAL if self._data.joining and not self._data.initialised else PLAIN)
        if cluster == NO_UUID:
            return Position(WAIT, state=STANDALONE)
        return Position(WAIT, state=PARTIAL) if self._data.joining else Position(WAIT, cluster, state=UNKNOWN)

    def _recover(self, uuid: str) -> tuple[str, int]:
        """The position that InnoDB's own log gives after a crash. Raises Unreadable if the server cannot tell.

        Any other OcfError is none of the data's: they may be whole, and the newest.
        """
        self._agent.require_datadir_unused()
        command = self._agent.server_command(self._cluster_address())
        result = self._host.run(
            [*command.argv, "--wsrep-recover", "--skip-log-error", "--skip-networking"],
            # What it has recovered, the server need not recover again: its own start needs little more.
            timeout=self._deadline.share(0.9).remaining(),
            user=command.user,
            # Tagged, so that a stop finds it if this agent is killed meanwhile.
            env={"PATH": BASE_PATH, "LANG": "C.UTF-8", TAG: self._agent.context.instance},
        )
        for line in reversed((result.err + result.out).splitlines()):
            _, marker, value = line.partition("Recovered position:")
            if marker:
                found, _, number = value.strip().partition(":")
                if position := parse_position(found, number.partition(",")[0]):
                    return position
        if result.rc in CUT_SHORT:
            raise OcfError(
                ERR_GENERIC,
                f"the server's recovery after a crash came to no end ({result.last_line()}): it may need a "
                "longer timeout of the start, or more memory",
            )
        raise Unreadable(ERR_GENERIC, f"the server cannot tell the position of its data ({uuid}): {result.last_line()}")


class Unreadable(OcfError):
    """The server has come to an end with its data, and does not know their position."""


def _data_state(position: Position) -> DataState:
    if position.comparable:
        return DataState(Condition.USABLE, position.uuid, position.seqno)
    conditions = {STANDALONE: Condition.STANDALONE, UNKNOWN: Condition.UNREADABLE}
    return DataState(conditions.get(position.state, Condition.EMPTY))


def _start_at(position: Position) -> tuple[str, ...]:
    """After a crash the server does not know its own position, and would begin a history with a new UUID."""
    if position.fresh or position.seqno < 0:
        return ()
    return (f"--wsrep-start-position={position.uuid}:{position.seqno}",)
