"""The proof: every case put to the scheduler, in parallel, and judged."""

from __future__ import annotations

import fnmatch
import os
import random
import time
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass

from lxml import etree

from quorate.cib.prove import cases, symmetry
from quorate.cib.prove.cases import Case, Event, NodeLoss
from quorate.cib.prove.check import Judge, healthy
from quorate.cib.prove.counterexamples import counterexamples
from quorate.cib.prove.explain import Explainer
from quorate.cib.prove.invariants import Promises
from quorate.cib.prove.inventory import Inventory, read_inventory
from quorate.cib.prove.proof import BROKEN, HELD, NOT_JUDGED, REMAINS, Course, Placement, Proof, Result
from quorate.cib.prove.simulator import Phase, Scheduler, State, World
from quorate.cib.scheduler.result import Active, Planned, Simulation
from quorate.cib.scheduler.runner import TRANSITIONS, running
from quorate.cib.secret import Redactor
from quorate.lib.errors import Failed, Problem

LENGTH = 3
"""Events in a sampled sequence."""

Progress = Callable[[int, int], None]


@dataclass(frozen=True)
class Options:
    """How much to ask. *depth* 2 adds the losses of two nodes; *samples* sequences of three, drawn with *seed*.

    *limit* is the most simulations, *time_limit* the most seconds before no further case is begun. *only* is a
    pattern for cases (``loss of *``); *symmetry* asks one of interchangeable nodes for all.
    """

    depth: int = 2
    samples: int = 10
    seed: int = 1
    jobs: int = 0
    limit: int | None = None
    time_limit: float | None = None
    timeout: float = 60.0
    only: str = "*"
    symmetry: bool = True


DEFAULTS = Promises()
ORDINARY = Options()


def prove(
    root: etree._Element,
    promises: Promises,
    options: Options = ORDINARY,
    *,
    name: str = "the CIB",
    progress: Progress = lambda done, of: None,
) -> Proof:
    """Hold the configuration of *root* (a whole ``<cib>``, its status plays no part) to *promises*.

    Raises :class:`Problem` when it cannot be asked about: no node, or the scheduler refuses it.
    :class:`Unavailable` without crm_simulate.
    """
    return Redactor([root]).redact(_Prover(root, promises, options, name, progress).prove())


def predict_event(root: etree._Element, events: Sequence[Event], promises: Promises = DEFAULTS) -> Result:
    """What a cluster with the configuration of *root* does when *events* happen: :attr:`Result.active` and the rest.

    To compare with a real one: resource → nodes, after the last event and when all is healed.
    """
    prover = _Prover(root, promises, Options(samples=0), "the CIB", lambda done, of: None)
    return prover.run(Case(tuple(events)), 1)


