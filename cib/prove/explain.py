"""Who is responsible for a broken promise: constraints and options in words, and the scheduler's scores."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from lxml import etree

from quorate.cib.prove.cases import Case, Event, FailedStart, Failure, NodeLoss, Split
from quorate.cib.prove.check import Violation
from quorate.cib.prove.invariants import ACTIVE, BACK, FENCING, UNDISTURBED, UNIQUE, Promises
from quorate.cib.prove.inventory import Inventory
from quorate.cib.prove.links import chain, links, locations
from quorate.cib.prove.proof import Counterexample
from quorate.cib.prove.simulator import Phase, Scheduler, State, World
from quorate.cib.query.values import INFINITY, format_score
from quorate.cib.scheduler.result import base_id
from quorate.cib.scheduler.runner import simulate
from quorate.lib.errors import Failed

_LAST_WORD = ("pcmk__primitive_assign", "native_color", "pcmk__native_allocate")


class Explainer:
    """Explains the counterexamples of one proof, by letting each happen once more."""

    def __init__(self, inventory: Inventory, promises: Promises, start: State, timeout: float) -> None:
        self._inventory = inventory
        self._start = start
        self._timeout = timeout
        self._world = World(inventory, promises, Scheduler(timeout=timeout))
        self._links = links(inventory)

    def explain(self, example: Counterexample) -> Counterexample:
        """*example* with sentences and scores. What the scheduler cannot be asked again stays unsaid."""
        breach, case = example.breach, example.case
        assert case is not None, "what is broken with nothing wrong has no case"
        words = list(dict.fromkeys(self._sentences(breach, case, example)))
        try:
            scores = tuple(self._scores(breach, case))
        except Failed:
            scores = ()
        return replace(example, because=tuple(words), scores=scores)

    # -- in words ----------------------------------------------------------------------------------------

    def _sentences(self, breach: Violation, case: Case, example: Counterexample) -> Iterator[str]:
        if breach.invariant == FENCING:
            yield from self._fencing(breach, case, example)
            return
        owner = self.owner(breach.subject)
        if breach.invariant == UNIQUE:
            if self._inventory.fencing:
                yield f"{self._inventory.fencing}, so a node that is lost counts as down without proof"
            if self._inventory.policy == "ignore":
                yield "no-quorum-policy is ignore: a partition without quorum goes on as if it were alone"
        for link in chain(self._links, self._causes(case, owner), owner):
            yield link.words
        if breach.invariant in (ACTIVE, BACK):
            yield from locations(self._inventory, owner)
            yield from self._limits(owner)
        if breach.invariant == UNDISTURBED:
            yield from self._drawn(breach, owner, example)

    def _fencing(self, breach: Violation, case: Case, example: Counterexample) -> Iterator[str]:
        if self._inventory.fencing:
            yield f"{self._inventory.fencing}: a lost node may go on with whatever it was doing"
            return
        yield from (
            f"the scheduler: {action}" for action in example.actions if action.kind == "fence" and action.reason
        )
        if any(isinstance(event, Split) for event in case.events) and self._inventory.policy == "ignore":
            yield "no-quorum-policy is ignore: the partition without quorum fences the others as well"
        for event in case.events:
            if isinstance(event, Failure | FailedStart):
                resource = self._inventory.resources.get(base_id(event.instance))
                for operation in self._operations(base_id(event.instance)):
                    if operation.get("on-fail") == "fence":
                        yield f"operation {operation.get('id')} has on-fail=fence: a failure takes the whole node"
                if resource is not None and not any(
                    operation.get("on-fail") for operation in self._operations(resource.id)
                ):
                    yield "a failed stop is answered by fencing unless on-fail says otherwise"

    def _limits(self, owner: str) -> Iterator[str]:
        for element in self._inventory.root.iterfind("configuration/resources//*"):
            if element.get("id") == owner:
                for pair in element.iterfind("meta_attributes/nvpair"):
                    if pair.get("name") in ("clone-max", "promoted-max", "master-max", "target-role", "is-managed"):
                        yield f"{owner} has {pair.get('name')}={pair.get('value')}"
        fatal = self._inventory.properties.get("start-failure-is-fatal", "true")
        if fatal not in ("false", "no", "0", "off"):
            yield "start-failure-is-fatal is true: one failed start bans an instance from its node"

    def _drawn(self, breach: Violation, owner: str, example: Counterexample) -> Iterator[str]:
        for action in example.actions:
            if action.resource == breach.subject and action.node == breach.node and action.reason:
                yield f"the scheduler's reason: {action.reason}"
            if action.resource == breach.subject and action.kind in ("move", "migrate"):
                yield from locations(self._inventory, owner)

    def _causes(self, case: Case, owner: str) -> frozenset[str]:
        """The services that the events hit, *owner* itself left out."""
        hit: set[str] = set()
        for event in case.events:
            hit |= self._hit(event)
        return frozenset(hit - {owner})

    def _hit(self, event: Event) -> set[str]:
        match event:
            case Failure() | FailedStart():
                return {self.owner(base_id(event.instance))}
            case NodeLoss(nodes):
                lost = nodes
            case Split():
                lost = event.other
        return {self.owner(item.resource) for item in self._start.last.active if item.node in lost}

    def _operations(self, resource: str) -> Iterator[etree._Element]:
        for primitive in self._inventory.root.iterfind("configuration/resources//primitive"):
            if primitive.get("id") == resource:
                yield from primitive.iterfind("operations/op")

    def owner(self, name: str) -> str:
        """The outermost resource around the primitive *name*; *name* itself when it is none."""
        resource = self._inventory.resources.get(name)
        return resource.owner if resource is not None else name

    # -- in figures --------------------------------------------------------------------------------------

    def _scores(self, breach: Violation, case: Case) -> Iterator[str]:
        if breach.invariant == FENCING:
            return
        state = self._start
        phases: list[Phase] = []
        for event in case.events:
            more, state = self._world.happen(state, event)
            phases += more
        healed, _ = self._world.heal(state)
        phase = (*phases, healed)[breach.phase]
        # Where it ended is where the scheduler still has its reasons.
        seen = simulate(phase.final.after, scores=True, timeout=self._timeout)
        owner = self.owner(breach.subject)
        resources = self._inventory.services[owner].resources if owner in self._inventory.services else ()
        best: dict[tuple[str, str], int] = {}
        for score in seen.scores:
            if base_id(score.resource) in resources and score.function in _LAST_WORD and score.node in seen.online:
                key = (base_id(score.resource), score.node)
                best[key] = max(best.get(key, -INFINITY), score.score)
        for (resource, node), value in sorted(best.items()):
            yield f"{resource} on {node}: {format_score(value)}"
