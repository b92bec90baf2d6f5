"""Elect the node that bootstraps a Galera cluster. All functions are pure.

Every node runs :func:`decide` on the same published states (see :mod:`quorate.agents.galera.state`). Only the most
advanced of *all* nodes may bootstrap, and it publishes ``boot`` until it is running, so two nodes never elect
themselves. It starts its server only after the waiting nodes have dropped their saved views, which the new primary
component makes obsolete.

A peer without a usable position is waited for, unless the others can prove that it has nothing newer, or the operator
has accepted the loss. :mod:`quorate.agents.common.timeline` keeps such a peer out of the cluster if the peer returns
with other transactions.
"""

from __future__ import annotations

from quorate.agents.common.decision import StartDecision, StartStep
from quorate.agents.galera.state import (
    BOOT,
    DISK_FULL,
    INCOMPLETE_SST,
    INTERRUPTED_DDL,
    JOIN,
    NON_PRIMARY,
    NORMAL,
    RECOVERED,
    RUN,
    SAFE_TO_BOOTSTRAP,
    STANDALONE,
    SYNC,
    UNKNOWN,
    UNREACHABLE,
    WAIT,
    GaleraState,
)

# Among nodes with the same seqno, the highest value bootstraps.
_TIE_BREAK = {SAFE_TO_BOOTSTRAP: 6, STANDALONE: 5, NORMAL: 4, DISK_FULL: 3, RECOVERED: 2, INTERRUPTED_DDL: 1}


def decide(
    me: str,
    peers: tuple[str, ...],
    states: dict[str, GaleraState],
    *,
    quorate: bool,
    lost: frozenset[str] = frozenset(),
    ineligible: frozenset[str] = frozenset(),
    timeline_is_current: bool = True,
) -> StartDecision:
    """Decide what node *me* does next.

    Args:
        me: This node's name.
        peers: All nodes, in the configured order.
        states: Each node's published state. A running node whose group port does not answer is UNREACHABLE.
        quorate: Whether this Pacemaker partition has quorum.
        lost: Nodes whose newer data the operator accepts losing, with ``quorate-recover``.
        ineligible: Nodes that count as absent, because their data has diverged or was erased.
        timeline_is_current: Whether a forced bootstrap unknown to the best node can be ruled out.
    """
    return (
        _join_running_cluster(me, states)
        or _wait_for_quorum_and_bootstrap(me, states, quorate)
        or _refuse_unrelated_data(states)
        or _wait_for_servers_to_stop(states)
        or _elect(me, peers, _candidates(states, ineligible), lost=lost, timeline_is_current=timeline_is_current)
    )


def _join_running_cluster(me: str, states: dict[str, GaleraState]) -> StartDecision | None:
    """Invariant: an SST only overwrites a datadir that is empty or belongs to the donor's cluster."""
    running = [name for name in states if name != me and states[name].phase == RUN]
    if not running:
        return None
    mine = states.get(me)
    if mine is None:
        return StartDecision(StartStep.WAIT, "attrd has not confirmed this node's position yet")
    if mine.fresh and not mine.empty:
        return StartDecision(
            StartStep.REFUSE, "Not joining: an SST would overwrite databases that have no Galera history"
        )
    for name in running:
        if not mine.fresh and not states[name].fresh and mine.uuid != states[name].uuid:
            return StartDecision(
                StartStep.REFUSE, f"Not joining: this node's data belongs to a different cluster than {name}'s"
            )
    return StartDecision(StartStep.JOIN, f"{running[0]} is in a primary component")


def _wait_for_quorum_and_bootstrap(me: str, states: dict[str, GaleraState], quorate: bool) -> StartDecision | None:
    """Invariant: at most one node bootstraps at a time, and only with quorum."""
    if not quorate:
        return StartDecision(StartStep.WAIT, "this partition has no quorum")
    booting = [name for name in states if name != me and states[name].phase == BOOT]
    return StartDecision(StartStep.WAIT, f"{booting[0]} is bootstrapping") if booting else None


def _refuse_unrelated_data(states: dict[str, GaleraState]) -> StartDecision | None:
    """Invariant: the agent never chooses between two databases that share no history."""
    clusters = {state.uuid for state in states.values() if state.comparable}
    if len(clusters) > 1:
        return StartDecision(StartStep.REFUSE, "Cannot bootstrap: the nodes' data belongs to different clusters")
    standalone = sorted(name for name in states if states[name].condition == STANDALONE)
    if len(standalone) > 1 and not clusters:
        return StartDecision(
            StartStep.REFUSE, f"Cannot bootstrap: {' and '.join(standalone)} each have standalone databases"
        )
    return None


def _wait_for_servers_to_stop(states: dict[str, GaleraState]) -> StartDecision | None:
    """Invariant: no bootstrap while a server may still be changing its data."""
    for name, state in states.items():
        if state.phase == NON_PRIMARY:
            return StartDecision(StartStep.WAIT, f"{name} runs outside the primary component and must be stopped first")
    if unreachable := [name for name, state in states.items() if state.phase == UNREACHABLE]:
        return StartDecision(StartStep.WAIT, f"no connection to the Galera port on {', '.join(unreachable)}")
    active = [name for name, state in states.items() if not state.at_rest]
    return StartDecision(StartStep.WAIT, f"{', '.join(active)} has not reported its position yet") if active else None


def _candidates(states: dict[str, GaleraState], ineligible: frozenset[str]) -> dict[str, GaleraState]:
    """Return the nodes whose data can be ranked. The others count as absent, never as empty."""
    unranked = (UNKNOWN, STANDALONE) if any(state.comparable for state in states.values()) else (UNKNOWN,)
    return {name: state for name, state in states.items() if name not in ineligible and state.condition not in unranked}