class _Prover:
    def __init__(
        self, root: etree._Element, promises: Promises, options: Options, name: str, progress: Progress
    ) -> None:
        self._inventory: Inventory = read_inventory(root)
        if not self._inventory.nodes:
            raise Problem(f"{name}: it has no nodes, so nothing can be lost")
        for service in promises.services:
            if service not in self._inventory.services and service not in self._inventory.resources:
                raise Problem(f"{name}: promises: the CIB has no resource {service!r}")
        self._promises = promises
        self._options = options
        self._name = name
        self._progress = progress
        self._begun = time.monotonic()
        try:
            self._rest: Simulation = running(root, timeout=options.timeout)
        except Failed as failure:
            raise Problem(f"{name}: {failure}") from None
        self._scheduler = Scheduler(options.limit, options.timeout)
        self._world = World(self._inventory, promises, self._scheduler)
        self._judge = Judge(self._inventory, promises, self._rest)
        self._start = State(self._rest, self._rest.after)

    def prove(self) -> Proof:
        if not self._rest.at_rest:
            done = "; ".join(str(action) for action in self._rest.actions[:3])
            raise Problem(f"{self._name}: not judged, because it does not come to rest even with nothing wrong: {done}")
        found = (
            symmetry.classes(self._inventory, self._rest)
            if self._options.symmetry
            else symmetry.no_classes(self._inventory)
        )
        asked, passed = self._cases(found)
        results = self._ask(asked)
        missed = [f"{result.case}: not judged, because {result.because}" for result in results if result.because]
        return Proof(
            name=self._name,
            promises=self._promises,
            nodes=self._inventory.nodes,
            classes=found,
            services=dict(self._judge.counts),
            rest=places(healthy(self._rest)),
            results=tuple(results),
            broken=counterexamples(
                results,
                self._judge.at_rest(),
                lambda case: self.run(case, 1),
                Explainer(self._inventory, self._promises, self._start, self._options.timeout),
            ),
            assumptions=self._assumptions(),
            not_judged=(*passed, *missed),
            simulations=self._scheduler.simulations,
        )

    # -- which cases -------------------------------------------------------------------------------------

    def _cases(self, found: symmetry.Classes) -> tuple[list[tuple[Case, int]], list[str]]:
        passed = list(cases.passed_over(self._inventory, self._rest))
        heads = {node: members for members in found for node in members[:1]}
        events: list[tuple[Event, int]] = [*symmetry.losses(found, 1)]
        events += [
            (event, len(heads[event.node]))
            for event in cases.failures(self._inventory, self._rest)
            if event.node in heads
        ]
        split, everything = symmetry.splits(found, self._inventory.nodes, self._promises, self._options.seed)
        events += split
        if everything > sum(weight for _, weight in split):
            seed = self._options.seed
            passed.append(f"splits: {len(split)} of {everything} are asked, drawn by lot with seed {seed}")
        if self._options.depth > 1:
            events += symmetry.losses(found, 2)
        every = [(Case((event,)), weight) for event, weight in events]
        return [(case, weight) for case, weight in every if self._wanted(case)], passed

    def _wanted(self, case: Case) -> bool:
        return fnmatch.fnmatchcase(str(case), self._options.only)

    def _ask(self, asked: list[tuple[Case, int]]) -> list[Result]:
        samples = self._options.samples if self._options.only == "*" else 0
        total = len(asked) + samples
        results: list[Result] = []
        with ThreadPoolExecutor(self._options.jobs or os.cpu_count() or 1) as pool:
            jobs: list[Future[Result | None]] = [pool.submit(self.run, case, weight) for case, weight in asked]
            jobs += [pool.submit(self._sample, number) for number in range(samples)]
            try:
                for number, job in enumerate(jobs, start=1):
                    result = job.result()
                    if result is not None:
                        results.append(result)
                    self._progress(number, total)
            except BaseException:
                pool.shutdown(wait=False, cancel_futures=True)
                raise
        # Two samples may have drawn the same.
        return list({result.case: result for result in results}.values())

    # -- one case ----------------------------------------------------------------------------------------

    def run(self, case: Case, weight: int) -> Result:
        """Let *case* happen and judge it."""
        if self._late():
            return Result(case, weight, NOT_JUDGED, f"{self._options.time_limit:g} s are over")
        phases: list[Phase] = []
        state = self._start
        try:
            for event in case.events:
                more, state = self._world.happen(state, event)
                phases += more
            healed, _ = self._world.heal(state)
        except Failed as failure:
            return Result(case, weight, NOT_JUDGED, str(failure))
        return self._result(case, weight, (*phases, healed))

    def _sample(self, number: int) -> Result | None:
        lot = random.Random(f"{self._options.seed}-{number}")
        events: list[Event] = []
        state = self._start
        for _ in range(LENGTH):
            may = self._possible(state)
            if not may:
                break
            events.append(lot.choice(lot.choice(may)))
            if len(events) < LENGTH and not self._late():
                try:
                    _, state = self._world.happen(state, events[-1])
                except Failed as failure:
                    return Result(Case(tuple(events)), 1, NOT_JUDGED, str(failure))
        if not events:
            return None
        return self.run(Case(tuple(events)), 1)

    def _possible(self, state: State) -> list[list[Event]]:
        up = [node for node in self._inventory.nodes if node in state.last.online and node not in state.lost]
        lost: list[Event] = [NodeLoss((node,)) for node in up] if len(up) > 1 else []
        failed: list[Event] = [event for event in cases.failures(self._inventory, state.last) if event.node in up]
        return [events for events in (lost, failed) if events]

    def _late(self) -> bool:
        limit = self._options.time_limit
        return limit is not None and time.monotonic() - self._begun > limit

    def _result(self, case: Case, weight: int, phases: tuple[Phase, ...]) -> Result:
        for phase in phases:
            if not phase.at_rest and not phase.endless:
                done = "; ".join(str(action) for action in phase.final.actions[:3])
                because = f"{phase.what}: it does not come to rest within {TRANSITIONS} transitions: {done}"
                return Result(case, weight, NOT_JUDGED, because)
        breaches = tuple(self._judge.judge(phases))
        last = [phase for phase in phases[:-1] if phase.own] or [phases[-2]]
        fenced = frozenset().union(*(phase.fenced for phase in phases[:-1]))
        left = frozenset().union(*(healthy(phase.final, phase.own - fenced if phase.own else None) for phase in last))
        return Result(
            case=case,
            weight=weight,
            verdict=BROKEN if breaches else HELD if any(phase.quorate for phase in last) else REMAINS,
            violations=breaches,
            course=tuple(
                Course(phase.what, phase.quorate, _actions(phase), tuple(sorted(phase.fenced))) for phase in phases
            ),
            active=places(left),
            promoted=places(item for item in left if item.role in ("Promoted", "Master")),
            counts=dict(self._judge.count_all(left)),
            fenced=tuple(sorted(fenced)),
            back=places(healthy(phases[-1].final)),
        )

    def _assumptions(self) -> tuple[str, ...]:
        said = ["every action takes effect, and every fencing device works; how long it takes is not asked"]
        promotable = [name for name, service in self._inventory.services.items() if service.kind == "promotable"]
        if promotable:
            named = ", ".join(promotable)
            said.append(f"every running instance of {named} is fit to be promoted, as its agent would say")
        nodes = len(self._inventory.nodes)
        if nodes % 2 == 0:
            goes = self._promises.half_goes_on(nodes)
            said.append(
                "one half of the nodes goes on without the other (even_split: one)"
                if goes
                else "half of the nodes is no quorum (even_split: stop)"
            )
        idle = [name for name, held in self._judge.counts.items() if held == 0]
        if idle:
            said.append(f"not running with nothing wrong, so nothing is promised of: {', '.join(idle)}")
        return tuple(said)


def places(active: Iterable[Active]) -> Placement:
    """Where each resource is active."""
    found: dict[str, set[str]] = {}
    for item in active:
        found.setdefault(item.resource, set()).add(item.node)
    return {resource: tuple(sorted(nodes)) for resource, nodes in sorted(found.items())}


def _actions(phase: Phase) -> tuple[Planned, ...]:
    return tuple(action for transition in phase.transitions for action in transition.actions)
