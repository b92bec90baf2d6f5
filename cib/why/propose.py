"""The smallest change that would alter what was asked about, tried on a copy before it is proposed."""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field

from quorate.cib.scheduler.result import Simulation
from quorate.cib.scheduler.runner import parse, simulate
from quorate.cib.why.cause import Change
from quorate.cib.why.situation import Situation
from quorate.lib.errors import Failed

TRANSITIONS = 3
"""How many transitions a change gets to take effect."""
MOST = 6
"""Changes that are tried together at most."""

Wanted = Callable[[Simulation], bool]


@dataclass(frozen=True)
class Proposal:
    """*changes* that together have the effect, which a simulation showed.

    *actions* are what the scheduler did then and would not have done anyway.
    """

    changes: tuple[Change, ...]
    actions: tuple[str, ...] = field(default=())


def proposals(
    s: Situation, candidates: Iterable[Change], last: Change | None, wanted: Wanted, most: int = 2
) -> tuple[Proposal, ...]:
    """Up to *most* single changes of *candidates* that lead to what is *wanted*; else the fewest that do together.

    *last* is a change that decides between nodes which are possible: it is added when the others are not enough.
    """
    every = tuple({change.crm: change for change in candidates}.values())[:MOST]
    found: list[Proposal] = []
    for change in every:
        tried = _try(s, (change,), wanted)
        if tried:
            found.append(tried)
        if len(found) == most:
            break
    if found:
        return tuple(found)
    ends = (last,) if last is not None and last.crm not in {change.crm for change in every} else ()
    for together in (every, (*every, *ends)):
        if len(together) > len(found) and (tried := _try(s, together, wanted)):
            return (_reduced(s, tried, wanted),)
    return ()


def _reduced(s: Situation, proposal: Proposal, wanted: Wanted) -> Proposal:
    """The same with every change left out that is not needed."""
    best = proposal
    # The last ones first: where there is a choice, a cause puts what it would rather have first.
    for change in reversed(proposal.changes):
        rest = tuple(each for each in best.changes if each is not change)
        if rest and (tried := _try(s, rest, wanted)):
            best = tried
    return best


def _try(s: Situation, changes: Sequence[Change], wanted: Wanted) -> Proposal | None:
    root = copy.deepcopy(s.root)
    for change in changes:
        change.edit(root)
    injections = [each for change in changes for each in change.injections]
    actions: list[str] = []
    anyway = {str(action) for action in s.now.actions}
    try:
        for _ in range(TRANSITIONS):
            done = simulate(root, injections, now=s.moment)
            actions += [str(action) for action in done.actions if str(action) not in anyway]
            if wanted(done):
                return Proposal(tuple(changes), tuple(dict.fromkeys(actions)))
            if not done.steps:
                return None
            root, injections = parse(done.after), []
    except Failed:
        # The scheduler does not take what came of it: no proposal.
        return None
    return None
