"""Operations that look under way for ever, though their result is known.

The first result of a recurring monitor that is not the expected one ("degraded" is none) is written down as the
resource's last failure; the monitor's own entry stays as it began. A resource has one last failure: of two monitors
that ended so, only one's result is known, and the other one's entry is as old. From 2.1.7 on ``crm_resource --wait``
takes such an entry for an operation under way, until another result comes: for a deep check that is minutes later.
"""

from __future__ import annotations

from datetime import datetime

from lxml import etree

from quorate.cib.scheduler.runner import parse, simulate

DEGRADED = ("190", "191")
UNKNOWN = "193"
"""The exit code of an operation that has not ended."""
OVER = 90.0
"""Seconds after which a recurring monitor has ended, if another one of its resource was degraded."""


def only_stale_operations_pending(cib: str, now: str) -> bool:
    """Whether such operations are all that keeps a cluster with *cib* from being at rest at the time *now* (ISO 8601).

    Raises what :func:`~quorate.cib.scheduler.runner.simulate` raises.
    """
    root = parse(cib)
    seeming = [each for each in root.iter("lrm_rsc_op") if each.get("rc-code") == UNKNOWN]
    moment = datetime.fromisoformat(now).timestamp()
    if not seeming or not all(_has_ended(each, moment) for each in seeming):
        return False
    for each in seeming:
        key = each.get("transition-key", "")
        # What was expected of it: a promoted instance's monitor says 8.
        expected = (*key.split(":"), "0", "0", "0")[2]
        each.attrib.update({"rc-code": expected, "op-status": "0", "transition-magic": f"0:{expected};{key}"})
        each.set("call-id", _failure(each).get("call-id", "-1"))
    return not simulate(root, now=now).steps


def _has_ended(operation: etree._Element, now: float) -> bool:
    failure = _failure(operation)
    if failure.get("rc-code") not in DEGRADED or operation.get("interval", "0") == "0":
        return False
    began = float(operation.get("last-rc-change", now))
    return failure.get("transition-key") == operation.get("transition-key") or now - began > OVER


def _failure(operation: etree._Element) -> etree._Element:
    """The last failure of the operation's resource; the operation itself where there is none."""
    found = operation.xpath("../lrm_rsc_op[contains(@id, '_last_failure_')]")
    return found[0] if found else operation
