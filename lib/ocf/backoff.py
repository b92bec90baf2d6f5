"""Delay the next start of an instance whose starts keep failing.

Pacemaker retries a failed start at once, and each failure aborts the transition. A clone that is ordered after the
failing one then starts on no node until ``migration-threshold`` is reached, even with an optional, interleaved order.

Pacemaker has no retry delay, but it sums all of a resource's ``fail-count-RESOURCE#OPERATION_INTERVAL`` attributes. So
the agent adds one of its own with the value INFINITY, under a rule that holds only until the delay is over. The
scheduler evaluates the rule, and runs again when it changes ("Time-based rules" in Pacemaker Explained).

One CIB update sets both the delay and its end, so the delay also ends if the agent is killed. The
rule also has a beginning, so a wrong clock can move the delay but not prolong it. ``crm_resource --ban --lifetime``
would change the configuration, whose newest version wins even if it comes from a partition without quorum.
"""

from __future__ import annotations

import time
from xml.etree.ElementTree import Element, SubElement, tostring

from quorate.lib.ocf.agent import ActionContext
from quorate.lib.ocf.declare import START_FAILED, NodeAttribute
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.system.attributes import ENVIRONMENT

# Seconds without a start. This is enough to recover a few other services in sequence.
RETRY_DELAY = 20
# Seconds by which the DC's clock may be behind this node's.
CLOCK_TOLERANCE = 5
# Seconds for the command that updates the CIB. Pacemaker's timeout is at most 3 s after the action's deadline.
COMMAND_TIMEOUT = 2.0

RETRY_FAIL_COUNT = NodeAttribute(
    "fail-count-{id}#backoff-{node}_0",
    purpose="`INFINITY`, under a rule that expires with the retry delay. Unlike the other attributes, it is in the "
    "CIB's status section.",
    lifetime="Until a start succeeds, or a cleanup.",
    if_lost="Pacemaker retries the start at once.",
)


class StartDeferred(OcfError):
    """A start fails on purpose, and Pacemaker is to retry it after *delay* seconds."""

    def __init__(self, reason: str, delay: int) -> None:
        super().__init__(ERR_GENERIC, reason)
        self.delay = delay


def record_failed_start(context: ActionContext) -> bool:
    """Record that a start has failed, and return whether the previous start had failed too. Raises OSError."""
    files = context.host.files
    marker = START_FAILED.path(context.instance)
    if files.exists(marker):
        return True
    files.make_dir(START_FAILED.directory(), 0o700)
    files.write(marker, b"")
    return False


def record_successful_start(context: ActionContext) -> None:
    """Forget the failed starts and their delay. Raises OSError."""
    marker = START_FAILED.path(context.instance)
    if context.host.files.exists(marker):
        context.host.files.remove(marker)
        remove_delay(context)


def delay_next_start(context: ActionContext, delay: int = RETRY_DELAY) -> None:
    """Keep Pacemaker from starting this instance for *delay* seconds. Raises OcfError if the CIB is not updated."""
    now = context.host.clock.time()
    name = _set_id(context)
    state = Element("node_state", id=context.node_id)
    transient = SubElement(state, "transient_attributes", id=context.node_id)
    attributes = SubElement(transient, "instance_attributes", id=name)
    period = {"operation": "in_range", "start": _date(now - CLOCK_TOLERANCE), "end": _date(now + delay)}
    SubElement(SubElement(attributes, "rule", id=f"{name}-rule"), "date_expression", period, id=f"{name}-period")
    fail_count = RETRY_FAIL_COUNT.name(context.instance, node=context.node)
    SubElement(attributes, "nvpair", id=f"{name}-count", name=fail_count, value="INFINITY")
    _update_status(context, "--modify", state)
    context.log.warning(f"start: Pacemaker will retry in {delay} s")


def defer_next_start(context: ActionContext, delay: int) -> None:
    """Like :func:`delay_next_start`, for a start that has failed on purpose.

    Such starts must not add up to ``migration-threshold``, because Pacemaker would then try no start until
    ``failure-timeout``, even if the instance were needed. Pacemaker adds the present failure to the count afterwards.
    """
    delay_next_start(context, delay)
    argv = ["attrd_updater", "-n", f"fail-count-{context.instance}#start_0", "-U", "0"]
    result = context.host.run(argv, timeout=COMMAND_TIMEOUT, env=ENVIRONMENT)
    if result.rc:
        context.log.warning(f"start: cannot reset the count of deferred starts: {result.last_line()}")


def remove_delay(context: ActionContext) -> None:
    """Delete the delay, which crm_failcount shows as INFINITY even after it has expired. Errors are logged."""
    if not context.node_id:
        return
    try:
        _update_status(context, "--delete", Element("instance_attributes", id=_set_id(context)))
    except OcfError as error:
        context.log.info(f"{context.action}: a retry delay, which expires by itself, stays in the CIB: {error}")


def _set_id(context: ActionContext) -> str:
    return f"quorate-retry-delay-{context.instance}-{context.node_id}"


def _date(seconds: float) -> str:
    return time.strftime("%Y-%m-%d %H:%M:%SZ", time.gmtime(seconds))


def _update_status(context: ActionContext, operation: str, element: Element) -> None:
    argv = ["cibadmin", operation, "--scope", "status", "--xml-text", tostring(element, encoding="unicode")]
    result = context.host.run(argv, timeout=COMMAND_TIMEOUT, env=ENVIRONMENT)
    if result.rc:
        raise OcfError(ERR_GENERIC, f"cibadmin {operation} failed: {result.last_line()}")
