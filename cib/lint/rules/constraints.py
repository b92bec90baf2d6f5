"""Rules about constraints: those that cannot hold, contradict each other, or do more than was meant."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator

from lxml import etree

from quorate.cib.lint.graph import cycles, longest
from quorate.cib.lint.repair import Remove
from quorate.cib.lint.rule import ERROR, NOTE, WARNING, Hit, Subject, rule
from quorate.cib.query.cluster import CibView
from quorate.cib.query.constraints import JUNCTION, Edge, kind_of, referenced_resources
from quorate.cib.query.nvpairs import value
from quorate.cib.query.values import INFINITY, boolean, format_score, score
from quorate.cib.yaml_source import suggest

_CONSTRAINTS = ("rsc_location", "rsc_colocation", "rsc_order", "rsc_ticket")


def _constraints(facts: CibView) -> Iterator[etree._Element]:
    for element in facts.configuration.iterfind("constraints/*"):
        if element.tag in _CONSTRAINTS:
            yield element


@rule(
    "constraint-unknown-resource",
    ERROR,
    "a constraint on a resource that is not there",
    why="Pacemaker ignores the constraint (or that part of its set): what it should protect is not protected.",
    fix="correct the name, or remove the constraint",
)
def constraint_unknown_resource(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    known = facts.resource_ids
    ordered, told = sorted(known), 0
    for constraint in _constraints(facts):
        missing = []
        for name, element in referenced_resources(constraint):
            if name not in known and re.sub(r":\d+$", "", name) not in known:
                missing.append((name, element))
        for number, (name, element) in enumerate(missing):
            # To look for a likely name takes time: where everything is missing, the first few are help enough.
            told += 1
            hint = suggest(name, ordered) if told <= 10 else ""
            text = f"{constraint.get('id')} speaks of {name}, which is not there{hint}"
            # A constraint of two needs both. A set goes on without one of its members.
            whole = constraint.find("resource_set") is None and number == 0
            yield Hit(element, text, (Remove(constraint),) if whole else ())


@rule(
    "location-unknown-node",
    WARNING,
    "a location on a node that is not there",
    why="It has no effect. If the name is misspelt, the real node has no preference and no ban.",
    fix="correct the node's name, or remove the constraint",
)
def location_unknown_node(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for location in facts.locations if facts.nodes else ():
        if location.node is not None and location.node not in facts.node_names:
            strong = "requires" if location.score == INFINITY else "speaks of"
            yield Hit(location.element, f"{location.id} {strong} {location.node}, which is no node")


@rule(
    "rule-unknown-node",
    WARNING,
    "a rule about a node that is not there",
    why="The expression is never true (or always): the rule does not do what it says.",
    fix="correct the node's name",
)
def rule_unknown_node(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for expression in facts.configuration.iter("expression") if facts.nodes else ():
        if expression.get("attribute") != "#uname" or expression.get("operation") not in ("eq", "ne"):
            continue
        name = expression.get("value", "")
        if name not in facts.node_names and expression.get("value-source", "literal") == "literal":
            yield Hit(expression, f"a rule compares #uname with {name}, which is no node")


@rule(
    "location-contradiction",
    ERROR,
    "a resource is required on a node and banned from it",
    why="The ban wins, always: the other constraint never does anything.",
    fix="remove one of the two",
)
def location_contradiction(subject: Subject) -> Iterator[Hit]:
    wanted: dict[tuple[str, str, str], str] = {}
    banned: dict[tuple[str, str, str], str] = {}
    for location in subject.facts.locations:
        if location.node is None or location.score is None or abs(location.score) < INFINITY:
            continue
        mine, other = (wanted, banned) if location.score > 0 else (banned, wanted)
        for name in location.resources:
            key = (name, location.node, location.role.lower())
            mine[key] = location.id
            if key in other:
                yield Hit(location.element, f"{location.id} and {other[key]} contradict each other on {name}")


@rule(
    "location-twice",
    NOTE,
    "two locations of one resource and node",
    why="Their scores are added, which is seldom what was meant.",
    fix="keep one",
)
def location_twice(subject: Subject) -> Iterator[Hit]:
    seen: dict[tuple[str, str, str, int | None], str] = {}
    for location in subject.facts.locations:
        for name in location.resources if location.node is not None else ():
            key = (name, location.node or "", location.role.lower(), location.score)
            first = seen.setdefault(key, location.id)
            if first != location.id:
                yield Hit(location.element, f"{location.id} says the same as {first}")


@rule(
    "location-banned-everywhere",
    ERROR,
    "a resource that is banned from every node",
    why="It never runs.",
    fix="remove one of the bans",
)
def location_banned_everywhere(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    hosts = set(facts.hosts)
    bans: dict[str, dict[str, etree._Element]] = defaultdict(dict)
    for location in facts.locations:
        if location.node is not None and not location.role and (location.score or 0) <= -INFINITY:
            for name in location.resources:
                bans[name][location.node] = location.element
    for name, elements in bans.items():
        if hosts and hosts <= set(elements):
            yield Hit(list(elements.values())[-1], f"{name} is banned from every node")


@rule(
    "location-zero",
    NOTE,
    "a location without effect",
    why="A score of 0 is no preference; it only matters in an opt-in cluster.",
    fix="give it a score, or remove it",
)
def location_zero(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    if boolean(value(facts.properties, "symmetric-cluster")) is False:
        return
    for location in facts.locations:
        if location.node is not None and location.score == 0 and not location.element.get("resource-discovery"):
            yield Hit(location.element, f"{location.id} has the score 0")


@rule(
    "location-beats-stickiness",
    WARNING,
    "a preference stronger than the stickiness",
    why="The stickiness says that the resource shall stay; the location moves it back as soon as the preferred node "
    "returns: a second outage, and if the node is still ill, a third and a fourth.",
    fix="make the stickiness higher than the difference of the scores, if it shall stay where it is",
)
def location_beats_stickiness(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for name, scores in _preferences(facts).items():
        stickiness = _stickiness(facts, name)
        ordered = sorted((scores.get(host, 0) for host in facts.hosts), reverse=True)
        ordered = [each for each in ordered if each > -INFINITY]
        if stickiness is None or len(ordered) < 2 or ordered[0] <= 0:
            continue
        if ordered[0] - ordered[-1] > stickiness > 0:
            element = _strongest(facts, name)
            text = f"{name} has stickiness {stickiness}, and prefers a node by {format_score(ordered[0] - ordered[-1])}"
            yield Hit(element, text)


@rule(
    "location-tie-without-stickiness",
    WARNING,
    "two nodes preferred alike, without stickiness",
    why="Nothing keeps the resource where it is: each change in the cluster may move it to and fro between the two.",
    fix="set resource-stickiness, or make the scores differ",
)
def location_tie_without_stickiness(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for name, scores in _preferences(facts).items():
        best = max((scores.get(host, 0) for host in facts.hosts), default=0)
        alike = [host for host in facts.hosts if scores.get(host, 0) == best]
        if best > 0 and len(alike) > 1 and _stickiness(facts, name) == 0:
            text = f"{name} prefers {' and '.join(alike[:3])} alike and has no stickiness"
            yield Hit(_strongest(facts, name), text)


def _preferences(facts: CibView) -> dict[str, dict[str, int]]:
    """The scores by node of each resource that is no clone and has plain locations only."""
    found: dict[str, dict[str, int]] = defaultdict(dict)
    ruled = set()
    for location in facts.locations:
        for name in location.resources:
            if location.rules or location.role:
                ruled.add(name)
            elif location.node is not None and location.score is not None:
                before = found[name].get(location.node, 0)
                found[name][location.node] = max(-INFINITY, min(INFINITY, before + location.score))
    fencing = {device.id for device in facts.devices}
    return {
        name: scores
        for name, scores in found.items()
        if name not in ruled and name not in fencing and facts.clone_of(name) is None
    }


def _stickiness(facts: CibView, name: str) -> int | None:
    """What keeps *name* where it is: the sum over a group's members. None when a rule decides, or it is unknown."""
    total = 0
    members = list(facts.primitives_of(name))
    for primitive in members:
        pair = primitive.meta.get("resource-stickiness")
        if pair is not None and pair.conditional:
            return None
        total += score(pair.value if pair else value(facts.properties, "default-resource-stickiness")) or 0
    return min(total, INFINITY) if members else None


