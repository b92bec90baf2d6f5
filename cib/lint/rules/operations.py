"""Rules about monitors, operation timeouts and failure handling."""

from __future__ import annotations

import difflib
from collections.abc import Iterator

from lxml import etree

from quorate.cib.formats.duration import canonical, milliseconds
from quorate.cib.lint.rule import ERROR, NOTE, WARNING, Context, Violation, rule
from quorate.cib.pacemaker.agent_metadata import QUORATE_PROVIDER
from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import DEFAULT_TIMEOUT, CibOperation, Primitive
from quorate.cib.query.values import INFINITY, boolean, score
from quorate.lib.system.cib import RETRY_STOP

ADDRESS_AGENTS = ("IPaddr2", "IPaddr", "IPv6addr", "IPsrcaddr", "VIPArip")
STANDARD_ACTIONS = (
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
_DIAGNOSTIC_LEVEL = 20
"""Monitors at this OCF_CHECK_LEVEL or higher are diagnostics for the operator, not triggers for recovery."""


def role_of(operation: CibOperation) -> str:
    """Return the normalised role: ``promoted``, ``stopped`` or ``started``.

    Any other role, or no role, gives ``unpromoted``.
    """
    lower = operation.role.lower()
    if lower in _PROMOTED:
        return "promoted"
    return lower if lower in ("stopped", "started") else "unpromoted"


@rule(
    "monitor-missing",
    WARNING,
    "a resource has no recurring monitor",
    why="Pacemaker probes the resource once and does not detect later failures.",
    fix="add a monitor: op monitor interval=10s timeout=20s",
)
def monitor_missing(context: Context) -> Iterator[Violation]:
    for primitive in context.cib.services:
        if not primitive.monitored and primitive.type not in ADDRESS_AGENTS and primitive.type != "remote":
            disabled = any(not monitor.enabled for monitor in primitive.operations_named("monitor"))
            yield Violation(primitive.element, f"{primitive.id} has no recurring monitor", advisory=disabled)


@rule(
    "monitor-missing-address",
    WARNING,
    "a virtual IP address has no recurring monitor",
    why="If the address is removed from the interface, clients cannot connect but the cluster still reports it as "
    "started.",
    fix="add a monitor: op monitor interval=10s timeout=20s",
)
def monitor_missing_address(context: Context) -> Iterator[Violation]:
    for primitive in context.cib.services:
        if not primitive.monitored and primitive.type in ADDRESS_AGENTS:
            yield Violation(primitive.element, f"address {primitive.id} has no recurring monitor")


@rule(
    "monitor-missing-remote",
    WARNING,
    "a remote node has no recurring monitor",
    why="The cluster may not detect a lost connection, and then does not fence the remote node.",
    fix="add a monitor to the ocf:pacemaker:remote resource: op monitor interval=30s timeout=30s",
)
def monitor_missing_remote(context: Context) -> Iterator[Violation]:
    for primitive in context.cib.services:
        if primitive.agent == "ocf:pacemaker:remote" and not primitive.monitored:
            yield Violation(primitive.element, f"remote node {primitive.id} has no recurring monitor")


@rule(
    "monitor-missing-role",
    WARNING,
    "a promotable resource is not monitored in both roles",
    why="A monitor without a role, or with role Unpromoted, does not check promoted instances. One with role Promoted "
    "does not check unpromoted instances, and one with role Started never runs.",
    fix="add two monitors, with the roles Promoted and Unpromoted and different intervals",
)
def monitor_missing_role(context: Context) -> Iterator[Violation]:
    cib = context.cib
    for primitive in cib.services:
        if not any(cib.container_by_id[name].promotable for name in primitive.containers):
            continue
        roles = {role_of(operation) for operation in primitive.operations if operation.recurring}
        for role, text in (("promoted", "Promoted"), ("unpromoted", "Unpromoted")):
            if roles - {"stopped"} and role not in roles:
                yield Violation(primitive.element, f"{primitive.id} has no monitor for its instances in role {text}")


@rule(
    "monitor-off",
    WARNING,
    "a monitor is defined but does not recur",
    why="Its interval is 0 or it is disabled, so failures are not detected.",
    fix="set an interval, or remove enabled=false",
)
def monitor_off(context: Context) -> Iterator[Violation]:
    for primitive in context.cib.primitives:
        if primitive.monitored:
            continue
        for operation in primitive.operations_named("monitor"):
            if not operation.enabled:
                yield Violation(operation.element, f"{primitive.id}: the monitor is disabled", advisory=True)
            elif operation.interval == 0:
                yield Violation(
                    operation.element, f"{primitive.id}: the monitor has no interval, so it is never repeated"
                )


@rule(
    "monitor-lost-behind-others",
    NOTE,
    "a monitor can time out while queued behind other monitors",
    why="Pacemaker runs one operation per resource at a time, and schedules all monitors together after a start. A "
    "monitor counts as failed if its first result takes longer than its timeout plus cluster-delay, including "
    "queue time. On a slow node this restarts a healthy service.",
    fix="reduce the sum of the other monitors' timeouts to at most cluster-delay (default 60s)",
)
def monitor_lost_behind_others(context: Context) -> Iterator[Violation]:
    delay = milliseconds(value(context.cib.properties, "cluster-delay")) or 60_000
    for primitive in context.cib.services:
        for promoted in (True, False):
            monitors = [
                operation
                for operation in primitive.operations_named("monitor")
                if operation.recurring
                and role_of(operation) != "stopped"
                and (role_of(operation) == "promoted") == promoted
            ]
            total = sum(monitor.timeout for monitor in monitors)
            first = min(monitors, key=lambda operation: operation.timeout, default=None)
            if first is not None and total - first.timeout > delay:
                queue_time = canonical(total - first.timeout)
                text = (
                    f"the {canonical(first.interval or 0)} monitor can be queued for {queue_time} behind other monitors"
                )
                yield Violation(first.element, f"{primitive.id}: {text}")


@rule(
    "timeout-below-advice",
    WARNING,
    "a timeout is shorter than the agent advises",
    why="The action can time out although it would have succeeded. A stop timeout causes the node to be fenced. "
    "Advice is often generous, so this is a note except for ocf:quorate agents, and for a database or broker that "
    "gets at most Pacemaker's default of 20s to start, stop or change its role.",
    fix="set at least the timeout advised in the agent's metadata",
)
def timeout_below_advice(context: Context) -> Iterator[Violation]:
    for primitive in context.cib.primitives:
        metadata = context.agents.find(primitive.standard, primitive.provider, primitive.type)
        if metadata is None:
            continue
        seen = set()
        for operation in primitive.operations:
            seen.add(operation.name)
            advised = metadata.advised_timeout(operation.name, operation.role)
            if advised is not None and operation.enabled and 0 < operation.timeout < advised:
                yield _short_timeout(operation.element, primitive, operation.name, operation.timeout, advised)
        default = milliseconds(value(context.cib.op_defaults, "timeout")) or DEFAULT_TIMEOUT
        promotable = any(context.cib.container_by_id[name].promotable for name in primitive.containers)
        for name in ("start", "stop", *(("promote", "demote") if promotable else ())):
            advised = metadata.advised_timeout(name)
            if name not in seen and advised is not None and default < advised:
                yield _short_timeout(primitive.element, primitive, f"default {name}", default, advised)


def _short_timeout(element: etree._Element, primitive: Primitive, action: str, timeout: int, advised: int) -> Violation:
    text = f"{primitive.id}: {action} timeout is {canonical(timeout)}, {primitive.agent} advises {canonical(advised)}"
    hasty = primitive.has_data and timeout <= DEFAULT_TIMEOUT and action not in ("monitor", "notify")
    return Violation(element, text, advisory=not hasty and primitive.provider != QUORATE_PROVIDER)


@rule(
    "timeout-zero",
    ERROR,
    "an operation has timeout 0",
    why="Depending on the Pacemaker version, the operation fails immediately or never times out.",
    fix="set the timeout advised in the agent's metadata",
)
def timeout_zero(context: Context) -> Iterator[Violation]:
    for primitive in context.cib.primitives:
        for operation in primitive.operations:
            if operation.configured_timeout == 0:
                yield Violation(operation.element, f"{primitive.id}: {operation.name} has timeout 0")


@rule(
    "on-fail-stop-ignored",
    ERROR,
    "a failed stop is ignored",
    why="The resource is assumed to be stopped and is started elsewhere, so it can be active on two nodes. Anonymous, "
    "non-promotable clones are exempt from this rule.",
    fix="remove on-fail from the stop operation, so that a failed stop fences the node",
)
def on_fail_stop_ignored(context: Context) -> Iterator[Violation]:
    for primitive in context.cib.primitives:
        clone = context.cib.clone_of(primitive.id)
        if clone is not None and not clone.unique and not clone.promotable:
            continue
        for operation in primitive.operations_named("stop"):
            if operation.on_fail == "ignore":
                yield Violation(operation.element, f"{primitive.id}: stop has on-fail=ignore")


@rule(
    "on-fail-ignored",
    WARNING,
    "operation failures are ignored",
    why="The failure is recorded, but the resource is treated as running and is not recovered. For a monitor, "
    "this is a note. Fencing devices are exempt, because a restart does not repair them.",
    fix="remove on-fail=ignore, and use external monitoring for checks that should only alert",
)
def on_fail_ignored(context: Context) -> Iterator[Violation]:
    for primitive in context.cib.services:
        # A DNS alias reports a failed start through its next monitor, and must not be banned from the node for that
        # failure.
        exempt = ("start", "stop") if primitive.agent == "ocf:quorate:dns-alias" else ("stop",)
        for operation in primitive.operations:
            if operation.on_fail == "ignore" and operation.name not in exempt and operation.enabled:
                text = f"{primitive.id}: {operation.name} has on-fail=ignore"
                yield Violation(operation.element, text, advisory=operation.recurring)


@rule(
    "on-fail-block",
    NOTE,
    "a failure blocks recovery",
    why="With on-fail=block, the cluster takes no further action on the resource until an operator cleans it up.",
    fix="remove on-fail=block if fencing is available",
)
def on_fail_block(context: Context) -> Iterator[Violation]:
    has_sentinel = any(primitive.agent == "ocf:quorate:sentinel" for primitive in context.cib.primitives)
    for primitive in context.cib.primitives:
        retries = context.cib.meta(primitive.id, RETRY_STOP)
        # Without fencing, block is already the default for a failed stop.
        is_stop_exempt = not context.cib.fencing_enabled or bool(retries and has_sentinel and boolean(retries.value))
        for operation in primitive.operations:
            is_exempt = operation.name == "stop" and is_stop_exempt
            if operation.on_fail == "block" and operation.enabled and not is_exempt:
                yield Violation(operation.element, f"{primitive.id}: {operation.name} has on-fail=block")


@rule(
    "operation-unknown",
    WARNING,
    "an operation is not supported by the agent",
    why="If the name is misspelled, the intended action keeps its defaults, such as the 20s timeout.",
    fix="correct the name of the operation",
)
def operation_unknown(context: Context) -> Iterator[Violation]:
    for primitive in context.cib.primitives:
        metadata = context.agents.find(primitive.standard, primitive.provider, primitive.type)
        for operation in primitive.operations:
            if operation.name in STANDARD_ACTIONS or primitive.is_fence_device:
                continue
            # Without metadata, report only likely misspellings of standard actions.
            close_matches = difflib.get_close_matches(operation.name, STANDARD_ACTIONS, n=1, cutoff=0.75)
            if not metadata.has(operation.name) if metadata is not None else close_matches:
                yield Violation(operation.element, f"{primitive.id}: {primitive.agent} has no action {operation.name}")


@rule(
    "failure-timeout-missing",
    NOTE,
    "migration-threshold is set without failure-timeout",
    why="Fail counts never expire. Even rare failures eventually ban the resource from one node after another, until a "
    "manual cleanup.",
    fix="set a failure-timeout longer than the longest monitor interval",
)
def failure_timeout_missing(context: Context) -> Iterator[Violation]:
    seen = set()
    for primitive in context.cib.services:
        pair = primitive.meta.get("migration-threshold")
        threshold = score(pair.value) if pair is not None else None
        if pair is None or not threshold or threshold >= INFINITY or pair.element in seen:
            continue
        timeout = primitive.meta.get("failure-timeout")
        if timeout is None or not (timeout.conditional or milliseconds(timeout.value)):
            seen.add(pair.element)
            yield Violation(pair.element, f"{primitive.id} has migration-threshold={pair.value} and no failure-timeout")


@rule(
    "failure-timeout-short",
    WARNING,
    "failure-timeout does not exceed the monitor interval",
    why="Each failure expires before the next is detected, so migration-threshold is never reached and the resource "
    "keeps failing on the same node. Diagnostic monitors (OCF_CHECK_LEVEL 20 or higher) are exempt from this rule. "
    "It is a note except for ocf:quorate agents.",
    fix="set failure-timeout to several times the longest monitor interval",
)
def failure_timeout_short(context: Context) -> Iterator[Violation]:
    reported = set()
    for primitive in context.cib.services:
        pair = primitive.meta.get("failure-timeout")
        timeout = milliseconds(pair.value) if pair is not None else None
        intervals = [
            operation.interval or 0
            for operation in primitive.operations
            if operation.recurring and operation.level < _DIAGNOSTIC_LEVEL
        ]
        threshold = score(value(primitive.meta, "migration-threshold"))
        if not pair or not timeout or not intervals or not threshold or threshold in (1, INFINITY):
            continue
        if timeout <= max(intervals) and pair.element not in reported:
            reported.add(pair.element)
            text = f"failure-timeout={pair.value} does not exceed the monitor interval {canonical(max(intervals))}"
            yield Violation(pair.element, f"{primitive.id}: {text}", advisory=primitive.provider != QUORATE_PROVIDER)


@rule(
    "failure-timeout-in-start",
    WARNING,
    "failure-timeout can expire during a start",
    why="Pacemaker applies failure-timeout to a pending start as well, and then ignores it. While the start is still "
    "running, the resource is shown in the state that older operations left it in. This is a note except for "
    "ocf:quorate agents.",
    fix="set failure-timeout to at least the start timeout",
)
def failure_timeout_in_start(context: Context) -> Iterator[Violation]:
    default = milliseconds(value(context.cib.op_defaults, "timeout") or "") or DEFAULT_TIMEOUT
    for primitive in context.cib.services:
        pair = primitive.meta.get("failure-timeout")
        timeout = milliseconds(pair.value) if pair is not None else None
        longest = max((operation.timeout for operation in primitive.operations_named("start")), default=default)
        if pair and timeout and timeout < longest:
            text = f"failure-timeout={pair.value} is shorter than the start timeout {canonical(longest)}"
            yield Violation(pair.element, f"{primitive.id}: {text}", advisory=primitive.provider != QUORATE_PROVIDER)


RULES = (
    monitor_missing,
    monitor_missing_address,
    monitor_missing_remote,
    monitor_missing_role,
    monitor_off,
    monitor_lost_behind_others,
    timeout_below_advice,
    timeout_zero,
    on_fail_stop_ignored,
    on_fail_ignored,
    on_fail_block,
    operation_unknown,
    failure_timeout_missing,
    failure_timeout_short,
    failure_timeout_in_start,
)
