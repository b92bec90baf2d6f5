"""Search for the smallest set of changes that reaches a goal, by simulating each on a copy of the CIB."""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field

from quorate.cib.scheduler.result import Simulation
from quorate.cib.scheduler.runner import parse, simulate
from quorate.cib.why.cause import Change
from quorate.cib.why.situation import Situation
from quorate.lib.errors import Failed

MAX_TRANSITIONS = 3
"""The number of transitions within which a change must take effect."""
MAX_CANDIDATES = 6
"""The maximum number of candidate changes that are simulated."""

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

    *last_resort* (a forced move) is added to the combination only if the candidates are not sufficient.
    """
    distinct = tuple({change.crm: change for change in candidates}.values())[:MAX_CANDIDATES]
    found: list[Proposal] = []
    for change in distinct:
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
    for combination in (distinct, (*distinct, *extra)):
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
    try:
        for _ in range(MAX_TRANSITIONS):
            result = simulate(root, injections, now=situation.timestamp)
            actions += [str(action) for action in result.actions if str(action) not in baseline]
            if goal(result):
                return Proposal(tuple(changes), tuple(dict.fromkeys(actions)))
            if not result.steps:
                return None
            root, injections = parse(result.after), []
    except Failed:
        # crm_simulate rejected the changed CIB.
        return None
    return None
