"""Rules about constraints that are unsatisfiable, contradictory, ineffective or broader than intended."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from lxml import etree

from quorate.cib.lint.graph import cycles
from quorate.cib.lint.rule import ERROR, WARNING, Context, Violation, rule
from quorate.cib.query.constraints import CLI_PREFIXES, DRBD_FENCE_PREFIX, JUNCTION, Edge, kind_of
from quorate.cib.query.rules import has_date_expression
from quorate.cib.query.values import INFINITY


@rule(
    "location-unknown-node",
    WARNING,
    "a location constraint refers to an unknown node",
    why="The constraint has no effect. If the name is misspelled, the intended preference or ban is missing.",
    fix="correct the node's name, or remove the constraint",
)
def location_unknown_node(context: Context) -> Iterator[Violation]:
    cib = context.cib
    for location in cib.locations if cib.nodes else ():
        if location.node is not None and location.node not in cib.node_names:
            verb = "requires" if location.score == INFINITY else "refers to"
            yield Violation(location.element, f"{location.id} {verb} unknown node {location.node}")


@rule(
    "rule-unknown-node",
    WARNING,
    "a rule refers to an unknown node",
    why="The expression is always false (eq) or always true (ne).",
    fix="correct the node's name",
)
def rule_unknown_node(context: Context) -> Iterator[Violation]:
    cib = context.cib
    for expression in cib.configuration.iter("expression") if cib.nodes else ():
        if expression.get("attribute") != "#uname" or expression.get("operation") not in ("eq", "ne"):
            continue
        name = expression.get("value", "")
        if name not in cib.node_names and expression.get("value-source", "literal") == "literal":
            yield Violation(expression, f"a rule compares #uname with unknown node {name}")


@rule(
    "location-banned-everywhere",
    ERROR,
    "a resource is banned from every node",
    why="The resource can never run.",
    fix="remove one of the bans",
)
def location_banned_everywhere(context: Context) -> Iterator[Violation]:
    cib = context.cib
    hosts = set(cib.hosts)
    bans: dict[str, dict[str, etree._Element]] = defaultdict(dict)
    for location in cib.locations:
        if location.node is not None and not location.role and (location.score or 0) <= -INFINITY:
            for name in location.resources:
                bans[name][location.node] = location.element
    for name, elements in bans.items():
        if hosts and hosts <= set(elements):
            yield Violation(list(elements.values())[-1], f"{name} is banned from every node")


@rule(
    "constraint-leftover",
    WARNING,
    "a constraint is left over from a manual move or ban, or from DRBD fencing",
    why="`crm resource move`, `crm resource ban` and DRBD's fence-peer handler create constraints that can prevent "
    "failover until they are removed.",
    fix="run `crm resource clear RESOURCE` after a move or ban; delete a DRBD constraint only when `drbdadm status` "
    "shows all peers UpToDate",
)
def constraint_leftover(context: Context) -> Iterator[Violation]:
    for location in context.cib.locations:
        if location.id.startswith(DRBD_FENCE_PREFIX):
            yield Violation(location.element, f"{location.id} was set by DRBD's fence-peer handler and blocks failover")
        elif location.id.startswith(CLI_PREFIXES) and not has_date_expression(location.element):
            yield Violation(location.element, f"{location.id} is left over from a manual move or ban")


@rule(
    "order-cycle",
    ERROR,
    "order constraints form a cycle",
    why="Pacemaker either breaks the cycle at an arbitrary point or starts none of its resources.",
    fix="remove one of the order constraints",
)
def order_cycle(context: Context) -> Iterator[Violation]:
    edges: dict[tuple[str, str], list[tuple[str, str]]] = defaultdict(list)
    edge_by_ends: dict[tuple[tuple[str, str], tuple[str, str]], Edge] = {}
    for edge in context.cib.orders:
        if kind_of(edge.element) == "Serialize" or edge.first == edge.then:
            continue
        first = (edge.first, edge.first_detail or "start")
        then = (edge.then, edge.then_detail or "start")
        edges[first].append(then)
        edge_by_ends[first, then] = edge
    for cycle in cycles(edges):
        members = set(cycle)
        names = [name for name, _ in cycle if not name.startswith(JUNCTION)]
        edge = next(edge_by_ends[first, then] for first in cycle for then in edges[first] if then in members)
        yield Violation(edge.element, f"ordering cycle: {' -> '.join(dict.fromkeys(names))} -> {names[0]}")


@rule(
    "colocation-cycle",
    WARNING,
    "colocation constraints form a cycle",
    why="Each resource's placement depends on the others. Pacemaker breaks the cycle at an arbitrary point, and one "
    "failure can stop them all.",
    fix="choose one primary resource and colocate the others with it, or use a group",
)
def colocation_cycle(context: Context) -> Iterator[Violation]:
    edges: dict[str, list[str]] = defaultdict(list)
    edge_by_ends: dict[tuple[str, str], Edge] = {}
    for edge in context.cib.colocations:
        if edge.score > 0 and edge.first != edge.then:
            edges[edge.first].append(edge.then)
            edge_by_ends[edge.first, edge.then] = edge
    for cycle in cycles(edges):
        members = set(cycle)
        names = [name for name in cycle if not name.startswith(JUNCTION)]
        edge = next(edge_by_ends[first, then] for first in cycle for then in edges[first] if then in members)
        yield Violation(edge.element, f"colocation cycle: {' with '.join(names)} with {names[0]}")


@rule(
    "constraint-on-itself",
    ERROR,
    "a resource is ordered or colocated with itself",
    why="Such an order makes the scheduler abort, and crm_verify aborts too without naming it. Another resource was "
    "probably intended.",
    fix="correct the resource id",
)
def constraint_on_itself(context: Context) -> Iterator[Violation]:
    cib = context.cib
    for edge in (*cib.orders, *cib.colocations):
        if edge.first == edge.then and edge.first_detail.lower() == edge.then_detail.lower():
            yield Violation(edge.element, f"{edge.element.get('id')} relates {edge.first} to itself")


@rule(
    "colocation-contradiction",
    ERROR,
    "two resources are colocated with both INFINITY and -INFINITY",
    why="The dependent resource cannot run on any node.",
    fix="remove one of the two constraints",
)
def colocation_contradiction(context: Context) -> Iterator[Violation]:
    seen: dict[tuple[str, str, str, str], dict[int, Edge]] = defaultdict(dict)
    for edge in context.cib.colocations:
        if abs(edge.score) < INFINITY or edge.element.get("node-attribute"):
            continue
        key = (edge.first, edge.then, edge.first_detail.lower(), edge.then_detail.lower())
        opposite = seen[key].get(-edge.score)
        seen[key][edge.score] = edge
        if opposite is not None:
            text = f"{edge.element.get('id')} and {opposite.element.get('id')} contradict each other on {edge.first}"
            yield Violation(edge.element, text)


@rule(
    "colocation-without-score",
    WARNING,
    "a colocation constraint has no score",
    why="A missing score counts as 0, so the resources are placed independently.",
    fix="set score=INFINITY, or remove the constraint",
)
def colocation_without_score(context: Context) -> Iterator[Violation]:
    for element in context.cib.configuration.iterfind("constraints/rsc_colocation"):
        if element.get("score") is None and element.find("resource_set[@score]") is None:
            yield Violation(element, f"{element.get('id')} has no score")


RULES = (
    location_unknown_node,
    rule_unknown_node,
    location_banned_everywhere,
    constraint_leftover,
    order_cycle,
    colocation_cycle,
    constraint_on_itself,
    colocation_contradiction,
    colocation_without_score,
)
