"""How a RabbitMQ node comes into its cluster: a pure decision over what each node has published about itself.

Each node publishes one value: ``fresh`` (waiting, its data directory was never used), ``data`` (starting or waiting
with the data of an earlier life), ``left`` (waiting, with data that the others went on without), ``form`` (chosen to be
the first of a new cluster, or of what is left of an old one; ``form:n2,n3`` asks these for help), ``run`` or ``failed``
(its monitor has failed, and the broker lives).
"""

from __future__ import annotations

FRESH, DATA, LEFT, FORM, RUN, FAILED = "fresh", "data", "left", "form", "run", "failed"
# Not published: what a node that says 'run' is for the others while its broker waits for the majority of its cluster.
PAUSED = "paused"


class Decision:
    """``rejoin`` (start with the data kept), ``join`` (fresh, into *peers*), ``form`` (fresh, first) or ``wait``.

    Those that come back from an outage of all brokers have more: see ``rabbitmq_absent``.
    """

    __slots__ = ("action", "peers", "why")

    def __init__(self, action: str, why: str, peers: tuple[str, ...] = ()) -> None:
        self.action = action
        self.why = why
        self.peers = peers

    def __repr__(self) -> str:
        return f"{self.action}: {self.why}"


def decide(me: str, peers: tuple[str, ...], said: dict[str, str], *, fresh: bool, quorate: bool) -> Decision:
    """What node *me* does, given what each of *peers* (in the configured order) has *said*.

    A node with data starts with it: RabbitMQ itself finds its peers again, or waits for the one that stopped last.
    Only while another node forms the cluster does it wait: that one may be forgetting this node. A fresh node joins a
    cluster that runs; it founds one only when every peer has said that it is fresh as well, and it is the first of
    them: so one cluster comes to be, and never one beside data that somebody holds.
    """
    if not fresh:
        forming = [name for name in peers if name != me and said.get(name) == FORM]
        if forming:
            return Decision("wait", f"{forming[0]} is forming the cluster")
        return Decision("rejoin", "this node has the data of its cluster and starts with it")
    running = tuple(name for name in peers if name != me and said.get(name) == RUN)
    if running:
        return Decision("join", f"{', '.join(running)} runs", running)
    if not quorate:
        return Decision("wait", "this partition has no quorum")
    for word, why in (
        (DATA, "has data and starts first"),
        (FORM, "is forming the cluster"),
        (LEFT, "has data, though old ones"),
        (PAUSED, "has paused, and goes on when it sees most of the others"),
    ):
        others = [name for name in peers if name != me and said.get(name) == word]
        if others:
            return Decision("wait", f"{others[0]} {why}")
    missing = [name for name in peers if name not in said]
    if missing:
        return Decision("wait", f"{', '.join(missing)} has not said yet whether it has data")
    if peers[0] != me:
        return Decision("wait", f"{peers[0]} forms the cluster")
    return Decision("form", "every node is fresh and this one is the first of them")


def forsaken(me: str, peers: tuple[str, ...], said: dict[str, str], *, most_suffice: bool = False) -> tuple[str, ...]:
    """The peers that a start on *me* waits for although nobody starts them; *said* as for :func:`decide`.

    While a start is under way Pacemaker begins nothing new, so a peer that failed a moment later is started only when
    this start has ended. Others that wait just so help nobody; one that runs or forms makes every wait worth it. One
    that has paused may go on, or has to be started anew. Where *most_suffice*, a majority with data waits for nobody.
    """
    others = [name for name in peers if name != me]
    if any(said.get(name) in (RUN, FORM) for name in others):
        return ()
    if most_suffice and 2 * (1 + sum(said.get(name) == DATA for name in others)) > len(peers):
        return ()
    return tuple(name for name in others if said.get(name, PAUSED) == PAUSED)


# With Khepri there are no tables to have from a peer: a broker that boots waits until most of them can elect a leader.
_LED = "Found the following metadata store members"
# What the one logs whose Mnesia has crashed, and the one that was connecting to it.
_COLLIDED = ("mnesia_monitor crashed", "{connect_nodes,")


def has_tables(log: list[str]) -> bool:
    """Whether the broker, by the lines that it has logged since its start, has its tables, or a leader for them."""
    return any("Successfully synced tables" in line or _LED in line for line in log)


def collided(log: list[str]) -> bool:
    """Whether the broker, by the lines that it has logged since its start, cannot boot because another one does.

    Each agrees with one that runs on Mnesia's protocol, before it begins with its own tables. If a third one connects
    just then, Mnesia crashes (rabbitmq/rabbitmq-server#15502), and both end ten seconds later.
    """
    return any(words in line for line in log for words in _COLLIDED)


def waits(log: list[str], *, khepri: bool = False) -> bool:
    """Whether the broker, by the lines that it has logged since its start, waits for a peer to have its tables from.

    With *khepri* it says nothing of the wait, only of its end.
    """
    if khepri:
        return bool(log) and not has_tables(log)
    waiting = False
    for line in log:
        if "Waiting for Mnesia tables" in line:
            waiting = True
        elif "Successfully synced tables" in line:
            waiting = False
    return waiting