def _strongest(facts: CibView, name: str) -> etree._Element:
    mine = [location for location in facts.locations if name in location.resources and location.score is not None]
    return max(mine, key=lambda location: location.score or 0).element


@rule(
    "constraint-leftover",
    WARNING,
    "a constraint left by a manual move",
    why="'crm resource move' or 'ban' leaves it behind: the resource is bound to a node, or kept away from one, "
    "for good.",
    fix="remove it: crm resource clear RESOURCE",
)
def constraint_leftover(subject: Subject) -> Iterator[Hit]:
    for constraint in _constraints(subject.facts):
        if re.match(r"cli-(ban|prefer|standby)-", constraint.get("id", "")) and constraint.find(".//rule") is None:
            yield Hit(constraint, f"{constraint.get('id')} is left from a manual move or ban")


@rule(
    "order-cycle",
    ERROR,
    "an order that goes round in a circle",
    why="Pacemaker breaks the circle somewhere, or nothing in it starts at all.",
    fix="take one of the orders out",
)
def order_cycle(subject: Subject) -> Iterator[Hit]:
    edges: dict[tuple[str, str], list[tuple[str, str]]] = defaultdict(list)
    made: dict[tuple[tuple[str, str], tuple[str, str]], Edge] = {}
    for edge in subject.facts.orders:
        if kind_of(edge.element) == "Serialize" or edge.first == edge.then:
            continue
        first, then = (edge.first, edge.first_detail or "start"), (edge.then, edge.then_detail or "start")
        edges[first].append(then)
        made[first, then] = edge
    for part in cycles(edges):
        inside = set(part)
        names = [name for name, _ in part if not name.startswith(JUNCTION)]
        edge = next(made[first, then] for first in part for then in edges[first] if then in inside)
        yield Hit(edge.element, f"circle: {' -> '.join(dict.fromkeys(names))} -> {names[0]}")


