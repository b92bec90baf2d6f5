"""Run the audits, which check cluster state that clients cannot see.

All nodes are queried in parallel. Audits that do not pass are retried for a while, so that transient states such as a
synchronising queue or a running transition are not reported.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.lab.audits import galera, machine, pacemaker, rabbitmq
from quorate.lab.audits.evidence import Assessment, Audit, AuditEvidence, gather
from quorate.lab.checkers.base import UNKNOWN, VALID
from quorate.lab.services import SERVICES
from quorate.lib.errors import Problem

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest

AUDITS: tuple[Audit, ...] = (*pacemaker.AUDITS, *rabbitmq.AUDITS, *galera.AUDITS, *machine.AUDITS)
_GENERAL = ("membership", "failures", "cib copies", "rabbitmq cluster", "power")
REAL_AUDITS = (*(check for check in AUDITS if check.name in _GENERAL), galera.LIGHT)
"""The audits for a real cluster. The other audits assume a lab's accounts, placement, processes and empty firewall."""
SETTLE_TIMEOUT = 10.0
"""Seconds for transient states to clear."""
_RETRY_INTERVAL = 1.0


@dataclass(frozen=True)
class AuditFinding:
    """The result of one audit. *value* is the verdict (valid, invalid or unknown), and *detail* explains it."""

    name: str
    value: str
    detail: str


def audit(cluster: ClusterUnderTest, cib_before: str = "", timeout: float = SETTLE_TIMEOUT) -> Iterator[AuditFinding]:
    """Yield the findings of all applicable audits in a fixed order, retrying for up to *timeout* seconds.

    With *cib_before*, also check that the configuration is unchanged. Never raises: anything that cannot be checked,
    such as a powered-off node, gives an unknown verdict.
    """
    audits = (
        *(AUDITS if cluster.disposable else REAL_AUDITS),
        *([pacemaker.unchanged(cib_before)] if cib_before else []),
    )
    reason = ""
    try:
        clones = cluster.clones()
        services = frozenset(service.name for service in SERVICES if cluster.clone_of(service.name) in clones)
    except Exception as error:  # whatever the error, the verdict is unknown
        services = frozenset(service.name for service in SERVICES)
        reason = f"cannot read the cluster's resources: {error}"
    applicable = [check for check in audits if check.service in services or not check.service]
    if reason:
        # Run only the audits that need no service. Do not retry them, because waiting will not help.
        applicable = [check for check in audits if not check.service]
        timeout = 0.0
    findings = {finding.name: finding for finding in run_audits(cluster, applicable, services, timeout)}
    for check in audits:
        if check.name in findings:
            yield findings[check.name]
        elif reason:
            yield AuditFinding(check.name, UNKNOWN, reason[:400])


def run_audits(
    cluster: ClusterUnderTest, audits: Sequence[Audit], services: frozenset[str], timeout: float
) -> list[AuditFinding]:
    """Run *audits*, and then retry those that are not valid for *timeout* seconds.

    The time counts from the end of the first round. On a busy host the first round alone can exceed the timeout, and
    its queries reach the nodes seconds apart, so one round cannot tell transient problems from lasting ones.
    """
    findings: dict[str, AuditFinding] = {}
    remaining = list(audits)
    earlier = None
    deadline = None
    while True:
        try:
            evidence = gather(cluster, [query for check in remaining for query in check.queries], services, earlier)
        except Problem as failure:
            findings |= {check.name: AuditFinding(check.name, UNKNOWN, str(failure)) for check in remaining}
            earlier = None
        else:
            findings |= {check.name: _evaluate(check, evidence) for check in remaining}
            earlier = evidence
        remaining = [check for check in remaining if findings[check.name].value != VALID]
        if deadline is None:
            deadline = time.monotonic() + timeout
        if not remaining or time.monotonic() + _RETRY_INTERVAL > deadline:
            break
        time.sleep(_RETRY_INTERVAL)
    return [findings[check.name] for check in audits]


def _evaluate(check: Audit, evidence: AuditEvidence) -> AuditFinding:
    """Evaluate one audit. An exception gives an unknown verdict."""
    try:
        assessment = check.evaluate(evidence)
    except Exception as error:
        assessment = Assessment("", unknowns=(f"the audit crashed: {type(error).__name__}: {error}",))
    return AuditFinding(check.name, assessment.value, assessment.detail)
