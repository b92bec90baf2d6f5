"""A plan is an ordered list of steps. ``--dry-run`` prints it, and :mod:`.executor` runs it. There is no I/O here."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from quorate.lib.errors import Problem
from quorate.lib.untrusted import printable

INTERRUPTS_CLIENTS = "[interrupts clients]"
CANNOT_BE_UNDONE = "[cannot be undone]"


def nothing_to_undo() -> None:
    """Do nothing. This is the undo of a step that changes nothing, such as a check or a wait."""


@dataclass(frozen=True, eq=False)
class Rollback:
    """Makes the executor undo the adjacent steps that share this object, if one fails or if they harm a service.

    Attributes:
        subject: What is put back, for messages, such as "the CIB".
        proxies: The nodes on which a wrong route of HAProxy counts as harm.
        is_outage: Wait as long as a cold start of the services takes.
    """

    subject: str
    proxies: tuple[str, ...] = ()
    is_outage: bool = False


@dataclass(frozen=True)
class Step:
    """One line of a plan. Its functions raise Failed.

    Attributes:
        description: What the step does, in the imperative and without a full stop.
        apply: Performs the step. It can be repeated, also after it was interrupted.
        details: Further lines for the plan, such as the paths of files.
        is_done: Is asked just before *apply*, which is skipped if it returns true. A planner omits the work that it
            finds finished, so a step needs this only if the answer depends on the steps before it.
        undo: Performs the step with the earlier state as its target. It must also work if *apply* has not begun or
            finished.
        rollback: When *undo* is called. See :func:`with_rollback`.
        interruption: How the step interrupts clients, as the rest of a sentence that begins with "this change", or "".
        outage_seconds: The expected length of the outage that the step begins, or 0 if the outage is permanent.
    """

    description: str
    apply: Callable[[], object]
    details: Sequence[str] = ()
    is_done: Callable[[], bool] = lambda: False
    undo: Callable[[], object] | None = None
    rollback: Rollback | None = None
    interruption: str = ""
    outage_seconds: float = 0

    def lines(self) -> list[str]:
        """Return the description with its marks, and then the indented details, without control characters."""
        heading = f"{self.description}."
        if self.interruption:
            heading += f" {INTERRUPTS_CLIENTS}"
        if self.undo is None:
            heading += f" {CANNOT_BE_UNDONE}"
        return [printable(heading), *(f"  {printable(detail)}" for detail in self.details)]


def with_rollback(steps: Sequence[Step], rollback: Rollback) -> list[Step]:
    """Return *steps* so that they are undone together. If one of them has no undo, none of them is undone."""
    if all(step.undo is not None for step in steps):
        return [replace(step, rollback=rollback) for step in steps]
    return [step if step.undo is nothing_to_undo else replace(step, undo=None) for step in steps]


@dataclass(frozen=True)
class Plan:
    """The *steps* of one command. Unless it *has_changes*, they only tidy up, and need no confirmation."""

    steps: Sequence[Step]
    warnings: Sequence[str] = ()
    has_changes: bool = True

    @property
    def interrupts_clients(self) -> bool:
        """Whether the plan needs ``--allow-outage``."""
        return any(step.interruption for step in self.steps)

    def outage_estimate(self) -> str:
        """Return a sentence with the expected length of all outages, or "" if there is none."""
        seconds = sum(step.outage_seconds for step in self.steps if step.interruption)
        if not seconds:
            return ""
        length = f"{math.ceil(seconds / 10) * 10} s" if seconds < 90 else f"{math.ceil(seconds / 60)} min"
        return f"Expect an outage of about {length}. This is estimated from the services' last starts."

    def require_no_interruption(self) -> None:
        """Raise Problem with the last step that interrupts clients, if there is one."""
        for step in reversed(self.steps):
            if step.interruption:
                raise Problem(
                    f"this change {step.interruption}. Nothing was changed. To accept that, add --allow-outage"
                )

    def lines(self) -> list[str]:
        """Return the numbered steps as the operator sees them."""
        lines = []
        for number, step in enumerate(self.steps, 1):
            heading, *details = step.lines()
            lines.append(f"{number:3}. {heading}")
            lines += [f"     {detail}" for detail in details]
        return lines


def grouped(pairs: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Group the (name, text) *pairs* by text, as ``{text: "name1, name2"}``. Empty texts are omitted."""
    names: dict[str, list[str]] = {}
    for name, text in pairs:
        if text:
            names.setdefault(text, []).append(name)
    return {text: ", ".join(group) for text, group in names.items()}


def outage_interruption(causes: Mapping[str, str]) -> str:
    """Return a :attr:`Step.interruption` for the first of *causes* (``{what stops: why}``), or "" for none."""
    for cause, names in grouped(causes.items()).items():
        return f"needs an outage of {names}, because {cause}"
    return ""


def outage_details(causes: Mapping[str, str]) -> list[str]:
    """Return a line of :attr:`Step.details` for each of *causes* (``{what stops: why}``)."""
    return [f"OUTAGE of {names}, because {cause}." for cause, names in grouped(causes.items()).items()]
