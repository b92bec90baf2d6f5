"""How changes, effects and risks look on a terminal: lines, coloured where the terminal can."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import click

from quorate.cib.plan.diff import ADDED, REMOVED, Change
from quorate.cib.plan.plan import Plan
from quorate.cib.plan.predict import Effect, Instance

_MARKS = {ADDED: ("+", "green"), REMOVED: ("-", "red")}
_LOUD = ("fence", "stop", "recover")


def change_lines(changes: Iterable[Change]) -> Iterator[str]:
    """``+``, ``-`` or ``~``, where, and from what to what; below it what came or went with it, and a note."""
    for change in changes:
        mark, colour = _MARKS.get(change.action, ("~", "yellow"))
        yield click.style(f"{mark} {change.place}{_values(change)}", fg=colour)
        yield from (click.style(f"    {detail}", fg=colour) for detail in change.details)
        if change.note:
            yield f"    ({change.note})"


def plan_lines(plan: Plan) -> Iterator[str]:
    """The whole plan."""
    base = plan.base
    name = base.cluster or "(without a name)"
    yield f"Cluster {name}: {', '.join(base.nodes)}; epoch {base.admin_epoch}.{base.epoch}"
    if not plan.changes:
        yield "Nothing changes."
    else:
        yield _head(f"{len(plan.changes)} change{'s' if len(plan.changes) > 1 else ''}:")
        yield from (f"  {line}" for line in change_lines(plan.changes))
    prediction = plan.prediction
    yield _head("What the cluster will do:")
    yield from _effects(prediction.caused, "nothing: no instance is touched")
    yield from (f"  begun anew: {line}" if " end " not in line else f"  {line}" for line in prediction.reruns)
    anyway = [effect for effect in prediction.effects if effect.already]
    if anyway:
        yield _head("What it would do without the change too:")
        yield from _effects(anyway, "")
    moved = _difference(prediction.before, prediction.after)
    if moved:
        yield _head("What runs where, afterwards:")
        yield from (f"  {line}" for line in moved)
    if prediction.guessed:
        names = ", ".join(prediction.guessed)
        yield f"  Which instances of {names} are promoted is a guess: their agents decide it after the start."
    if prediction.words:
        yield _head("The scheduler complains:")
        yield from (f"  {line}" for line in prediction.words.splitlines())
    if plan.risks:
        yield _head("Risks:")
        yield from (click.style(f"  ! {risk.words}", fg="red", bold=True) for risk in plan.risks)


def _head(text: str) -> str:
    return click.style(text, bold=True)


def _values(change: Change) -> str:
    if change.old and change.new:
        return f": {change.old} → {change.new}"
    return f": {change.old or change.new}" if change.old or change.new else ""


def _effects(effects: Iterable[Effect], nothing: str) -> Iterator[str]:
    empty = True
    for effect in effects:
        empty = False
        because = f"  [{effect.reason}]" if effect.reason else ""
        then = "" if effect.round == 1 else "then "
        yield click.style(f"  {then}{effect}", fg="red" if effect.kind in _LOUD else None) + because
    if empty and nothing:
        yield f"  {nothing}"


def _difference(before: Iterable[Instance], after: Iterable[Instance]) -> list[str]:
    """Per resource whose places change: ``api: n1 n2 → n1``."""
    there: dict[str, tuple[list[str], list[str]]] = {}
    for number, some in enumerate((before, after)):
        for each in some:
            word = each.node if each.role == "Started" else f"{each.node}({each.role})"
            there.setdefault(each.resource, ([], []))[number].append(word)
    return [
        f"{resource}: {' '.join(old) or 'nowhere'} → {' '.join(new) or 'nowhere'}"
        for resource, (old, new) in sorted(there.items())
        if old != new
    ]
