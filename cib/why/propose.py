"""Search for the smallest set of changes that reaches a goal, by simulating each on a copy of the CIB."""

from __future__ import annotations

import copy
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field

from quorate.cib.query.resources import PROMOTED_ROLES
from quorate.cib.scheduler.agent_attributes import set_agent_attributes, set_promotion_scores
from quorate.cib.scheduler.result import Simulation
from quorate.cib.scheduler.runner import MAX_TRANSITIONS, parse, simulate
from quorate.cib.why.bundles import on_hosts
from quorate.cib.why.cause import Change
from quorate.cib.why.situation import Situation, available_instances, reachable_nodes
from quorate.lib.errors import Failed

MAX_CANDIDATES = 6
"""The maximum number of candidate changes that are simulated on their own."""

Goal = Callable[[Simulation], bool]


@dataclass(frozen=True)
class Proposal:
    """Changes that together reached the goal in a simulation, and the additional scheduler *actions* they caused."""

    changes: tuple[Change, ...]
    actions: tuple[str, ...] = field(default=())


def proposals(
    situation: Situation, candidates: Iterable[Change], last_resort: Change | None, goal: Goal, limit: int = 2
) -> tuple[Proposal, ...]:
    """Return up to *limit* single *candidates* that reach *goal*, or else one minimal combination of them.

    *last_resort* (a forced move) is added to the combination only if the candidates are not sufficient. Changes that
    reach the goal at the expense of another resource are left out.
    """
    by_text: dict[str, Change] = {}
    for change in candidates:
        by_text.setdefault(change.text, change)
    distinct = tuple(by_text.values())
    found: list[Proposal] = []
    for change in distinct[:MAX_CANDIDATES]:
        verified = _simulate_changes(situation, (change,), goal)
        if verified:
            found.append(verified)
        if len(found) == limit:
            break
    if found:
        return tuple(found)
    extra = (
        (last_resort,) if last_resort is not None and last_resort.crm not in {change.crm for change in distinct} else ()
    )
    for combination in dict.fromkeys((distinct, (*distinct, *extra))):
        if len(combination) > len(found) and (verified := _simulate_changes(situation, combination, goal)):
            return (_minimize(situation, verified, goal),)
    return ()


def _minimize(situation: Situation, proposal: Proposal, goal: Goal) -> Proposal:
    """Remove the changes that *proposal* does not need to reach *goal*."""
    best = proposal
    # Causes list their preferred change first, so try to drop the later ones first.
    for change in reversed(proposal.changes):
        rest = tuple(each for each in best.changes if each is not change)
        if rest and (verified := _simulate_changes(situation, rest, goal)):
            best = verified
    return best


def _simulate_changes(situation: Situation, changes: Sequence[Change], goal: Goal) -> Proposal | None:
    root = copy.deepcopy(situation.cib.root)
    for change in changes:
        change.edit(root)
    injections = [each for change in changes for each in change.injections]
    actions: list[str] = []
    baseline = {str(action) for action in situation.current.actions}
    # Only new instances are assumed to be healthy. The agents of running ones have already set their attributes.
    running = {
        (each.resource, node)
        for each in situation.current.active
        for node in (each.node, *situation.guests_on(each.node))
    }
    try:
        for _ in range(MAX_TRANSITIONS):
            result = simulate(root, injections, now=situation.timestamp)
            actions += [str(action) for action in result.actions if str(action) not in baseline]
            state = on_hosts(situation.cib, result)
            if goal(state) and not _is_harmful(situation.planned, state, changes):
                return Proposal(tuple(changes), tuple(dict.fromkeys(actions)))
            root, injections = parse(result.after), []
            changed = set_promotion_scores(root, result, running) | set_agent_attributes(root, result, running)
            if result.settled and not changed:
                return None
    except Failed:
        # crm_simulate rejected the changed CIB.
        return None
    return None


def _is_harmful(before: Simulation, after: Simulation, changes: Sequence[Change]) -> bool:
    """Return whether *changes* stall the cluster, fence another node, lose an instance, or force a promotion."""
    if after.stalls and not before.stalls:
        return True
    instances = available_instances(before), available_instances(after)
    old, new = (Counter(each.resource for each in state if not each.orphaned) for state in instances)
    was_promoted, is_promoted = (
        {(each.resource, each.node) for each in state if each.role in PROMOTED_ROLES} for state in instances
    )
    # The INFINITY score of a move also counts towards promotion, and can override the agent's choice.
    if any(change.forced for change in changes) and was_promoted != is_promoted:
        return True
    return bool(old - new or after.fenced & reachable_nodes(before)) or len(is_promoted) < len(was_promoted)
