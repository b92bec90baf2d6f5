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

Whom the others went on without, though it may have held newer data, is *left behind* until it has joined again: what it
holds counts for nothing, and it begins nothing.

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

    ``join``: a cluster runs. ``start``: begin, and tell NDB not to wait for the nodes in *without*. *missed* says what
    may be missing then, and is empty where nothing can be; *behind* are the nodes that may have it.
    """

    __slots__ = ("action", "behind", "missed", "why", "without")

    def __init__(
        self, action: str, why: str, without: tuple[str, ...] = (), missed: str = "", behind: tuple[str, ...] = ()
    ) -> None:
        self.action = action
        self.behind = behind
        self.why = why
        self.without = without
        self.missed = missed

    def __repr__(self) -> str:
        return f"{self.action}: {self.why}"


def decide(
    me: str,
    groups: tuple[tuple[str, ...], ...],
    said: dict[str, Word],
    *,
    quorate: bool,
    left: frozenset[str] = frozenset(),
) -> Decision:
    """What data node *me* does, given what each node of *groups* has *said*; its own word must have come back.

    The nodes of one group hold the same rows. ``run`` must be given only for nodes that a management node sees started,
    ``gone`` for others that say so. *left* are those that were left behind.
    """
    nodes = [node for group in groups for node in group]
    running = [node for node in nodes if node != me and node in said and said[node].phase == RUN]
    if running:
        return Decision("join", f"{running[0]} serves")
    if not quorate:
        return Decision("wait", "this partition has no quorum")
    if me in left:
        return Decision("wait", "the others went on without this node, which can only join them")
    here = [node for node in nodes if node in said and said[node].phase == WAIT and node not in left]
    if me not in here:
        return Decision("wait", "the cluster has not taken this node's word yet")
    split = forked({node: said[node] for node in here})
    if split:
        return Decision(
            "refuse",
            f"{split[0]} and {split[1]} both went on without the other: to start one is to discard what the other has",
        )
    missing = tuple(node for node in nodes if node not in here)
    if not missing:
        return Decision("start", "every data node is here")
    names = ", ".join(missing)
    holders = [node for node in here if said[node].newest > EMPTY]
    if not holders:
        return Decision("wait", f"nobody here has data, and {names} has not said yet what it holds")
    bare = [group for group in groups if not any(node in holders for node in group)]
    if bare:
        return Decision("wait", f"nobody of {', '.join(bare[0])} is here with data")
    newest = max(said[node].newest for node in holders)
    latest = [said[node] for node in holders if said[node].newest == newest]
    unreadable = any(said[node].newest == UNREADABLE for node in here)
    to_the_end = [node for node in nodes if node not in left and not all(node in word.down for word in latest)]
    proven = not unreadable and all(node in holders for node in to_the_end)
    doubtful = [] if proven else [node for node in missing if node not in left]
    if not doubtful:
        return Decision("start", f"{names} went down before the others, or was left behind", missing)
    names = ", ".join(doubtful)
    given_up = frozenset(node for each in here for node in said[each].given_up)
    # Of a node that has just died Pacemaker will tell more.
    if all(node in given_up and node not in said for node in doubtful):
        missed = f"what {names} may have taken alone, after checkpoint {newest}"
        return Decision("start", f"{names} has been waited for long enough", missing, missed, tuple(doubtful))
    return Decision("wait", f"{names} may hold newer data (here they go to checkpoint {newest})")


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
