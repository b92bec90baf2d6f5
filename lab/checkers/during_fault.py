"""Check what ``quorate status`` says while a fault is still present."""

from __future__ import annotations

import re
from dataclasses import dataclass

from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict
from quorate.lab.history import FAULT, HEALING, STATUS, History, Mark


def _samples(history: History) -> list[Mark]:
    """Return the samples of the status during the fault. Omit those that end after the healing has begun."""
    healing = history.mark(HEALING)
    return [sample for sample in history.all(STATUS) if healing is None or sample.t < healing.t]


@dataclass(frozen=True)
class NamesCause:
    """Valid if, for each of the regular expressions *causes*, a sample of the status has a problem that matches.

    A problem has the form ``VERDICT: RESOURCE on NODE: CAUSE``. Case is ignored.
    """

    causes: tuple[str, ...]
    name: str = "cause in the status"

    def check(self, history: History) -> Verdict:
        fault = history.mark(FAULT)
        samples = _samples(history)
        if fault is None or not samples:
            return Verdict(self.name, UNKNOWN, "the status was not sampled")
        shown = [(mark.t, problem) for mark in samples for problem in mark.detail["problems"]]
        first_matches = []
        for cause in self.causes:
            matches = [(t, problem) for t, problem in shown if re.search(cause, problem, re.IGNORECASE)]
            if not matches:
                distinct = tuple(dict.fromkeys(problem for _, problem in shown))
                return Verdict(
                    self.name,
                    INVALID,
                    f"none of {len(samples)} samples matches {cause!r}",
                    offending=distinct,
                )
            first_matches.append(matches[0])
        seconds = max(t for t, _ in first_matches) - fault.t
        message = f"after {seconds:.0f} s: {'; '.join(problem for _, problem in first_matches)}"
        return Verdict(self.name, VALID, message, {"fault to cause named (s)": round(seconds, 3)})


@dataclass(frozen=True)
class GivesVerdict:
    """Valid if no sample of the status is UNKNOWN."""

    name: str = "verdict of the status"

    def check(self, history: History) -> Verdict:
        samples = _samples(history)
        if not samples:
            return Verdict(self.name, UNKNOWN, "the status was not sampled")
        if unknown := tuple(mark.detail["summary"] for mark in samples if mark.detail["verdict"] == "UNKNOWN"):
            return Verdict(
                self.name,
                INVALID,
                f"{len(unknown)} of {len(samples)} samples have no verdict",
                offending=unknown,
            )
        return Verdict(self.name, VALID, f"all {len(samples)} samples have a verdict")
