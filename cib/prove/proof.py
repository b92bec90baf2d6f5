"""What a proof found, as values."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from quorate.cib.prove.cases import Case
from quorate.cib.prove.check import Violation
from quorate.cib.prove.invariants import Promises
from quorate.cib.scheduler.result import Planned

HELD = "held"
BROKEN = "broken"
REMAINS = "remains"
NOT_JUDGED = "not judged"

Placement = Mapping[str, tuple[str, ...]]
"""Resource (a primitive's id) → the nodes where it is active, sorted."""


@dataclass(frozen=True)
class Course:
    """One phase in short: *what* happened, what was done about it, who was fenced."""

    what: str
    quorate: bool
    actions: tuple[Planned, ...]
    fenced: tuple[str, ...]


@dataclass(frozen=True)
class Result:
    """One case. *weight* is the number of cases that it stands for, itself among them.

    *verdict*: held, broken, remains (no partition has quorum: no promise about what is active, *active* says what
    is left), or not judged (*because*). *active*, *promoted* and *counts* (service → instances) are those after the
    last event; *back* is *active* when the faults are gone.
    """

    case: Case
    weight: int
    verdict: str
    because: str = ""
    violations: tuple[Violation, ...] = ()
    course: tuple[Course, ...] = ()
    active: Placement = field(default_factory=dict)
    promoted: Placement = field(default_factory=dict)
    counts: Mapping[str, int] = field(default_factory=dict)
    fenced: tuple[str, ...] = ()
    back: Placement = field(default_factory=dict)

    def broke(self, promise: str) -> bool:
        """Whether *promise* is broken in this case."""
        return any(breach.invariant == promise for breach in self.violations)


@dataclass(frozen=True)
class Counterexample:
    """A broken promise: the shortest sequence that breaks it, and who is responsible.

    *actions* are the transition's; *because* sentences about constraints and options; *scores* lines about the
    scheduler's figures. *cases* is the number of cases that break it in the same way. *healing*: it breaks when the
    fault goes, not when it comes.
    """

    breach: Violation
    case: Case | None
    cases: int
    healing: bool = False
    actions: tuple[Planned, ...] = ()
    because: tuple[str, ...] = ()
    scores: tuple[str, ...] = ()


@dataclass(frozen=True)
class Proof:
    """The whole: *asked* cases stand for *of*. *rest* is what runs where with nothing wrong."""

    name: str
    promises: Promises
    nodes: tuple[str, ...]
    classes: tuple[tuple[str, ...], ...]
    services: Mapping[str, int]
    rest: Placement
    results: tuple[Result, ...]
    broken: tuple[Counterexample, ...]
    assumptions: tuple[str, ...]
    not_judged: tuple[str, ...]
    simulations: int

    @property
    def asked(self) -> int:
        """The cases that were put to the scheduler."""
        return len(self.results)

    @property
    def of(self) -> int:
        """The cases that those stand for."""
        return sum(result.weight for result in self.results)

    @property
    def judged(self) -> int:
        """The asked cases that have a verdict."""
        return self.asked - self.tally(NOT_JUDGED)

    @property
    def proven(self) -> bool:
        """Whether no promise is broken, and every case that was asked has a verdict: one left open proves nothing."""
        return not self.broken and self.judged == self.asked > 0

    def tally(self, verdict: str) -> int:
        """How many of the asked cases have *verdict*."""
        return sum(result.verdict == verdict for result in self.results)
