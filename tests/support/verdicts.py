"""Inspect the checkers' verdicts."""

from __future__ import annotations

from quorate.lab.checkers.base import Verdict


def kinds(verdict: Verdict) -> set[str]:
    """Return the kinds of violations that *verdict* quotes."""
    return {text.partition(":")[0] for text in verdict.offending}
