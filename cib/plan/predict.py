"""Predict the actions that the scheduler takes when a configuration is loaded into a running cluster."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import asdict, dataclass
from datetime import UTC, datetime

from lxml import etree

from quorate.cib.formats.threads import xml_thread_pool
from quorate.cib.plan.history_workarounds import clear_stale_history
from quorate.cib.plan.merge import digest
from quorate.cib.query.cluster import read_cib
from quorate.cib.scheduler.agent_attributes import set_promotion_scores
from quorate.cib.scheduler.result import ExecutedAction, ExecutedActionKind, PlannedAction, Simulation
from quorate.cib.scheduler.runner import MAX_TRANSITIONS, parse, simulate
from quorate.lib.errors import Failed

_NO_OP_ACTIONS = ("leave",)
"""Actions that the scheduler lists but that change nothing."""


@dataclass(frozen=True, order=True)
class PredictedInstance:
    """An active resource instance. *role* is Started, Promoted or Unpromoted."""

    resource: str
    node: str
    role: str

    def __str__(self) -> str:
        return f"{self.resource} on {self.node}{'' if self.role == 'Started' else f' ({self.role})'}"


@dataclass(frozen=True)
class PredictedAction:
    """A predicted action, with the fields of :class:`PlannedAction`. *resource* is empty for node actions.

    *already_pending* means that the action would also happen without the change. *transition* counts from 1.
    """

    kind: str
    resource: str
    node: str
    to: str = ""
    role: str = ""
    next_role: str = ""
    reason: str = ""
    blocked: bool = False
    already_pending: bool = False
    transition: int = 1

    def __str__(self) -> str:
        where = f" from {self.node} to {self.to}" if self.to else f" on {self.node}"
        role = f" ({self.role} → {self.next_role})" if self.role != self.next_role and self.next_role else ""
        what = f"{self.kind} {self.resource}{where}" if self.resource else f"{self.kind} {self.node}"
        return f"{what}{role}{' (blocked)' if self.blocked else ''}"


@dataclass(frozen=True)
class Prediction:
    """The predicted response to a configuration change.

    Attributes:
        effects: The actions, ordered by transition.
        before: The active instances before the change, sorted.
        after: The active instances once the cluster has settled, sorted.
        fenced: The nodes that will be fenced.
        recurring_changes: Recurring operations that are scheduled or cancelled for otherwise unaffected resources,
            such as ``vip: schedule monitor every 10s on n1``.
        assumed_promotions: Resources whose roles are uncertain, because their agents set promotion scores after start.
        stalls: The actions that Pacemaker plans with the new configuration but can never begin, each with the reason.
    """

    effects: tuple[PredictedAction, ...]
    before: tuple[PredictedInstance, ...]
    after: tuple[PredictedInstance, ...]
    fenced: tuple[str, ...] = ()
    recurring_changes: tuple[str, ...] = ()
    assumed_promotions: tuple[str, ...] = ()
    stalls: tuple[str, ...] = ()

    @property
    def caused(self) -> tuple[PredictedAction, ...]:
        """The effects that would not happen without the change."""
        return tuple(effect for effect in self.effects if not effect.already_pending)

    def as_json(self) -> dict[str, object]:
        """Return the fields as JSON-compatible data."""
        return asdict(self)


def predict(current: etree._Element, new: etree._Element, now: str = "") -> Prediction:
    """Predict the response to replacing the CIB *current* with *new*, which has the same status section.

    *now* (ISO 8601, by default the current time) is used for rules and failure timeouts. Raises Failed if the cluster
    would not settle, and propagates the errors of :func:`~quorate.cib.scheduler.runner.simulate`.
    """
    when = now or current_time()
    initial = read_state(current, when)
    unscored = {(instance.resource, instance.node) for instance in initial.active} - _with_promotion_score(current)
    with xml_thread_pool() as pool:
        unchanged = None if digest(new) == digest(current) else pool.submit(_settle, current, unscored, when)
        runs = _settle(new, unscored, when)
    baseline = unchanged.result() if unchanged else runs
    # crm_simulate repeats the actions whose effect it does not model. Only a loop that the change adds is an error.
    if _remaining_steps(runs[-1]) - _remaining_steps(baseline[-1]):
        raise Failed(
            f"the simulated cluster does not settle within {MAX_TRANSITIONS} transitions with this configuration"
        )
    pending = {_key(action) for run in baseline for action in run.actions}
    effects = tuple(
        _effect(action, number, _key(action) in pending)
        for number, run in enumerate(runs, start=1)
        for action in run.actions
        # Every transition repeats the actions that are still blocked.
        if action.kind not in _NO_OP_ACTIONS
        and not (action.blocked and number > 1 and action in runs[number - 2].actions)
    )
    before = active_instances(initial)
    after = active_instances(runs[-1])
    affected = {effect.resource for effect in effects}
    return Prediction(
        effects=effects,
        before=before,
        after=after,
        fenced=tuple(sorted({node for run in runs for node in run.fenced})),
        recurring_changes=_recurring_changes(runs, affected),
        assumed_promotions=_assumed_promotions(current, before, after),
        stalls=tuple(map(str, runs[-1].stalls)),
    )


def read_state(cib: str | etree._Element, now: str = "") -> Simulation:
    """Return the scheduler's view of the status section at *now*, without executing a transition."""
    return simulate(cib, run=False, now=now or current_time())


