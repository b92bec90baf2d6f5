"""Group violations, and find the shortest event sequence that reproduces each group."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable

from quorate.cib.prove.cases import Case
from quorate.cib.prove.check import InvariantViolation
from quorate.cib.prove.explain import Explainer
from quorate.cib.prove.invariants import FENCING
from quorate.cib.prove.proof import CaseResult, Counterexample

MAX_EXPLAINED = 12
"""How many counterexamples get causes and scores, which need extra simulations."""

Key = tuple[str, str]
"""(invariant, service). Violations with the same key are reported once."""


def counterexamples(
    results: Iterable[CaseResult],
    baseline_violations: Iterable[InvariantViolation],
    run: Callable[[Case], CaseResult],
    explainer: Explainer,
) -> tuple[Counterexample, ...]:
    """Return the *baseline_violations*, followed by one counterexample per invariant and service in *results*."""
    first: dict[Key, tuple[InvariantViolation, CaseResult]] = {}
    occurrences: dict[Key, int] = {}
    for result in sorted(results, key=lambda item: len(item.case.events)):
        by_key = {_key(violation, explainer): violation for violation in reversed(result.violations)}
        for key, violation in by_key.items():
            first.setdefault(key, (violation, result))
            occurrences[key] = occurrences.get(key, 0) + result.weight
    explained = [Counterexample(violation, None, 0) for violation in baseline_violations]
    for number, (key, (violation, result)) in enumerate(first.items()):
        violation, result = _shortest(key, violation, result, run, explainer)
        healing = violation.phase == len(result.phases) - 1
        example = Counterexample(
            violation=violation,
            case=result.case,
            cases=occurrences[key],
            healing=healing,
            actions=result.phases[violation.phase].actions,
        )
        explained.append(explainer.explain(example) if number < MAX_EXPLAINED else example)
    return tuple(explained)


def _key(violation: InvariantViolation, explainer: Explainer) -> Key:
    return violation.invariant, "" if violation.invariant == FENCING else explainer.owner(violation.subject)


def _shortest(
    key: Key, violation: InvariantViolation, result: CaseResult, run: Callable[[Case], CaseResult], explainer: Explainer
) -> tuple[InvariantViolation, CaseResult]:
    """Return the violation and result of the shortest subsequence of events that reproduces *key*."""
    events = result.case.events
    for length in range(1, len(events)):
        for chosen in itertools.combinations(events, length):
            shorter = run(Case(chosen))
            for other in shorter.violations:
                if _key(other, explainer) == key:
                    return other, shorter
    return violation, result
