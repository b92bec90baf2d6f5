"""How a RabbitMQ node is brought up: with its data, into the cluster that runs, or as the first of a new one."""

from __future__ import annotations

from quorate.agents.common.clustered import DEAD_PEER_TIMEOUT
from quorate.agents.rabbitmq import definitions as access
from quorate.agents.rabbitmq.absent_nodes import (
    Claim,
    belong,
    come_back,
    forget,
    plain,
    precedence,
    resumption,
    standing,
    succession,
    welcome,
)
from quorate.agents.rabbitmq.boot_blockers import Room
from quorate.agents.rabbitmq.election import (
    DATA,
    FAILED,
    FORM,
    FRESH,
    LEFT,
    PAUSED,
    RUN,
    Decision,
    collided,
    decide,
    forsaken,
    has_tables,
    waits,
)
from quorate.agents.rabbitmq.in_doubt import SILENCE, Standstill, asked_by
from quorate.lib.probes.tcp import accepts
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.rabbitmq.agent import RabbitMQ

FORMING_POLL = 0.5
PEER_TIMEOUT = 1.0
# Seconds to wait for a peer that nobody starts while this start is under way: it ends, and all start together.
PATIENCE = 12.0
# The same for a broker that has paused, while one with data boots: that one's coming up is what it waits for.
RESUMING = 30.0
# Seconds in which nodes that Pacemaker starts at the same moment have all said something.
HEARING = 3.0
# Seconds for which one that would go first waits for a word of those that Pacemaker sees and that say nothing: their
# last start may have failed a moment ago, and it has to end before the next. Shorter than a start waits for anybody.
LISTENING = 10.0
# Seconds between the boots of two brokers that cannot disturb each other.
APART = 2.0
# What a broker may say in its last lines that the others do not count as a member; with Khepri nobody answers it.
DISOWNED = ("disagrees", "timeout_waiting_for_leader")
# Starts with data beside a broker that has newer ones.
BESIDE = ("rejoin", "wake")
# As many of the broker's last lines are looked through for what it waits for.
LOG_LINES = 400


