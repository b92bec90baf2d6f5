"""Decide how NDB data nodes start after a total outage. All functions are pure.

With all data nodes present, NDB restarts from the newest data by itself. A partial start needs ``--nowait-nodes``, and
loses whatever only the missing nodes have. The evidence is in each node's system file: its last global checkpoint, and
the nodes that were down at that time (see :mod:`quorate.agents.ndb.state`).

A node that missed a checkpoint was down, and can only have returned by joining the nodes that completed it, so they
have all its data. A node that took part in the newest known checkpoint may have continued alone, and others may have
rejoined it. Nothing is proven until every such node is present with its data. A node whose files are unreadable, or
whose data has diverged (:mod:`quorate.agents.common.timeline`), counts as absent.

Each node decides only once attrd shows its own state, and so all earlier states. NDB waits for every node that is
not excluded, and of any two nodes at most one can exclude the other. Two clusters therefore cannot form,
unless someone starts a data node by hand. :func:`check_join` and :func:`find_split_brain` protect the data then.
"""

from __future__ import annotations

from quorate.agents.common.decision import StartDecision, StartStep
from quorate.agents.ndb.state import EMPTY, RUN, UNREACHABLE, UNREADABLE, WAIT, NdbState
from quorate.agents.ndb.sysfile import GCI_TOLERANCE


def decide(
    me: str,
    groups: tuple[tuple[str, ...], ...],
    states: dict[str, NdbState],
    *,
    quorate: bool,
    ineligible: frozenset[str] = frozenset(),
    timeline_is_current: bool = True,
) -> StartDecision:
    """Decide what data node *me* does next.

    Args:
        me: This node's name.
        groups: The node groups. The nodes of one group hold the same rows.
        states: Each node's published state. A running node that no management node sees started is UNREACHABLE.
        quorate: Whether this Pacemaker partition has quorum.
        ineligible: Nodes that count as absent, because their data has diverged or was erased.
        timeline_is_current: Whether a forced start unknown to the node with the newest data can be ruled out.
    """
    nodes = [node for group in groups for node in group]
    running = [node for node in nodes if node != me and node in states and states[node].phase == RUN]
    if running:
        return StartDecision(StartStep.JOIN, f"{running[0]} is running")
    if not quorate:
        return StartDecision(StartStep.WAIT, "this partition has no quorum")
    if me not in states or states[me].phase != WAIT:
        return StartDecision(StartStep.WAIT, "attrd has not confirmed this node's position yet")
    present = {
        node: state
        for node, state in states.items()
        if state.phase == WAIT and state.gci != UNREADABLE and node not in ineligible
    }
    if me not in present:
        cause = "data has diverged or was erased" if me in ineligible else "files are damaged or unreadable"
        return StartDecision(StartStep.WAIT, f"Cannot start: this node's {cause}", unproven=True)
    if split := find_split_brain(present):
        return StartDecision(StartStep.REFUSE, f"Split brain: {' and '.join(split)} each ran without the other")
    missing = tuple(node for node in nodes if node not in present)
    if not missing:
        return StartDecision(StartStep.BOOTSTRAP, "all data nodes are present")
    return (
        _wait_for_every_group(groups, present)
        or (_start_if_proven(nodes, present, missing) if timeline_is_current else None)
        or _start_if_loss_accepted(states, present, missing)
    )


def _wait_for_every_group(groups: tuple[tuple[str, ...], ...], present: dict[str, NdbState]) -> StartDecision | None:
    """Invariant: a partial start has a copy of every row, so it never creates an empty cluster."""
    for group in groups:
        if not any(node in present and present[node].gci > EMPTY for node in group):
            return StartDecision(StartStep.WAIT, f"none of {', '.join(group)} is available with data")
    return None