@rule(
    "colocation-cycle",
    WARNING,
    "colocations that go round in a circle",
    why="Each waits for the place of the other; Pacemaker breaks the circle where it likes, and one failure stops all.",
    fix="decide which resource leads, and let the others follow it; or make a group",
)
def colocation_cycle(subject: Subject) -> Iterator[Hit]:
    edges: dict[str, list[str]] = defaultdict(list)
    made: dict[tuple[str, str], Edge] = {}
    for edge in subject.facts.colocations:
        if edge.score > 0 and edge.first != edge.then:
            edges[edge.first].append(edge.then)
            made[edge.first, edge.then] = edge
    for part in cycles(edges):
        inside = set(part)
        names = [name for name in part if not name.startswith(JUNCTION)]
        edge = next(made[first, then] for first in part for then in edges[first] if then in inside)
        yield Hit(edge.element, f"circle: {' with '.join(names)} with {names[0]}")


@rule(
    "constraint-on-itself",
    ERROR,
    "a resource before itself, or with itself",
    why="It can never hold, or says nothing: another resource was meant.",
    fix="correct the name",
)
def constraint_on_itself(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for edge in (*facts.orders, *facts.colocations):
        if edge.first == edge.then and edge.first_detail.lower() == edge.then_detail.lower():
            yield Hit(edge.element, f"{edge.element.get('id')} relates {edge.first} to itself")


@rule(
    "colocation-contradiction",
    ERROR,
    "two resources that must and must not be together",
    why="The dependent one can run nowhere.",
    fix="remove one of the two constraints",
)
def colocation_contradiction(subject: Subject) -> Iterator[Hit]:
    seen: dict[tuple[str, str, str, str], dict[int, Edge]] = defaultdict(dict)
    for edge in subject.facts.colocations:
        if abs(edge.score) < INFINITY or edge.element.get("node-attribute"):
            continue
        key = (edge.first, edge.then, edge.first_detail.lower(), edge.then_detail.lower())
        other = seen[key].get(-edge.score)
        seen[key][edge.score] = edge
        if other is not None:
            text = f"{edge.element.get('id')} and {other.element.get('id')} contradict each other on {edge.first}"
            yield Hit(edge.element, text)


@rule(
    "colocation-zero",
    NOTE,
    "a colocation without effect",
    why="A score of 0 asks for nothing.",
    fix="give it a score, or remove it",
)
def colocation_zero(subject: Subject) -> Iterator[Hit]:
    for element in subject.facts.configuration.iterfind("constraints/rsc_colocation"):
        if score(element.get("score")) == 0:
            yield Hit(element, f"{element.get('id')} has the score 0")


@rule(
    "colocation-without-score",
    WARNING,
    "a colocation that does nothing",
    why="Pacemaker takes a score that is not there for 0, which asks for nothing: the two run anywhere.",
    fix="give it the score INFINITY, or remove it",
)
def colocation_without_score(subject: Subject) -> Iterator[Hit]:
    for element in subject.facts.configuration.iterfind("constraints/rsc_colocation"):
        if element.get("score") is None and element.find("resource_set[@score]") is None:
            yield Hit(element, f"{element.get('id')} has no score")


@rule(
    "colocation-chain",
    NOTE,
    "a chain of resources that must be together",
    why="A failure at its end stops or moves all the others, though they are well. Each link multiplies the outage.",
    fix="let each follow only what it cannot run without, or give the others a finite score",
)
def colocation_chain(subject: Subject) -> Iterator[Hit]:
    edges: dict[str, list[str]] = defaultdict(list)
    element: dict[str, etree._Element] = {}
    led = set()
    for edge in subject.facts.colocations:
        if edge.score >= INFINITY and edge.first != edge.then:
            edges[edge.first].append(edge.then)
            element[edge.first] = edge.element
            led.add(edge.then)
    known: dict[str, list[str]] = {}
    for start in list(edges):
        chain = [name for name in longest(edges, start, known) if not name.startswith(JUNCTION)]
        if start not in led and len(chain) > 3 and not start.startswith(JUNCTION):
            shown = " with ".join(chain[:6]) + (" ..." if len(chain) > 6 else "")
            yield Hit(element[start], f"a failure of {chain[-1]} stops {len(chain) - 1} others: {shown}")


@rule(
    "constraint-inside-clone",
    WARNING,
    "a constraint on what is inside a clone",
    why="The constraint is meant for the clone. On the resource in it, it works by accident or not at all, by the "
    "version.",
    fix="name the clone",
)
def constraint_inside_clone(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for constraint in _constraints(facts):
        for name, element in referenced_resources(constraint):
            clone = facts.clone_of(name)
            if clone is not None and clone.id != name and clone.kind == "clone":
                yield Hit(element, f"{constraint.get('id')} names {name}, which is in the clone {clone.id}")


@rule(
    "constraint-on-group-member",
    NOTE,
    "a constraint on a member of a group",
    why="Members follow each other: a constraint on one moves the whole group, or splits what the group keeps "
    "together.",
    fix="name the group",
)
def constraint_on_group_member(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for constraint in _constraints(facts):
        if constraint.tag == "rsc_order":
            continue
        for name, element in referenced_resources(constraint):
            primitive = facts.by_id.get(name)
            if primitive is not None and primitive.containers and facts.clone_of(name) is None:
                yield Hit(
                    element, f"{constraint.get('id')} names {name}, which is in the group {primitive.top_level_id}"
                )


@rule(
    "rule-without-expression",
    ERROR,
    "a rule without an expression",
    why="It says nothing about when it holds.",
    fix="add an expression, or write the constraint with a node and a score",
)
def rule_without_expression(subject: Subject) -> Iterator[Hit]:
    for element in subject.facts.configuration.iter("rule"):
        if element.get("id-ref") is None and not any(isinstance(child.tag, str) for child in element):
            yield Hit(element, f"rule {element.get('id')} has no expression")


@rule(
    "rule-date-empty",
    ERROR,
    "a span of time that ends before it begins",
    why="The rule never holds.",
    fix="correct start and end",
)
def rule_date_empty(subject: Subject) -> Iterator[Hit]:
    for element in subject.facts.configuration.iter("date_expression"):
        start, end = element.get("start", ""), element.get("end", "")
        plain = re.compile(r"\d{4}-\d\d-\d\d([T ]\d\d:\d\d(:\d\d)?)?")
        if plain.fullmatch(start) and plain.fullmatch(end) and end < start:
            yield Hit(element, f"from {start} until {end} is no time")


@rule(
    "ticket-fence-without-fencing",
    ERROR,
    "a ticket that fences, and fencing is off",
    why="When the site loses the ticket, its resources go on running beside those of the other site.",
    fix="switch fencing on, or use loss-policy=stop",
)
def ticket_fence_without_fencing(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for element in facts.configuration.iterfind("constraints/rsc_ticket") if not facts.fencing_enabled else ():
        if element.get("loss-policy") == "fence":
            yield Hit(element, f"{element.get('id')} has loss-policy=fence, and fencing is off")


@rule(
    "ticket-unknown",
    NOTE,
    "a ticket that the cluster has never had",
    why="What depends on it does not run here until somebody grants it.",
    fix="grant the ticket (crm_ticket, booth), or correct its name",
)
def ticket_unknown(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    status = facts.root.find("status")
    if status is None or status.find("node_state") is None:
        return
    held = {ticket.get("id") for ticket in status.iterfind("tickets/ticket_state")}
    for element in facts.configuration.iterfind("constraints/rsc_ticket"):
        if element.get("ticket") not in held:
            yield Hit(
                element, f"{element.get('id')} depends on the ticket {element.get('ticket')}, which was never here"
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