class Start:
    """One start of *agent*'s broker; its deadline is the action's."""

    def __init__(self, agent: RabbitMQ) -> None:
        self._agent = agent
        self._host = agent.host
        self._log = agent.log
        self._deadline = agent.deadline
        self._me = agent.node()
        self._peers = agent.peers()
        self._absent = agent.absent()
        self._data = agent.data_directory()
        self._membership = agent.membership()
        # Whether the others went on without this node, so that its data are no longer the cluster's.
        self._forgotten = False
        self._word = ""
        self._begun = agent.host.clock.monotonic()
        # Peers that have said anything, be it that they run.
        self._heard: frozenset[str] = frozenset()
        # What those said that have data and no tables: a start that fails takes its word back, and begins again.
        self._claims: dict[str, str] = {}
        self._outlived: frozenset[str] = frozenset()
        self._room = Room(agent)
        # Peers whose monitor has failed, and whose broker lives.
        self._failed: list[str] = []
        # Whether another broker that booted at the same moment has kept this one from it, so that it boots again.
        self._collided = False
        # How long a wait that nobody ends is worth, by what the peers said when they were last asked (s).
        self._patience = PATIENCE

    def run(self) -> Decision:
        """Form, join or rejoin as the published words of all say; which it was, when the broker answers."""
        agent, clock = self._agent, self._host.clock
        agent.note_end()
        self._read_membership()
        self._outlived = self._find_outlived()
        if not self._forgotten and self._data.has_lost_schema():
            self._replace_damaged_database()
        # Before it listens: whoever is about to go on without this node hears of it, or is heard.
        self._say(self._non_member_state() or self._claim().encode())
        before = ""
        hopeful = clock.monotonic()
        while True:
            said = self._said()
            if self._data.has_database() and all(said.get(peer) == FRESH for peer in self._peers if peer != self._me):
                # There is no cluster left to join, and this database is the only one.
                self._host.files.remove(self._joining_path())
            self._say(self._word_for(said))
            decision = self._decide({**said, self._me: self._word})
            if decision.action != "wait" or not forsaken(self._me, tuple(self._peers), plain(said)):
                hopeful = clock.monotonic()
            if clock.monotonic() - hopeful > self._patience:
                raise OcfError(ERR_GENERIC, f"nothing to form or join for {self._patience:.0f} s: {decision.why}")
            if repr(decision) != before:
                self._log.info(f"start: {decision}")
                before = repr(decision)
            if decision.action != "wait" and self._come_up(decision):
                return decision
            if self._deadline.remaining() < 2 * FORMING_POLL:
                raise OcfError(ERR_GENERIC, f"waited {self._deadline.length:.0f} s to form or join: {decision.why}")
            clock.sleep(FORMING_POLL)

    def _fresh(self) -> bool:
        """Whether this node's data directory never belonged to a cluster that came up.

        Data that a join left behind before it was seen to have worked (the agent was killed, the broker did not
        answer) is no cluster's yet: the join is done, and looked at, again. But a broker that has noted other members
        is one of them, and they may wait for it.
        """
        if not self._data.has_data():
            return True
        return self._host.files.exists(self._joining_path()) and len(self._data.members()) < 2

    def _non_member_state(self) -> str:
        """The state to publish if this node has to join, else empty. A node with a database is never FRESH."""
        if self._fresh():
            return LEFT if self._data.has_database() else FRESH
        return LEFT if self._forgotten else ""

    def _read_membership(self) -> None:
        self._agent.synchronise_membership()
        self._forgotten = self._membership.is_removed(self._me)

    def _replace_damaged_database(self) -> None:
        """Arrange to join as a new member if a majority of the peers is running. Otherwise raise OcfError."""
        running = [peer for peer, state in self._said().items() if state == RUN and peer != self._me]
        problem = f"{self._data.path}/schema.DAT is missing or corrupt"
        if not running or standing(self._agent, running[0]) is None:
            raise OcfError(ERR_GENERIC, f"{problem}: restore it, or start a majority of the brokers without this node")
        self._begin_anew(problem)

    def _claim(self, lost: frozenset[str] = frozenset()) -> Claim:
        """What this node says of its data before it begins with them; *lost* are the peers that it has given up."""
        return Claim() if self._data.uses_khepri() else Claim(self._agent.ended(), lost, self._outlived)

    def _find_outlived(self) -> frozenset[str]:
        """The peers that this node's broker saw leave before it ended itself.

        As it noted them until the first start since then: a broker that boots takes over what a peer says that boots.
        """
        files, path = self._host.files, self._agent.state_path("outlived")
        try:
            if files.exists(path):
                return frozenset(files.read(path).decode(errors="replace").split()).intersection(self._peers)
            ran = self._data.running_at_shutdown()
            outlived = self._membership.absent_from(ran) if ran else frozenset()
            files.write(path, " ".join(sorted(outlived)).encode())
        except OSError:
            return frozenset()
        return outlived

    def _joining_path(self) -> str:
        """Exists from before a fresh node's join until the node has been seen in the cluster."""
        return self._agent.state_path("joining")

    def _say(self, word: str) -> None:
        if word != self._word:
            self._agent.publish(word)
            self._word = word

    def _said(self) -> dict[str, str]:
        """What the nodes say; of those who say that they run, what they do. Those that are dead say nothing."""
        peers = self._peers
        said = {node: word for node, word in self._agent.published_states().items() if node in peers}
        self._heard = frozenset(said)
        # After the states: a peer publishes its name and any removal first.
        self._read_membership()
        # A crashed node's last word stays until Pacemaker has stopped it.
        found = {
            node: self._agent.state_of(peers[node])
            for node, word in said.items()
            if word in (RUN, FAILED) and node != self._me
        }
        # One that has paused goes on by itself, or is waited for until it is started anew.
        self._failed = [node for node, state in found.items() if said[node] == FAILED and state != PAUSED]
        found |= dict.fromkeys(self._failed, "")
        # Only who has Mnesia's tables waits for one that stands still.
        if not self._failed or (not self._fresh() and not self._data.uses_khepri()):
            self._room.make(self._failed)
        said = {node: state for node, word in said.items() if (state := found.get(node, word))}
        words = plain({**said, self._me: self._word}).values()
        if PAUSED in words and (DATA in words or FORM in words):
            self._patience = RESUMING
        else:
            self._patience = DEAD_PEER_TIMEOUT if PAUSED in words or "" in found.values() else PATIENCE
        return said

    def _word_for(self, said: dict[str, str]) -> str:
        """What this node says of itself, given what the others have *said*."""
        if state := self._non_member_state():
            return state
        words = {word for name, word in said.items() if name != self._me}
        if RUN in words or not self._host.attributes.quorate():
            return DATA
        if PAUSED in words:
            # It comes back, and nobody is given up before.
            return self._claim().encode()
        lost = self._absent.timed_out(name for name in self._peers if name not in said and name != self._me)
        return self._claim(lost).encode()

    def _decide(self, said: dict[str, str]) -> Decision:
        peers, words = tuple(self._peers), plain(said)
        if self._forgotten and any(words.get(peer) != FRESH for peer in peers):
            # Others may have been forgotten as well, and come back just so.
            return welcome(tuple(n for n in peers if n != self._me and not self._membership.is_removed(n)), words)
        fresh = words[self._me] in (FRESH, LEFT)
        quorate = fresh and self._host.attributes.quorate()
        if not fresh and (first := asked_by(self._me, said)):
            return Decision("rejoin", f"{first} goes first, and asks this node's broker what became of a change")
        decision = decide(self._me, peers, words, fresh=fresh, quorate=quorate)
        claim = Claim.decode(said[self._me])
        if decision.action != "rejoin" or not claim or RUN in words.values():
            return decision
        if claim.given_up:
            return succession(self._me, peers, said)
        return self._in_turn(said) if claim.written else decision

    def _in_turn(self, said: dict[str, str]) -> Decision:
        """After an outage of all brokers: whether it is this one's turn to start with its data."""
        waited = self._host.clock.monotonic() - self._begun
        silent = self._peers.keys() - self._heard - {self._me} if waited < LISTENING else frozenset()
        if silent:
            silent = silent & self._host.attributes.members()
        hearing = Decision("wait", f"{', '.join(sorted(silent))} may be about to say whose broker ran longer")
        if silent and waited < HEARING:
            return hearing
        self._remember(said)
        paused = sum(word == PAUSED for word in said.values())
        if 2 * paused > len(self._peers) and waited < LISTENING:
            return Decision("wait", "most brokers have paused, and go on when they see each other")
        if paused:
            return resumption(self._me, tuple(self._peers), said)
        decision = precedence(self._me, tuple(self._peers), {**self._claims, **said})
        return hearing if silent and decision.action == "lead" else decision

    def _remember(self, said: dict[str, str]) -> None:
        """Keep what the others claim of their data until this broker serves: those whose start fails fall silent.

        One that was cut off, and begins once more, would else take its own data for the newest.
        """
        files, path = self._host.files, self._agent.state_path("claims")
        if not self._claims and files.exists(path):
            lines = [line.partition(" ") for line in files.read(path).decode(errors="replace").splitlines()]
            self._claims = {
                name: text
                for name, _, text in lines
                if name in self._peers and (stored := Claim.decode(text)) and stored.written
            }
        new = {name: text for name, text in said.items() if (claim := Claim.decode(text)) and claim.written}
        if any(self._claims.get(name) != text for name, text in new.items()):
            self._claims |= new
            files.write(path, "".join(f"{name} {text}\n" for name, text in sorted(self._claims.items())).encode())

    def _goes_first(self, action: str) -> bool:
        """Whether it still is this node's turn to *lead* or *succeed*, now that it has said so."""
        self._say(FORM)
        patience = Deadline(self._host.clock, self._deadline.at_most(PATIENCE))
        # attrd orders all writes alike on all nodes, but answers before its own have come back. Once ours is seen, so
        # is everything written before it; and whoever comes back after it sees ours, and waits.
        while (said := self._said()).get(self._me) != FORM:
            if patience.passed():
                raise OcfError(ERR_GENERIC, "the cluster did not take notice that this node goes first")
            self._host.clock.sleep(FORMING_POLL / 5)
        decision = self._decide({**said, self._me: self._word_for(said)})
        if decision.action != action:
            self._log.warning(f"start: not going first after all: {decision.why}")
        return decision.action == action

    def _come_up(self, decision: Decision) -> bool:
        """Start the broker as decided. False if it must be decided anew."""
        agent, files = self._agent, self._host.files
        if decision.action in ("lead", "succeed", "wake") and not self._goes_first(decision.action):
            return False
        if decision.action == "join" and not self._data.has_data() and standing(agent, decision.peers[0]):
            self._begin_anew("this node has no data, and was a member when it had")
            return False
        if decision.action == "return":
            come_back(agent, decision.peers, empty=not self._data.has_data())
        for path in self._data.corrupt_status_files():
            self._log.warning(f"start: moved corrupt {path} to {self._data.set_aside(path)}; RabbitMQ recreates it")
        had_data = self._data.has_data()
        joins = decision.action in ("join", "return")
        if decision.action == "form":
            access.require(agent)
            self._say(FORM)
        if decision.action == "succeed":
            forget(agent, decision.peers)
        if decision.action == "lead":
            self._log.warning(f"start: this broker is made to boot without waiting for the others: {decision.why}")
            agent.control().text("force_boot")
        if joins or decision.action == "form":
            access.forget(agent)
        if joins:
            files.write(self._joining_path(), b"")
            self._say(DATA)
        if self._collided:
            self._keep_apart()
        alone = decision.action == "lead" and self._outlived >= self._peers.keys() - {self._me}
        agent.spawn(agent.broker_command(decision.peers if joins else (), alone=alone))
        try:
            answers = self._await_broker(decision)
        except OcfError:
            if decision.action not in BESIDE:
                raise
            if self._disowned_by():
                self._begin_anew("this node's broker was a member, and is none any more")
            elif not self._has_collided(agent.logged(LOG_LINES)):
                raise
            answers = False
        if not answers:
            agent.abort_start()
            return False
        if not joins or self._in_cluster_with(decision.peers):
            files.remove(self._joining_path())
            if self._forgotten and (joins or decision.action == "form"):
                belong(agent)
            return True
        if had_data or not self._somebody_runs(decision.peers):
            # What it holds may be a member's data after all, or the only copy of it: nothing is moved.
            raise OcfError(
                ERR_GENERIC, f"the broker runs, but not in one cluster with {', '.join(decision.peers)}, as it should"
            )
        # The peers were gone just when this broker looked for them, so it founded a cluster of its own, seconds ago
        # and unannounced. It must not stay beside theirs; what little it holds is kept for the operator.
        self._log.warning(f"start: the broker came up alone instead of joining {', '.join(decision.peers)}")
        agent.end_broker()
        agent.set_data_aside()
        access.forget(agent)
        return False

    def _has_collided(self, log: list[str]) -> bool:
        """Whether this node's broker, by its *log*, has to boot again because another one booted as well.

        Once in a start: what comes again has another reason.
        """
        if self._collided or not collided(log):
            return False
        self._log.warning("start: another broker booted at the same moment, and Mnesia crashed over it: once more")
        self._collided = True
        return True

    def _keep_apart(self) -> None:
        """Let those with data that come first in the peers' order boot first."""
        said, peers = plain(self._said()), list(self._peers)
        before = [name for name in peers[: peers.index(self._me)] if said.get(name) == DATA]
        self._host.clock.sleep(self._deadline.at_most(len(before) * APART))

    def _begin_anew(self, why: str) -> None:
        """From now on this node is one that the cluster goes on without."""
        self._log.warning(f"start: {why}: it joins as a new one")
        self._membership.record_removal(self._me)
        self._forgotten = True

    def _disowned_by(self) -> str:
        """A peer whose cluster this node's broker, which has just ended, does not belong to any more; or nothing."""
        if not any(words in line for line in self._agent.logged(LOG_LINES) for words in DISOWNED):
            return ""
        running = [name for name, word in self._said().items() if word == RUN and name != self._me]
        return running[0] if running and standing(self._agent, running[0]) is False else ""

    def _await_broker(self, decision: Decision) -> bool:
        """Wait until the broker answers; one that rejoins waits itself, for the peer that stopped last.

        False if it has no tables yet and, by what the others have said since, must not boot beside them: it goes first,
        or one of them does.
        By its own log, that is; one that says nothing at all (it may log elsewhere) is waited for longer.
        """
        clock, peers = self._host.clock, tuple(self._peers)
        hopeful = clock.monotonic()
        standstill = Standstill(self._me, self._outlived, clock)
        khepri = self._data.uses_khepri()
        missing: tuple[str, ...]
        while (
            decision.action in ("rejoin", "lead", "succeed", "wake")
            and not self._deadline.passed()
            and self._agent.startup_problem()
        ):
            lines = self._agent.logged(LOG_LINES)
            if has_tables(lines):
                if decision.action != "succeed":
                    # Now those that it has outlived can start.
                    self._say(DATA)
                break
            if decision.action in BESIDE and self._has_collided(lines):
                return False
            said = self._said()
            if self._forgotten:
                return False
            if decision.action == "rejoin" and PAUSED in said.values() and RUN not in said.values():
                # The last one that ran has paused since, and this one may not be the one that starts beside it.
                self._say(self._word_for(said))
            if decision.action == "rejoin" and lines:
                anew = self._decide({**said, self._me: self._word})
                if anew.action != "rejoin":
                    self._log.info(f"start: the broker has no tables yet, and begins anew: {anew}")
                    return False
            # One that wakes another waits for that one's tables, not for what a third one knows.
            if decision.action in ("lead", "succeed") and (word := standstill.word(lines, said)) != self._word:
                self._log.warning(f"start: the broker stands still, and others are asked to start beside it ({word})")
                self._say(word)
            if other := self._room.wanted(said, self._failed):
                raise OcfError(ERR_GENERIC, f"the broker has no tables yet, and {other}'s has to be ended")
            missing = ()
            if waits(lines, khepri=khepri) or not lines:
                missing = forsaken(self._me, peers, plain(said), most_suffice=khepri)
            patience = self._patience if lines else SILENCE
            if not missing:
                hopeful = clock.monotonic()
            if clock.monotonic() - hopeful > patience:
                raise OcfError(
                    ERR_GENERIC,
                    f"the broker waits for its peers, and nobody has started {', '.join(missing)} for {patience:.0f} s",
                )
            clock.sleep(FORMING_POLL)
        self._agent.wait_until_ready(self._deadline)
        return True

    def _somebody_runs(self, peers: tuple[str, ...]) -> bool:
        """Whether a broker of *peers* answers, and this partition has quorum."""
        port = self._agent.params.number("port")
        answers = any(accepts(self._host, (self._peers[node], port), PEER_TIMEOUT) for node in peers)
        return answers and self._host.attributes.quorate()

    def _in_cluster_with(self, peers: tuple[str, ...]) -> bool:
        running = self._agent.control().facts("cluster_status").get("running_nodes")
        return isinstance(running, list) and any(self._agent.broker(node) in running for node in peers)
