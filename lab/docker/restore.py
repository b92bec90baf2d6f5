"""Return the lab to a clean state between scenarios, recreating it if necessary."""

from __future__ import annotations

import time
from collections.abc import Callable

from quorate.admin.workstation.progress import Progress
from quorate.lab.audits import runner
from quorate.lab.checkers.base import INVALID
from quorate.lab.cluster import health
from quorate.lab.cluster.decisions import decisions
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.cluster.users import ensure_amqp_user
from quorate.lab.services import service
from quorate.lab.workloads.queue import delete_old_queues
from quorate.lib.errors import Failed, Unavailable
from quorate.lib.system.deadline import Deadline

_NEW_LAB_SETTLE_TIMEOUT = 60.0
"""Seconds for transient audit findings to clear in a newly created lab."""
_DECISION_TIMEOUT = 40.0
"""Seconds for the sentinels to see that a node has recovered.

Until then, the sentinels would not remove any other node.
"""


def forget_penalties(lab: ClusterUnderTest) -> None:
    """End the sentinels' bans and clear their history, so that the next fault does not count as a repeated one.

    A lab may have no sentinels.
    """
    for node in lab.nodes:
        lab.exec(node, ["quorate-sentinel", "clear-history"], check=False)


def wait_for_closed_decisions(lab: ClusterUnderTest, timeout: float = _DECISION_TIMEOUT) -> bool:
    """Wait until no sentinel shows an open decision. Return False if one still does after *timeout* seconds."""
    polls = Deadline(time, timeout).polls(2)
    return any(not any(_has_open_decision(lab, node) for node in lab.nodes) for _ in polls)


def _has_open_decision(lab: ClusterUnderTest, node: str) -> bool:
    try:
        return any(decision.is_open for decision in decisions(lab, node))
    except Failed:
        # Not every lab has sentinels.
        return False


def _recovery_problem(lab: ClusterUnderTest) -> str:
    """Clean up failures and wait for *lab* to serve. Return why the lab does not serve, or an empty string."""
    try:
        forget_penalties(lab)
        lab.cleanup()
        health.wait_serving(lab, health.RECOVERY_TIMEOUT)
    except (Failed, OSError, Unavailable) as failure:
        return (str(failure) or type(failure).__name__).splitlines()[0]
    return ""


def findings(lab: ClusterUnderTest, cib_before: str = "", timeout: float = runner.SETTLE_TIMEOUT) -> dict[str, str]:
    """Map the name of each audit that still fails after *timeout* seconds to its message.

    With *cib_before*, also check that the configuration is unchanged. Unknown verdicts are omitted, because recreating
    the lab would not resolve them.
    """
    audited = runner.audit(lab, cib_before, timeout)
    return {finding.name: finding.detail for finding in audited if finding.value == INVALID}


def reset_brokers(lab: ClusterUnderTest, *, users: bool = True) -> None:
    """Delete the queues of earlier runs and, with *users*, make sure that the services' AMQP user exists.

    A leftover queue could expire during a later fault. Deletion is not atomic in RabbitMQ: after a power loss, a
    half-deleted quorum queue stays listed forever and never responds.
    """
    if service("rabbitmq").clone in lab.clones():
        delete_old_queues(lab)
        if users:
            ensure_amqp_user(lab, lab.nodes[0])


class LabRestorer:
    """Provides a healthy lab for each scenario, calling *recreate* if the existing one does not recover."""

    def __init__(
        self, lab: ClusterUnderTest, recreate: Callable[[], None] | None = None, progress: Progress | None = None
    ) -> None:
        self._lab = lab
        self._recreate = recreate
        self._progress = progress or Progress()
        self._baseline_findings: frozenset[str] = frozenset()

    def restore(self, cib_before: str = "", *, audited: bool = False) -> str:
        """Make the lab serve and pass the audits. Return why it had to be recreated, or an empty string.

        Set *audited* if the audits have passed since the last fault, to skip them. Otherwise a lost AMQP user is
        restored first: the earlier run has reported the loss, and the repair takes only seconds. Raises Failed if the
        lab is unhealthy and there is no *recreate* function.
        """
        with self._progress.step("checking that the lab is healthy"):
            reason = _recovery_problem(self._lab)
            if not reason:
                reset_brokers(self._lab, users=not audited)
                reason = "" if audited else self._new_findings(cib_before)
            if not reason:
                all_closed = wait_for_closed_decisions(self._lab)
                if not all_closed:
                    warning = "warning: a sentinel still has an open decision, so it will act on no other node"
                    self._progress.note(warning)
                forget_penalties(self._lab)
        if reason:
            self._rebuild(reason)
        return reason

    def settle(self) -> None:
        """Make the lab serve, but leave audit findings in place for inspection. Raises like :meth:`restore`."""
        if reason := _recovery_problem(self._lab):
            self._rebuild(reason)

    def _new_findings(self, cib_before: str) -> str:
        current = findings(self._lab, cib_before)
        return "; ".join(f"{name}: {detail}" for name, detail in current.items() if name not in self._baseline_findings)

    def _rebuild(self, reason: str) -> None:
        if self._recreate is None:
            raise Failed(f"{self._lab} is not healthy: {reason}")
        with self._progress.step(f"recreating the lab: {reason}"):
            self._recreate()
            # A finding in a new lab is caused by the environment, so recreating the lab again would not help.
            self._baseline_findings = frozenset(findings(self._lab, timeout=_NEW_LAB_SETTLE_TIMEOUT))
