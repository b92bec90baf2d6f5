"""Rules about constraints that are unsatisfiable, contradictory, ineffective or broader than intended."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator

from lxml import etree

from quorate.cib.lint.graph import cycles, longest_chain
from quorate.cib.lint.rule import ERROR, NOTE, WARNING, Context, Violation, rule
from quorate.cib.lint.rules.operations import ADDRESS_AGENTS
from quorate.cib.query.cluster import CibView
from quorate.cib.query.constraints import CLI_PREFIXES, DRBD_FENCE_PREFIX, JUNCTION, Edge, kind_of, referenced_resources
from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import base_id
from quorate.cib.query.rules import has_date_expression
from quorate.cib.query.status import recorded_tickets
from quorate.cib.query.values import INFINITY, boolean, format_score, score
from quorate.cib.yaml_source import suggest

_CONSTRAINTS = ("rsc_location", "rsc_colocation", "rsc_order", "rsc_ticket")


def _constraints(cib: CibView) -> Iterator[etree._Element]:
    for element in cib.configuration.iterfind("constraints/*"):
        if element.tag in _CONSTRAINTS:
            yield element


@rule(
    "constraint-unknown-resource",
    ERROR,
    "a constraint refers to an unknown resource",
    why="Pacemaker ignores the constraint, or that member of its resource set.",
    fix="correct the resource id, or remove the constraint",
)
def constraint_unknown_resource(context: Context) -> Iterator[Violation]:
    cib = context.cib
    known = cib.resource_ids
    ordered, reported = sorted(known), 0
    for constraint in _constraints(cib):
        missing = []
        for name, element in referenced_resources(constraint):
            if name not in known and base_id(name) not in known:
                missing.append((name, element))
        for name, element in missing:
            # Fuzzy matching is slow, so suggest names only for the first few findings.
            reported += 1
            hint = suggest(name, ordered) if reported <= 10 else ""
            text = f"{constraint.get('id')} refers to unknown resource {name}{hint}"
            yield Violation(element, text)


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
    "location-contradiction",
    ERROR,
    "a resource has both INFINITY and -INFINITY on one node",
    why="-INFINITY always wins, so the other constraint has no effect.",
    fix="remove one of the two constraints",
)
def location_contradiction(context: Context) -> Iterator[Violation]:
    required: dict[tuple[str, str, str], str] = {}
    banned: dict[tuple[str, str, str], str] = {}
    for location in context.cib.locations:
        if location.node is None or location.score is None or abs(location.score) < INFINITY:
            continue
        matching, opposite = (required, banned) if location.score > 0 else (banned, required)
        for name in location.resources:
            key = (name, location.node, location.role.lower())
            matching[key] = location.id
            if key in opposite:
                yield Violation(location.element, f"{location.id} and {opposite[key]} contradict each other on {name}")


@rule(
    "location-twice",
    NOTE,
    "a location constraint is duplicated",
    why="The scores are added, which is rarely intended.",
    fix="remove one of the two constraints",
)
def location_twice(context: Context) -> Iterator[Violation]:
    seen: dict[tuple[str, str, str, int | None], str] = {}
    for location in context.cib.locations:
        for name in location.resources if location.node is not None else ():
            key = (name, location.node or "", location.role.lower(), location.score)
            first = seen.setdefault(key, location.id)
            if first != location.id:
                yield Violation(location.element, f"{location.id} duplicates {first}")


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
    "location-zero",
    NOTE,
    "a location constraint has score 0",
    why="A score of 0 has no effect except in an opt-in cluster.",
    fix="set a non-zero score, or remove the constraint",
)
def location_zero(context: Context) -> Iterator[Violation]:
    cib = context.cib
    if boolean(value(cib.properties, "symmetric-cluster")) is False:
        return
    for location in cib.locations:
        if location.node is not None and location.score == 0 and not location.element.get("resource-discovery"):
            yield Violation(location.element, f"{location.id} has the score 0")


@rule(
    "location-beats-stickiness",
    NOTE,
    "a location preference exceeds the stickiness",
    why="The resource fails back as soon as the preferred node rejoins. This causes a second outage, and more if the "
    "node is unstable.",
    fix="to prevent failback, raise resource-stickiness above the difference between the location scores",
)
def location_beats_stickiness(context: Context) -> Iterator[Violation]:
    cib = context.cib
    preferences = _preferences(cib)
    round_robin = _round_robin_addresses(cib, preferences)
    for name, scores in preferences.items():
        if name in round_robin:
            continue
        stickiness = _stickiness(cib, name)
        ordered = sorted((scores.get(host, 0) for host in cib.hosts), reverse=True)
        ordered = [each for each in ordered if each > -INFINITY]
        if stickiness is None or len(ordered) < 2 or ordered[0] <= 0:
            continue
        if ordered[0] - ordered[-1] > stickiness > 0:
            element = _highest_location(cib, name)
            text = (
                f"{name} has stickiness {stickiness} but a node preference of {format_score(ordered[0] - ordered[-1])}"
            )
            yield Violation(element, text)


@rule(
    "location-tie-without-stickiness",
    NOTE,
    "a resource without stickiness prefers several nodes equally",
    why="Any cluster change can move the resource between those nodes.",
    fix="set resource-stickiness, or use different scores",
)
def location_tie_without_stickiness(context: Context) -> Iterator[Violation]:
    cib = context.cib
    for name, scores in _preferences(cib).items():
        best = max((scores.get(host, 0) for host in cib.hosts), default=0)
        tied = [host for host in cib.hosts if scores.get(host, 0) == best]
        if best > 0 and len(tied) > 1 and _stickiness(cib, name) == 0:
            text = f"{name} prefers {' and '.join(tied[:3])} equally and has no stickiness"
            yield Violation(_highest_location(cib, name), text)


def _preferences(cib: CibView) -> dict[str, dict[str, int]]:
    """Return {resource: {node: score}}, excluding clones, fencing devices and resources with rules or roles."""
    preferences: dict[str, dict[str, int]] = defaultdict(dict)
    conditional = set()
    for location in cib.locations:
        for name in location.resources:
            if location.rules or location.role:
                conditional.add(name)
            elif location.node is not None and location.score is not None:
                before = preferences[name].get(location.node, 0)
                preferences[name][location.node] = max(-INFINITY, min(INFINITY, before + location.score))
    fencing = {device.id for device in cib.devices}
    return {
        name: scores
        for name, scores in preferences.items()
        if name not in conditional and name not in fencing and cib.clone_of(name) is None
    }


def _round_robin_addresses(cib: CibView, preferences: dict[str, dict[str, int]]) -> set[str]:
    """Return the addresses that are spread over different home nodes. They must fail back to balance the load."""
    homes = {
        name: node
        for name, scores in preferences.items()
        if name in cib.by_id and cib.by_id[name].type in ADDRESS_AGENTS and len(scores) == 1
        for node, preference in scores.items()
        if preference > 0
    }
    return set(homes) if len(set(homes.values())) > 1 else set()


def _stickiness(cib: CibView, name: str) -> int | None:
    """Return the stickiness of *name*, summed over group members. None if it is rule-based or *name* is unknown."""
    total = 0
    members = list(cib.primitives_of(name))
    for primitive in members:
        pair = primitive.meta.get("resource-stickiness")
        if pair is not None and pair.conditional:
            return None
        total += score(pair.value if pair else value(cib.properties, "default-resource-stickiness")) or 0
    return min(total, INFINITY) if members else None


def _highest_location(cib: CibView, name: str) -> etree._Element:
    matching = [location for location in cib.locations if name in location.resources and location.score is not None]
    return max(matching, key=lambda location: location.score or 0).element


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
        first, then = (edge.first, edge.first_detail or "start"), (edge.then, edge.then_detail or "start")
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
    why="The constraint is unsatisfiable or has no effect. Another resource was probably intended.",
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
    "colocation-zero",
    NOTE,
    "a colocation constraint has score 0",
    why="A score of 0 has no effect on placement.",
    fix="set a non-zero score, or remove the constraint",
)
def colocation_zero(context: Context) -> Iterator[Violation]:
    for element in context.cib.configuration.iterfind("constraints/rsc_colocation"):
        if score(element.get("score")) == 0:
            yield Violation(element, f"{element.get('id')} has the score 0")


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


@rule(
    "colocation-chain",
    NOTE,
    "mandatory colocations form a long chain",
    why="A failure of the last resource stops or moves all the others, even if they are healthy.",
    fix="use INFINITY only for real dependencies, and finite scores otherwise",
)
def colocation_chain(context: Context) -> Iterator[Violation]:
    edges: dict[str, list[str]] = defaultdict(list)
    element: dict[str, etree._Element] = {}
    primaries = set()
    for edge in context.cib.colocations:
        if edge.score >= INFINITY and edge.first != edge.then:
            edges[edge.first].append(edge.then)
            element[edge.first] = edge.element
            primaries.add(edge.then)
    known: dict[str, list[str]] = {}
    for start in list(edges):
        chain = [name for name in longest_chain(edges, start, known) if not name.startswith(JUNCTION)]
        if start not in primaries and len(chain) > 3 and not start.startswith(JUNCTION):
            path = " with ".join(chain[:6]) + (" ..." if len(chain) > 6 else "")
            yield Violation(element[start], f"a failure of {chain[-1]} stops {len(chain) - 1} others: {path}")


@rule(
    "constraint-inside-clone",
    WARNING,
    "a constraint refers to a resource inside a clone",
    why="Constraints should refer to the clone itself. The effect on its child depends on the Pacemaker version.",
    fix="use the id of the clone",
)
def constraint_inside_clone(context: Context) -> Iterator[Violation]:
    cib = context.cib
    for constraint in _constraints(cib):
        for name, element in referenced_resources(constraint):
            clone = cib.clone_of(name)
            if clone is not None and clone.id != name and clone.kind == "clone":
                yield Violation(element, f"{constraint.get('id')} names {name}, which is in the clone {clone.id}")


@rule(
    "constraint-on-group-member",
    NOTE,
    "a constraint refers to a group member",
    why="Group members are colocated, so a constraint on one member moves the whole group or conflicts with it.",
    fix="use the id of the group",
)
def constraint_on_group_member(context: Context) -> Iterator[Violation]:
    cib = context.cib
    for constraint in _constraints(cib):
        if constraint.tag == "rsc_order":
            continue
        for name, element in referenced_resources(constraint):
            primitive = cib.by_id.get(name)
            if primitive is not None and primitive.containers and cib.clone_of(name) is None:
                yield Violation(
                    element, f"{constraint.get('id')} names {name}, which is in the group {primitive.top_level_id}"
                )


@rule(
    "rule-without-expression",
    ERROR,
    "a rule has no expression",
    why="The rule does not define when it applies.",
    fix="add an expression, or write the constraint with a node and a score",
)
def rule_without_expression(context: Context) -> Iterator[Violation]:
    for element in context.cib.configuration.iter("rule"):
        if element.get("id-ref") is None and not any(isinstance(child.tag, str) for child in element):
            yield Violation(element, f"rule {element.get('id')} has no expression")


@rule(
    "rule-date-empty",
    ERROR,
    "a date range ends before it starts",
    why="The expression is never true.",
    fix="correct the start and end dates",
)
def rule_date_empty(context: Context) -> Iterator[Violation]:
    for element in context.cib.configuration.iter("date_expression"):
        start, end = element.get("start", ""), element.get("end", "")
        iso_date = re.compile(r"\d{4}-\d\d-\d\d([T ]\d\d:\d\d(:\d\d)?)?")
        if iso_date.fullmatch(start) and iso_date.fullmatch(end) and end < start:
            yield Violation(element, f"the date range from {start} to {end} is empty")


@rule(
    "ticket-fence-without-fencing",
    ERROR,
    "loss-policy=fence is used with fencing disabled",
    why="When the site loses the ticket, its resources may keep running while another site starts them.",
    fix="enable fencing, or use loss-policy=stop",
)
def ticket_fence_without_fencing(context: Context) -> Iterator[Violation]:
    cib = context.cib
    for element in cib.configuration.iterfind("constraints/rsc_ticket") if not cib.fencing_enabled else ():
        if element.get("loss-policy") == "fence":
            yield Violation(element, f"{element.get('id')} has loss-policy=fence, but fencing is disabled")


@rule(
    "ticket-unknown",
    NOTE,
    "a constraint refers to a ticket that was never granted",
    why="Dependent resources cannot run at this site until the ticket is granted.",
    fix="grant the ticket (crm_ticket, booth), or correct its name",
)
def ticket_unknown(context: Context) -> Iterator[Violation]:
    cib = context.cib
    if not cib.node_states:
        return
    known = recorded_tickets(cib)
    for element in cib.configuration.iterfind("constraints/rsc_ticket"):
        if element.get("ticket") not in known:
            yield Violation(
                element, f"{element.get('id')} depends on ticket {element.get('ticket')}, which was never granted"
            )


RULES = (
    constraint_unknown_resource,
    location_unknown_node,
    rule_unknown_node,
    location_contradiction,
    location_twice,
    location_banned_everywhere,
    location_zero,
    location_beats_stickiness,
    location_tie_without_stickiness,
    constraint_leftover,
    order_cycle,
    colocation_cycle,
    constraint_on_itself,
    colocation_contradiction,
    colocation_zero,
    colocation_without_score,
    colocation_chain,
    constraint_inside_clone,
    constraint_on_group_member,
    rule_without_expression,
    rule_date_empty,
    ticket_fence_without_fencing,
    ticket_unknown,
)
