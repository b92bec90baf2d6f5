"""Rules about the direction and roles of dependencies on clones (Pacemaker Explained, "Clone Constraints")."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.cib.lint.rule import ERROR, WARNING, Context, Violation, rule
from quorate.cib.lint.rules.operations import ADDRESS_AGENTS
from quorate.cib.query.cluster import CibView, replicas
from quorate.cib.query.constraints import Edge
from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import PROMOTED_ROLES, UNPROMOTED_ROLES, ParentResource, Primitive, ResourceKind
from quorate.cib.query.values import INFINITY, boolean, number

_STORAGE_AGENTS = ("Filesystem", "LVM", "LVM-activate")
_NEED_NOTIFY = ("drbd", "pgsqlms", "rabbitmq-cluster", "rabbitmq-server-ha", "ovndb-servers")
_NEED_NOTIFY_IF_PROMOTABLE = ("conntrackd", "db2", "mariadb", "mysql", "pgsql", "redis")


@rule(
    "promoted-colocation-without-order",
    WARNING,
    "a resource runs with a promoted instance but does not wait for the promotion",
    why="A colocation only selects the node. The resource can start while the instance is still unpromoted, and keep "
    "running during its demotion.",
    fix="add an order with first-action=promote and then-action=start",
)
def promoted_colocation_without_order(context: Context) -> Iterator[Violation]:
    for edge in _mandatory_colocations(context):
        if edge.then_detail not in PROMOTED_ROLES or not context.cib.is_promotable(edge.then):
            continue
        is_ordered = context.relations.is_ordered
        promotion = edge.then, "promote"
        action = edge.first, "promote" if edge.first_detail in PROMOTED_ROLES else "start"
        # The opposite order is deliberate: some services need their address before they are promoted.
        if is_ordered(action, promotion):
            continue
        if is_ordered(promotion, action):
            if early := context.relations.early_members(promotion, edge):
                text = f"{edge.first} runs with the promoted {edge.then} ({edge.id})"
                yield Violation(edge.element, f"{text} but can start {', '.join(early)} before the promotion")
            continue
        after_start = is_ordered((edge.then, "start"), action)
        problem = "is ordered only after its start" if after_start else "is not ordered after its promotion"
        yield Violation(edge.element, f"{edge.first} runs with the promoted {edge.then} ({edge.id}) but {problem}")


@rule(
    "promoted-colocation-missing",
    WARNING,
    "a resource needs a promoted instance but is not colocated with that role",
    why="An order does not select the node, and a colocation without a role accepts any instance. The resource can "
    "start on a node with an unpromoted instance.",
    fix="colocate the resource with the clone, using with-rsc-role=Promoted",
)
def promoted_colocation_missing(context: Context) -> Iterator[Violation]:
    cib = context.cib
    if not any(container.promotable for container in cib.containers):
        return
    roles = {(edge.first, edge.then): edge.then_detail for edge in context.relations.colocations}
    for edge in context.relations.orders:
        clone = cib.clone_of(edge.first)
        if clone is None or not clone.promotable or cib.clone_of(edge.then) or edge.then_detail != "start":
            continue
        companions = context.relations.companions(edge.then)
        role = roles.get((edge.then, clone.id))
        if (clone.id, True) in companions or role in UNPROMOTED_ROLES:
            continue
        if clone.promoted_max >= _instances(cib, clone):
            continue
        agents = {primitive.type for primitive in cib.primitives_of(edge.then)}
        on_drbd = agents.intersection(_STORAGE_AGENTS) and any(
            primitive.type == "drbd" for primitive in cib.primitives_of(clone.id)
        )
        # Other resources may be network clients, which can run anywhere.
        local = role is not None or (agents <= {*ADDRESS_AGENTS, *_STORAGE_AGENTS} and not companions)
        if on_drbd or (local and edge.first_detail == "promote"):
            problem = "is not colocated with it" if role is None else "is colocated with any instance"
            yield Violation(edge.element, f"{edge.then} needs the promoted {clone.id} ({edge.id}) but {problem}")


@rule(
    "constraint-not-promotable",
    ERROR,
    "a constraint refers to the promotion of a resource that is not promotable",
    why="The resource is never promoted or demoted, so the constraint does not have the intended effect. Note that "
    "then-action defaults to first-action, not to start.",
    fix="correct the role or action, or set promotable=true on the clone",
)
def constraint_not_promotable(context: Context) -> Iterator[Violation]:
    cib = context.cib
    uses = dict.fromkeys(
        (edge.element, name, detail)
        for edge in (*cib.orders, *cib.colocations)
        for name, detail in ((edge.first, edge.first_detail), (edge.then, edge.then_detail))
        if detail in ("promote", "demote", *PROMOTED_ROLES) and name in cib.resources and not cib.is_promotable(name)
    )
    for element, name, detail in uses:
        yield Violation(element, f"{element.get('id')} refers to {name}:{detail}, but {name} is not promotable")


@rule(
    "colocation-reversed",
    WARNING,
    "a clone is colocated with a resource that runs on one node",
    why="The first resource of a colocation depends on the second. The clone can then run, or be promoted, only on the "
    "node of the other resource, and nowhere while that is stopped.",
    fix="swap the two resources in the constraint",
)
def colocation_reversed(context: Context) -> Iterator[Violation]:
    cib = context.cib
    for edge in _mandatory_colocations(context):
        clone = cib.clone_of(edge.first)
        if clone is None or cib.clone_of(edge.then) or edge.element.get("node-attribute", "#uname") != "#uname":
            continue
        if edge.first_detail in PROMOTED_ROLES:
            if context.relations.is_ordered((clone.id, "promote"), (edge.then, "start")):
                text = f"{edge.id} makes the promotion of {clone.id} depend on {edge.then}, which starts after it"
                yield Violation(edge.element, text)
        elif edge.first_detail not in UNPROMOTED_ROLES and _instances(cib, clone) > clone.per_node:
            yield Violation(edge.element, f"{edge.id} restricts {clone.id} to the one node that runs {edge.then}")


@rule(
    "clone-notify-missing",
    WARNING,
    "an agent that relies on notifications is cloned without notify=true",
    why="The agent is not notified when its peers start, stop or are promoted. It then refuses to start, or does not "
    "reconfigure replication after a failover.",
    fix="set the meta attribute notify=true on the clone, or on the primitive of a bundle",
)
def clone_notify_missing(context: Context) -> Iterator[Violation]:
    for primitive in context.cib.services:
        clone = context.cib.clone_of(primitive.id)
        if clone is None:
            continue
        meta = primitive.meta if clone.kind == ResourceKind.BUNDLE else clone.meta
        if boolean(value(meta, "notify")):
            continue
        if primitive.standard == "ocf" and _needs_notifications(context, primitive, clone):
            yield Violation(clone.element, f"{clone.id} lacks notify=true, which {primitive.agent} relies on")


def _needs_notifications(context: Context, primitive: Primitive, clone: ParentResource) -> bool:
    if primitive.type in _NEED_NOTIFY:
        return True
    # ocf:pacemaker:Stateful advertises notify only for testing.
    if not clone.promotable or primitive.type == "Stateful":
        return False
    metadata = context.agents.find(primitive.standard, primitive.provider, primitive.type)
    return primitive.type in _NEED_NOTIFY_IF_PROMOTABLE if metadata is None else metadata.has("notify")


def _mandatory_colocations(context: Context) -> list[Edge]:
    # Expanding resource sets takes quadratic time, so avoid it where no rule can apply.
    if (
        not any(context.cib.clone_of(container.id) for container in context.cib.containers)
        or not context.cib.colocations
    ):
        return []
    return [edge for edge in context.relations.colocations if edge.score >= INFINITY]


def _instances(cib: CibView, clone: ParentResource) -> int:
    """Return the maximum number of instances. A configuration that lists no nodes is assumed to have two."""
    if clone.kind == ResourceKind.BUNDLE:
        return replicas(clone)
    return number(value(clone.meta, "clone-max")) or len(cib.hosts) or 2


RULES = (
    promoted_colocation_without_order,
    promoted_colocation_missing,
    constraint_not_promotable,
    colocation_reversed,
    clone_notify_missing,
)
