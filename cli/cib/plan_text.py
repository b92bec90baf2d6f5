"""Render changes and plans as coloured terminal output."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import click

from quorate.cib.plan.diff import ADDED, REMOVED, Change
from quorate.cib.plan.plan import CibPlan
from quorate.cib.plan.predict import PredictedAction, PredictedInstance

_MARKS = {ADDED: ("+", "green"), REMOVED: ("-", "red")}
_HIGHLIGHTED_ACTIONS = ("fence", "stop", "recover")


def change_lines(changes: Iterable[Change]) -> Iterator[str]:
    """Yield a line starting with ``+``, ``-`` or ``~`` for each change, followed by its details and note."""
    for change in changes:
        mark, colour = _MARKS.get(change.action, ("~", "yellow"))
        values = f": {change.values}" if change.values else ""
        yield click.style(f"{mark} {change.label}{values}", fg=colour)
        yield from (click.style(f"    {detail}", fg=colour) for detail in change.details)
        if change.note:
            yield f"    ({change.note})"


def plan_lines(plan: CibPlan) -> Iterator[str]:
    """Yield the lines of a plan: changes, predicted actions, placement changes and risks."""
    base = plan.base
    name = base.cluster or "(unnamed)"
    yield f"Cluster {name}: {', '.join(base.nodes)}; epoch {base.admin_epoch}.{base.epoch}"
    if not plan.changes:
        yield "No changes."
    else:
        yield _heading(f"{len(plan.changes)} change{'s' if len(plan.changes) > 1 else ''}:")
        yield from (f"  {line}" for line in change_lines(plan.changes))
    prediction = plan.prediction
    yield _heading("Predicted actions:")
    yield from _effect_lines(prediction.caused, "no resource instance is affected")
    yield from (f"  {line}" for line in prediction.recurring_changes)
    pending = [effect for effect in prediction.effects if effect.already_pending]
    if pending:
        yield _heading("Actions already pending without this change:")
        yield from _effect_lines(pending, "")
    moved = _placement_changes(prediction.before, prediction.after)
    if moved:
        yield _heading("Placement changes:")
        yield from (f"  {line}" for line in moved)
    if prediction.assumed_promotions:
        names = ", ".join(prediction.assumed_promotions)
        yield f"  The predicted roles of {names} are uncertain: agents set their promotion scores after starting."
    if prediction.stalls:
        yield _heading("The cluster is stalled, because Pacemaker cannot complete its transition:")
        yield from (f"  {line}" for line in prediction.stalls)
    if plan.risks:
        yield _heading("Risks:")
        yield from (click.style(f"  ! {risk.message}", fg="red", bold=True) for risk in plan.risks)


def _heading(text: str) -> str:
    return click.style(text, bold=True)


def _effect_lines(effects: Iterable[PredictedAction], placeholder: str) -> Iterator[str]:
    empty = True
    for effect in effects:
        empty = False
        reason = f"  [{effect.reason}]" if effect.reason else ""
        then = "" if effect.transition == 1 else "then "
        yield click.style(f"  {then}{effect}", fg="red" if effect.kind in _HIGHLIGHTED_ACTIONS else None) + reason
    if empty and placeholder:
        yield f"  {placeholder}"


def _placement_changes(before: Iterable[PredictedInstance], after: Iterable[PredictedInstance]) -> list[str]:
    """Return a line such as ``api: n1 n2 → n1`` for each resource whose placement changes."""
    old = _placement(before)
    new = _placement(after)
    return [
        f"{resource}: {old.get(resource, 'nowhere')} → {new.get(resource, 'nowhere')}"
        for resource in sorted(old | new)
        if old.get(resource) != new.get(resource)
    ]


def _placement(instances: Iterable[PredictedInstance]) -> dict[str, str]:
    """Return a text such as ``n1(Promoted) n2`` for each resource."""
    labels: dict[str, list[str]] = {}
    for instance in instances:
        label = instance.node if instance.role == "Started" else f"{instance.node}({instance.role})"
        labels.setdefault(instance.resource, []).append(label)
    return {resource: " ".join(nodes) for resource, nodes in labels.items()}
