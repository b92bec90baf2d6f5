"""From the results of all cases to the broken promises, each with the shortest sequence that breaks it."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable

from quorate.cib.prove.cases import Case
from quorate.cib.prove.check import Violation
from quorate.cib.prove.explain import Explainer
from quorate.cib.prove.proof import Counterexample, Result

EXPLAINED = 12
"""Counterexamples that are explained with scores; of more, the sequence and the actions must do."""

Kind = tuple[str, str]
"""A promise and the service that it is broken to: what is told once, however many cases show it."""


def counterexamples(
    results: Iterable[Result], at_rest: Iterable[Violation], run: Callable[[Case], Result], explainer: Explainer
) -> tuple[Counterexample, ...]:
    """One for each promise and service that some of *results* breaks, after those that are broken *at_rest*."""
    first: dict[Kind, tuple[Violation, Result]] = {}
    times: dict[Kind, int] = {}
    for result in sorted(results, key=lambda item: len(item.case.events)):
        kinds = {_kind(breach, explainer): breach for breach in reversed(result.violations)}
        for kind, breach in kinds.items():
            first.setdefault(kind, (breach, result))
            times[kind] = times.get(kind, 0) + result.weight
    found = [Counterexample(breach, None, 0) for breach in at_rest]
    for number, (kind, (breach, result)) in enumerate(first.items()):
        breach, result = _shortest(kind, breach, result, run, explainer)
        healing = breach.phase == len(result.course) - 1
        example = Counterexample(breach, result.case, times[kind], healing, result.course[breach.phase].actions)
        found.append(explainer.explain(example) if number < EXPLAINED else example)
    return tuple(found)


def _kind(breach: Violation, explainer: Explainer) -> Kind:
    return breach.invariant, "" if breach.invariant == "fencing" else explainer.owner(breach.subject)


def _shortest(
    kind: Kind, breach: Violation, result: Result, run: Callable[[Case], Result], explainer: Explainer
) -> tuple[Violation, Result]:
    """The same breach by fewer of the events of *result*, in the same order, if there is a way."""
    events = result.case.events
    for length in range(1, len(events)):
        for chosen in itertools.combinations(events, length):
            shorter = run(Case(chosen))
            for other in shorter.violations:
                if _kind(other, explainer) == kind:
                    return other, shorter
    return breach, result
