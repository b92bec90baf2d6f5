"""Combine the results of the cluster audits into one verdict."""

from __future__ import annotations

from dataclasses import dataclass

from quorate.lab.checkers.base import UNKNOWN, VALID, Verdict, worst
from quorate.lab.history import AUDIT, History


@dataclass(frozen=True)
class Audits:
    """The worst result of any audit, or unknown if none ran."""

    name: str = "audits"

    def check(self, history: History) -> Verdict:
        audits = [mark.detail for mark in history.all(AUDIT)]
        if not audits:
            return Verdict(self.name, UNKNOWN, "the cluster was not audited")
        violations = tuple(f"{audit['name']}: {audit['message']}" for audit in audits if audit["value"] != VALID)
        message = "; ".join(violations) if violations else f"{len(audits)} audits passed"
        metrics = {"audits": len(audits), "not valid": len(violations)}
        return Verdict(
            self.name, worst([str(audit["value"]) for audit in audits]), message, metrics=metrics, offending=violations
        )
