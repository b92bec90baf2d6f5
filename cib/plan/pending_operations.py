"""Detect recurring monitors that have completed but are still recorded as pending.

If the first result of a recurring monitor is unexpected, which includes OCF_DEGRADED, Pacemaker records it as the
resource's last failure and leaves the monitor's own entry pending. A resource has only one last-failure entry, so if
two monitors are affected, one of them can be recognised only by its age. Since 2.1.7, ``crm_resource --wait`` waits for
a pending entry until the next result arrives. For a deep monitor, that wait takes minutes.
"""

from __future__ import annotations

from datetime import datetime

from lxml import etree

from quorate.cib.scheduler.runner import parse, simulate

DEGRADED_CODES = ("190", "191")
PENDING_CODE = "193"
"""The ``rc-code`` of a pending operation."""
STALE_AFTER = 90.0
"""Seconds after which a pending monitor counts as completed, if another monitor of the resource was degraded."""


def only_stale_operations_pending(cib: str, now: str) -> bool:
    """Return whether stale pending monitors are the only reason that the cluster appears busy at *now* (ISO 8601).

    Runs the scheduler and propagates the errors of :func:`~quorate.cib.scheduler.runner.simulate`.
    """
    root = parse(cib)
    pending = [operation for operation in root.iter("lrm_rsc_op") if operation.get("rc-code") == PENDING_CODE]
    timestamp = datetime.fromisoformat(now).timestamp()
    if not pending or not all(_is_stale(operation, timestamp) for operation in pending):
        return False
    for operation in pending:
        key = operation.get("transition-key", "")
        # The third field of the transition key is the expected result, which is 8 for a promoted instance.
        expected = (*key.split(":"), "0", "0", "0")[2]
        operation.attrib.update({"rc-code": expected, "op-status": "0", "transition-magic": f"0:{expected};{key}"})
        operation.set("call-id", _last_failure(operation).get("call-id", "-1"))
    run = simulate(root, now=now)
    return not (run.steps or run.stalls)


def _is_stale(operation: etree._Element, now: float) -> bool:
    failure = _last_failure(operation)
    if failure.get("rc-code") not in DEGRADED_CODES or operation.get("interval", "0") == "0":
        return False
    started_at = float(operation.get("last-rc-change", now))
    return failure.get("transition-key") == operation.get("transition-key") or now - started_at > STALE_AFTER


def _last_failure(operation: etree._Element) -> etree._Element:
    """Return the last-failure entry of the operation's resource, or *operation* itself if there is none."""
    failures = operation.xpath("../lrm_rsc_op[contains(@id, '_last_failure_')]")
    return failures[0] if failures else operation
