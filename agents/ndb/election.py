"""How the data nodes of a MySQL Cluster begin after none of them ran: a pure decision over what each has published.

NDB itself starts when all data nodes are there, and takes the newest data among them. Without one of them it must be
told so, and whoever tells it answers for what the missing one may hold. What can be known stands in each node's system
file: up to which global checkpoint its data go, and which nodes were away then.

Each node publishes ONE value, so that what it says changes as a whole:

* ``wait:TAKE:GCI:DOWN:GIVEN``: about to start, with what its directory says: its last global checkpoint, and the nodes
  that were away when that was made, each with its own last, ``n2=17,n3=20``. GCI is 0 for a directory without data to
  start from, and -1 for one that cannot be read. GIVEN are the nodes that it has waited for long enough, ``n2,n3``.
  TAKE tells one start of the node from the next;
* ``run:MARK``: part of a cluster that serves; MARK is that of the configuration it was given.

A node whose directory cannot be read, or whose data has diverged (:mod:`quorate.agents.common.timeline`),
counts as absent.

A checkpoint in which a node did not take part, while others did, proves that it was down by then; and as it can only
come back by joining them, they have everything that it has. Who was there to the end may have gone on alone, and may
have taken the others in again: nothing is proven of anybody until each such node is here with its data.

Every node decides for itself, and only over what was said before or with its own word; NDB needs each that is not
excused to be there in person. So the one with the newest data always has its say, and of two nodes at most one can
excuse the other: never two clusters.
"""

from __future__ import annotations

RUN = "run"
# Not published: what a node that says 'run' is for the others once the management nodes do not see it started.
GONE = "gone"
WAIT = "wait"
UNREADABLE, EMPTY = -1, 0
# The last checkpoint may have reached some nodes, and others not, when they died.
SLACK = 1


class Word:
    """What one data node says of itself; without a checkpoint for a node that runs."""

    __slots__ = ("down", "given_up", "newest", "phase", "take")

    def __init__(
        self,
        phase: str,
        newest: int = UNREADABLE,
        down: dict[str, int] | None = None,
        given_up: frozenset[str] = frozenset(),
        take: int = 0,
    ) -> None:
        self.phase = phase
        self.newest = newest
        self.down = down or {}
        self.given_up = given_up
        self.take = take

    def encode(self) -> str:
        if self.phase != WAIT:
            return self.phase
        down = ",".join(f"{node}={last}" for node, last in sorted(self.down.items()))
        return f"{WAIT}:{self.take}:{self.newest}:{down}:{','.join(sorted(self.given_up))}"

    @classmethod
    def decode(cls, text: str) -> Word | None:
        """None for a value that no version of this agent wrote."""
        fields = text.split(":")
        if fields[0] == RUN and len(fields) <= 2:
            return cls(RUN)
        if fields[0] != WAIT or len(fields) != 5:
            return None
        take, newest = _number(fields[1]), _number(fields[2])
        down = {}
        for word in fields[3].split(",") if fields[3] else ():
            node, _, last = word.partition("=")
            number = _number(last)
            if not node or number is None:
                return None
            down[node] = number
        if take is None or newest is None:
            return None
        return cls(WAIT, newest, down, frozenset(fields[4].split(",") if fields[4] else ()), take)


def _number(text: str) -> int | None:
    digits = text.removeprefix("-")
    return int(text) if digits.isascii() and digits.isdecimal() and len(digits) < 20 else None


class Decision:
    """What this node does next: ``join``, ``start``, ``wait`` or ``refuse``; *why* is for the operator.

    ``join``: a cluster runs. ``start``: begin, and tell NDB not to wait for the nodes in *without*. *unproven* means
    that a missing node may have newer data: a ``wait`` then needs that node or the operator, and a ``start`` is forced.
    """

    __slots__ = ("action", "unproven", "why", "without")

    def __init__(self, action: str, why: str, without: tuple[str, ...] = (), *, unproven: bool = False) -> None:
        self.action = action
        self.why = why
        self.without = without
        self.unproven = unproven

    def __repr__(self) -> str:
        return f"{self.action}: {self.why}"