def _elect(
    me: str, peers: tuple[str, ...], candidates: dict[str, GaleraState], lost: frozenset[str], timeline_is_current: bool
) -> StartDecision:
    """Invariant: the bootstrap node has every committed transaction, except those that only *lost* nodes have."""
    present = [name for name in peers if name in candidates]
    missing = tuple(name for name in peers if name not in candidates)
    waiting = StartDecision(
        StartStep.WAIT, f"Cannot bootstrap: {', '.join(missing)} may have newer data", unproven=True
    )
    if all(state.empty for state in candidates.values()):
        if missing:
            return waiting
        if any(state.condition == INCOMPLETE_SST for state in candidates.values()):
            return StartDecision(StartStep.WAIT, "every node is empty or has an incomplete SST")
    best = max(present, key=lambda name: _rank(candidates[name]))
    left_last = timeline_is_current and candidates[best].condition == SAFE_TO_BOOTSTRAP
    proven = not missing or left_last or (timeline_is_current and last_views_complete(peers, present, candidates))
    if not proven and not lost.issuperset(missing):
        return waiting
    if best != me:
        return StartDecision(
            StartStep.WAIT, f"{best} has the newest data ({candidates[best].seqno}) and should bootstrap"
        )
    reason = f"this node has the newest data ({candidates[me].seqno}) of {', '.join(present)}"
    # Record a fork of the timeline even if no absent node can have newer data. The proof may rest on safe_to_bootstrap,
    # which operators also set by hand, e.g. after restoring a backup.
    return StartDecision(StartStep.BOOTSTRAP, reason, missing, unproven=not proven)


def _rank(state: GaleraState) -> tuple[bool, int, int, int]:
    """Return the key by which the bootstrap candidates are ordered.

    Nodes with equally good data take turns, so a node whose server cannot start does not block the other nodes.
    """
    return not state.empty, state.seqno, _TIE_BREAK.get(state.condition, 0), -state.failures


def last_views_complete(peers: tuple[str, ...], present: list[str], states: dict[str, GaleraState]) -> bool:
    """Return whether the saved views prove that no absent node has committed anything newer.

    The views prove this if the *present* nodes are a majority, and the last primary view of each contains only present
    nodes. Any later primary component would have included one of them, and would then be that node's last view.
    """
    present_ids = {states[name].view[0] for name in present if states[name].view}
    together = all(states[name].view and present_ids.issuperset(states[name].view) for name in present)
    return together and 2 * len(present) > len(peers)


def rival_claims(peers: tuple[str, ...], states: dict[str, GaleraState]) -> tuple[str, ...]:
    """Return two nodes that each claim to have been in the last primary component without the other, or nothing.

    Among nodes on one timeline, that means a split brain, in which a higher seqno does not include the lower ones.
    """
    alone = [name for name in peers if name in states and states[name].condition == SAFE_TO_BOOTSTRAP]
    crashed = [name for name in peers if name in states and states[name].view and name not in alone]
    rivals = [*alone, *(crashed[:1] if alone and last_views_complete(peers, crashed, states) else ())]
    return tuple(rivals[:2]) if len(rivals) > 1 else ()


def peers_yet_to_acknowledge(me: str, states: dict[str, GaleraState]) -> tuple[str, ...]:
    """Return the peers that still publish a saved view, and so have not acknowledged the bootstrap of *me*."""
    return tuple(name for name, state in states.items() if name != me and state.view)


def restore_view(current: GaleraState, earlier: GaleraState | None) -> GaleraState:
    """Return *earlier* if the two states differ only in the view, which a peer drops to acknowledge a bootstrap."""

    def without_view(state: GaleraState) -> tuple[str, str, int, str]:
        return state.phase, state.uuid, state.seqno, state.condition

    return earlier if earlier and without_view(earlier) == without_view(current) else current


def earlier_joiners(me: str, peers: tuple[str, ...], states: dict[str, GaleraState]) -> tuple[str, ...]:
    """Return the nodes that should join before *me*: those already joining, and waiting ones whose turn is earlier.

    Servers that join at the same time block each other for 5 s. A server that enters the cluster during another
    server's state transfer can also fail with "IST didn't contain all write sets" (both with Galera 26.4.23).

    A node whose server has crashed while starting joins last. If that server crashed again as the second member, the
    bootstrap node would lose its quorum.
    """
    turns = {name: (states[name].failures if name in states else 0, index) for index, name in enumerate(peers)}
    phases = {name: states[name].phase for name in peers if name in states and name != me}
    return tuple(
        name for name, phase in phases.items() if phase in (JOIN, SYNC) or (phase == WAIT and turns[name] < turns[me])
    )


def peers_not_starting(me: str, peers: tuple[str, ...], states: dict[str, GaleraState]) -> bool:
    """Return whether the start on *me* is waiting for peers that the current transition is not starting.

    Pacemaker begins no new transition while a start is running, so it cannot recover a peer that failed since. WAIT
    does not count as progress: the value remains after a failed start, and an elected node soon changes to BOOT.
    """
    if peer_needs_recovery(me, states):
        return True
    return not any(name in states and states[name].phase in (BOOT, JOIN, SYNC) for name in peers if name != me)


def peer_needs_recovery(me: str, states: dict[str, GaleraState]) -> bool:
    """Return whether Pacemaker must stop another node first, because its server has crashed or is non-primary."""
    return any(state.phase in (UNREACHABLE, NON_PRIMARY) for name, state in states.items() if name != me)
