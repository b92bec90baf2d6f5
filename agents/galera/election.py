"""Who bootstraps a Galera cluster: a pure decision over what each node has published about itself.

Each node publishes ONE value, so that what it says changes as a whole:

* ``wait:UUID:SEQNO:STATE``: stopped; the position its data directory holds, and what state that is in: ``1`` it was the
  last to leave in good order, ``0`` it was not, ``f`` its disk has no room for a server, ``t`` it was killed within a
  change of tables, ``x`` its data are a peer's that did not come whole, ``r`` the position is InnoDB's because
  ``grastate.dat`` is missing or damaged, ``s`` it has databases but no Galera history, ``u`` its position is unknown.
  ``/A,B`` after it are the members of a killed server's last primary component, itself first;
* ``boot:UUID:SEQNO:STATE``: elected, and starting a new primary component;
* ``join:UUID``: its server runs in order to join, so that its position changes; unknown until it runs or is stopped;
* ``sync:UUID``: it is in the primary component, and gets what it does not have yet;
* ``run:UUID``: part of a primary component;
* ``out:UUID``: its server runs outside the primary component: nobody can join it, and only when it is stopped can it
  say what its data directory holds.

Every node decides alone, with the same function over the same values. Only a node that is the best of *all* the peers
may bootstrap, and an elected node keeps saying so until it runs: two nodes never elect themselves. Its server starts
when all that wait have withdrawn what they said of their last component: there is a later one now, which they may never
come to see.

A peer without a usable position is waited for, unless the others can prove that it has nothing newer, or the operator
has accepted the loss. :mod:`quorate.agents.common.timeline` keeps it out if it returns with other transactions.
"""

from __future__ import annotations

NO_UUID = "00000000-0000-0000-0000-000000000000"
WAIT, BOOT, JOIN, SYNC, RUN, OUT = "wait", "boot", "join", "sync", "run", "out"
# Not published: what a node that says 'run' is for the others once its group port does not answer.
GONE = "gone"
# The states of data that are not in use.
LAST, PLAIN, FULL, TORN, PARTIAL = "1", "0", "f", "t", "x"
RECOVERED, STANDALONE, UNKNOWN = "r", "s", "u"
# Who goes first of those whose data are equally new.
_MERIT = {LAST: 6, STANDALONE: 5, PLAIN: 4, FULL: 3, RECOVERED: 2, TORN: 1}


class Position:
    """What one node says of itself. *seqno* is -1 for a data directory that never belonged to a cluster."""

    __slots__ = ("phase", "seqno", "state", "uuid", "view")

    def __init__(
        self, phase: str, uuid: str = NO_UUID, seqno: int = -1, state: str = PLAIN, view: tuple[str, ...] = ()
    ) -> None:
        self.phase = phase
        self.uuid = uuid
        self.seqno = seqno
        self.state = state
        self.view = view

    @property
    def known(self) -> bool:
        """Whether the position is that of the data: the node's server does not run, or has only begun to."""
        return self.phase in (WAIT, BOOT)

    @property
    def fresh(self) -> bool:
        return self.uuid == NO_UUID

    @property
    def empty(self) -> bool:
        """Whether the datadir is known to have nothing that an SST could destroy."""
        return self.fresh and self.state not in (STANDALONE, UNKNOWN)

    @property
    def comparable(self) -> bool:
        """Whether the server is stopped at a known seqno."""
        return self.known and not self.fresh and self.state != UNKNOWN

    def encode(self) -> str:
        if not self.known:
            return f"{self.phase}:{self.uuid}"
        return f"{self.phase}:{self.uuid}:{self.seqno}:{self.state}" + (f"/{','.join(self.view)}" if self.view else "")

    @classmethod
    def decode(cls, text: str) -> Position | None:
        """None for a value that no version of this agent wrote."""
        fields = text.split(":")
        if fields[0] in (JOIN, SYNC, RUN, OUT) and len(fields) == 2:
            return cls(fields[0], fields[1])
        if fields[0] in (WAIT, BOOT) and len(fields) == 4:
            state, _, view = fields[3].partition("/")
            digits = fields[2].removeprefix("-")
            if digits.isascii() and digits.isdecimal() and len(digits) < 20:
                return cls(fields[0], fields[1], int(fields[2]), state, tuple(view.split(",")) if view else ())
        return None


