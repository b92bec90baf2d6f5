"""The result types of a proof."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from quorate.cib.prove.cases import Case
from quorate.cib.prove.check import InvariantViolation
from quorate.cib.prove.invariants import Invariants
from quorate.cib.scheduler.result import PlannedAction

VALID = "valid"
INVALID = "invalid"
NO_QUORUM = "no quorum"
UNKNOWN = "unknown"


Placement = Mapping[str, tuple[str, ...]]
"""Maps a primitive's id to the sorted nodes on which it is active."""


@dataclass(frozen=True)
class PhaseSummary:
    """The scheduler's actions and the fenced nodes in one phase of a case."""

    label: str
    quorate: bool
    actions: tuple[PlannedAction, ...]
    fenced: tuple[str, ...]


@dataclass(frozen=True)
class CaseResult:
    """The outcome of one case.

    Attributes:
        weight: The number of equivalent cases that this one represents, including itself.
        verdict: VALID, INVALID, NO_QUORUM (nothing is violated, but no partition has quorum, so no instances are
            required) or UNKNOWN (see *reason*).
        active: The placement after the last event. *promoted* and *counts* (instances per service) describe the same
            state.
        recovered: The placement after all faults are healed.
        waiting_for_fencing: The primitives that are not recovered from the first event while fencing fails.
    """

    case: Case
    weight: int
    verdict: str
    reason: str = ""
    violations: tuple[InvariantViolation, ...] = ()
    phases: tuple[PhaseSummary, ...] = ()
    active: Placement = field(default_factory=dict)
    promoted: Placement = field(default_factory=dict)
    counts: Mapping[str, int] = field(default_factory=dict)
    fenced: tuple[str, ...] = ()
    recovered: Placement = field(default_factory=dict)
    waiting_for_fencing: tuple[str, ...] = ()

    def violates(self, invariant: str) -> bool:
        """Return whether this case violates *invariant*."""
        return any(violation.invariant == invariant for violation in self.violations)


@dataclass(frozen=True)
class Counterexample:
    """A violation with the shortest event sequence that reproduces it.

    Attributes:
        case: None if the invariant is violated without any fault.
        cases: The number of cases that violate this invariant for the same service.
        healing: The violation occurs when the fault is healed, not when it is injected.
        actions: The scheduler's actions in the violating phase.
        causes: Descriptions of the constraints and options responsible.
        scores: The service's allocation scores, formatted for display.
    """

    violation: InvariantViolation
    case: Case | None
    cases: int
    healing: bool = False
    actions: tuple[PlannedAction, ...] = ()
    causes: tuple[str, ...] = ()
    scores: tuple[str, ...] = ()

    @property
    def trigger(self) -> str:
        """A description of when the violation occurs, and in how many cases."""
        if self.case is None:
            return "without any fault"
        count = f"{self.cases} such case{'s' if self.cases != 1 else ''}"
        return f"{'during recovery ' if self.healing else ''}after {self.case} ({count})"


@dataclass(frozen=True)
class Proof:
    """The results of all cases.

    Attributes:
        classes: The nodes, grouped into classes of interchangeable ones.
        services: The number of instances per service in *baseline*, the placement without faults.
        not_checked: A message for each fault that cannot be simulated.
        unknown: The reasons for unknown verdicts.
        disabled: The primitives that are not checked because of ``target-role=Stopped``.
    """

    name: str
    invariants: Invariants
    nodes: tuple[str, ...]
    classes: tuple[tuple[str, ...], ...]
    services: Mapping[str, int]
    baseline: Placement
    results: tuple[CaseResult, ...]
    counterexamples: tuple[Counterexample, ...]
    assumptions: tuple[str, ...]
    not_checked: tuple[str, ...]
    unknown: tuple[str, ...]
    disabled: tuple[str, ...]
    simulations: int

    @property
    def selected(self) -> int:
        """The number of cases selected for simulation."""
        return len(self.results)

    @property
    def covered(self) -> int:
        """The number of cases that the selected ones represent by symmetry."""
        return sum(result.weight for result in self.results)

    @property
    def checked(self) -> int:
        """The number of selected cases whose verdict is known."""
        return self.selected - self.tally(UNKNOWN)

    @property
    def waiting_for_fencing(self) -> list[str]:
        """The primitives that are not recovered while a lost node cannot be fenced."""
        return sorted({name for result in self.results for name in result.waiting_for_fencing})

    @property
    def proven(self) -> bool:
        """Whether at least one case was selected, all were checked, and no invariant is violated."""
        return not self.counterexamples and self.checked == self.selected > 0

    @property
    def verdict(self) -> str:
        """VALID, INVALID or UNKNOWN. A violation takes precedence over unknown cases."""
        if self.counterexamples:
            return INVALID
        return VALID if self.proven else UNKNOWN

    def tally(self, verdict: str) -> int:
        """Count the cases with *verdict*."""
        return sum(result.verdict == verdict for result in self.results)