def _start_if_proven(nodes: list[str], present: dict[str, NdbState], missing: tuple[str, ...]) -> StartDecision | None:
    """Invariant: every node that took part in the newest known checkpoint is present with its data."""
    gci = max(state.gci for state in present.values())
    latest = [state for state in present.values() if state.gci == gci]
    participants = [node for node in nodes if not all(node in state.down for state in latest)]
    if all(node in present and present[node].gci > EMPTY for node in participants):
        return StartDecision(StartStep.BOOTSTRAP, f"{', '.join(missing)} went down before the others", missing)
    return None


def _start_if_loss_accepted(
    states: dict[str, NdbState], present: dict[str, NdbState], missing: tuple[str, ...]
) -> StartDecision:
    """Invariant: a start that can lose data needs the operator's consent for every missing node."""
    names = ", ".join(missing)
    given_up = {node for state in present.values() for node in state.given_up}
    # A missing node whose published state is not WAIT has only just died, and Pacemaker is about to restart it.
    restarting = any(node in states and states[node].phase != WAIT for node in missing)
    if given_up.issuperset(missing) and not restarting:
        return StartDecision(StartStep.BOOTSTRAP, f"no longer waiting for {names}", missing, unproven=True)
    return StartDecision(StartStep.WAIT, f"Cannot start: {names} may have newer data", unproven=not restarting)


def check_join(me: str, own: NdbState, running: dict[str, NdbState]) -> StartDecision | None:
    """Return why node *me* with the data *own* may not join the *running* nodes, or None if it may.

    Invariant: a node restart overwrites no checkpoint that the cluster lacks. NDB does not check this.
    """
    if cause := divergence(me, own, running):
        return StartDecision(StartStep.REFUSE, cause)
    if all(_missed_last_checkpoint(node, own) and me not in state.shared for node, state in running.items()):
        return StartDecision(StartStep.WAIT, f"the checkpoints of {', '.join(running)} are not published yet")
    return None


def divergence(me: str, own: NdbState, running: dict[str, NdbState]) -> str:
    """Return a message if node *me* with the data *own* has checkpoints that a *running* node lacks, or else "".

    A running node that missed our last checkpoint has started since. It then published the last checkpoint that it
    shares with us, which is our last one unless it belongs to another cluster.
    """
    for node, state in running.items():
        if _missed_last_checkpoint(node, own) and own.gci > state.shared.get(me, own.gci) + GCI_TOLERANCE:
            return f"Data diverged from the cluster after position {own.down[node]}"
    return ""


def _missed_last_checkpoint(node: str, state: NdbState) -> bool:
    return state.down.get(node, state.gci) < state.gci - GCI_TOLERANCE


def find_split_brain(states: dict[str, NdbState]) -> tuple[str, str] | None:
    """Return two nodes that each completed checkpoints without the other, or None."""
    for one, state in states.items():
        for other, other_state in states.items():
            if (
                one < other
                and _continued_without(one, state, other_state)
                and _continued_without(other, other_state, state)
            ):
                return one, other
    return None


def _continued_without(node: str, state: NdbState, other: NdbState) -> bool:
    """Return whether *node* completed checkpoints after *other* had recorded it as down."""
    return node in other.down and state.gci > other.down[node] + GCI_TOLERANCE


def peers_not_starting(me: str, nodes: tuple[str, ...], states: dict[str, NdbState]) -> bool:
    """Return whether the start on *me* is waiting for nodes that the current transition is not starting.

    Pacemaker begins no new transition while a start is running, so it cannot start a node that failed or came online
    in the meantime.
    """
    return peer_needs_recovery(me, states) or any(node not in states for node in nodes if node != me)


def peer_needs_recovery(me: str, states: dict[str, NdbState]) -> bool:
    """Return whether another data node has crashed and Pacemaker has not recovered it yet."""
    return any(state.phase == UNREACHABLE for node, state in states.items() if node != me)


def launch_is_obsolete(launched: StartDecision, current: StartDecision) -> bool:
    """Return whether a data node started under decision *launched* is waiting for nodes that will not come."""
    return current.action in (StartStep.WAIT, StartStep.REFUSE) or not set(current.without) <= set(launched.without)
