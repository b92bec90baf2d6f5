"""Where things may run: the keys ``on`` and ``prefers``, and the location constraints that they become.

A service's instances are confined to its nodes by one rule with resource discovery ``exclusive``, and are no more than
there are such nodes (``clone-max``). Without both, Pacemaker makes an instance for each of the thousand remote nodes
and weighs every one against every node.
"""

from __future__ import annotations

from collections.abc import Collection

from quorate.cib import options
from quorate.cib.generate.model import Expression, Location, Pairs, Rule
from quorate.cib.topology.model import Node, Placement, Remote
from quorate.cib.yaml_source import Entry, suggest

MEMBERS = "members"
REMOTES = "remotes"

Nodes = tuple[Node | Remote, ...]


def role_attribute(role: str) -> str:
    """The node attribute that is ``true`` on the nodes of *role*."""
    return f"{role}-role"


def read_placement(items: dict[str, Entry], nodes: Nodes) -> Placement:
    """The keys ``on`` and ``prefers`` among *items*; every role and node must exist."""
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
        raise items["on"].place.problem("lists no role")
    prefers = []
    for name, item in sorted(items["prefers"].mapping().items()) if "prefers" in items else ():
        if name not in names:
            raise item.place.problem(f"unknown node {name!r}{suggest(name, names)}")
        prefers.append((name, options.SCORE.check(item)))
    return Placement(tuple(sorted(on)), tuple(prefers))


def matching(placement: Placement, nodes: Nodes) -> Nodes:
    """Those of *nodes* on which *placement* lets something run: without a word about it, the members."""
    wanted = placement.on or (MEMBERS,)
    return tuple(node for node in nodes if _matches(node, wanted))


def chosen(placement: Placement, nodes: Nodes) -> int | None:
    """On how many of *nodes* (all there are) something may run, or None where that is every one."""
    count = len(matching(placement, nodes))
    return None if count == len(nodes) else count


def _matches(node: Node | Remote, wanted: Collection[str]) -> bool:
    kind = REMOTES if isinstance(node, Remote) else MEMBERS
    return kind in wanted or any(role in wanted for role in node.roles)


def locations(resource: str, placement: Placement, nodes: Nodes) -> list[Location]:
    """The constraints that keep *resource* (an id) where *placement* wants it."""
    found = []
    if chosen(placement, nodes) is not None:
        conditions = tuple(_expression(role) for role in placement.on or (MEMBERS,))
        rule = Rule(conditions, score="0", any=len(conditions) > 1)
        found.append(Location(f"{resource}-on", resource, rule=rule, discovery="exclusive"))
    for node, score in placement.prefers:
        found.append(Location(f"{resource}-prefers-{node}", resource, node=node, score=score))
    return found


def _expression(role: str) -> Expression:
    if role in (MEMBERS, REMOTES):
        return Expression("#kind", "eq", "cluster" if role == MEMBERS else "remote")
    return Expression(role_attribute(role), "eq", "true")


def node_attributes(node: Node | Remote) -> Pairs:
    """The attributes of *node*, its roles among them."""
    return tuple(sorted([*node.attributes, *((role_attribute(role), "true") for role in node.roles)]))
