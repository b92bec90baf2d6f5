"""Rules about clones, promotable clones, groups and bundles."""

from __future__ import annotations

from collections.abc import Iterator

from lxml import etree

from quorate.cib.agent_metadata import QUORATE_PROVIDER
from quorate.cib.lint.repair import SetMeta
from quorate.cib.lint.rule import ERROR, NOTE, WARNING, Hit, Subject, rule
from quorate.cib.lint.rules.operations import ADDRESSES
from quorate.cib.query.constraints import JUNCTION, kind_of
from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import Container, container_option
from quorate.cib.query.values import boolean, number


def _clones(subject: Subject) -> Iterator[Container]:
    return (container for container in subject.facts.containers if container.kind == "clone")


@rule(
    "clone-order-without-interleave",
    ERROR,
    "a clone waits for all instances of another",
    why="Without interleave=true, an instance depends on every instance of the other clone, on all nodes: one "
    "failed or "
    "returning node restarts the healthy services everywhere.",
    fix="set the meta attribute interleave=true on the clone that depends, if both run on the same nodes; otherwise "
    "make the order Optional",
)
def clone_order_without_interleave(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    reported = set()
    joints: dict[str, list[str]] = {}
    for edge in facts.orders:
        if edge.then.startswith(JUNCTION):
            joints.setdefault(edge.then, []).append(edge.first)
    for edge in facts.orders:
        # An order that is only for start is not looked at when the other stops; Optional restarts nobody.
        if edge.score == 0 or kind_of(edge.element) != "Mandatory":
            continue
        if boolean(edge.element.get("symmetrical")) is False or _any_will_do(edge.element):
            continue
        dependent = facts.clone_of(edge.then)
        leaders = (facts.clone_of(name) for name in joints.get(edge.first, (edge.first,)))
        leader = next((each for each in leaders if each is not None), None)
        if dependent is None or leader is None or dependent is leader or dependent.id in reported:
            continue
        if "clone-min" in leader.meta or value(leader.meta, "clone-max") == "1":
            continue
        if dependent.kind == "clone" and not dependent.interleave:
            reported.add(dependent.id)
            text = f"{dependent.id} waits for {leader.id} ({edge.element.get('id')}) and has no interleave=true"
            # On a node without the other clone's instance, an interleaved one would wait for ever.
            everywhere = _may_run_anywhere(subject, dependent) and _may_run_anywhere(subject, leader)
            yield Hit(
                dependent.element, text, (SetMeta(dependent.element, "interleave", "true"),) if everywhere else ()
            )


def _may_run_anywhere(subject: Subject, clone: Container) -> bool:
    """Whether nothing keeps *clone* from some of the nodes; a pattern counts as if it meant it."""
    facts = subject.facts
    if "clone-max" in clone.meta or boolean(value(facts.properties, "symmetric-cluster")) is False:
        return False
    names = {clone.id, *clone.members}
    return not any(
        location.pattern is not None or names.intersection(location.resources) for location in facts.locations
    )


def _any_will_do(order: etree._Element) -> bool:
    return any(boolean(each.get("require-all")) is False for each in order.iterfind("resource_set"))


@rule(
    "clone-colocation-without-interleave",
    NOTE,
    "a clone runs with another clone, without interleave",
    why="The instances are not paired node by node: the clone is only kept to the nodes on which the other runs at "
    "all.",
    fix="set the meta attribute interleave=true on the dependent clone",
)
def clone_colocation_without_interleave(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    reported = set()
    for edge in facts.colocations:
        dependent, leader = facts.clone_of(edge.first), facts.clone_of(edge.then)
        if dependent is None or leader is None or dependent is leader or edge.score <= 0:
            continue
        if dependent.kind == "clone" and not dependent.interleave and dependent.id not in reported:
            reported.add(dependent.id)
            text = f"{dependent.id} runs with {leader.id} ({edge.element.get('id')}) and has no interleave=true"
            yield Hit(dependent.element, text, (SetMeta(dependent.element, "interleave", "true"),))


@rule(
    "clone-max-below-nodes",
    NOTE,
    "a clone does not run on every node",
    why="clone-max below the number of nodes leaves some without an instance; which ones is not certain.",
    fix="remove clone-max if every node shall have an instance; otherwise say with a location where it runs",
)
def clone_max_below_nodes(subject: Subject) -> Iterator[Hit]:
    members = len(subject.facts.members)
    for clone in _clones(subject):
        pair = clone.own_meta.get("clone-max")
        most = number(pair.value) if pair is not None else None
        if pair is not None and most is not None and most < members and not clone.unique and not clone.promotable:
            yield Hit(pair.element, f"{clone.id} has clone-max={most}, there are {members} nodes")


@rule(
    "clone-max-zero",
    ERROR,
    "a clone without instances",
    why="With clone-max=0 it runs nowhere.",
    fix="remove clone-max, or stop the clone with target-role=Stopped",
)
def clone_max_zero(subject: Subject) -> Iterator[Hit]:
    for clone in _clones(subject):
        pair = clone.own_meta.get("clone-max")
        if pair is not None and number(pair.value) == 0:
            yield Hit(pair.element, f"{clone.id} has clone-max=0")


@rule(
    "clone-node-max-without-unique",
    WARNING,
    "several instances on a node that cannot be told apart",
    why="Without globally-unique=true Pacemaker runs one instance on a node, whatever clone-node-max says.",
    fix="set globally-unique=true if the agent can be run several times, or remove clone-node-max",
)
def clone_node_max_without_unique(subject: Subject) -> Iterator[Hit]:
    for clone in _clones(subject):
        pair = clone.own_meta.get("clone-node-max")
        if pair is not None and (number(pair.value) or 1) > 1 and not clone.unique:
            yield Hit(pair.element, f"{clone.id} has clone-node-max={pair.value} without globally-unique=true")


@rule(
    "clone-unique-one-per-node",
    NOTE,
    "distinct instances, of which each node has one",
    why="globally-unique=true makes each instance a resource of its own, probed for everywhere under its own "
    "number. With "
    "one per node it only adds work, and instances move between nodes.",
    fix="remove globally-unique, unless the agent asks for it",
)
def clone_unique_one_per_node(subject: Subject) -> Iterator[Hit]:
    members = len(subject.facts.members)
    for clone in _clones(subject):
        pair = clone.own_meta.get("globally-unique")
        most = number(value(clone.meta, "clone-max"))
        if pair is not None and clone.unique and clone.per_node == 1 and (most is None or most >= members > 1):
            yield Hit(pair.element, f"{clone.id} is globally unique, with one instance per node")


@rule(
    "clone-more-than-fit",
    NOTE,
    "a clone with more instances than there is room for",
    why="The instances beyond are never started, and stay in every display as stopped.",
    fix="remove clone-max: it is the number of nodes by itself",
)
def clone_more_than_fit(subject: Subject) -> Iterator[Hit]:
    hosts = len(subject.facts.hosts)
    for clone in _clones(subject):
        pair = clone.own_meta.get("clone-max")
        most = number(pair.value) if pair is not None else None
        room = hosts * clone.per_node
        if pair is not None and most is not None and hosts and most > room:
            yield Hit(pair.element, f"{clone.id} has clone-max={most}, there is room for {room}")


@rule(
    "clone-min-over-max",
    ERROR,
    "a clone that needs more instances than it may have",
    why="What waits for clone-min instances waits for ever.",
    fix="make clone-min at most clone-max",
)
def clone_min_over_max(subject: Subject) -> Iterator[Hit]:
    for clone in _clones(subject):
        pair = clone.own_meta.get("clone-min")
        most = number(value(clone.meta, "clone-max"))
        if pair is not None and most is not None and (number(pair.value) or 0) > most:
            yield Hit(pair.element, f"{clone.id} has clone-min={pair.value}, and clone-max={most}")


@rule(
    "clone-stickiness-zero",
    WARNING,
    "instances that change places for nothing",
    why="With resource-stickiness=0, instances are shuffled between nodes when one comes back. A clone has 1 by "
    "itself.",
    fix="remove resource-stickiness from the clone",
)
def clone_stickiness_zero(subject: Subject) -> Iterator[Hit]:
    for clone in _clones(subject):
        pair = clone.own_meta.get("resource-stickiness")
        most = number(value(clone.meta, "clone-max"))
        if pair is not None and pair.value.strip() == "0" and most is not None and most < len(subject.facts.hosts):
            yield Hit(pair.element, f"{clone.id} has resource-stickiness=0")


@rule(
    "clone-address",
    WARNING,
    "an address on several nodes at once",
    why="A cloned address that is not globally unique is on every node under one and the same number: an address "
    "conflict in the network.",
    fix="do not clone it; for a shared address set globally-unique=true and clusterip_hash",
)
def clone_address(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for primitive in facts.services:
        clone = facts.clone_of(primitive.id)
        if primitive.type not in ADDRESSES or clone is None or clone.unique or clone.kind != "clone":
            continue
        if len(facts.hosts) == 1:
            continue
        if (number(value(clone.meta, "clone-max")) or 2) > 1 and value(primitive.parameters, "nic") not in (
            "lo",
            "lo:0",
        ):
            yield Hit(primitive.element, f"address {primitive.id} is cloned without globally-unique=true")


@rule(
    "promotable-more-than-instances",
    ERROR,
    "more promoted instances than instances",
    why="promoted-max above clone-max can never be reached.",
    fix="make promoted-max at most clone-max",
)
def promotable_more_than_instances(subject: Subject) -> Iterator[Hit]:
    for clone in _clones(subject):
        promoted = number(value(clone.meta, "promoted-max", "master-max"))
        most = number(value(clone.meta, "clone-max"))
        if clone.promotable and promoted is not None and most is not None and promoted > most:
            yield Hit(clone.element, f"{clone.id} has promoted-max={promoted}, and clone-max={most}")


@rule(
    "promotable-agent-cannot",
    ERROR,
    "a promotable clone of an agent that cannot promote",
    why="Each promotion fails, and the instance with it.",
    fix="remove promotable=true, or use an agent with promote and demote",
)
def promotable_agent_cannot(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for primitive in facts.services:
        metadata = subject.agents.find(primitive.standard, primitive.provider, primitive.type)
        if metadata is None or metadata.has("promote"):
            continue
        if any(facts.container_by_id[name].promotable for name in primitive.containers[:1]):
            yield Hit(primitive.element, f"{primitive.id} is promotable, but {primitive.agent} has no action promote")


@rule(
    "promotable-missing",
    WARNING,
    "an agent with roles in a clone without",
    why="The agent waits to be promoted, and nobody ever does it: a database stays read-only.",
    fix="set promotable=true on the clone",
)
def promotable_missing(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for primitive in facts.services:
        metadata = subject.agents.find(primitive.standard, primitive.provider, primitive.type)
        clone = facts.clone_of(primitive.id)
        if metadata is None or clone is None or clone.kind != "clone" or clone.promotable:
            continue
        if metadata.has("promote") and metadata.has("demote") and "promotable" not in clone.own_meta:
            yield Hit(clone.element, f"{clone.id} is not promotable, but {primitive.agent} has the action promote")


@rule(
    "clone-notify-useless",
    NOTE,
    "notifications that nobody takes",
    why="notify=true adds actions before and after each start and stop, on every node, and the agent has no notify.",
    fix="remove notify",
)
def clone_notify_useless(subject: Subject) -> Iterator[Hit]:
    # Only of our own agents it is certain: many others take notifications and do not say so in their metadata.
    for clone in _clones(subject):
        pair = clone.own_meta.get("notify")
        if pair is None or boolean(pair.value) is not True:
            continue
        agents = [
            subject.agents.find(primitive.standard, primitive.provider, primitive.type)
            if primitive.provider == QUORATE_PROVIDER
            else None
            for primitive in subject.facts.primitives_of(clone.id)
        ]
        if agents and all(metadata is not None and not metadata.has("notify") for metadata in agents):
            yield Hit(pair.element, f"{clone.id} has notify=true, and its agent has no action notify")


@rule(
    "group-empty",
    ERROR,
    "a group, clone or bundle with nothing in it",
    why="A container without a resource is not valid; a group without members makes every constraint on it void.",
    fix="remove it",
)
def group_empty(subject: Subject) -> Iterator[Hit]:
    for container in subject.facts.containers:
        if not container.members and container.kind != "bundle":
            yield Hit(container.element, f"{container.kind} {container.id} is empty")


@rule(
    "bundle-without-image",
    ERROR,
    "a bundle without an image",
    why="No container can be started without an image.",
    fix="name the image in the bundle's podman or docker element",
)
def bundle_without_image(subject: Subject) -> Iterator[Hit]:
    for bundle in subject.facts.containers:
        if bundle.kind == "bundle" and not container_option(bundle.element, "image"):
            yield Hit(bundle.element, f"bundle {bundle.id} has no image")


@rule(
    "bundle-without-network",
    ERROR,
    "a bundle with a resource that the cluster cannot reach",
    why="Pacemaker manages the resource inside through a remote connection: it needs an address or a port.",
    fix="give the bundle's network an ip-range-start or a control-port",
)
def bundle_without_network(subject: Subject) -> Iterator[Hit]:
    for bundle in subject.facts.containers:
        network = bundle.element.find("network")
        reachable = network is not None and any(name in network.attrib for name in ("ip-range-start", "control-port"))
        if bundle.kind == "bundle" and bundle.members and not reachable:
            yield Hit(
                bundle.element, f"bundle {bundle.id} has {bundle.members[0]} in it, and no address or port for it"
            )


@rule(
    "bundle-rkt",
    WARNING,
    "a bundle of containers of rkt",
    why="rkt is abandoned; Pacemaker 2.1.8 and later warn, 3.0 does not know it.",
    fix="use podman or docker",
)
def bundle_rkt(subject: Subject) -> Iterator[Hit]:
    for bundle in subject.facts.containers:
        found = bundle.element.find("rkt") if bundle.kind == "bundle" else None
        if found is not None:
            yield Hit(found, f"bundle {bundle.id} uses rkt")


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
