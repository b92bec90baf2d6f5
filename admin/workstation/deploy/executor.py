"""Run the steps of a plan, and roll back those that do harm."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import groupby

from quorate.admin.workstation.deploy.cluster.baseline import Baseline
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.deploy.steps import Rollback, Step
from quorate.lib.errors import Failed

_CHECK = "checking that the services work as before"
_ADVICE = "Correct the topology, and run `quorate deploy` again"


def execute(session: Session, steps: Iterable[Step]) -> None:
    """Apply those *steps* that are not done, in order. Call this within ``session.locked()``.

    Raises Failed at the first step that fails, with the outcome of its rollback if it has one.
    """
    for rollback, adjacent in groupby(steps, key=lambda step: step.rollback):
        if rollback is None:
            _apply(session, adjacent)
        else:
            _apply_or_roll_back(session, list(adjacent), rollback)


def _apply(session: Session, steps: Iterable[Step]) -> None:
    for step in steps:
        with session.progress.step(step.description):
            if not step.is_done():
                step.apply()


def _apply_or_roll_back(session: Session, steps: Sequence[Step], rollback: Rollback) -> None:
    baseline = Baseline(session.pacemaker, rollback.proxies)
    try:
        _apply(session, steps)
        with session.progress.step(_CHECK):
            baseline.require_no_harm(is_outage=rollback.is_outage)
    except (KeyboardInterrupt, OSError, SystemExit):
        # Roll back even if the terminal is closed. Printing a step's result then raises OSError or SystemExit.
        with suppress(OSError):
            session.progress.note(f"Undoing the change of {rollback.subject}. Press Ctrl-C again to leave it.")
        _undo(steps)
        raise
    except Failed as failure:
        outcome = _roll_back(session, steps, rollback, baseline)
        raise Failed(f"{failure}\nThe change of {rollback.subject} {outcome}") from None


def _roll_back(session: Session, steps: Sequence[Step], rollback: Rollback, baseline: Baseline) -> str:
    """Undo *steps*, and return the outcome as the end of a sentence."""
    try:
        with session.progress.step(f"undoing the change of {rollback.subject}"):
            _undo(steps)
    except Failed as obstacle:
        return f"could not be undone everywhere: {obstacle}\n{_ADVICE}"
    try:
        with session.progress.step(_CHECK):
            # Allow the time of a cold start, because the change that was rolled back may have stopped all instances.
            baseline.require_no_harm(is_outage=True)
    except Failed as remaining:
        return f"has been undone, but a problem remains: {remaining}"
    return f"has been undone, and the services work as before. {_ADVICE}"


def _undo(steps: Sequence[Step]) -> None:
    """Undo all *steps* in the plan's order, because a rollback has the same order: stop, replace, start."""
    for step in steps:
        assert step.undo is not None, "a step with a rollback needs an undo"
        step.undo()
