"""Check that issued tokens are accepted on every node and that revoked tokens are refused."""

from __future__ import annotations

import math
from collections import defaultdict
from dataclasses import dataclass

from quorate.lab.checkers.base import Verdict
from quorate.lab.checkers.violations import Violations, conclude, index_by_value, low_traffic_reason, no_success_reason
from quorate.lab.history import FAIL, OK, History, Op

# The operations in the history.
ISSUE = "issue"
VALIDATE = "validate"
REVOKE = "revoke"

# The results of a validation.
VALIDATED = "valid"
GONE = "gone"


@dataclass(frozen=True)
class TokenChecker:
    """Checks ``issue`` ID (unique), ``revoke`` ID and ``validate`` ID, which returns "valid" or "gone".

    The verdict is unknown unless every issued token was validated. The metric ``recovered`` counts accepted tokens
    whose issue request timed out.

    Violations:
        lost: Refused although it was issued and no revocation was attempted.
        stale: Accepted more than *lag* seconds (the cache lifetime) after it was revoked or first refused.
        unexpected: Accepted although its issue request had not started.
    """

    workload: str
    lag: float = 35.0

    @property
    def name(self) -> str:
        return self.workload

    def check(self, history: History) -> Verdict:
        ops = history.of(self.workload)
        issues: dict[str, Op] = index_by_value(op for op in ops if op.f == ISSUE)
        revokes: dict[str, list[Op]] = defaultdict(list)
        for op in ops:
            if op.f == REVOKE and op.outcome != FAIL:
                revokes[op.value].append(op)
        validations = [op for op in ops if op.f == VALIDATE and op.outcome == OK]
        violations = Violations(
            {
                "lost": "tokens were refused without being revoked",
                "stale": f"revoked tokens were accepted more than {self.lag:g} s later",
                "unexpected": "tokens were accepted without being issued",
            }
        )
        if malformed := next((op for op in validations if op.result not in (VALIDATED, GONE)), None):
            raise ValueError(f"#{malformed.index}: a token is neither valid nor gone but {malformed.result!r}")
        accepted = [op for op in validations if op.result == VALIDATED]
        refused = [op for op in validations if op.result == GONE]
        recovered = _check_accepted(accepted, issues, violations)
        revoked_at = _check_refused(refused, issues, revokes, violations)
        delays = []
        for op in accepted:
            if op.began > revoked_at[op.value]:
                delays.append(op.began - revoked_at[op.value])
                if op.began > revoked_at[op.value] + self.lag:
                    violations.add("stale", f"{op.value} was accepted {delays[-1]:.1f} s after its revocation", op)
        issued = sum(op.outcome == OK for op in issues.values())
        validated = {op.value for op in validations}
        unread = sum(op.outcome == OK and token not in validated for token, op in issues.items())
        metrics = {
            "issued": issued,
            "revoked": sum(any(op.outcome == OK for op in attempts) for attempts in revokes.values()),
            "accepted": len(accepted),
            "refused": len(refused),
            "recovered": len(recovered),
            "accepted after revocation": len(delays),
            "longest acceptance (s)": round(max(delays, default=0.0), 3),
        }
        inconclusive = (
            low_traffic_reason(history, self.workload),
            "" if issued else "no token was issued",
            no_success_reason(history, validations, "validation"),
            f"{unread} tokens were never validated" if unread else "",
        )
        success_message = f"{issued} tokens: {len(accepted)} validations accepted and {len(refused)} refused correctly"
        return conclude(self.name, violations, inconclusive, success_message, metrics)


def _check_accepted(accepted: list[Op], issues: dict[str, Op], violations: Violations) -> set[str]:
    """Record unexpected tokens. Return the tokens that the client received after its request had timed out."""
    recovered = set()
    for op in accepted:
        issue = issues.get(op.value)
        if issue is None:
            violations.add("unexpected", f"{op.value} was never issued", op)
        elif op.ended < issue.began:
            violations.add("unexpected", f"{op.value} was not issued yet", op, issue)
        elif issue.outcome != OK:
            recovered.add(op.value)
    return recovered


def _check_refused(
    refused: list[Op], issues: dict[str, Op], revokes: dict[str, list[Op]], violations: Violations
) -> dict[str, float]:
    """Record lost tokens. Return when each token was first known to be revoked (infinity if never)."""
    revoked_at: dict[str, float] = defaultdict(lambda: math.inf)
    for token, attempts in revokes.items():
        revoked_at[token] = min((op.ended for op in attempts if op.outcome == OK), default=math.inf)
    for op in refused:
        issue = issues.get(op.value)
        if issue is None or issue.outcome != OK or issue.ended >= op.began:
            continue
        if any(revoke.began <= op.ended for revoke in revokes.get(op.value, ())):
            revoked_at[op.value] = min(revoked_at[op.value], op.ended)
        else:
            violations.add("lost", f"{op.value} was issued and not revoked", issue, op)
    return revoked_at