class Decision:
    """What this node does next: ``join``, ``bootstrap``, ``wait`` or ``refuse``; *why* is for the operator.

    *behind* are the peers that a bootstrap leaves out. *unproven* means that a missing peer may have newer data: a
    ``wait`` then needs that peer or the operator, and a ``bootstrap`` is forced.
    """

    __slots__ = ("action", "behind", "unproven", "why")

    def __init__(self, action: str, why: str, behind: tuple[str, ...] = (), *, unproven: bool = False) -> None:
        self.action = action
        self.why = why
        self.behind = behind
        self.unproven = unproven

    def __repr__(self) -> str:
        return f"{self.action}: {self.why}"


def decide(
    me: str,
    peers: tuple[str, ...],
    states: dict[str, Position],
    *,
    quorate: bool,
    lost: frozenset[str] = frozenset(),
    diverged: frozenset[str] = frozenset(),
    timeline_is_current: bool = True,
) -> Decision:
    """Decide what node *me* does next.

    Args:
        me: This node's name.
        peers: All nodes, in the configured order.
        states: Each node's published state, with ``gone`` in place of ``run`` where the group port does not answer.
        quorate: Whether this Pacemaker partition has quorum.
        lost: Nodes whose newer data the operator accepts losing, by command or by timeout.
        diverged: Nodes whose seqno belongs to an abandoned timeline.
        timeline_is_current: Whether a forced bootstrap unknown to the best node can be ruled out.
    """
    return (
        _join_running_cluster(me, states)
        or _wait_for_quorum_and_bootstrap(me, states, quorate)
        or _refuse_unrelated_data(states)
        or _wait_for_servers_to_stop(states)
        or _elect(me, peers, _candidates(states, diverged), lost, timeline_is_current)
    )


def _join_running_cluster(me: str, states: dict[str, Position]) -> Decision | None:
    """Invariant: an SST only overwrites a datadir that is empty or belongs to the donor's cluster."""
    running = [name for name in states if name != me and states[name].phase == RUN]
    if not running:
        return None
    mine = states.get(me)
    if mine is None:
        return Decision("wait", "attrd has not confirmed this node's position yet")
    if mine.fresh and not mine.empty:
        return Decision("refuse", "Not joining: an SST would overwrite databases that have no Galera history")
    for name in running:
        if not mine.fresh and not states[name].fresh and mine.uuid != states[name].uuid:
            return Decision("refuse", f"Not joining: this node's data belongs to another cluster than that of {name}")
    return Decision("join", f"{running[0]} is in a primary component")


def _wait_for_quorum_and_bootstrap(me: str, states: dict[str, Position], quorate: bool) -> Decision | None:
    """Invariant: at most one node bootstraps at a time, and only with quorum."""
    if not quorate:
        return Decision("wait", "this partition has no quorum")
    booting = [name for name in states if name != me and states[name].phase == BOOT]
    return Decision("wait", f"{booting[0]} is bootstrapping") if booting else None


def _refuse_unrelated_data(states: dict[str, Position]) -> Decision | None:
    """Invariant: the agent never chooses between two databases that share no history."""
    clusters = {state.uuid for state in states.values() if state.comparable}
    if len(clusters) > 1:
        return Decision("refuse", "Cannot bootstrap: the nodes' data belongs to different clusters")
    standalone = sorted(name for name in states if states[name].state == STANDALONE)
    if len(standalone) > 1 and not clusters:
        return Decision("refuse", f"Cannot bootstrap: {' and '.join(standalone)} each have standalone databases")
    return None


def _wait_for_servers_to_stop(states: dict[str, Position]) -> Decision | None:
    """Invariant: no bootstrap while a server may still be changing its data."""
    for name, state in states.items():
        if state.phase == OUT:
            return Decision("wait", f"{name} runs outside the primary component and must be stopped first")
    active = [name for name, state in states.items() if not state.known]
    return Decision("wait", f"{', '.join(active)} has not reported its position yet") if active else None


def _candidates(states: dict[str, Position], diverged: frozenset[str]) -> dict[str, Position]:
    """Return the nodes whose data can be ranked. The others count as absent, never as empty."""
    unranked = (UNKNOWN, STANDALONE) if any(state.comparable for state in states.values()) else (UNKNOWN,)
    return {name: state for name, state in states.items() if name not in diverged and state.state not in unranked}