def active_instances(state: Simulation) -> tuple[PredictedInstance, ...]:
    """Return the active instances in *state*, sorted and without orphans."""
    return tuple(
        sorted(
            PredictedInstance(instance.resource, instance.node, instance.role)
            for instance in state.active
            if not instance.orphaned
        )
    )


def current_time() -> str:
    """Return the current UTC time in the ISO 8601 format that the scheduler accepts."""
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def _settle(start: etree._Element, unscored: set[tuple[str, str]], now: str) -> tuple[Simulation, ...]:
    """Simulate transitions until no actions remain, or MAX_TRANSITIONS is reached.

    Newly started instances are given a promotion score. The (resource, node) pairs in *unscored* get no score, because
    they already run in the real cluster and their agents have set no score.
    """
    runs = [simulate(start, now=now)]
    while len(runs) < MAX_TRANSITIONS:
        last = runs[-1]
        root = clear_stale_history(parse(last.after))
        scores_added = set_promotion_scores(root, last, unscored)
        if not (scores_added or _remaining_steps(last)):
            break
        runs.append(simulate(root, now=now))
    return tuple(runs)


def _remaining_steps(run: Simulation) -> set[ExecutedAction]:
    # A simulated node never leaves, so its shutdown is requested in every transition. A stalled transition also repeats
    # its pseudo-actions.
    return {
        step
        for step in run.steps
        if step.task != "do_shutdown" and not (run.stalls and step.kind == ExecutedActionKind.PSEUDO)
    }


def _with_promotion_score(cib: etree._Element) -> set[tuple[str, str]]:
    view = read_cib(cib)
    return {
        (name.removeprefix("master-"), node)
        for node in view.node_states
        for name in view.transient_attributes(node)
        if name.startswith("master-")
    }


def _assumed_promotions(
    cib: etree._Element, before: Iterable[PredictedInstance], after: Iterable[PredictedInstance]
) -> tuple[str, ...]:
    """Return the promotable resources with an instance that is new or has no promotion score yet."""
    scored = _with_promotion_score(cib)
    promotable = {instance.resource for instance in after if instance.role in ("Promoted", "Unpromoted")}
    active = {(instance.resource, instance.node) for instance in before}
    uncertain = {
        instance.resource
        for instance in after
        if (instance.resource, instance.node) not in scored or (instance.resource, instance.node) not in active
    }
    return tuple(sorted(promotable & uncertain))


def _key(action: PlannedAction) -> tuple[str, str, str, str]:
    return (action.kind, action.resource, action.node, action.to)


def _effect(action: PlannedAction, number: int, already_pending: bool) -> PredictedAction:
    return PredictedAction(
        kind=action.kind,
        resource=action.resource,
        node=action.node,
        to=action.to,
        role=action.role,
        next_role=action.next_role,
        reason=action.reason,
        blocked=action.blocked,
        already_pending=already_pending,
        transition=number,
    )


def _recurring_changes(runs: Iterable[Simulation], affected: set[str]) -> tuple[str, ...]:
    nodes_by_operation: dict[tuple[str, str, int], list[str]] = {}
    for run in runs:
        for step in run.steps:
            if step.kind == ExecutedActionKind.RESOURCE and step.interval and step.resource not in affected:
                nodes_by_operation.setdefault((step.resource, step.task, step.interval), []).append(step.node)
    return tuple(
        f"{resource}: {'cancel monitor' if task == 'cancel' else f'schedule {task}'} every "
        f"{interval / 1000:g}s on {', '.join(sorted(set(nodes)))}"
        for (resource, task, interval), nodes in sorted(nodes_by_operation.items())
    )
