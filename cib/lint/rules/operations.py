"""Rules about operations: monitors, timeouts, and what is done when one fails."""

from __future__ import annotations

import difflib
from collections.abc import Iterator

from quorate.cib.duration import canonical, milliseconds
from quorate.cib.lint.repair import SetAttribute
from quorate.cib.lint.rule import ERROR, NOTE, WARNING, Hit, Subject, rule
from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import Operation, Primitive
from quorate.cib.query.values import boolean, score

ADDRESSES = ("IPaddr2", "IPaddr", "IPv6addr", "IPsrcaddr", "VIPArip")
STANDARD = (
    "start",
    "stop",
    "monitor",
    "promote",
    "demote",
    "notify",
    "migrate_to",
    "migrate_from",
    "reload",
    "reload-agent",
    "validate-all",
    "meta-data",
    "status",
)
_PROMOTED = ("master", "promoted")
_OPERATORS = 20
"""From this check level on, a monitor looks at what is for the operator's eyes."""


def role_of(operation: Operation) -> str:
    """``promoted``, ``stopped``, ``started`` if it says so, or ``unpromoted`` for all others."""
    lower = operation.role.lower()
    return "promoted" if lower in _PROMOTED else lower if lower in ("stopped", "started") else "unpromoted"


@rule(
    "monitor-missing",
    WARNING,
    "a resource without a monitor",
    why="Pacemaker looks at it once, before it starts. When it fails later, nobody notices.",
    fix="add a monitor: op monitor interval=10s timeout=20s",
)
def monitor_missing(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.services:
        if not primitive.monitored and primitive.type not in ADDRESSES and primitive.type != "remote":
            yield Hit(primitive.element, f"{primitive.id} has no recurring monitor")


@rule(
    "monitor-missing-address",
    WARNING,
    "a virtual address without a monitor",
    why="When somebody or something removes the address from the interface, clients cannot connect, and the cluster "
    "shows the address as running.",
    fix="add a monitor: op monitor interval=10s timeout=20s",
)
def monitor_missing_address(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.services:
        if not primitive.monitored and primitive.type in ADDRESSES:
            yield Hit(primitive.element, f"address {primitive.id} has no recurring monitor")


@rule(
    "monitor-missing-remote",
    WARNING,
    "a remote node without a monitor",
    why="The cluster does not notice that the connection to the remote node is gone, nor does it fence it.",
    fix="add a monitor to the ocf:pacemaker:remote resource: op monitor interval=30s timeout=30s",
)
def monitor_missing_remote(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.services:
        if primitive.agent == "ocf:pacemaker:remote" and not primitive.monitored:
            yield Hit(primitive.element, f"remote node {primitive.id} has no recurring monitor")


@rule(
    "monitor-same-interval",
    ERROR,
    "two operations of one name and interval",
    why="Pacemaker knows a recurring operation by its name and interval: of two it runs one, and which is not "
    "certain. A "
    "monitor of both roles needs two intervals.",
    fix="make the intervals differ, if only by one second",
)
def monitor_same_interval(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.primitives:
        seen: set[tuple[str, int]] = set()
        for operation in primitive.operations:
            key = (operation.name, operation.interval or 0)
            if key in seen and operation.enabled:
                shown = f"every {canonical(key[1])}" if key[1] else "without an interval"
                yield Hit(operation.element, f"{primitive.id}: a second {operation.name} {shown}")
            seen.add(key)


@rule(
    "monitor-missing-role",
    WARNING,
    "a promotable resource is not monitored in both roles",
    why="A monitor without a role, or of role Unpromoted, does not look at the promoted instance: the one that matters "
    "most fails unnoticed. One of role Promoted does not look at the others, and one of role Started is never run.",
    fix="add two monitors, with the roles Promoted and Unpromoted and different intervals",
)
def monitor_missing_role(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for primitive in facts.services:
        if not any(facts.container_by_id[name].promotable for name in primitive.containers):
            continue
        roles = {role_of(operation) for operation in primitive.operations if operation.recurring}
        for role, shown in (("promoted", "Promoted"), ("unpromoted", "Unpromoted")):
            if roles - {"stopped"} and role not in roles:
                yield Hit(primitive.element, f"{primitive.id} has no monitor for its instances in role {shown}")


@rule(
    "monitor-off",
    WARNING,
    "a monitor that never runs",
    why="It looks like a monitor and is none: its interval is 0, or it is disabled.",
    fix="give it an interval, or take enabled=false away",
)
def monitor_off(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.primitives:
        if any(each.recurring for each in primitive.operations):
            continue
        for operation in primitive.operations_named("monitor"):
            if not operation.enabled:
                yield Hit(operation.element, f"{primitive.id}: the monitor is disabled")
            elif operation.interval == 0:
                yield Hit(operation.element, f"{primitive.id}: the monitor has no interval, so it is never repeated")


@rule(
    "monitor-too-often",
    NOTE,
    "a monitor that runs all the time",
    why="A monitor more often than every two seconds costs more than it finds; under load it times out, and that is a "
    "failure.",
    fix="use an interval of 5s to 30s",
)
def monitor_too_often(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.primitives:
        for operation in primitive.operations_named("monitor"):
            if operation.recurring and operation.interval and operation.interval < 2000:
                yield Hit(operation.element, f"{primitive.id}: a monitor every {canonical(operation.interval)}")


@rule(
    "monitor-lost-behind-others",
    NOTE,
    "monitors of one resource that may take longer than the first of them is waited for",
    why="Pacemaker runs one operation of a resource at a time, and all monitors begin together after a start. One "
    "without a first result after its timeout and cluster-delay, the wait for the others included, is taken for "
    "failed: on a slow node a service that has nothing is restarted.",
    fix="give the other monitors shorter timeouts, together no more than cluster-delay (60s by default)",
)
def monitor_lost_behind_others(subject: Subject) -> Iterator[Hit]:
    delay = milliseconds(value(subject.facts.properties, "cluster-delay")) or 60_000
    for primitive in subject.facts.services:
        for promoted in (True, False):
            together = [
                each
                for each in primitive.operations_named("monitor")
                if each.recurring and role_of(each) != "stopped" and (role_of(each) == "promoted") == promoted
            ]
            total = sum(each.timeout for each in together)
            first = min(together, key=lambda each: each.timeout, default=None)
            if first is not None and total - first.timeout > delay:
                others = canonical(total - first.timeout)
                shown = f"the monitor every {canonical(first.interval or 0)} may wait {others} for the others"
                yield Hit(first.element, f"{primitive.id}: {shown}")


@rule(
    "timeout-below-advice",
    WARNING,
    "a timeout below the one that the agent advises",
    why="The action is cut off while it would still have succeeded. A stop that is cut off gets the node fenced.",
    fix="use at least the timeout of the agent's metadata",
)
def timeout_below_advice(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.primitives:
        metadata = subject.agents.find(primitive.standard, primitive.provider, primitive.type)
        if metadata is None:
            continue
        seen = set()
        for operation in primitive.operations:
            seen.add(operation.name)
            advised = metadata.advised_timeout(operation.name, operation.role)
            if advised is not None and operation.enabled and 0 < operation.timeout < advised:
                yield Hit(operation.element, _short(primitive, operation.name, operation.timeout, advised))
        default = milliseconds(value(subject.facts.op_defaults, "timeout")) or 20_000
        promotable = any(subject.facts.container_by_id[name].promotable for name in primitive.containers)
        for name in ("start", "stop", *(("promote", "demote") if promotable else ())):
            advised = metadata.advised_timeout(name)
            if name not in seen and advised is not None and default < advised:
                yield Hit(primitive.element, _short(primitive, name, default, advised) + ", as nothing is given")


def _short(primitive: Primitive, action: str, timeout: int, advised: int) -> str:
    return f"{primitive.id}: {action} has {canonical(timeout)}, {primitive.agent} advises {canonical(advised)}"


@rule(
    "timeout-zero",
    ERROR,
    "a timeout of nothing",
    why="An operation without time fails, or never ends, by the version of Pacemaker.",
    fix="give it the timeout of the agent's metadata",
)
def timeout_zero(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.primitives:
        for operation in primitive.operations:
            if operation.configured_timeout == 0:
                yield Hit(operation.element, f"{primitive.id}: {operation.name} has timeout 0")


@rule(
    "on-fail-stop-ignored",
    ERROR,
    "a failed stop is ignored",
    why="What could not be stopped is taken for stopped and started elsewhere: it runs twice. Instances of a plain "
    "clone may run everywhere anyhow: of these it is not asked.",
    fix="remove on-fail from the stop operation: the node is then fenced",
)
def on_fail_stop_ignored(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.primitives:
        clone = subject.facts.clone_of(primitive.id)
        if clone is not None and not clone.unique and not clone.promotable:
            continue
        for operation in primitive.operations_named("stop"):
            if operation.on_fail == "ignore":
                yield Hit(operation.element, f"{primitive.id}: stop has on-fail=ignore")


@rule(
    "on-fail-ignored",
    WARNING,
    "a failure is ignored",
    why="The resource is reported as failed and shown as running; nobody recovers it.",
    fix="remove on-fail=ignore; a monitor that is only there to tell belongs into monitoring",
)
def on_fail_ignored(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.primitives:
        for operation in primitive.operations:
            if operation.on_fail == "ignore" and operation.name != "stop" and operation.enabled:
                yield Hit(operation.element, f"{primitive.id}: {operation.name} has on-fail=ignore")


@rule(
    "on-fail-block",
    NOTE,
    "a failure that waits for a person",
    why="With on-fail=block the cluster does nothing more for the resource until somebody cleans up.",
    fix="remove on-fail=block where fencing works",
)
def on_fail_block(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.primitives:
        for operation in primitive.operations:
            # Without fencing that is what a failed stop comes to anyhow.
            usual = operation.name == "stop" and not subject.facts.fencing_enabled
            if operation.on_fail == "block" and operation.enabled and not usual:
                yield Hit(operation.element, f"{primitive.id}: {operation.name} has on-fail=block")


@rule(
    "on-fail-demote-misplaced",
    ERROR,
    "on-fail=demote where it means nothing",
    why="Pacemaker takes it only for promote and for a recurring monitor of the promoted role; elsewhere it uses the "
    "default instead.",
    fix="use it on the monitor of role Promoted, or choose another on-fail",
)
def on_fail_demote_misplaced(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.primitives:
        for operation in primitive.operations:
            fits = operation.name == "promote" or (operation.recurring and role_of(operation) == "promoted")
            if operation.element.get("on-fail") == "demote" and not fits:
                yield Hit(operation.element, f"{primitive.id}: {operation.name} cannot have on-fail=demote")


@rule(
    "operation-interval",
    ERROR,
    "an interval on what is not repeated",
    why="Only a monitor recurs. With an interval, start or stop is taken for a recurring action, and its timeout and "
    "on-fail do not hold for the real one.",
    fix="set interval=0 (or none)",
)
def operation_interval(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.primitives:
        for operation in primitive.operations:
            if operation.name in ("start", "stop", "promote", "demote", "notify") and operation.interval:
                repair = SetAttribute(operation.element, "interval", "0")
                message = f"{primitive.id}: {operation.name} has an interval ({canonical(operation.interval)})"
                yield Hit(operation.element, message, (repair,))


@rule(
    "operation-unknown",
    WARNING,
    "an operation that the agent does not know",
    why="Its timeout is never used: what was meant keeps the default of 20 s.",
    fix="correct the name of the operation",
)
def operation_unknown(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.primitives:
        metadata = subject.agents.find(primitive.standard, primitive.provider, primitive.type)
        for operation in primitive.operations:
            if operation.name in STANDARD or primitive.is_fence_device:
                continue
            # Where the agent is not known, only what looks like a slip.
            slip = difflib.get_close_matches(operation.name, STANDARD, n=1, cutoff=0.75)
            if not metadata.has(operation.name) if metadata is not None else slip:
                yield Hit(operation.element, f"{primitive.id}: {primitive.agent} has no action {operation.name}")


@rule(
    "operation-start-delay",
    NOTE,
    "a monitor that is put off",
    why="start-delay hides that start returns before the service is up; what depends on it starts too early.",
    fix="let start wait until the service answers, and remove start-delay",
)
def operation_start_delay(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.primitives:
        for operation in primitive.operations:
            if milliseconds(operation.element.get("start-delay")):
                shown = operation.element.get("start-delay")
                yield Hit(operation.element, f"{primitive.id}: {operation.name} has start-delay={shown}")


@rule(
    "failure-timeout-missing",
    WARNING,
    "failures are counted and never forgiven",
    why="After migration-threshold failures, in a year or in a minute, the resource is banned from the node until "
    "somebody cleans up. One by one all nodes are lost to it.",
    fix="set failure-timeout too, longer than the slowest monitor's interval",
)
def failure_timeout_missing(subject: Subject) -> Iterator[Hit]:
    seen = set()
    for primitive in subject.facts.services:
        pair = primitive.meta.get("migration-threshold")
        threshold = score(pair.value) if pair is not None else None
        if pair is None or not threshold or threshold >= 1_000_000 or pair.element in seen:
            continue
        if not milliseconds(value(primitive.meta, "failure-timeout")) and "failure-timeout" not in _ruled(primitive):
            seen.add(pair.element)
            yield Hit(pair.element, f"{primitive.id} has migration-threshold={pair.value} and no failure-timeout")


def _ruled(primitive: Primitive) -> set[str]:
    return {name for name, pair in primitive.meta.items() if pair.conditional}


@rule(
    "failure-timeout-short",
    WARNING,
    "a failure is forgiven before it is seen again",
    why="When failure-timeout is shorter than the monitor's interval, each failure has expired when the next one is "
    "found: migration-threshold is never reached, and the resource fails on and on where it is. Monitors of check "
    "level 20 and more are for the operator's eyes, and not asked.",
    fix="make failure-timeout several times the interval of the slowest monitor",
)
def failure_timeout_short(subject: Subject) -> Iterator[Hit]:
    reported = set()
    for primitive in subject.facts.services:
        pair = primitive.meta.get("failure-timeout")
        timeout = milliseconds(pair.value) if pair is not None else None
        intervals = [each.interval or 0 for each in primitive.operations if each.recurring and each.level < _OPERATORS]
        threshold = score(value(primitive.meta, "migration-threshold"))
        if not pair or not timeout or not intervals or not threshold or threshold in (1, 1_000_000):
            continue
        if timeout <= max(intervals) and pair.element not in reported:
            reported.add(pair.element)
            text = (
                f"failure-timeout={pair.value} is not longer than the {canonical(max(intervals))} between two monitors"
            )
            yield Hit(pair.element, f"{primitive.id}: {text}")


@rule(
    "operation-record-pending",
    NOTE,
    "operations under way are hidden",
    why="With record-pending=false, crm_mon does not show what a resource is doing while it starts or stops.",
    fix="remove record-pending",
)
def operation_record_pending(subject: Subject) -> Iterator[Hit]:
    pair = subject.facts.op_defaults.get("record-pending")
    if pair is not None and boolean(pair.value) is False:
        yield Hit(pair.element, "record-pending is off in the defaults of operations")


@rule(
    "operation-role-without-promotable",
    WARNING,
    "a monitor for a role that never is",
    why="The resource is not promotable, so no instance is ever promoted, and the monitor never runs.",
    fix="make the clone promotable, or remove the role",
)
def operation_role_without_promotable(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for primitive in facts.services:
        if any(facts.container_by_id[name].promotable for name in primitive.containers):
            continue
        for operation in primitive.operations:
            if operation.recurring and role_of(operation) == "promoted":
                yield Hit(operation.element, f"{primitive.id} has a monitor for role Promoted, and is not promotable")


RULES = (
    monitor_missing,
    monitor_missing_address,
    monitor_missing_remote,
    monitor_same_interval,
    monitor_missing_role,
    monitor_off,
    monitor_too_often,
    monitor_lost_behind_others,
    timeout_below_advice,
    timeout_zero,
    on_fail_stop_ignored,
    on_fail_ignored,
    on_fail_block,
    on_fail_demote_misplaced,
    operation_interval,
    operation_unknown,
    operation_start_delay,
    failure_timeout_missing,
    failure_timeout_short,
    operation_record_pending,
    operation_role_without_promotable,
)
