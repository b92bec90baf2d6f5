"""Causes that are failures of the past: counts, codes that forbid a node, what is blocked."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime

from quorate.cib.query.values import INFINITY, as_score
from quorate.cib.why import changes
from quorate.cib.why.cause import Cause
from quorate.cib.why.failures import Failure, count_failures, failures, last_failure
from quorate.cib.why.situation import Resource, Situation

_HARD = {2: "its parameters do not fit this node", 3: "the agent cannot do that", 4: "it lacks a permission"}
_NOT_INSTALLED, _NOT_CONFIGURED = 5, 6


def fail_count(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """It failed too often on the node."""
    count = count_failures(s.facts, r.id, node)
    if count == 0 or not r.chain:
        return
    given = s.facts.meta(r.id, "migration-threshold")
    threshold = as_score(given.value) if given else INFINITY
    if not 0 < threshold <= count:
        return
    forgiven = s.facts.meta(r.id, "failure-timeout")
    span = forgiven.milliseconds if forgiven else None
    last = last_failure(s.facts, r.id, node)
    if span:
        ends = datetime.fromtimestamp(last + span // 1000, UTC).isoformat().replace("+00:00", "Z") if last else ""
        if last and s.facts.now.timestamp() > last + span / 1000:
            return
        waits = f"it is forgiven {forgiven.value if forgiven else ''} after the last one" + (
            f", at {ends}" if ends else ""
        )
    else:
        waits = "without a failure-timeout it is never forgiven by itself"
    kind, many = "migration-threshold", "once" if count == 1 else f"{count} times"
    fatal = s.facts.option("start-failure-is-fatal")
    if count >= INFINITY:
        kind = "failed start"
        by = f" ({fatal.id})" if fatal else ""
        many = f"fatally (its fail count is INFINITY, as after a failed start{by} or a failed stop)"
    limit = f" and migration-threshold is {given.value} ({given.id})" if given and count < INFINITY else ""
    yield Cause(
        kind,
        f"{r.id} has failed {many} on {node}{limit}; {waits}",
        tuple(each.id for each in (given, forgiven) if each) or (r.id,),
        node,
        (changes.cleanup(r.id, node),),
    )


def not_installed(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """The agent, or what it needs, is not on the node."""
    for failure in _last(s, r, node):
        if failure.rc == _NOT_INSTALLED:
            agent = s.facts.agent(r.id) if r.id in s.facts.resources else r.id
            yield Cause(
                "not installed",
                f"{node} lacks {agent} or what it needs: its {failure.operation} said 'not installed'{_said(failure)}",
                (failure.id,),
                node,
                (changes.cleanup(r.id, node, f"install it on {node}, then forget the failures of {r.id} there"),),
            )


def misconfigured(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """A parameter is wrong, on every node: the code forbids them all."""
    for at in s.facts.states:
        for failure in _last(s, r, at):
            if failure.rc == _NOT_CONFIGURED:
                yield Cause(
                    "not configured",
                    f"{failure.operation} of {r.id} on {at} said that its configuration is wrong{_said(failure)}: that "
                    "forbids every node",
                    (failure.id,),
                    "",
                    (changes.cleanup(r.id, at, f"correct the parameters of {r.id}, then forget its failures"),),
                )
                return


def hard_error(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    for failure in _last(s, r, node):
        if failure.rc in _HARD:
            yield Cause(
                "hard error",
                f"{failure.operation} of {r.id} on {node} ended with {failure.rc}, {_HARD[failure.rc]}{_said(failure)}",
                (failure.id,),
                node,
                (changes.cleanup(r.id, node, f"correct it on {node}, then forget the failures of {r.id} there"),),
            )


def blocked(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """A failed stop, or what has on-fail=block: nothing is done with it any more."""
    for each in s.now.active:
        if each.resource != r.id or not each.blocked:
            continue
        found = list(failures(s.facts, r.id, each.node))
        worst = next((failure for failure in found if failure.operation == "stop"), found[-1] if found else None)
        op = s.facts.operation(r.id, worst.operation, worst.interval) if worst and r.chain else None
        why = f": {worst.operation} failed there{_said(worst)}" if worst else ""
        if op is not None and op.get("on-fail"):
            why += f", and {op.get('id')} has on-fail={op.get('on-fail')}"
        elif worst and worst.operation == "stop":
            why += ", and without fencing nothing can make sure that it is gone"
        yield Cause(
            "blocked",
            f"{r.id} is blocked on {each.node}{why}",
            tuple(x for x in (worst.id if worst else "", op.get("id", "") if op is not None else "") if x) or (r.id,),
            each.node,
            (changes.cleanup(r.id, each.node, f"stop {r.id} on {each.node} by hand, then forget its failures"),),
        )


def on_fail(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """An operation that failed and has on-fail=stop: it is not started again."""
    for failure in failures(s.facts, r.id, node) if r.chain else ():
        op = s.facts.operation(r.id, failure.operation, failure.interval)
        if op is not None and op.get("on-fail") == "stop":
            yield Cause(
                "on-fail=stop",
                f"{failure.operation} of {r.id} failed on {node}{_said(failure)}, and {op.get('id')} has on-fail=stop",
                (op.get("id", ""), failure.id),
                node,
                (changes.cleanup(r.id, node),),
            )


def _last(s: Situation, r: Resource, node: str) -> Iterator[Failure]:
    """The failures that no success of the same operation has followed."""
    seen: dict[tuple[str, int], Failure] = {}
    for failure in failures(s.facts, r.id, node):
        seen[failure.operation, failure.interval] = failure
    yield from seen.values()


def _said(failure: Failure) -> str:
    return f" ({failure.reason})" if failure.reason else ""
