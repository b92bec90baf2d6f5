"""Causes that result from the state of a node."""

from __future__ import annotations

from collections.abc import Iterator
from shlex import quote

from quorate.cib.query.nvpairs import Pairs
from quorate.cib.query.status import failed_operations, recorded_resources
from quorate.cib.query.values import INFINITY, as_score, number
from quorate.cib.why import changes
from quorate.cib.why.cause import Cause, Dependency
from quorate.cib.why.situation import Resource, Situation


def unclean(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The node is unclean."""
    state = situation.node(node)
    if state and state.unclean:
        consequence = "it must be fenced" if situation.cib.fencing_enabled else "fencing is disabled"
        yield Cause(
            "node unclean",
            f"{node} is unclean: its state is unknown, and {consequence}",
            (node,),
            node,
            (changes.join(node),),
        )


def offline(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The node is offline or still joining."""
    state = situation.node(node)
    entry = situation.cib.node_states.get(node)
    pending = entry is not None and entry.get("in_ccm", "0") not in ("false", "0") and entry.get("join") != "member"
    # The scheduler may report a joining cluster node as online.
    if state is None or state.unclean or (state.online and not (pending and state.kind == "member")):
        return
    if state.kind == "remote" or state.guest:
        connection = situation.cib.remotes[node].id if node in situation.cib.remotes else ""
        yield Cause(
            "remote node offline",
            f"remote node {node} is not connected"
            + (
                f": connection resource {connection} is stopped"
                if connection and not situation.where(connection)
                else ""
            ),
            (connection or node,),
            node,
            dependency=Dependency(connection) if connection else None,
        )
        return
    yield Cause(
        "node pending" if pending else "node offline",
        f"{node} is {'pending: it has not finished joining the cluster' if pending else 'offline'}",
        (node,),
        node,
        (changes.join(node),),
    )


def shutting_down(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """Pacemaker is being stopped on the node."""
    attribute = situation.cib.node_attributes(node).get("shutdown")
    if attribute and attribute.value != "0" and node in situation.current.online:
        yield Cause("node shutting down", f"{node} is shutting down ({attribute.id})", (attribute.id,), node)


def standby(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The node is in standby, by its attribute or because of on-fail=standby."""
    attribute = situation.cib.node_attributes(node).get("standby")
    if attribute and attribute.is_true:
        until = " until it reboots" if attribute.is_transient else ""
        yield Cause(
            "standby",
            f"{node} is in standby{until} ({attribute.id})",
            (attribute.id,),
            node,
            (
                changes.delete_attribute(
                    node,
                    attribute,
                    f"take {node} out of standby",
                    f"crm node online {quote(node)}",
                    f"pcs node unstandby {quote(node)}",
                ),
            ),
        )
        return
    state = situation.node(node)
    if state and state.standby and state.online:
        for id, host in sorted(set(recorded_resources(situation.cib))):
            for failure in failed_operations(situation.cib, id, node) if host == node else ():
                op = failure.definition
                if op is not None and op.on_fail == "standby":
                    yield Cause(
                        "standby on failure",
                        f"{node} is in standby because {failure.operation} of {id} failed there and {op.id} has "
                        "on-fail=standby",
                        (op.id, failure.id),
                        node,
                        (changes.cleanup(situation.cib, id, node),),
                    )


def node_maintenance(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The node is in maintenance mode."""
    attribute = situation.cib.node_attributes(node).get("maintenance")
    if attribute and attribute.is_true:
        yield Cause(
            "node maintenance",
            f"{node} is in maintenance mode ({attribute.id}): Pacemaker does not start or stop resources there",
            (attribute.id,),
            node,
            (
                changes.delete_attribute(
                    node,
                    attribute,
                    f"take {node} out of maintenance mode",
                    f"crm node ready {quote(node)}",
                    f"pcs node unmaintenance {quote(node)}",
                ),
            ),
        )


def health(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """A #health attribute excludes the node under the node-health-strategy."""
    strategy = situation.cib.properties.get("node-health-strategy")
    if strategy is None or strategy.value == "none":
        return
    ignore = situation.cib.meta(resource.id, "allow-unhealthy-nodes")
    if ignore and ignore.is_true:
        return
    for name, pair in situation.cib.node_attributes(node).items():
        if name.startswith("#health") and _is_unhealthy(situation, strategy.value, pair.value):
            yield Cause(
                "node health",
                f"{node} is unhealthy: {name}={pair.value} ({pair.id}) with node-health-strategy={strategy.value}",
                (pair.id, strategy.id),
                node,
                (changes.delete_attribute(node, pair, f"repair {node}, then clear {name}"),),
            )


def _is_unhealthy(situation: Situation, strategy: str, value: str) -> bool:
    lower = value.lower()
    if strategy == "migrate-on-red":
        return lower == "red"
    if strategy == "only-green":
        return lower in ("red", "yellow")
    setting = situation.cib.properties.get(f"node-health-{lower}")
    score = (
        as_score(setting.value) if setting else {"red": -INFINITY, "yellow": 0, "green": 0}.get(lower, as_score(value))
    )
    return score < 0


def utilization(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The node does not have enough free capacity."""
    strategy = situation.cib.properties.get("placement-strategy")
    if (
        strategy is None
        or strategy.value == "default"
        or resource.primitive is None
        or node not in situation.cib.node_by_name
    ):
        return
    required, capacity = (
        _amounts(resource.primitive.utilization),
        _amounts(situation.cib.node_by_name[node].utilization),
    )
    for name, needed in required.items():
        available = capacity.get(name, 0)  # As in the scheduler, a node without the attribute has none.
        others = [
            each
            for each in situation.planned.active
            if each.node == node and each.resource != resource.id and each.resource in situation.cib.by_id
        ]
        used = sum(_amounts(situation.cib.by_id[each.resource].utilization).get(name, 0) for each in others)
        if used + needed > available:
            taken = f", of which other resources use {used}" if used else ""
            yield Cause(
                "utilization",
                f"{resource.id} needs {name}={needed}, and {node} has {available}{taken} "
                f"(placement-strategy={strategy.value}, {strategy.id})",
                (strategy.id, resource.id, node),
                node,
                (changes.capacity(node, name, used + needed),),
            )


def _amounts(utilization: Pairs) -> dict[str, int]:
    return {name: number(pair.value) or 0 for name, pair in utilization.items()}
