"""Rules about clones and promotable clones."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.cib.lint.rule import ERROR, WARNING, Context, Violation, rule
from quorate.cib.lint.rules.operations import ADDRESS_AGENTS
from quorate.cib.query.constraints import JUNCTION, kind_of, needs_any_instance
from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import ParentResource, ResourceKind
from quorate.cib.query.values import boolean, number


def _clones(context: Context) -> Iterator[ParentResource]:
    return (container for container in context.cib.containers if container.kind == ResourceKind.CLONE)


@rule(
    "clone-order-without-interleave",
    ERROR,
    "ordered clones are not interleaved",
    why="Without interleave=true, each instance depends on all instances of the other clone. A failure or rejoin of "
    "one node then restarts healthy instances on every node.",
    fix="set interleave=true on the dependent clone if both clones run on the same nodes; otherwise use kind=Optional",
)
def clone_order_without_interleave(context: Context) -> Iterator[Violation]:
    cib = context.cib
    reported = set()
    junction_sources: dict[str, list[str]] = {}
    for edge in cib.orders:
        if edge.then.startswith(JUNCTION):
            junction_sources.setdefault(edge.then, []).append(edge.first)
    for edge in cib.orders:
        # Only a mandatory, symmetrical order restarts the dependent clone.
        if edge.score == 0 or kind_of(edge.element) != "Mandatory":
            continue
        if boolean(edge.element.get("symmetrical")) is False or needs_any_instance(edge.element):
            continue
        dependent = cib.clone_of(edge.then)
        primaries = (cib.clone_of(name) for name in junction_sources.get(edge.first, (edge.first,)))
        primary = next((candidate for candidate in primaries if candidate is not None), None)
        if dependent is None or primary is None or dependent is primary or dependent.id in reported:
            continue
        if "clone-min" in primary.meta or value(primary.meta, "clone-max") == "1":
            continue
        if dependent.kind == ResourceKind.CLONE and not dependent.interleave:
            reported.add(dependent.id)
            text = f"{dependent.id} is ordered after {primary.id} ({edge.element.get('id')}) without interleave=true"
            if not (_may_run_anywhere(context, dependent) and _may_run_anywhere(context, primary)):
                text += "; with it, an instance starts only on a node that also runs the other clone"
            yield Violation(dependent.element, text)


def _may_run_anywhere(context: Context, clone: ParentResource) -> bool:
    """Return whether *clone* has no placement restrictions. Any rsc-pattern is assumed to match it."""
    cib = context.cib
    if "clone-max" in clone.meta or boolean(value(cib.properties, "symmetric-cluster")) is False:
        return False
    names = {clone.id, *clone.members}
    return not any(location.pattern is not None or names.intersection(location.resources) for location in cib.locations)


@rule(
    "clone-max-zero",
    ERROR,
    "clone-max is 0",
    why="The clone has no instances and never runs.",
    fix="remove clone-max, or stop the clone with target-role=Stopped",
)
def clone_max_zero(context: Context) -> Iterator[Violation]:
    for clone in _clones(context):
        pair = clone.own_meta.get("clone-max")
        if pair is not None and number(pair.value) == 0:
            yield Violation(pair.element, f"{clone.id} has clone-max=0")


@rule(
    "clone-min-over-max",
    ERROR,
    "clone-min exceeds clone-max",
    why="Resources ordered after the clone can never start.",
    fix="make clone-min at most clone-max",
)
def clone_min_over_max(context: Context) -> Iterator[Violation]:
    for clone in _clones(context):
        pair = clone.own_meta.get("clone-min")
        clone_max = number(value(clone.meta, "clone-max"))
        if pair is not None and clone_max is not None and (number(pair.value) or 0) > clone_max:
            yield Violation(pair.element, f"{clone.id} has clone-min={pair.value} but clone-max={clone_max}")


@rule(
    "clone-address",
    WARNING,
    "an IP address is in an anonymous clone",
    why="Every instance configures the same IP address, which causes an address conflict.",
    fix="do not clone the address, or set globally-unique=true and clusterip_hash for load sharing",
)
def clone_address(context: Context) -> Iterator[Violation]:
    cib = context.cib
    for primitive in cib.services:
        clone = cib.clone_of(primitive.id)
        if primitive.type not in ADDRESS_AGENTS or clone is None or clone.unique or clone.kind != ResourceKind.CLONE:
            continue
        if len(cib.hosts) == 1:
            continue
        loopback = value(primitive.parameters, "nic") in ("lo", "lo:0")
        if (number(value(clone.meta, "clone-max")) or 2) > 1 and not loopback:
            yield Violation(primitive.element, f"address {primitive.id} is cloned without globally-unique=true")


@rule(
    "promotable-agent-cannot",
    ERROR,
    "the agent of a promotable clone has no promote action",
    why="Every promotion fails and marks the instance as failed.",
    fix="remove promotable=true, or use an agent with promote and demote",
)
def promotable_agent_cannot(context: Context) -> Iterator[Violation]:
    cib = context.cib
    for primitive in cib.services:
        metadata = context.agents.find(primitive.standard, primitive.provider, primitive.type)
        if metadata is None or metadata.has("promote"):
            continue
        if any(cib.container_by_id[name].promotable for name in primitive.containers[:1]):
            yield Violation(
                primitive.element, f"{primitive.id} is promotable, but {primitive.agent} has no promote action"
            )


@rule(
    "promotable-missing",
    WARNING,
    "an agent that supports promotion is in a non-promotable clone",
    why="No instance is ever promoted, so a database, for example, stays read-only.",
    fix="set promotable=true on the clone",
)
def promotable_missing(context: Context) -> Iterator[Violation]:
    cib = context.cib
    for primitive in cib.services:
        metadata = context.agents.find(primitive.standard, primitive.provider, primitive.type)
        clone = cib.clone_of(primitive.id)
        if metadata is None or clone is None or clone.kind != ResourceKind.CLONE or clone.promotable:
            continue
        if metadata.has("promote") and metadata.has("demote") and "promotable" not in clone.own_meta:
            yield Violation(clone.element, f"{clone.id} is not promotable, but {primitive.agent} has a promote action")


RULES = (
    clone_order_without_interleave,
    clone_max_zero,
    clone_min_over_max,
    clone_address,
    promotable_agent_cannot,
    promotable_missing,
)
