"""How a data node is brought up: into the cluster that serves, or together with the others after a total outage."""

from __future__ import annotations

from quorate.agents.common.clustered import DEAD_PEER_TIMEOUT
from quorate.agents.common.recovery import Condition, DataState
from quorate.agents.common.timeline import Survey
from quorate.agents.ndb import config, rolling_restart, sysfile
from quorate.agents.ndb.base import Unmanaged
from quorate.agents.ndb.election import EMPTY, GONE, RUN, UNREADABLE, WAIT, Decision, Word, decide, forsaken, obstructed
from quorate.agents.ndb.mgm_client import AWAY, STARTED, State
from quorate.lib.rc import ERR_ARGS, ERR_GENERIC, OcfError
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.ndb.data import NdbData

# Between two looks at what the others say. Each look starts a few of Pacemaker's commands.
POLL = 0.5
# Seconds to wait for a node that nobody starts while this start is under way: it ends, and all start together.
HOPE = 15.0
# Seconds of a start in which nobody is given up: one that comes back now may only be a moment behind.
HEARING = 8.0
# In later start phases NDB has everybody that it needs.
GATHERING = 1


class Start:
    """One start of *agent*'s data node; its deadline is the action's."""

    def __init__(self, agent: NdbData) -> None:
        self._agent = agent
        self._host = agent.host
        self._log = agent.log
        self._deadline = agent.deadline
        self._me = agent.node()
        self._peers = tuple(agent.peers())
        self._word = Word(WAIT)
        self._began = agent.host.clock.monotonic()
        self._states: dict[int, State] = {}
        self._absent = agent.absent()
        self._recovery = agent.recovery()

    def run(self) -> None:
        """Join or begin as the published words of all say; returns when the data node has started."""
        clock = self._host.clock
        self._speak()
        before = ""
        hopeful = clock.monotonic()
        while True:
            said = self._said()
            decision = self._decide(said)
            now = clock.monotonic()
            if decision.action != "wait" or not (decision.unproven or forsaken(self._me, self._peers, said)):
                hopeful = now
            # Without a management node to ask, those that serve look like dead ones.
            hope = DEAD_PEER_TIMEOUT if self._states and obstructed(self._me, said) else HOPE
            if now - hopeful > hope:
                raise self._timeout(decision, f"nothing to join or start for {hope:.0f} s")
            if repr(decision) != before:
                self._log.info(f"start: {decision}")
                before = repr(decision)
            if decision.action == "refuse":
                raise self._recovery.needs_operator(decision.why)
            if decision.action != "wait":
                self._choose_timeline(decision, said)
                if self._come_up(decision):
                    return
                hopeful = clock.monotonic()
            if self._deadline.remaining() < 2 * POLL:
                raise self._timeout(decision, f"waited {self._deadline.length:.0f} s to join or start")
            clock.sleep(POLL)

    def _timeout(self, decision: Decision, summary: str) -> OcfError:
        if decision.action == "wait" and decision.unproven:
            return self._recovery.needs_operator(decision.why)
        return OcfError(ERR_GENERIC, f"{summary}: {decision.why}")

    # --- what is said

    def _speak(self) -> None:
        """Publish what this node's directory holds, now that nothing changes it."""
        agent = self._agent
        names = config.names(agent.first, self._peers)
        own = agent.own_id()
        folder = agent.params.text("datadir")
        strangers = sysfile.strangers(self._host.files, folder, own)
        if strangers:
            # Taken for an empty directory, it would let a new cluster begin beside the data of the old one.
            raise OcfError(
                ERR_ARGS,
                f"{folder} holds {strangers[0]}, and this is data node {own}: its place among the peers has changed",
            )
        take = round(self._host.clock.time() * 1000)
        try:
            system = sysfile.read(self._host.files, folder, own)
        except (ValueError, OSError) as error:
            self._log.warning(f"start: {error}: nothing can be known of nodes that stay away")
            self._word = Word(WAIT, UNREADABLE, take=take)
        else:
            down = {names[node]: system.last[node] for node in system.down if node in names and node != own}
            self._word = Word(WAIT, system.last.get(own, 0), down, take=take)
            away = f", made without {', '.join(sorted(down))}" if down else ""
            self._log.info(f"start: this node's data go to checkpoint {self._word.newest}{away}")
        if self._word.newest != EMPTY and self._recovery.discard_approved(_data_state(self._word)):
            path = f"{folder}/ndb_{own}_fs"
            self._host.files.rename(path, f"{path}.discarded-{take}")
            self._log.warning(f"start: moved the data to {path}.discarded-{take}, as the operator confirmed")
            self._word = Word(WAIT, EMPTY, take=take)
        self._recovery.publish(_data_state(self._word))
        agent.publish(self._word.encode())

    def _said(self) -> dict[str, Word]:
        """What the nodes say, and which of them the management nodes see started.

        Not this node's own word until it has come back: attrd orders all writes alike on all nodes, but answers before
        they are there. Once ours is seen, so is everything written before it.
        """
        said: dict[str, Word] = {}
        for node, text in self._agent.published_states().items():
            word = Word.decode(text)
            if word is not None and node in self._peers and (node != self._me or word.take == self._word.take):
                said[node] = word
        try:
            self._states = self._agent.states("NDB", Deadline(self._host.clock, self._deadline.at_most(3.0)))
        except Unmanaged:
            # No data node can start either: this machine's own management node may be on its way.
            self._states = {}
        for number, node in enumerate(self._peers, self._agent.first):
            if node == self._me:
                continue
            if number in self._states and self._states[number].status == STARTED:
                said[node] = Word(RUN)
            elif node in said and said[node].phase == RUN:
                said[node] = Word(GONE)
        return said

    def _survey(self, states: dict[str, Word]) -> Survey:
        return self._recovery.survey({node: state.newest for node, state in states.items() if state.newest > EMPTY})

    def _choose_timeline(self, decision: Decision, states: dict[str, Word]) -> None:
        """Store the timeline that the data node is about to follow. Raises OcfError if its data has diverged."""
        if decision.action == "join":
            target = self._recovery.timeline_of(node for node, state in states.items() if state.phase == RUN)
        else:
            survey = self._survey(states)
            target = survey.fork(decision.without) if decision.unproven else survey.timeline
            if decision.unproven:
                where = f"from checkpoint {survey.position} without {', '.join(decision.without)}"
                self._log.warning(f"start: forced start {where}; later transactions there may be lost")
        self._recovery.require_not_diverged(target)
        self._recovery.switch_to(target)

    def _adopt_cluster_timeline(self) -> None:
        """Store a fork that a peer decided on after this data node was launched. Never raises."""
        try:
            self._said()
            names = config.names(self._agent.first, self._peers)
            members = [names[n] for n, state in self._states.items() if n in names and state.status not in AWAY]
            self._recovery.switch_to(self._recovery.timeline_of([self._me, *members]))
        except OcfError as error:
            self._log.warning(f"start: cannot compare timelines with the peers: {error.reason}")

    def _decide(self, said: dict[str, Word]) -> Decision:
        survey = self._survey(said)
        timed_out = self._given_up(said)
        given_up = self._recovery.approved_absent(survey.position)
        # A timeout never creates a fork that too few nodes would record.
        if 2 * len(timed_out) <= len(self._peers):
            given_up |= timed_out
        if given_up != self._word.given_up:
            word = self._word
            self._word = Word(WAIT, word.newest, word.down, given_up, word.take)
            self._agent.publish(self._word.encode())
            if given_up:
                self._log.warning(f"start: {', '.join(sorted(given_up))} is not waited for any longer")
        quorate = self._host.attributes.quorate()
        return decide(
            self._me,
            self._agent.groups(),
            said,
            quorate=quorate,
            diverged=survey.diverged,
            timeline_is_current=survey.is_current,
        )

    def _given_up(self, said: dict[str, Word]) -> frozenset[str]:
        """The nodes that have been silent for as long as the operator wants to wait."""
        others = [node for node in self._peers if node != self._me]
        silent = [node for node in others if node not in said]
        # One whose every start fails says each time that it is about to.
        waiting = [node for node in others if node in said and said[node].phase == WAIT]
        waited_for = self._absent.waited_for(silent, waiting)
        return frozenset() if self._host.clock.monotonic() - self._began < HEARING else waited_for

    # --- the data node

    def _come_up(self, decision: Decision) -> bool:
        """Start the data node as decided. False if it must be decided anew."""
        agent, clock = self._agent, self._host.clock
        agent.spawn(agent.node_command(decision.without))
        hopeful = clock.monotonic()
        while True:
            seen = agent.startup_problem()
            if not seen:
                self._adopt_cluster_timeline()
                rolling_restart.note(agent)
                # Even if the others cannot be told, there is no reason to end a node that serves.
                agent.announce_running()
                return True
            now = clock.monotonic()
            try:
                changed = self._decide(self._said())
            except OcfError as error:
                # Nor one that is on its way, for a command of Pacemaker's that failed once.
                self._log.info(f"start: the others could not be heard: {error.reason}")
                changed = decision
            if not self._gathers() or not in_vain(decision, changed):
                hopeful = now
            if now - hopeful > HOPE:
                self._log.warning(f"start: {seen}, and {changed.why}; asking the others again")
                agent.abort_start()
                self._speak()
                return False
            if self._deadline.passed():
                raise OcfError(ERR_GENERIC, f"waited {self._deadline.length:.0f} s, but {seen}{agent.log_tail()}")
            clock.sleep(POLL)

    def _gathers(self) -> bool:
        """Whether NDB still waits for nodes."""
        state = self._states.get(self._agent.own_id())
        return state is None or (state.status != STARTED and state.phase <= GATHERING)


def _data_state(state: Word) -> DataState:
    if state.newest > EMPTY:
        return DataState(Condition.USABLE, position=state.newest)
    return DataState(Condition.EMPTY if state.newest == EMPTY else Condition.UNREADABLE)


def in_vain(begun: Decision, now: Decision) -> bool:
    """Whether a node that *begun* so waits for others that do not come, as it is decided *now*."""
    return now.action in ("wait", "refuse") or not set(now.without) <= set(begun.without)


def found_running(agent: NdbData) -> None:
    """The data node serves: the others are told, and the patience with who is away starts anew."""
    agent.absent().reset()
    agent.recovery().publish()
    agent.publish(f"{RUN}:{rolling_restart.given(agent)}")
