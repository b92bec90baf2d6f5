"""Rules about clones, promotable clones, groups and bundles."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.agents.registry import SERVICE_AGENTS
from quorate.cib.agent_metadata import QUORATE_PROVIDER
from quorate.cib.lint.rule import ERROR, NOTE, WARNING, Context, Violation, rule
from quorate.cib.lint.rules.operations import ADDRESS_AGENTS
from quorate.cib.query.constraints import JUNCTION, kind_of, needs_any_instance
from quorate.cib.query.nvpairs import value
from quorate.cib.query.placement import locations_of
from quorate.cib.query.resources import Container, container_option
from quorate.cib.query.values import boolean, number

_ACTIVE_PASSIVE = {agent.name for agent in SERVICE_AGENTS if ("clone-max", "1") in agent.meta}


def _clones(context: Context) -> Iterator[Container]:
    return (container for container in context.cib.containers if container.kind == "clone")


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
        primary = next((each for each in primaries if each is not None), None)
        if dependent is None or primary is None or dependent is primary or dependent.id in reported:
            continue
        if "clone-min" in primary.meta or value(primary.meta, "clone-max") == "1":
            continue
        if dependent.kind == "clone" and not dependent.interleave:
            reported.add(dependent.id)
            text = f"{dependent.id} is ordered after {primary.id} ({edge.element.get('id')}) without interleave=true"
            if not (_may_run_anywhere(context, dependent) and _may_run_anywhere(context, primary)):
                text += "; with it, an instance starts only on a node that also runs the other clone"
            yield Violation(dependent.element, text)


def _may_run_anywhere(context: Context, clone: Container) -> bool:
    """Return whether *clone* has no placement restrictions. Any rsc-pattern is assumed to match it."""
    cib = context.cib
    if "clone-max" in clone.meta or boolean(value(cib.properties, "symmetric-cluster")) is False:
        return False
    names = {clone.id, *clone.members}
    return not any(location.pattern is not None or names.intersection(location.resources) for location in cib.locations)


@rule(
    "clone-colocation-without-interleave",
    NOTE,
    "colocated clones are not interleaved",
    why="The instances are not paired per node. The dependent clone is only restricted to the nodes where the other "
    "clone is active.",
    fix="set the meta attribute interleave=true on the dependent clone",
)
def clone_colocation_without_interleave(context: Context) -> Iterator[Violation]:
    cib = context.cib
    reported = set()
    for edge in cib.colocations:
        dependent, primary = cib.clone_of(edge.first), cib.clone_of(edge.then)
        if dependent is None or primary is None or dependent is primary or edge.score <= 0:
            continue
        if dependent.kind == "clone" and not dependent.interleave and dependent.id not in reported:
            reported.add(dependent.id)
            text = f"{dependent.id} is colocated with {primary.id} ({edge.element.get('id')}) without interleave=true"
            yield Violation(dependent.element, text)


@rule(
    "clone-max-below-nodes",
    NOTE,
    "clone-max is lower than the number of nodes",
    why="Some nodes get no instance, and the scheduler chooses which.",
    fix="remove clone-max to run on every node, or select the nodes with location constraints",
)
def clone_max_below_nodes(context: Context) -> Iterator[Violation]:
    members = len(context.cib.members)
    for clone in _clones(context):
        pair = clone.own_meta.get("clone-max")
        clone_max = number(pair.value) if pair is not None else None
        if (
            pair is not None
            and clone_max is not None
            and clone_max < members
            and not clone.unique
            and not clone.promotable
            and not any(locations_of(context.cib, clone.id))
            and not _ACTIVE_PASSIVE.intersection(clone.element.xpath("primitive[@provider='quorate']/@type"))
        ):
            yield Violation(pair.element, f"{clone.id} has clone-max={clone_max}, but the cluster has {members} nodes")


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
    "clone-node-max-without-unique",
    WARNING,
    "clone-node-max exceeds 1 on an anonymous clone",
    why="Without globally-unique=true, Pacemaker ignores clone-node-max and runs at most one instance per node.",
    fix="set globally-unique=true if the agent supports several instances per node, or remove clone-node-max",
)
def clone_node_max_without_unique(context: Context) -> Iterator[Violation]:
    for clone in _clones(context):
        pair = clone.own_meta.get("clone-node-max")
        if pair is not None and (number(pair.value) or 1) > 1 and not clone.unique:
            yield Violation(pair.element, f"{clone.id} has clone-node-max={pair.value} without globally-unique=true")


@rule(
    "clone-unique-one-per-node",
    NOTE,
    "a globally unique clone has one instance per node",
    why="Each instance of a unique clone is probed separately on every node and can move between nodes. With one "
    "instance per node, this only adds overhead.",
    fix="remove globally-unique unless the agent requires it",
)
def clone_unique_one_per_node(context: Context) -> Iterator[Violation]:
    members = len(context.cib.members)
    for clone in _clones(context):
        pair = clone.own_meta.get("globally-unique")
        clone_max = number(value(clone.meta, "clone-max"))
        if (
            pair is not None
            and clone.unique
            and clone.per_node == 1
            and (clone_max is None or clone_max >= members > 1)
        ):
            yield Violation(pair.element, f"{clone.id} is globally unique, with one instance per node")


@rule(
    "clone-more-than-fit",
    NOTE,
    "clone-max exceeds the number of instances that can be placed",
    why="The excess instances never start and are always shown as stopped.",
    fix="remove clone-max, which defaults to the number of nodes",
)
def clone_more_than_fit(context: Context) -> Iterator[Violation]:
    hosts = len(context.cib.hosts)
    for clone in _clones(context):
        pair = clone.own_meta.get("clone-max")
        clone_max = number(pair.value) if pair is not None else None
        capacity = hosts * clone.per_node
        if pair is not None and clone_max is not None and hosts and clone_max > capacity:
            yield Violation(
                pair.element, f"{clone.id} has clone-max={clone_max}, but only {capacity} instances can be placed"
            )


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
    "clone-stickiness-zero",
    NOTE,
    "a clone has resource-stickiness=0",
    why="Instances can move needlessly when a node rejoins. The default stickiness for clones is 1.",
    fix="remove resource-stickiness from the clone",
)
def clone_stickiness_zero(context: Context) -> Iterator[Violation]:
    for clone in _clones(context):
        pair = clone.own_meta.get("resource-stickiness")
        clone_max = number(value(clone.meta, "clone-max"))
        if (
            pair is not None
            and pair.value.strip() == "0"
            and clone_max is not None
            and clone_max < len(context.cib.hosts)
        ):
            yield Violation(pair.element, f"{clone.id} has resource-stickiness=0")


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
        if primitive.type not in ADDRESS_AGENTS or clone is None or clone.unique or clone.kind != "clone":
            continue
        if len(cib.hosts) == 1:
            continue
        loopback = value(primitive.parameters, "nic") in ("lo", "lo:0")
        if (number(value(clone.meta, "clone-max")) or 2) > 1 and not loopback:
            yield Violation(primitive.element, f"address {primitive.id} is cloned without globally-unique=true")


@rule(
    "promotable-more-than-instances",
    ERROR,
    "promoted-max exceeds clone-max",
    why="The requested number of promoted instances can never be reached.",
    fix="make promoted-max at most clone-max",
)
def promotable_more_than_instances(context: Context) -> Iterator[Violation]:
    for clone in _clones(context):
        promoted = number(value(clone.meta, "promoted-max", "master-max"))
        clone_max = number(value(clone.meta, "clone-max"))
        if clone.promotable and promoted is not None and clone_max is not None and promoted > clone_max:
            yield Violation(clone.element, f"{clone.id} has promoted-max={promoted} but clone-max={clone_max}")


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
        if metadata is None or clone is None or clone.kind != "clone" or clone.promotable:
            continue
        if metadata.has("promote") and metadata.has("demote") and "promotable" not in clone.own_meta:
            yield Violation(clone.element, f"{clone.id} is not promotable, but {primitive.agent} has a promote action")


@rule(
    "clone-notify-useless",
    NOTE,
    "notifications are enabled for an agent without a notify action",
    why="notify=true adds useless actions on every node before and after each start and stop.",
    fix="remove the notify meta attribute",
)
def clone_notify_useless(context: Context) -> Iterator[Violation]:
    # Check only ocf:quorate agents: many others handle notify without advertising it in their metadata.
    for clone in _clones(context):
        pair = clone.own_meta.get("notify")
        if pair is None or not pair.is_true:
            continue
        agents = [
            context.agents.find(primitive.standard, primitive.provider, primitive.type)
            if primitive.provider == QUORATE_PROVIDER
            else None
            for primitive in context.cib.primitives_of(clone.id)
        ]
        if agents and all(metadata is not None and not metadata.has("notify") for metadata in agents):
            yield Violation(pair.element, f"{clone.id} has notify=true, but its agent has no notify action")


@rule(
    "group-empty",
    ERROR,
    "a group or clone is empty",
    why="An empty clone is invalid, and constraints on an empty group have no effect.",
    fix="add a resource, or remove the group or clone",
)
def group_empty(context: Context) -> Iterator[Violation]:
    for container in context.cib.containers:
        if not container.members and container.kind != "bundle":
            yield Violation(container.element, f"{container.kind} {container.id} is empty")


@rule(
    "bundle-without-image",
    ERROR,
    "a bundle has no image",
    why="No container can be started without an image.",
    fix="set image in the bundle's podman or docker element",
)
def bundle_without_image(context: Context) -> Iterator[Violation]:
    for bundle in context.cib.containers:
        if bundle.kind == "bundle" and not container_option(bundle.element, "image"):
            yield Violation(bundle.element, f"bundle {bundle.id} has no image")


@rule(
    "bundle-without-network",
    ERROR,
    "a bundle contains a primitive but has no control connection",
    why="Pacemaker manages the primitive through Pacemaker Remote, which needs an IP address or a control port.",
    fix="set ip-range-start or control-port in the bundle's network element",
)
def bundle_without_network(context: Context) -> Iterator[Violation]:
    for bundle in context.cib.containers:
        network = bundle.element.find("network")
        reachable = network is not None and any(name in network.attrib for name in ("ip-range-start", "control-port"))
        if bundle.kind == "bundle" and bundle.members and not reachable:
            yield Violation(
                bundle.element, f"bundle {bundle.id} contains {bundle.members[0]} but has no IP range or control port"
            )


@rule(
    "bundle-rkt",
    WARNING,
    "a bundle uses rkt",
    why="rkt is discontinued. Pacemaker 2.1.8 and later warn about it, and 3.0 removes support.",
    fix="use podman or docker",
)
def bundle_rkt(context: Context) -> Iterator[Violation]:
    for bundle in context.cib.containers:
        rkt = bundle.element.find("rkt") if bundle.kind == "bundle" else None
        if rkt is not None:
            yield Violation(rkt, f"bundle {bundle.id} uses rkt")


RULES = (
    clone_order_without_interleave,
    clone_colocation_without_interleave,
    clone_max_below_nodes,
    clone_max_zero,
    clone_node_max_without_unique,
    clone_unique_one_per_node,
    clone_more_than_fit,
    clone_min_over_max,
    clone_stickiness_zero,
    clone_address,
    promotable_more_than_instances,
    promotable_agent_cannot,
    promotable_missing,
    clone_notify_useless,
    group_empty,
    bundle_without_image,
    bundle_without_network,
    bundle_rkt,
)
