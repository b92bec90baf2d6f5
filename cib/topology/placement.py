"""Read the keys ``on`` and ``prefers``, and convert them to location constraints.

A clone is restricted to its nodes by one rule with ``resource-discovery=exclusive`` and by ``clone-max``. Without both,
Pacemaker creates an instance for every remote node and scores each instance on every node, which is too slow with a
thousand nodes.
"""

from __future__ import annotations

from collections.abc import Collection

from quorate.cib.formats.yaml_source import Entry, suggest
from quorate.cib.generate.model import Expression, GeneratedLocation, GeneratedRule, Pairs
from quorate.cib.pacemaker import options
from quorate.cib.topology.model import Node, Placement, Remote

MEMBERS = "members"
REMOTES = "remotes"

Nodes = tuple[Node | Remote, ...]


def role_attribute(role: str) -> str:
    """Return the name of the node attribute that is ``true`` on nodes with *role*."""
    return f"{role}-role"


def read_placement(items: dict[str, Entry], nodes: Nodes) -> Placement:
    """Read the keys ``on`` and ``prefers`` from *items*. Every role and node must exist."""
    known = sorted({role for node in nodes for role in node.roles} | {MEMBERS, REMOTES})
    names = {node.name for node in nodes}
    on: list[str] = []
    for item in items["on"].sequence("a list of roles") if "on" in items else ():
        role = item.string("a role")
        if role not in known or (role == REMOTES and not any(isinstance(node, Remote) for node in nodes)):
            raise item.place.problem(f"no node has the role {role!r}{suggest(role, known)}")
        if role in on:
            raise item.place.problem(f"{role!r} is listed twice")
        on.append(role)
    if "on" in items and not on:
        raise items["on"].place.problem("must list at least one role")
    prefers = []
    for name, item in sorted(items["prefers"].mapping().items()) if "prefers" in items else ():
        if name not in names:
            raise item.place.problem(f"unknown node {name!r}{suggest(name, names)}")
        prefers.append((name, options.SCORE.check(item)))
    return Placement(tuple(sorted(on)), tuple(prefers))


def allowed_nodes(placement: Placement, nodes: Nodes) -> Nodes:
    """Return the nodes that *placement* allows. The default is all full cluster nodes."""
    roles = placement.on or (MEMBERS,)
    return tuple(node for node in nodes if _matches(node, roles))


def restricted_node_count(placement: Placement, nodes: Nodes) -> int | None:
    """Return the number of nodes that *placement* allows, or None if it allows all of them."""
    count = len(allowed_nodes(placement, nodes))
    return None if count == len(nodes) else count


def _matches(node: Node | Remote, roles: Collection[str]) -> bool:
    kind = REMOTES if isinstance(node, Remote) else MEMBERS
    return kind in roles or any(role in roles for role in node.roles)


def locations(resource: str, placement: Placement, nodes: Nodes) -> list[GeneratedLocation]:
    """Return the location constraints that implement *placement* for the resource id *resource*."""
    constraints = []
    if restricted_node_count(placement, nodes) is not None:
        conditions = tuple(_expression(role) for role in placement.on or (MEMBERS,))
        rule = GeneratedRule(conditions, score="0", any=len(conditions) > 1)
        constraints.append(GeneratedLocation(f"{resource}-on", resource, rule=rule, discovery="exclusive"))
    for node, score in placement.prefers:
        constraints.append(GeneratedLocation(f"{resource}-prefers-{node}", resource, node=node, score=score))
    return constraints


def _expression(role: str) -> Expression:
    if role in (MEMBERS, REMOTES):
        return Expression("#kind", "eq", "cluster" if role == MEMBERS else "remote")
    return Expression(role_attribute(role), "eq", "true")


def node_attributes(node: Node | Remote) -> Pairs:
    """Return the attributes of *node*, including one for each role."""
    return tuple(sorted([*node.attributes, *((role_attribute(role), "true") for role in node.roles)]))
