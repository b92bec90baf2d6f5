"""Causes that result from failed operations."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime

from quorate.cib.duration import milliseconds
from quorate.cib.query.status import FailedOperation, count_failures, failed_operations, last_failure
from quorate.cib.query.values import INFINITY, as_score
from quorate.cib.why import changes
from quorate.cib.why.bundles import replica_ids
from quorate.cib.why.cause import Cause
from quorate.cib.why.situation import Resource, Situation

_HARD_ERRORS = {2: "OCF_ERR_ARGS", 3: "OCF_ERR_UNIMPLEMENTED", 4: "OCF_ERR_PERM"}
_NOT_INSTALLED, _NOT_CONFIGURED = 5, 6


def fail_count(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The fail count on the node has reached migration-threshold and has not expired."""
    count = count_failures(situation.cib, resource.id, node)
    if count == 0 or (resource.primitive is None and resource.bundle is None):
        return
    setting = situation.cib.meta(resource.lineage[0], "migration-threshold")
    threshold = as_score(setting.value) if setting else INFINITY
    if not 0 < threshold <= count:
        return
    timeout = situation.cib.meta(resource.lineage[0], "failure-timeout")
    timeout_ms = milliseconds(timeout.value) if timeout else None
    last = last_failure(situation.cib, resource.id, node)
    expiry = "no failure-timeout is set, so the fail count does not expire"
    if timeout and timeout_ms:
        expiry = f"the fail count expires {timeout.value} after the last failure"
        if last:
            if situation.time.timestamp() > last + timeout_ms / 1000:
                return
            expiry += datetime.fromtimestamp(last + timeout_ms // 1000, UTC).strftime(", at %Y-%m-%dT%H:%M:%SZ")
    kind, how_often = "migration-threshold", "once" if count == 1 else f"{count} times"
    fatal = situation.cib.properties.get("start-failure-is-fatal")
    if count >= INFINITY:
        kind = "failed start"
        source = f" ({fatal.id})" if fatal else ""
        how_often = f"fatally (fail count INFINITY, caused by a failed start{source} or stop)"
    limit = f" and migration-threshold is {setting.value} ({setting.id})" if setting and count < INFINITY else ""
    yield Cause(
        kind,
        f"{resource.id} has failed {how_often} on {node}{limit}; {expiry}",
        tuple(each.id for each in (setting, timeout) if each) or (resource.id,),
        node,
        (changes.cleanup(situation.cib, resource.id, node),),
    )


def not_installed(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """An operation returned OCF_ERR_INSTALLED, which bans the resource from the node."""
    for failure in _latest_failures(situation, resource, node):
        if failure.rc == _NOT_INSTALLED:
            agent = resource.primitive.agent if resource.primitive else resource.id
            yield Cause(
                "not installed",
                f"{agent} or software that it needs is missing on {node}: "
                f"{failure.operation} returned OCF_ERR_INSTALLED{_exit_reason(failure)}",
                (failure.id,),
                node,
                (
                    changes.cleanup(
                        situation.cib, resource.id, node, f"install the software on {node}, then clean up {resource.id}"
                    ),
                ),
            )


def misconfigured(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """An operation returned OCF_ERR_CONFIGURED, which bans the resource from all nodes."""
    for host in situation.cib.node_states:
        for failure in _latest_failures(situation, resource, host):
            if failure.rc == _NOT_CONFIGURED:
                yield Cause(
                    "not configured",
                    f"{failure.operation} of {resource.id} on {host} returned OCF_ERR_CONFIGURED"
                    f"{_exit_reason(failure)}, which bans the resource from all nodes",
                    (failure.id,),
                    "",
                    (
                        changes.cleanup(
                            situation.cib,
                            resource.id,
                            host,
                            f"correct the parameters of {resource.id}, then clean it up",
                        ),
                    ),
                )
                return


def hard_error(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """An operation returned another hard error, which bans the resource from the node."""
    for failure in _latest_failures(situation, resource, node):
        if failure.rc in _HARD_ERRORS:
            yield Cause(
                "hard error",
                f"{failure.operation} of {resource.id} on {node} returned {_HARD_ERRORS[failure.rc]}"
                f"{_exit_reason(failure)}, which bans the resource from that node",
                (failure.id,),
                node,
                (
                    changes.cleanup(
                        situation.cib, resource.id, node, f"fix the error on {node}, then clean up {resource.id}"
                    ),
                ),
            )


def blocked(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The resource is blocked by a failed stop or by on-fail=block."""
    for each in situation.current.active:
        if each.resource != resource.id or not each.blocked:
            continue
        found = list(failed_operations(situation.cib, resource.id, each.node))
        blocker = next((failure for failure in found if failure.operation == "stop"), found[-1] if found else None)
        op = blocker.definition if blocker else None
        detail = f": {blocker.operation} failed{_exit_reason(blocker)}" if blocker else ""
        if op is not None and op.on_fail:
            detail += f", and {op.id} has on-fail={op.on_fail}"
        elif blocker and blocker.operation == "stop":
            detail += ", and without fencing Pacemaker cannot ensure that it has stopped"
        yield Cause(
            "blocked",
            f"{resource.id} is blocked on {each.node}{detail}",
            tuple(element.id for element in (blocker, op) if element) or (resource.id,),
            each.node,
            (
                changes.cleanup(
                    situation.cib,
                    resource.id,
                    each.node,
                    f"stop {resource.id} on {each.node} manually, then clean it up",
                ),
            ),
        )


def on_fail(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """An operation with on-fail=stop has failed, which keeps an uncloned resource stopped on all nodes."""
    for host in situation.cib.node_states if not resource.is_cloned else (node,):
        for failure in failed_operations(situation.cib, resource.id, host):
            op = failure.definition
            if op is not None and op.on_fail == "stop":
                yield Cause(
                    "on-fail=stop",
                    f"{failure.operation} of {resource.id} failed on {host}{_exit_reason(failure)}, "
                    f"and {op.id} has on-fail=stop",
                    (op.id, failure.id),
                    host,
                    (changes.cleanup(situation.cib, resource.id, host),),
                )


def replica_failures(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """A bundle's container has failed on the node, or its primitive has failed in a container there."""
    if resource.bundle is None:
        return
    for container, guest in replica_ids(situation.cib.container_by_id[resource.bundle]):
        for finder in (fail_count, not_installed, hard_error, on_fail):
            yield from finder(
                situation, replace(resource, id=container, primitive=None, lineage=(resource.bundle,)), node
            )
            if situation.current.host(guest) == node:
                yield from finder(situation, resource, guest)


def _latest_failures(situation: Situation, resource: Resource, node: str) -> Iterator[FailedOperation]:
    """Yield the most recent failure of each operation."""
    latest: dict[tuple[str, int], FailedOperation] = {}
    for failure in failed_operations(situation.cib, resource.id, node):
        latest[failure.operation, failure.interval] = failure
    yield from latest.values()


def _exit_reason(failure: FailedOperation) -> str:
    return f" ({failure.exit_reason})" if failure.exit_reason else ""
