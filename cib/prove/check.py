"""Whether promises are held: pure, from phases to breaches."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from quorate.cib.prove.invariants import ACTIVE, BACK, FENCING, UNDISTURBED, UNIQUE, Promises
from quorate.cib.prove.inventory import Inventory, Service
from quorate.cib.prove.links import followers
from quorate.cib.prove.simulator import Phase
from quorate.cib.scheduler.result import Active, Simulation

_DISTURBING = ("stop", "restart", "recover", "move", "migrate", "demote")
_PROMOTED = ("Promoted", "Master")
_RUNNING = ("Started", "Promoted", "Unpromoted", "Master", "Slave")


@dataclass(frozen=True)
class Violation:
    """One promise that is broken: what about (*subject*: a service, an instance, a node), and *words* that say how.

    *node* is where, if it is at one place. *phase* is the index of the phase in which it happens; -1 before any.
    """

    invariant: str
    subject: str
    node: str
    message: str
    phase: int


def healthy(state: Simulation, nodes: Iterable[str] | None = None) -> frozenset[Active]:
    """The instances that serve: running, not failed, on a node that is online (and one of *nodes*)."""
    there = state.online if nodes is None else state.online & frozenset(nodes)
    return frozenset(
        active
        for active in state.active
        if not active.failed and not active.orphaned and active.role in _RUNNING and active.node in there
    )


def count(service: Service, active: Iterable[Active], promoted: bool) -> int:
    """The instances of *service* among *active*: whole ones, so of its scarcest resource; if *promoted*, only those."""
    found = [item for item in active if not promoted or item.role in _PROMOTED]
    return min((sum(item.resource == name for item in found) for name in service.resources), default=0)


class Judge:
    """Judges phases of clusters that started from *rest*."""

    def __init__(self, inventory: Inventory, promises: Promises, rest: Simulation) -> None:
        self._inventory = inventory
        self._promises = promises
        self._rest = healthy(rest)
        self._followers = followers(inventory)
        self._promoted = {
            name: any(item.role in _PROMOTED for item in self._rest if item.resource in service.resources)
            for name, service in inventory.services.items()
        }
        self.counts = self.count_all(self._rest)
        """Instances of each service at rest, fencing devices left out."""

    def count_all(self, active: Iterable[Active]) -> Mapping[str, int]:
        """The instances of each service among *active*; of promotable ones the promoted, if any is at rest."""
        found = tuple(active)
        return {
            name: count(service, found, self._promoted[name])
            for name, service in self._inventory.services.items()
            if not service.fencing
        }

    def at_rest(self) -> Iterator[Violation]:
        """What is broken before anything has happened."""
        for name, held in self.counts.items():
            k = self._k(name)
            named = name in self._promises.services or self._promises.active > 1
            if held < k and (held or named):
                yield Violation(ACTIVE, name, "", f"{name} has {held} active with every node online; {k} promised", -1)

    def judge(self, phases: tuple[Phase, ...]) -> list[Violation]:
        """Every breach in *phases*, which follow each other; the two of a split stand side by side."""
        found: list[Violation] = []
        for index, phase in enumerate(phases):
            if phase.quorate:
                found += self._active(index, phase)
                found += self._undisturbed(index, phase)
            if phase.healing:
                found += self._back(index, phase)
            found += self._fencing(index, phase, phases)
            found += self._unique(index, phase)
        return [breach for breach in found if self._promises.asks(breach.invariant)]

    def _k(self, name: str) -> int:
        return self._promises.k(name, self._inventory.services[name].resources)

    def _active(self, index: int, phase: Phase) -> Iterator[Violation]:
        before = self.count_all(healthy(phase.before))
        survivors = self.count_all(item for item in healthy(phase.before) if not self._hit(item, phase))
        ends = [self.count_all(healthy(transition)) for transition in phase.transitions]
        for name, service in self._inventory.services.items():
            k = self._k(name)
            # What runs in one place is down until it is started elsewhere: that is what it promises. A clone is made
            # to have instances left.
            several = service.kind in ("clone", "promotable") and self.counts.get(name, 0) > 1
            if service.fencing or self.counts[name] < k or before[name] < k:
                continue
            left = min(survivors[name], *(end[name] for end in ends)) if several else ends[-1][name]
            if left < k:
                yield Violation(ACTIVE, name, "", f"{name} has {left} active; {k} promised", index)

    def _undisturbed(self, index: int, phase: Phase) -> Iterator[Violation]:
        well = {(item.resource, item.node) for item in healthy(phase.before) if not self._hit(item, phase)}
        seen = set()
        for transition in phase.transitions:
            for action in transition.actions:
                place = (action.resource, action.node)
                if action.kind not in _DISTURBING or action.blocked or place not in well or place in seen:
                    continue
                resource = self._inventory.resources.get(action.resource)
                if resource is None or resource.fencing or self._of_one_group(action.resource, action.node, phase):
                    continue
                if action.kind in ("move", "migrate") and self._follows(resource.owner, action.node, phase):
                    continue
                seen.add(place)
                yield Violation(UNDISTURBED, action.resource, action.node, f"healthy, and yet: {action}", index)

    def _fencing(self, index: int, phase: Phase, phases: tuple[Phase, ...]) -> Iterator[Violation]:
        deserved = phase.lost
        if phase.own:
            # Of a split, the sides without quorum may be cut off, by the other or by themselves.
            deserved = frozenset().union(*(part.lost for part in phases if part.own and part.quorate)) or frozenset(
                node for node in phase.fenced if node not in phase.lost
            )
        for node in sorted(phase.fenced - deserved):
            yield Violation(FENCING, node, node, f"{node} is fenced, though it was not lost", index)
        if phase.quorate and phase.lost:
            for node in sorted(phase.lost - phase.fenced):
                reason = self._inventory.fencing or "the scheduler does not plan it"
                yield Violation(FENCING, node, node, f"{node} is lost and not fenced: {reason}", index)
        if phase.quorate and phase.lost and self._inventory.fencing == "no fencing device is configured":
            for node in sorted(phase.lost & phase.fenced):
                yield Violation(FENCING, node, node, f"{node} cannot be fenced: no fencing device is configured", index)

    def _unique(self, index: int, phase: Phase) -> Iterator[Violation]:
        seen = set()
        for transition in phase.transitions:
            for subject, words in self._twice(transition):
                if subject not in seen:
                    seen.add(subject)
                    yield Violation(UNIQUE, subject, "", words, index)
        loose = phase.lost - phase.fenced
        held = {item.resource: item.node for item in phase.before.active if item.node in loose}
        for transition in phase.transitions:
            for step in transition.steps:
                starts = step.kind == "resource" and step.task == "start"
                if starts and step.resource in held and self._single(step.resource) and step.resource not in seen:
                    seen.add(step.resource)
                    where = held[step.resource]
                    words = f"{step.resource} starts on {step.node} though nothing makes sure that it ended on {where}"
                    yield Violation(UNIQUE, step.resource, step.node, words, index)

    def _twice(self, state: Simulation) -> Iterator[tuple[str, str]]:
        for name, service in self._inventory.services.items():
            active = [item for item in healthy(state) if item.resource in service.resources]
            for resource in service.resources:
                nodes = sorted(item.node for item in active if item.resource == resource)
                if service.kind in ("primitive", "group") and len(nodes) > 1:
                    yield resource, f"{resource} is active on {' and '.join(nodes)}"
                elif service.kind in ("clone", "promotable"):
                    for node in sorted(set(nodes)):
                        if nodes.count(node) > service.per_node:
                            yield resource, f"{resource} is active {nodes.count(node)} times on {node}"
                promoted = sum(item.resource == resource and item.role in _PROMOTED for item in active)
                if service.promoted_max and promoted > service.promoted_max:
                    yield name, f"{promoted} instances of {name} are promoted; {service.promoted_max} allowed"

    def _back(self, index: int, phase: Phase) -> Iterator[Violation]:
        now = healthy(phase.final)
        counts = self.count_all(now)
        for name, service in self._inventory.services.items():
            if service.fencing:
                continue
            missing = sorted(
                {item.node for item in self._rest if item.resource in service.resources}
                - {item.node for item in now if item.resource in service.resources}
            )
            spread = service.kind in ("clone", "promotable") and not service.unique and counts[name] < self.counts[name]
            if counts[name] < self.counts[name]:
                where = f"; missing on {', '.join(missing)}" if spread and missing else ""
                node = missing[0] if spread and missing else ""
                words = f"{name} has {counts[name]} active when the fault is gone, not {self.counts[name]}{where}"
                yield Violation(BACK, name, node, words, index)

    def _hit(self, item: Active, phase: Phase) -> bool:
        return item.node in phase.lost or (item.instance, item.node) in phase.failed

    def _of_one_group(self, resource: str, node: str, phase: Phase) -> bool:
        group = self._inventory.resources[resource].group
        return bool(group) and any(
            where == node and (other := self._inventory.resources.get(_base(name))) is not None and other.group == group
            for name, where in phase.failed
        )

    def _follows(self, service: str, node: str, phase: Phase) -> bool:
        """Whether *service* leaves *node* because what it must run with has failed there, and is there no more."""
        gone = {
            self._inventory.resources[_base(name)].owner
            for name, where in phase.failed
            if where == node
            and _base(name) in self._inventory.resources
            and node not in {item.node for item in healthy(phase.final) if item.instance == name}
        }
        return any((service, other) in self._followers for other in gone)

    def _single(self, resource: str) -> bool:
        known = self._inventory.resources.get(resource)
        return (
            known is not None
            and not known.fencing
            and self._inventory.services[known.owner].kind
            in (
                "primitive",
                "group",
            )
        )


def _base(instance: str) -> str:
    return instance.rpartition(":")[0] or instance
