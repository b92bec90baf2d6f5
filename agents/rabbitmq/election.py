"""Pure rules that decide how a node boots, given the states that all nodes have published.

In every rule, *me* is the deciding node and *peers* are all nodes, including *me*, in the configured order. Nodes that
are down or have published nothing are missing from *states*. *statuses* are states without their details.

Boot order matters with Mnesia. If all members boot together and none knows that it stopped last, Mnesia picks the
tables by timing or by node name. The tables of a broker that stopped earlier bring back its outdated queues.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING

from quorate.agents.rabbitmq.state import DATA, FORM, FRESH, LEFT, PAUSED, RUN, Candidate

if TYPE_CHECKING:
    from quorate.agents.rabbitmq.state import States


Candidates = Mapping[str, Candidate]

# Seconds that the node elected for UNPAUSE gets to load its tables, before it lets another node try instead.
UNPAUSE_TURN = 45.0


class StartAction(StrEnum):
    WAIT = "wait"
    # Create a new, empty cluster.
    FORM = "form"
    # Join the cluster of BootDecision.peers as an empty node.
    JOIN = "join"
    # Move the database aside, then join BootDecision.peers.
    JOIN_AS_NEW = "join-as-new"
    # Boot with the existing database. RabbitMQ reconnects to its peers, or waits for the one that stopped last.
    REJOIN = "rejoin"
    # Boot first, without waiting for any peer.
    FORCE_BOOT = "force-boot"
    # Remove BootDecision.peers from the cluster, then boot first.
    FORGET_ABSENT = "forget-absent"
    # Boot before the other stopped nodes, to give a paused broker its majority back.
    UNPAUSE = "unpause"


# Actions that only one node may take at a time.
EXCLUSIVE = (StartAction.FORCE_BOOT, StartAction.FORGET_ABSENT, StartAction.UNPAUSE)
# Actions that boot an existing database, either with its own tables or with a peer's.
USES_OWN_TABLES = (StartAction.FORCE_BOOT, StartAction.FORGET_ABSENT)
USES_PEER_TABLES = (StartAction.REJOIN, StartAction.UNPAUSE)
JOINS = (StartAction.JOIN, StartAction.JOIN_AS_NEW)


@dataclass(frozen=True)
class BootDecision:
    """An action, the reason to log for it, and the peers that it applies to."""

    action: StartAction
    reason: str
    peers: tuple[str, ...] = ()

    def __repr__(self) -> str:
        return f"{self.action}: {self.reason}"


def wait(reason: str) -> BootDecision:
    return BootDecision(StartAction.WAIT, reason)


def decide(me: str, peers: tuple[str, ...], statuses: States, *, fresh: bool, quorate: bool) -> BootDecision:
    """Choose between forming, joining and rejoining. After an outage, the ``elect_*`` rules refine REJOIN.

    Invariants:
        A cluster is formed only by the first peer, with quorum, after every peer has reported that it has no data.
        A node with data waits while another node bootstraps, because that node may be removing it.
    """

    def others_with(status: str) -> tuple[str, ...]:
        return tuple(node for node in peers if node != me and statuses.get(node) == status)

    if not fresh:
        if bootstrapping := others_with(FORM):
            return wait(f"{bootstrapping[0]} is bootstrapping the cluster")
        return BootDecision(StartAction.REJOIN, "this node is a member and has a database")
    if running := others_with(RUN):
        return BootDecision(StartAction.JOIN, f"the cluster is running on {', '.join(running)}", running)
    if not quorate:
        return wait("this partition has no quorum")
    for status, reason in (
        (DATA, "has data and must start first"),
        (FORM, "is bootstrapping the cluster"),
        (LEFT, "has a database from an earlier membership"),
        (PAUSED, "is paused until it can reach a majority"),
    ):
        if others := others_with(status):
            return wait(f"{others[0]} {reason}")
    if missing := [node for node in peers if node not in statuses]:
        return wait(f"no state published yet by {', '.join(missing)}")
    if peers[0] != me:
        return wait(f"{peers[0]} will form the cluster")
    return BootDecision(StartAction.FORM, "all nodes are empty and this is the first peer")


def decide_after_removal(members: tuple[str, ...], statuses: States) -> BootDecision:
    """Decide for a node that was removed from the cluster, which now consists of *members*.

    Invariant: it never boots with its old database, and joins only when a majority of the members is running. Quorum
    queues need that majority to drop the node's old replicas.
    """
    running = tuple(node for node in members if statuses.get(node) == RUN)
    if 2 * len(running) > len(members):
        reason = f"this node was removed from the cluster running on {', '.join(running)}"
        return BootDecision(StartAction.JOIN_AS_NEW, reason, running)
    return wait("this node was removed from the cluster and needs a running majority to join")


def elect_after_outage(me: str, peers: tuple[str, ...], states: States) -> BootDecision:
    """Elect the node that boots first when no broker is running and no absent peer was given up.

    The winner needs ``force_boot``: even the last broker to stop waits for peers that it never saw leave.

    Invariants:
        At most one node gets FORCE_BOOT, and that node has every confirmed message.
        At least one candidate does not get WAIT.
    """
    candidates = _candidates(states)
    for node, value in states.items():
        if value == RUN or (node in candidates and not candidates[node].last_write):
            return BootDecision(StartAction.REJOIN, f"{node} can provide the Mnesia tables")
    last = _stopped_last([node for node in peers if node in candidates], peers, candidates)
    if me not in last:
        return wait(f"{', '.join(last)} stopped later and must boot first")
    others = frozenset(peers) - {me}
    saw_me_stop = {node for node, candidate in candidates.items() if me in candidate.stopped_earlier}
    if others and others <= candidates[me].stopped_earlier and not others & saw_me_stop:
        return BootDecision(StartAction.FORCE_BOOT, "this broker stopped last")
    # An absent node is known to be outdated only if a majority saw it stop.
    outdated = frozenset(peers).intersection(*[candidates[node].stopped_earlier for node in last])
    absent = others - states.keys() - (outdated if 2 * len(last) > len(peers) else frozenset())
    if absent:
        return BootDecision(StartAction.REJOIN, f"absent peers may have newer data: {', '.join(sorted(absent))}")
    if not any(candidates[node].stopped_earlier for node in last):
        return BootDecision(StartAction.REJOIN, "all brokers stopped at the same time")
    newest = _written_last(last, peers, candidates)
    if newest != me:
        return wait(f"{newest} has the newest data and must boot first")
    return BootDecision(StartAction.FORCE_BOOT, "this node has the newest data and some peers are outdated")


def elect_without_absent(me: str, peers: tuple[str, ...], states: States) -> BootDecision:
    """Elect the node that removes the given-up peers and boots first. Requires quorum and no running broker.

    Invariants:
        At most one node gets FORGET_ABSENT: the one with the newest data among the present nodes.
        All present candidates must agree on who was given up. A node that still waits may have a booting broker.
    """
    candidates = _candidates(states)
    given_up = candidates[me].given_up
    present = [node for node in peers if node not in given_up]
    if missing := [node for node in present if node not in states]:
        return wait(f"no state published yet by {', '.join(missing)}")
    with_data = [node for node in present if node in candidates]
    if disagreeing := [node for node in with_data if candidates[node].given_up != given_up]:
        return wait(f"{disagreeing[0]} is still waiting for {', '.join(sorted(given_up))}")
    newest = _written_last(_stopped_last(with_data, peers, candidates), peers, candidates)
    if newest != me:
        return wait(f"{newest} has the newest data and must boot first")
    return BootDecision(StartAction.FORGET_ABSENT, "this node has the newest available data", tuple(sorted(given_up)))


def elect_to_unpause(me: str, peers: tuple[str, ...], states: States) -> BootDecision:
    """Elect the node that boots when a broker is paused and none is running.

    A paused broker resumes by booting again. If all members booted together, Mnesia could pick outdated tables and
    lose what the paused broker has confirmed. So if one more node makes a majority, only one boots.

    Invariants:
        At most one node gets UNPAUSE, preferably one that stopped early and therefore waits for a peer's tables.
        No node gets UNPAUSE if a candidate has newer data than the paused broker.
    """
    paused = [node for node in peers if states.get(node) == PAUSED]
    candidates = _candidates(states)
    if 2 * (len(paused) + 1) <= len(peers) or not all(candidate.last_write for candidate in candidates.values()):
        return BootDecision(StartAction.REJOIN, f"{paused[0]} can provide the Mnesia tables")
    present = [node for node in peers if node in candidates]
    if newer := [node for node in present if candidates[node].stopped_earlier.intersection(paused)]:
        # The paused broker's monitor will fail after pause_timeout. Then elect_after_outage applies.
        return wait(f"{paused[0]} is paused and must restart, because {newer[0]} has newer data")
    last = _stopped_last(present, peers, candidates)
    first = next((node for node in present if node not in last), present[0])
    if first == me:
        return BootDecision(StartAction.UNPAUSE, f"{paused[0]} is paused and will resume when this node boots")
    return wait(f"{paused[0]} is paused and will resume when {first} boots")


def review_unpause(me: str, peers: tuple[str, ...], states: States, elapsed: float, *, gave_way: bool) -> BootDecision:
    """Decide for the winner of UNPAUSE, whose broker still has no tables *elapsed* seconds after it was spawned.

    UNPAUSE keeps the other nodes waiting, and REJOIN lets them boot too. With WAIT, this node gives way: it must end
    its broker, and then leave the election. *gave_way* says whether its previous turn ended like that.

    Invariants:
        Two nodes boot together only if a running broker can provide the tables.
        A node gives way only to one that :func:`elect_to_unpause` then elects.
        It never gives way twice in a row, because it may only be slow, and the other node may be the broken one.
    """
    others = {node: value for node, value in states.items() if node != me}
    if running := [node for node in peers if others.get(node) == RUN]:
        return BootDecision(StartAction.REJOIN, f"{running[0]} has resumed and can provide the Mnesia tables")
    if elapsed > UNPAUSE_TURN and not gave_way and PAUSED in others.values():
        for node in _candidates(others):
            if elect_to_unpause(node, peers, others).action is StartAction.UNPAUSE:
                return wait(f"{node} boots instead")
    return BootDecision(StartAction.UNPAUSE, "no broker has resumed yet")


def conflicting_peers(me: str, peers: tuple[str, ...], states: States, non_members: frozenset[str]) -> frozenset[str]:
    """Return the peers beside which this node would be a second cluster. Its database does not list *non_members*.

    Invariants:
        A database that lists no peer boots only if every present peer is going to join it.
        Any other database boots beside running peers only if it lists one of them. The rest may have joined later.
    """
    if non_members >= set(peers) - {me}:
        return frozenset(node for node in non_members if states.get(node) not in (None, FRESH, LEFT))
    running = frozenset(node for node in peers if node != me and states.get(node) == RUN)
    return running if running <= non_members else frozenset()


def peers_not_starting(
    me: str, peers: tuple[str, ...], statuses: States, *, majority_suffices: bool = False
) -> tuple[str, ...]:
    """Return the down or paused peers that this start waits for, but that the current transition does not start.

    Pacemaker schedules nothing new until this start returns, so waiting for them is pointless. The result is empty if
    a peer is running or bootstrapping, or if *majority_suffices* (Khepri) and a majority is starting with data.
    """
    others = [node for node in peers if node != me]
    if any(statuses.get(node) in (RUN, FORM) for node in others):
        return ()
    if majority_suffices and 2 * (1 + sum(statuses.get(node) == DATA for node in others)) > len(peers):
        return ()
    return tuple(node for node in others if statuses.get(node) in (None, PAUSED))


def _candidates(states: States) -> dict[str, Candidate]:
    return {node: candidate for node, value in states.items() if (candidate := Candidate.decode(value))}


def _written_last(nodes: list[str], peers: tuple[str, ...], candidates: Candidates) -> str:
    """Break a tie by write time, then by peer order. Clocks differ between nodes, so the stop order is used first."""
    return max(nodes, key=lambda node: (candidates[node].last_write, -peers.index(node)))


def _stopped_last(nodes: list[str], peers: tuple[str, ...], candidates: Candidates) -> list[str]:
    """Return the *nodes* that stopped last, or all of them if partitions have made the order cyclic."""
    earlier = _stop_order(peers, candidates)

    def stopped_after(node: str, other: str) -> bool:
        saw_other_stop = other in candidates[node].stopped_earlier
        if not saw_other_stop or node not in candidates[other].stopped_earlier:
            return saw_other_stop
        # Two nodes each saw the other stop: they were partitioned, or one node was restarted in between.
        if (other in earlier[node]) is not (node in earlier[other]):
            return other in earlier[node]
        return candidates[node].last_write > candidates[other].last_write

    return [node for node in nodes if not any(stopped_after(other, node) for other in nodes)] or nodes


def _stop_order(peers: tuple[str, ...], candidates: Candidates) -> dict[str, set[str]]:
    """Map each candidate to the candidates that are known, without using clocks, to have stopped before it."""
    saw_stop = {node: candidate.stopped_earlier & candidates.keys() for node, candidate in candidates.items()}
    undisputed = {node: {other for other in others if node not in saw_stop[other]} for node, others in saw_stop.items()}
    earlier = _transitive_closure(undisputed)
    if not candidates.keys() >= set(peers):
        return earlier
    # All nodes have reported. Two that saw each other stop, and that no third node can order, were partitioned.
    # The majority side kept running.
    majority = {node for node, candidate in candidates.items() if 2 * len(candidate.stopped_earlier) < len(peers)}
    for node in majority:
        minority = saw_stop[node] - majority - earlier[node]
        earlier[node] |= {other for other in minority if node not in earlier[other]}
    return _transitive_closure(earlier)


def _transitive_closure(edges: dict[str, set[str]]) -> dict[str, set[str]]:
    closure = {}
    for node, frontier in edges.items():
        reached: set[str] = set()
        while frontier:
            reached = reached | frontier
            frontier = set().union(*(edges[other] for other in frontier)) - reached
        closure[node] = reached
    return closure
