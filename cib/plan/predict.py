"""What the scheduler will do when a configuration is loaded into a cluster as it stands."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import asdict, dataclass
from datetime import UTC, datetime

from lxml import etree

from quorate.cib.plan.history_workarounds import overcome
from quorate.cib.query.cluster import read_cib
from quorate.cib.scheduler.result import PlannedAction, Simulation
from quorate.cib.scheduler.runner import MAX_TRANSITIONS, parse, simulate
from quorate.cib.scheduler.synthetic_status import add_promotion_scores
from quorate.lib.errors import Failed

QUIET = ("leave",)
"""What the scheduler lists although nothing happens."""


@dataclass(frozen=True, order=True)
class Instance:
    """A resource instance that runs on a node. *role* is Started, or Promoted or Unpromoted."""

    resource: str
    node: str
    role: str

    def __str__(self) -> str:
        return f"{self.resource} on {self.node}{'' if self.role == 'Started' else f' ({self.role})'}"


@dataclass(frozen=True)
class Effect:
    """One thing that the cluster will do, in the scheduler's words (:class:`PlannedAction`).

    *resource* is empty for what is done to a node. *already*: it would do so without the change too. *round* counts the
    transitions: what comes in a later one follows from an earlier one.
    """

    kind: str
    resource: str
    node: str
    to: str = ""
    role: str = ""
    next_role: str = ""
    reason: str = ""
    blocked: bool = False
    already: bool = False
    round: int = 1

    def __str__(self) -> str:
        where = f" from {self.node} to {self.to}" if self.to else f" on {self.node}"
        role = f" ({self.role} → {self.next_role})" if self.role != self.next_role and self.next_role else ""
        what = f"{self.kind} {self.resource}{where}" if self.resource else f"{self.kind} {self.node}"
        return f"{what}{role}{' (blocked: it cannot be carried out)' if self.blocked else ''}"


@dataclass(frozen=True)
class Prediction:
    """*effects* in order; *before* and *after* are what runs where (sorted); *fenced* nodes that lose their power.

    *reruns* are recurring operations that start anew or end without their instance being touched, as ``resource:
    monitor every 10s``. *guessed* are promotable resources whose promotion is only guessed: their agents decide it, by
    scores that they give after the start. *words* are the scheduler's complaints about the new configuration.
    """

    effects: tuple[Effect, ...]
    before: tuple[Instance, ...]
    after: tuple[Instance, ...]
    fenced: tuple[str, ...] = ()
    reruns: tuple[str, ...] = ()
    guessed: tuple[str, ...] = ()
    words: str = ""

    @property
    def caused(self) -> tuple[Effect, ...]:
        """The effects of the change itself."""
        return tuple(effect for effect in self.effects if not effect.already)

    def as_json(self) -> dict[str, object]:
        """All of it, for programs and for the file of a plan."""
        return asdict(self)


def predict(held: etree._Element, new: etree._Element, now: str = "") -> Prediction:
    """What the cluster in the state *held* does when *new* (its status with another configuration) is loaded.

    *now* is the time (ISO 8601; the clock's by default) for rules and for failures that expire. Raises what
    :func:`~quorate.cib.scheduler.runner.simulate` raises; :class:`Failed` when the cluster would never come to rest.
    """
    when = now or clock()
    at_first = state_of(held, when)
    known = {(each.resource, each.node) for each in at_first.active} - _scored(held)
    runs = _settle(new, known, when)
    anyway = {_key(each) for run in _settle(held, known, when) for each in run.actions}
    effects = tuple(
        _effect(action, number, _key(action) in anyway)
        for number, run in enumerate(runs, start=1)
        for action in run.actions
        if action.kind not in QUIET
    )
    before, after = running(at_first), running(runs[-1])
    touched = {effect.resource for effect in effects}
    return Prediction(
        effects=effects,
        before=before,
        after=after,
        fenced=tuple(sorted({node for run in runs for node in run.fenced})),
        reruns=_reruns(runs, touched),
        guessed=_guessed(held, before, after),
        words="\n".join(dict.fromkeys(run.errors for run in runs if run.errors)),
    )


def state_of(cib: str | etree._Element, now: str = "") -> Simulation:
    """The cluster as it is, by the status in its CIB, at the time *now*."""
    return simulate(cib, run=False, now=now or clock())


def running(state: Simulation) -> tuple[Instance, ...]:
    """What runs where in *state*, sorted, without orphans."""
    return tuple(sorted(Instance(each.resource, each.node, each.role) for each in state.active if not each.orphaned))


def clock() -> str:
    """Now, as the scheduler takes it."""
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def _settle(start: etree._Element, unfit: set[tuple[str, str]], now: str) -> tuple[Simulation, ...]:
    """Transitions until nothing is left to do. Instances that start are taken to be fit for promotion, but not *unfit*
    ones, which run already and have not said so: unlike in :func:`quorate.cib.scheduler.runner.settle`, there
    is a real state
    to respect."""
    done = [simulate(start, now=now)]
    while len(done) < MAX_TRANSITIONS:
        last = done[-1]
        root = overcome(parse(last.after))
        fresh = add_promotion_scores(root, {(each.resource, each.node) for each in last.active} - unfit)
        if not (fresh or last.steps):
            return tuple(done)
        done.append(simulate(root, now=now))
    raise Failed(f"the scheduler does not come to rest within {MAX_TRANSITIONS} transitions of this configuration")


def _scored(cib: etree._Element) -> set[tuple[str, str]]:
    view = read_cib(cib)
    return {
        (name.removeprefix("master-"), node)
        for node in view.node_states
        for name in view.transient_attributes(node)
        if name.startswith("master-")
    }


def _guessed(cib: etree._Element, before: Iterable[Instance], after: Iterable[Instance]) -> tuple[str, ...]:
    """Promotable resources with an instance that has not yet said what it is fit for."""
    scored = _scored(cib)
    roles = {each.resource for each in after if each.role in ("Promoted", "Unpromoted")}
    there = {(each.resource, each.node) for each in before}
    unsaid = {
        each.resource
        for each in after
        if (each.resource, each.node) not in scored or (each.resource, each.node) not in there
    }
    return tuple(sorted(roles & unsaid))


def _key(action: PlannedAction) -> tuple[str, str, str, str]:
    return (action.kind, action.resource, action.node, action.to)


def _effect(action: PlannedAction, number: int, already: bool) -> Effect:
    return Effect(
        kind=action.kind,
        resource=action.resource,
        node=action.node,
        to=action.to,
        role=action.role,
        next_role=action.next_role,
        reason=action.reason,
        blocked=action.blocked,
        already=already,
        round=number,
    )


def _reruns(runs: Iterable[Simulation], touched: set[str]) -> tuple[str, ...]:
    found: dict[tuple[str, str, int], list[str]] = {}
    for run in runs:
        for step in run.steps:
            if step.kind == "resource" and step.interval and step.resource not in touched:
                found.setdefault((step.resource, step.task, step.interval), []).append(step.node)
    return tuple(
        f"{resource}: {'end ' if task == 'cancel' else ''}{'monitor' if task == 'cancel' else task} every "
        f"{interval / 1000:g}s on {', '.join(sorted(set(nodes)))}"
        for (resource, task, interval), nodes in sorted(found.items())
    )