def decide(
    me: str,
    groups: tuple[tuple[str, ...], ...],
    states: dict[str, Word],
    *,
    quorate: bool,
    diverged: frozenset[str] = frozenset(),
    timeline_is_current: bool = True,
) -> Decision:
    """Decide what data node *me* does next.

    Args:
        me: This node's name.
        groups: The node groups. The nodes of one group hold the same rows.
        states: Each node's published state, with ``gone`` in place of ``run`` where no management node sees it started.
        quorate: Whether this Pacemaker partition has quorum.
        diverged: Nodes whose checkpoints belong to an abandoned timeline.
        timeline_is_current: Whether a forced start unknown to the node with the newest data can be ruled out.
    """
    nodes = [node for group in groups for node in group]
    running = [node for node in nodes if node != me and node in states and states[node].phase == RUN]
    if running:
        return Decision("join", f"{running[0]} serves")
    if not quorate:
        return Decision("wait", "this partition has no quorum")
    if me not in states or states[me].phase != WAIT:
        return Decision("wait", "attrd has not confirmed this node's position yet")
    present = {
        node: state
        for node, state in states.items()
        if state.phase == WAIT and state.newest != UNREADABLE and node not in diverged
    }
    if me not in present:
        cause = "data has diverged from its peers" if me in diverged else "system files cannot be read"
        return Decision("wait", f"Cannot start: this node's {cause}", unproven=True)
    if split := forked(present):
        return Decision("refuse", f"Split brain: {split[0]} and {split[1]} each ran without the other")
    missing = tuple(node for node in nodes if node not in present)
    if not missing:
        return Decision("start", "every data node is here")
    return (
        _wait_for_every_group(groups, present)
        or (_start_if_proven(nodes, present, missing) if timeline_is_current else None)
        or _start_if_loss_accepted(states, present, missing)
    )


def _wait_for_every_group(groups: tuple[tuple[str, ...], ...], present: dict[str, Word]) -> Decision | None:
    """Invariant: a partial start has a copy of every row, so it never creates an empty cluster."""
    for group in groups:
        if not any(node in present and present[node].newest > EMPTY for node in group):
            return Decision("wait", f"none of {', '.join(group)} is available with data")
    return None


def _start_if_proven(nodes: list[str], present: dict[str, Word], missing: tuple[str, ...]) -> Decision | None:
    """Invariant: every node that took part in the newest known checkpoint is present with its data."""
    newest = max(state.newest for state in present.values())
    latest = [state for state in present.values() if state.newest == newest]
    participants = [node for node in nodes if not all(node in state.down for state in latest)]
    if all(node in present and present[node].newest > EMPTY for node in participants):
        return Decision("start", f"{', '.join(missing)} went down before the others", missing)
    return None


def _start_if_loss_accepted(states: dict[str, Word], present: dict[str, Word], missing: tuple[str, ...]) -> Decision:
    """Invariant: a start that can lose data needs the operator's consent for every missing node."""
    names = ", ".join(missing)
    given_up = {node for state in present.values() for node in state.given_up}
    # Pacemaker is about to restart a node that has just died.
    restarting = any(node in states and states[node].phase != WAIT for node in missing)
    if given_up.issuperset(missing) and not restarting:
        return Decision("start", f"no longer waiting for {names}", missing, unproven=True)
    return Decision("wait", f"Cannot start: {names} may have newer data", unproven=not restarting)


def forked(said: dict[str, Word]) -> tuple[str, str] | None:
    """Two nodes that each completed checkpoints which the other knows nothing of, if there are such."""
    for one, word in said.items():
        for other, its in said.items():
            if one < other and _beyond(one, word, its) and _beyond(other, its, word):
                return one, other
    return None


def _beyond(node: str, word: Word, other: Word) -> bool:
    """Whether *node* went on after *other* had seen it go."""
    return node in other.down and word.newest > other.down[node] + SLACK


def forsaken(me: str, nodes: tuple[str, ...], said: dict[str, Word]) -> bool:
    """Whether a start that waits on *me* waits for nodes that nobody starts.

    While a start is under way Pacemaker begins nothing new, so a node that failed a moment later, or came back, is
    started only when this start has ended.
    """
    return obstructed(me, said) or any(node not in said for node in nodes if node != me)


def obstructed(me: str, said: dict[str, Word]) -> bool:
    """Whether Pacemaker has to recover a node other than *me*: it died, and nothing has been done about it yet."""
    return any(word.phase == GONE for node, word in said.items() if node != me)