def _elect(
    me: str, peers: tuple[str, ...], candidates: dict[str, Position], lost: frozenset[str], timeline_is_current: bool
) -> Decision:
    """Invariant: the bootstrap node has every committed transaction, except those that only *lost* nodes have."""
    present = [name for name in peers if name in candidates]
    missing = tuple(name for name in peers if name not in candidates)
    waiting = Decision("wait", f"Cannot bootstrap: {', '.join(missing)} may have newer data", unproven=True)
    if all(state.empty for state in candidates.values()):
        if missing:
            return waiting
        if any(state.state == PARTIAL for state in candidates.values()):
            return Decision("wait", "every node is empty or has an incomplete SST")
    best = max(
        present, key=lambda n: (not candidates[n].empty, candidates[n].seqno, _MERIT.get(candidates[n].state, 0))
    )
    left_last = timeline_is_current and candidates[best].state == LAST
    proven = not missing or left_last or (timeline_is_current and among_themselves(peers, present, candidates))
    if not proven and not lost.issuperset(missing):
        return waiting
    if best != me:
        return Decision("wait", f"{best} has the newest data ({candidates[best].seqno}) and bootstraps")
    why = f"this node has the newest data ({candidates[me].seqno}) of {', '.join(present)}"
    return Decision("bootstrap", why, () if left_last else missing, unproven=not proven)


def among_themselves(peers: tuple[str, ...], present: list[str], said: dict[str, Position]) -> bool:
    """Whether nobody but the *present* can have committed anything since they were killed.

    Each was in a primary component of nodes that are here. A later one without them would have needed most of the
    peers, and so one of these, whose last component would be that one.
    """
    here = {said[name].view[0] for name in present if said[name].view}
    together = all(said[name].view and here.issuperset(said[name].view) for name in present)
    return together and 2 * len(present) > len(peers)


def unheard(me: str, said: dict[str, Position]) -> tuple[str, ...]:
    """Who has not taken notice yet that *me* bootstraps, and still speaks of its last component."""
    return tuple(name for name, position in said.items() if name != me and position.view)


def recalled(now: Position, before: Position | None) -> Position:
    """What a node says *now*, with the last component that it has withdrawn since, if nothing else has changed."""
    if before and (now.phase, now.uuid, now.seqno, now.state) == (
        before.phase,
        before.uuid,
        before.seqno,
        before.state,
    ):
        return before
    return now


def ahead(me: str, peers: tuple[str, ...], said: dict[str, Position]) -> tuple[str, ...]:
    """Which of *peers* (all of them, in the configured order) enter the primary component before *me*.

    Servers that come to a component at once keep each other out of it for 5 s (seen with Galera 26.4.23).
    """
    phases = {name: said[name].phase for name in peers if name in said and name != me}
    mine = peers.index(me)
    return tuple(
        name for name, phase in phases.items() if phase == JOIN or (phase == WAIT and peers.index(name) < mine)
    )


def forsaken(me: str, peers: tuple[str, ...], said: dict[str, Position]) -> bool:
    """Whether a start that waits on *me* waits for peers that nobody starts, given what each has *said*.

    While a start is under way Pacemaker begins nothing new, so a peer that failed a moment later, or that has to be
    stopped first, is dealt with only when this start has ended. One that said what its data hold may have given up
    since; if it is about to bootstrap, it says so soon.
    """
    if obstructed(me, said):
        return True
    return not any(name in said and said[name].phase in (BOOT, JOIN, SYNC) for name in peers if name != me)


def obstructed(me: str, said: dict[str, Position]) -> bool:
    """Whether Pacemaker has to stop a node other than *me*: its server died, or runs outside the primary component."""
    return any(position.phase in (GONE, OUT) for name, position in said.items() if name != me)


def stranded(me: str, said: dict[str, Position]) -> bool:
    """Whether *me*, outside the primary component, keeps a peer waiting for what its data directory holds.

    The component cannot come back by itself then: the peer that waits was a member of it and does not run.
    """
    others = [position.phase for name, position in said.items() if name != me]
    return WAIT in others and not any(phase in (RUN, BOOT) for phase in others)
