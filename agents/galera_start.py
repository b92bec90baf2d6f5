"""How a Galera node is brought up: an election by what the data directories hold, then a bootstrap or a join."""

from __future__ import annotations

from signal import SIGKILL

from quorate.agents.galera_departure import Departure
from quorate.agents.galera_election import (
    BOOT,
    FULL,
    JOIN,
    LAST,
    NO_UUID,
    PARTIAL,
    PLAIN,
    RUN,
    SYNC,
    TORN,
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
from quorate.agents.peers import HURRY
from quorate.lib.daemon import BASE_PATH
from quorate.lib.deadline import Deadline
from quorate.lib.host import TIMED_OUT
from quorate.lib.probe import accepts
from quorate.lib.process import TAG, look_recorded
from quorate.lib.rc import ERR_GENERIC, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.galera import Galera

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
                self._agent.withdraw()
            raise

    def _elect(self) -> None:
        agent, clock = self._agent, self._host.clock
        if aside := self._data.set_torn_log_aside():
            self._log.warning(f"start: a log that a full disk had cut short was moved to {aside}")
        mine = self.position()
        if self._data.crowded and mine.state in (LAST, PLAIN):
            mine = Position(WAIT, mine.uuid, mine.seqno, FULL, mine.view)
        self._say(mine)
        self._log.info(f"start: this node's data is at {mine.uuid}:{mine.seqno} ({_STATES[mine.state]})")
        # Those that can be elected, and are waited for.
        peers = tuple(name for name in agent.peers() if not self._absent.left_behind(name))
        before = obstacle = ""
        hopeful = clock.monotonic()
        while True:
            said = agent.said()
            running = [name for name, position in said.items() if name != self._me and position.phase == RUN]
            self._component = bool(running)
            decision = self._decide(peers, said)
            now = clock.monotonic()
            if decision.action == "join" or not forsaken(self._me, peers, said):
                hopeful = now
            patience = HURRY if obstructed(self._me, said) else PATIENCE
            if now - hopeful > patience:
                why = obstacle or decision.why
                raise OcfError(ERR_GENERIC, f"nothing to join or bootstrap for {patience:.0f} s: {why}")
            if repr(decision) != before:
                self._log.info(f"start: {decision}")
                before = repr(decision)
            if decision.action == "refuse":
                raise OcfError(ERR_GENERIC, decision.why)
            if decision.action != "wait":
                self._await_room()
            obstacle = self.claim(peers, mine, said) if decision.action == "bootstrap" else ""
            if decision.action == "bootstrap" and not obstacle:
                return
            if mine.view and any(p.phase in (BOOT, RUN) for name, p in said.items() if name != self._me):
                self._data.forget_view()
                mine = Position(WAIT, mine.uuid, mine.seqno, mine.state)
                self._say(mine)
            if decision.action == "join" and Departure(agent).accepted(running) and self._is_next(said):
                if self.join(mine):
                    return
                self._turns.clear()
                # Its data may have moved while it tried.
                mine = self.position()
                self._say(mine)
                hopeful = clock.monotonic()
            if self._deadline.remaining() < 2 * ELECTION_POLL:
                raise OcfError(
                    ERR_GENERIC, f"waited {self._deadline.length:.0f} s to join or bootstrap: {decision.why}"
                )
            clock.sleep(ELECTION_POLL)

    def _await_room(self) -> None:
        """A server that is to serve on a full disk may break what is there. Raises OcfError if the disk stays full."""
        patience = Deadline(self._host.clock, HURRY)
        while self._data.crowded:
            if patience.passed():
                raise OcfError(ERR_GENERIC, f"the disk of {self._agent.params.text('datadir')} is full")
            self._host.clock.sleep(ELECTION_POLL)

    def _say(self, position: Position) -> None:
        self._under_way = position.phase != WAIT
        self._agent.publish_position(position)

    def _decide(self, peers: tuple[str, ...], said: dict[str, Position]) -> Decision:
        lost = self._absent.lost(name for name in peers if name not in said)
        return decide(self._me, peers, said, quorate=self._host.attributes.quorate(), lost=lost)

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
            names = ", ".join(decision.behind)
            self._log.warning(f"start: going on from {mine.uuid}:{mine.seqno} without {names} and what only they have")
            self._absent.leave_behind(decision.behind, f"{mine.uuid}:{mine.seqno}")
        self.bootstrap(mine)
        return ""

    def bootstrap(self, mine: Position) -> None:
        """Start the server as the first of a primary component, from the position of its data."""
        self._data.bless(mine.uuid, mine.seqno)
        options = ("--wsrep-cluster-address=gcomm://", "--wsrep-new-cluster", *_start_at(mine))
        self._agent.spawn(self._agent.server_command(*options))
        self._agent.await_answer(self._deadline)
        self._agent.found_running()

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

    def join(self, mine: Position) -> bool:
        """Join the peers. False if they were gone before we were in; the server is stopped then."""
        agent, clock = self._agent, self._host.clock
        # From here on the data moves: a position published earlier must not decide who is ahead of whom.
        self._say(Position(JOIN, mine.uuid))
        mark = self._absent.left_behind(self._me)
        uuid, _, seqno = mark.partition(":")
        # What it has more since it joined them under this very mark, it has from them.
        if mine.uuid == uuid and mine.seqno > int(seqno) and self._data.joins_since() != mark:
            where = f"the others went on from {seqno} without this node, whose data go to {mine.seqno}"
            aside = f"save what is missing there, then move {agent.params.text('datadir')} aside"
            raise OcfError(ERR_GENERIC, f"{where}: {aside}")
        self._data.begin_join(mark)
        # Torn data have no position to go on from: the server asks for a whole copy.
        where_from = () if mine.state == TORN else _start_at(mine)
        agent.spawn(agent.server_command(self._cluster_address(), *where_from))
        alone_since = member_at = clock.monotonic()
        inside = False
        while True:
            if not inside and self._data.members():
                inside = True
                self._say(Position(SYNC, mine.uuid))
            seen = self._attempt()
            if not seen:
                agent.found_running()
                return True
            now = clock.monotonic()
            if not inside or not agent.has_left():
                member_at = now
            elif now - member_at > LEFT:
                self._log.warning(f"start: the server joined its peers and left them again ({seen}); starting it anew")
                agent.give_up()
                return False
            said = agent.said()
            if any(p.phase in (RUN, BOOT) for name, p in said.items() if name != self._me):
                alone_since = now
            if now - alone_since > (HURRY if obstructed(self._me, said) else LONELY):
                self._log.warning(f"start: no peer is left to join ({seen}); asking the peers again")
                self._agent.give_up()
                return False
            if self._deadline.passed():
                raise OcfError(
                    ERR_GENERIC, f"waited {self._deadline.length:.0f} s to join, but {seen}{agent.last_words()}"
                )
            clock.sleep(ELECTION_POLL)

    def _cluster_address(self) -> str:
        group_port = self._agent.params.number("group_port")
        addresses = ",".join(f"{address}:{group_port}" for address in self._agent.peers().values())
        return f"--wsrep-cluster-address=gcomm://{addresses}"

    def _attempt(self) -> str:
        """Like the agent's, but a server that ended while its peers vanished is asked to try again, not failed."""
        try:
            return self._agent.attempt()
        except OcfError:
            record = self._agent.record()
            peers_up = any(p.phase == RUN for name, p in self._agent.said().items() if name != self._me)
            if peers_up or (record and look_recorded(self._host, record)):
                raise
            return "the server ended and no peer runs"

    # --- the position of the data

    def position(self) -> Position:
        """What the data directory holds; asks the server to recover it where the last end was not in good order."""
        saved = self._data.saved()
        if saved is None:
            return Position(WAIT)
        # The server takes its UUID out of the file while tables are changed, and while it is sent a peer's data.
        torn = saved.uuid == NO_UUID
        if torn and self._data.joining:
            return Position(WAIT, state=PARTIAL)
        uuid, seqno = saved.uuid, saved.seqno
        if seqno < 0:
            try:
                uuid, seqno = self._recover(uuid)
            except Unreadable as error:
                if not torn or self._data.crowded:
                    raise
                self._log.warning(f"start: the data are no whole copy: {error.reason}")
                return Position(WAIT, state=PARTIAL)
            if uuid == NO_UUID:
                uuid, seqno = self._data.blessed() or (uuid, seqno)
        return Position(WAIT, uuid, seqno, LAST if saved.safe else TORN if torn else PLAIN, self._data.view())

    def _recover(self, uuid: str) -> tuple[str, int]:
        """The position that InnoDB's own log gives after a crash. Raises Unreadable if the server cannot tell.

        Any other OcfError is none of the data's: they may be whole, and the newest.
        """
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
                number = number.partition(",")[0]
                if number.lstrip("-").isdigit():
                    return found, int(number)
        if result.rc in CUT_SHORT:
            raise OcfError(
                ERR_GENERIC,
                f"the server's recovery after a crash came to no end ({result.words()}): it may need a longer timeout "
                "of the start, or more memory",
            )
        raise Unreadable(ERR_GENERIC, f"the server cannot tell the position of its data ({uuid}): {result.words()}")


class Unreadable(OcfError):
    """The server has come to an end with its data, and does not know their position."""


def _start_at(position: Position) -> tuple[str, ...]:
    """After a crash the server does not know its own position, and would begin a history with a new UUID."""
    if position.fresh or position.seqno < 0:
        return ()
    return (f"--wsrep-start-position={position.uuid}:{position.seqno}",)
