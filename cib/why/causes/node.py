"""Causes that keep a resource from one node because of the node's own state."""

from __future__ import annotations

from collections.abc import Iterator
from shlex import quote

from quorate.cib.query.values import INFINITY, as_score
from quorate.cib.why import changes
from quorate.cib.why.cause import Cause
from quorate.cib.why.failures import failures, recorded
from quorate.cib.why.situation import Resource, Situation


def unclean(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    state = s.node(node)
    if state and state.unclean:
        how = "it is to be fenced" if s.fencing else "fencing is off, so nothing will tell"
        yield Cause(
            "node unclean",
            f"{node} is unclean: the cluster does not know what it does, and {how}",
            (node,),
            node,
            (changes.join(node, held=True),),
        )


def offline(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    state = s.node(node)
    if state is None or state.online or state.unclean:
        return
    if state.kind == "remote" or state.guest:
        connection = node if node in s.facts.resources else ""
        yield Cause(
            "remote node offline",
            f"{node} is a remote node without a connection"
            + (f": its resource {connection} does not run" if connection and not s.where(connection) else ""),
            (connection or node,),
            node,
            because=_why_idle(s, r, connection) if connection else (),
        )
        return
    known = s.facts.states.get(node)
    pending = known is not None and known.get("in_ccm", "0") not in ("false", "0") and known.get("join") != "member"
    yield Cause(
        "node pending" if pending else "node offline",
        f"{node} is {'about to join and not a member yet' if pending else 'offline'}",
        (node,),
        node,
        (changes.join(node, held=False),),
    )


def _why_idle(s: Situation, r: Resource, connection: str) -> tuple[Cause, ...]:
    from quorate.cib.why.causes.relations import why_idle

    return why_idle(s, connection, (*r.trail, r.id))


def standby(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    found = s.facts.attribute(node, "standby")
    if found and found.true:
        until = "" if found.holds == "forever" else ", until it reboots"
        yield Cause(
            "standby",
            f"{node} is in standby{until} ({found.id})",
            (found.id,),
            node,
            (
                changes.drop_attribute(
                    node,
                    "standby",
                    found,
                    f"end the standby of {node}",
                    f"crm node online {quote(node)}",
                    f"pcs node unstandby {quote(node)}",
                ),
            ),
        )
        return
    state = s.node(node)
    if state and state.standby and state.online:
        for id, at in sorted(set(recorded(s.facts))):
            for failure in failures(s.facts, id, node) if at == node and id in s.facts.resources else ():
                op = s.facts.operation(id, failure.operation, failure.interval)
                if op is not None and op.get("on-fail") == "standby":
                    yield Cause(
                        "standby on failure",
                        f"{node} is in standby since {failure.operation} of {id} failed there and {op.get('id')} has "
                        "on-fail=standby",
                        (op.get("id", ""), failure.id),
                        node,
                        (changes.cleanup(id, node),),
                    )


def node_maintenance(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    found = s.facts.attribute(node, "maintenance")
    if found and found.true:
        yield Cause(
            "node maintenance",
            f"{node} is in maintenance ({found.id}): nothing is started or stopped there",
            (found.id,),
            node,
            (
                changes.drop_attribute(
                    node,
                    "maintenance",
                    found,
                    f"end the maintenance of {node}",
                    f"crm node ready {quote(node)}",
                    f"pcs node unmaintenance {quote(node)}",
                ),
            ),
        )


def health(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    strategy = s.facts.option("node-health-strategy")
    if strategy is None or strategy.value == "none":
        return
    ignore = s.facts.meta(r.id, "allow-unhealthy-nodes")
    if ignore and ignore.true:
        return
    for name, value in s.facts.attributes(node).items():
        if name.startswith("#health") and _unhealthy(s, strategy.value, value.value):
            yield Cause(
                "node health",
                f"{node} is not healthy: {name}={value.value} ({value.id}) under node-health-strategy={strategy.value}",
                (value.id, strategy.id),
                node,
                (changes.drop_attribute(node, name, value, f"repair {node}, and clear {name}"),),
            )


def _unhealthy(s: Situation, strategy: str, value: str) -> bool:
    lower = value.lower()
    if strategy == "migrate-on-red":
        return lower == "red"
    if strategy == "only-green":
        return lower in ("red", "yellow")
    given = s.facts.option(f"node-health-{lower}")
    points = as_score(given.value) if given else {"red": -INFINITY, "yellow": 0, "green": 0}.get(lower, as_score(value))
    return points < 0


def utilization(s: Situation, r: Resource, node: str) -> Iterator[Cause]:
    """What it needs does not fit beside what runs there."""
    strategy = s.facts.option("placement-strategy")
    if strategy is None or strategy.value == "default" or not r.chain or node not in s.facts.nodes:
        return
    needs, has = s.facts.utilization(r.chain[0]), s.facts.utilization(s.facts.nodes[node])
    for name, needed in needs.items():
        if name not in has:
            continue
        others = [
            each
            for each in s.then.active
            if each.node == node and each.resource != r.id and each.resource in s.facts.resources
        ]
        used = sum(s.facts.utilization(s.facts.resources[each.resource]).get(name, 0) for each in others)
        if used + needed > has[name]:
            taken = f", of which others take {used}" if used else ""
            yield Cause(
                "utilization",
                f"{r.id} needs {name}={needed}, and {node} has {has[name]}{taken} "
                f"(placement-strategy={strategy.value}, {strategy.id})",
                (strategy.id, r.id, node),
                node,
                (changes.capacity(node, name, used + needed),),
            )
