"""The one verdict of a run, and the page that keeps the gate's."""

from __future__ import annotations

import os
import platform
import re
from collections.abc import Sequence
from enum import IntEnum
from pathlib import Path

import quorate
from tests.gate.record import Checkout, Record
from tests.gate.stages import Stage

PAGE = "docs/results/gate.md"
INTRODUCTION = """\
# Result of the release gate

`make test-all` runs [the release gate](../../CONTRIBUTING.md#the-release-gate) and writes this page.
The result holds for later commits only if they change nothing but the documentation.
"""


class Verdict(IntEnum):
    """The value is the exit code."""

    PASSED = 0
    FAILED = 1
    UNKNOWN = 3


def judge(stages: Sequence[Stage], record: Record, checkout: Checkout) -> tuple[Verdict, str]:
    """Return the verdict on *stages*, and the sentences that explain it."""
    names = [stage.name for stage in stages]
    missing = [name for name in names if record.last(name) is None]
    failed = [name for name in names if name not in missing and not record.has_passed(name)]
    repeated = [
        name for name in names if record.has_passed(name) and any(each.problem for each in record.attempts[name])
    ]
    minutes = sum(last.seconds for last in map(record.last, names) if last) / 60
    budget = sum(stage.minutes for stage in stages)

    sentences = []
    for label, listed in (("Failed", failed), ("No result", missing), ("Passed only when repeated", repeated)):
        if listed:
            sentences.append(f"{label}: {', '.join(listed)}.")
    if not checkout.is_committed:
        sentences.append("The code has uncommitted changes.")
    sentences.append(f"Commit {checkout.commit}, version {quorate.__version__}, seed {record.seed}.")
    sentences.append(f"{minutes:.0f} minutes on {_processor()}.")
    if budget and minutes > budget:
        sentences.append(f"That exceeds the budget of {budget} minutes.")

    if failed:
        verdict = Verdict.FAILED
    elif missing or repeated or not checkout.is_committed:
        verdict = Verdict.UNKNOWN
    else:
        verdict = Verdict.PASSED
    return verdict, " ".join(sentences)


def table(stages: Sequence[Stage], record: Record) -> str:
    """Return the last attempt of each stage as a Markdown table."""
    rows: list[tuple[object, ...]] = [
        ("Stage", "Result", "Tests passed", "Skipped", "Minutes", "Budget"),
        ("---", "---", "--:", "--:", "--:", "--:"),
    ]
    for stage in stages:
        if last := record.last(stage.name):
            cells = ("failed" if last.problem else "passed", last.passed, last.skipped, f"{last.seconds / 60:.1f}")
            rows.append((f"`{stage.name}`", *cells, stage.minutes or ""))
        else:
            rows.append((f"`{stage.name}`", "no result", "", "", "", stage.minutes or ""))
    return "".join(f"| {' | '.join(map(str, row))} |\n" for row in rows)


def page(stages: Sequence[Stage], record: Record, checkout: Checkout) -> str:
    verdict, explanation = judge(stages, record, checkout)
    return f"{INTRODUCTION}\n**The gate {verdict.name.lower()}.** {explanation}\n\n{table(stages, record)}"


def _processor() -> str:
    model = re.search(r"^model name\s*: (.+)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    return f"{len(os.sched_getaffinity(0))} cores of {model[1] if model else platform.machine()}"
