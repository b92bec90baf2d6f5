"""Rules about quorum, cluster properties, nodes and settings left over from maintenance."""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import UTC, datetime

from quorate.cib.formats.duration import milliseconds
from quorate.cib.lint.rule import ERROR, NOTE, WARNING, Context, Violation, rule
from quorate.cib.pacemaker.quorum import lacks_third_vote, without_spare_member
from quorate.cib.query.nvpairs import value
from quorate.cib.query.placement import permitted_nodes, preferences
from quorate.cib.query.resources import ResourceKind
from quorate.cib.query.values import INFINITY, boolean, number


@rule(
    "quorum-ignored",
    ERROR,
    "loss of quorum is ignored",
    why="Both sides of a network partition keep running resources. At best, a fencing race prevents split brain. For "
    "two nodes that can fence each other this is a note, because it resembles Corosync's two_node.",
    fix="set no-quorum-policy=stop (or freeze for cluster file systems)",
)
def quorum_ignored(context: Context) -> Iterator[Violation]:
    cib = context.cib
    pair = cib.properties.get("no-quorum-policy")
    # A single node cannot be partitioned.
    if pair is not None and pair.value.lower() == "ignore" and len(cib.members) != 1:
        race = len(cib.members) == 2 and cib.fencing_enabled and cib.has_fencing_method and not lacks_third_vote(cib)
        text = "no-quorum-policy=ignore: a partition without quorum keeps running resources"
        yield Violation(pair.element, text, advisory=race)


@rule(
    "quorum-needs-third-vote",
    WARNING,
    "two nodes cannot keep quorum without each other",
    why="Corosync's two_node needs devices with which each node can fence the other, and does not work with diskless "
    "SBD. Without it, the loss of either node stops the cluster. Ignore this rule if a quorum device gives the third "
    "vote, which the CIB does not show.",
    fix="add a third node, or fence both nodes with a power device or a shared SBD disk, and not by watchdog alone",
)
def quorum_needs_third_vote(context: Context) -> Iterator[Violation]:
    if lacks_third_vote(context.cib):
        cause = "diskless SBD" if context.cib.watchdog else "no power fencing for one of them"
        yield Violation(
            context.cib.nodes[0].element, f"two nodes with {cause} need a third vote to survive a node loss"
        )


@rule(
    "quorum-even-nodes",
    NOTE,
    "the cluster has an even number of nodes",
    why="After an even split, neither partition has quorum and both stop their resources. Two nodes depend on "
    "Corosync's two_node, which `quorate config render` sets, and on a fencing race. Ignore this rule if the cluster "
    "has a quorum device, which the CIB does not show.",
    fix="use an odd number of nodes",
)
def quorum_even_nodes(context: Context) -> Iterator[Violation]:
    cib = context.cib
    if len(cib.members) % 2 == 0 and cib.members and not lacks_third_vote(cib):
        section = cib.nodes[0].element.getparent()
        if section is not None:
            yield Violation(section, f"{len(cib.members)} nodes have no majority when they split evenly")


@rule(
    "quorum-service-members",
    WARNING,
    "a database or broker cannot lose a member",
    why="Galera and RabbitMQ need a majority of their own members, whatever Corosync's quorum is. With two, the "
    "survivor of a crash or partition stops serving. Two NDB data nodes need an arbitrator on a third node.",
    fix="run it on at least three nodes",
)
def quorum_service_members(context: Context) -> Iterator[Violation]:
    for resource, message in without_spare_member(context.cib):
        yield Violation(resource.element, message)


@rule(
    "queues-not-replicated",
    NOTE,
    "nothing in the CIB replicates RabbitMQ's queues",
    why="A classic queue without a mirroring policy is lost with its broker. This is a note, because the CIB does not "
    "show whether the clients declare quorum queues. `quorate status` checks the queues themselves.",
    fix="use quorum queues (config.queues in a topology), or on RabbitMQ 3 remove mirror=none",
)
def queues_not_replicated(context: Context) -> Iterator[Violation]:
    cib = context.cib
    for resource in cib.services if len(cib.hosts) > 1 else ():
        mirror, queue_type = (value(resource.parameters, name) for name in ("mirror", "default_queue_type"))
        if resource.agent == "ocf:quorate:rabbitmq" and mirror == "none" and queue_type != "quorum":
            yield Violation(resource.element, f"{resource.id} has mirror=none, so its classic queues have one replica")


@rule(
    "data-service-on-remote-node",
    WARNING,
    "nothing keeps a database or broker off the remote nodes",
    why="Remote nodes can run any resource unless a constraint excludes them. A hypervisor has neither the service "
    "nor its data.",
    fix="restrict it with a location constraint; in a topology, list the remote nodes under 'remotes'",
)
def data_service_on_remote_node(context: Context) -> Iterator[Violation]:
    cib = context.cib
    now = datetime.now(UTC)
    for resource in (
        service for service in cib.services if service.has_data and cib.remotes and service.id not in cib.remotes
    ):
        names = cib.constraint_names(resource.id)
        if any(edge.score >= INFINITY and edge.first in names for edge in cib.colocations):
            continue  # The colocation decides where this resource runs.
        members = cib.primitive_ids(resource.top_level_id)
        permitted = set.intersection(*(set(permitted_nodes(cib, name)) for name in members))
        listed = re.split(r"[^\w.-]+", " ".join(pair.value for pair in resource.parameters.values()))
        # A constraint or a parameter that selects a remote node shows that it is meant to run the service.
        unintended = [
            name
            for name in cib.remotes
            if name in permitted and name not in listed and not any(preferences(cib, resource.id, name, now))
        ]
        if unintended and permitted.intersection(cib.members):
            more = f" and {len(unintended) - 1} more" if len(unintended) > 1 else ""
            yield Violation(resource.element, f"{resource.id} can run on the remote node {unintended[0]}{more}")


@rule(
    "maintenance-mode-left",
    WARNING,
    "the cluster is in maintenance mode",
    why="No resource is monitored, started or recovered.",
    fix="set maintenance-mode=false when maintenance is complete",
)
def maintenance_mode_left(context: Context) -> Iterator[Violation]:
    pair = context.cib.properties.get("maintenance-mode")
    if pair is not None and not pair.conditional and pair.is_true:
        yield Violation(pair.element, "maintenance-mode is on")


@rule(
    "stop-all-left",
    WARNING,
    "stop-all-resources is enabled",
    why="No resource is allowed to run.",
    fix="set stop-all-resources=false",
)
def stop_all_left(context: Context) -> Iterator[Violation]:
    pair = context.cib.properties.get("stop-all-resources")
    if pair is not None and pair.is_true:
        yield Violation(pair.element, "stop-all-resources is on")


@rule(
    "node-standby-left",
    WARNING,
    "a node is in standby",
    why="The node cannot run resources, which reduces redundancy.",
    fix="run `crm node online NODE`",
)
def node_standby_left(context: Context) -> Iterator[Violation]:
    for node in context.cib.nodes:
        pair = node.attributes.get("standby")
        if pair is not None and pair.is_true:
            yield Violation(pair.element, f"node {node.name} is in standby")


@rule(
    "node-maintenance-left",
    WARNING,
    "a node is in maintenance mode",
    why="Resources on the node are neither monitored nor recovered.",
    fix="run `crm node ready NODE` when maintenance is complete",
)
def node_maintenance_left(context: Context) -> Iterator[Violation]:
    for node in context.cib.nodes:
        pair = node.attributes.get("maintenance")
        if pair is not None and pair.is_true:
            yield Violation(pair.element, f"node {node.name} is in maintenance")


@rule(
    "probes-off",
    WARNING,
    "startup probes are disabled",
    why="Pacemaker does not detect resources that are already running, and may start a second copy.",
    fix="remove enable-startup-probes",
)
def probes_off(context: Context) -> Iterator[Violation]:
    pair = context.cib.properties.get("enable-startup-probes")
    if pair is not None and boolean(pair.value) is False:
        yield Violation(pair.element, "enable-startup-probes is off")


@rule(
    "opt-in-without-location",
    ERROR,
    "a resource in an opt-in cluster has no allowed node",
    why="With symmetric-cluster=false, a resource can run only on nodes that a location constraint enables.",
    fix="add a location constraint for it, or set symmetric-cluster=true",
)
def opt_in_without_location(context: Context) -> Iterator[Violation]:
    cib = context.cib
    if boolean(value(cib.properties, "symmetric-cluster")) is not False:
        return
    if any(location.pattern is not None for location in cib.locations):
        return
    allowed: set[str] = set()
    for location in cib.locations:
        if location.score is None or location.score >= 0:
            for name in location.resources:
                allowed.update([name, *cib.tags.get(name, ())])
    dependent = {edge.first for edge in cib.colocations if edge.score > 0}
    for primitive in cib.primitives:
        ids = {primitive.id, *primitive.containers, primitive.template or primitive.id}
        if not ids & allowed and not ids & dependent and not _is_in_bundle(context, primitive.containers):
            yield Violation(
                primitive.element,
                f"{primitive.id} cannot run: symmetric-cluster=false and no constraint enables a node",
            )


def _is_in_bundle(context: Context, containers: tuple[str, ...]) -> bool:
    return any(context.cib.container_by_id[name].kind == ResourceKind.BUNDLE for name in containers)


@rule(
    "dc-deadtime-short",
    WARNING,
    "dc-deadtime is too short",
    why="A starting node that gets no response within dc-deadtime assumes it is alone, and may fence peers that are "
    "merely slow to start.",
    fix="remove dc-deadtime (default 20s), or set it to at least 2s",
)
def dc_deadtime_short(context: Context) -> Iterator[Violation]:
    pair = context.cib.properties.get("dc-deadtime")
    time = milliseconds(pair.value) if pair is not None else None
    if pair is not None and time is not None and time < 2000:
        yield Violation(pair.element, f"dc-deadtime={pair.value} is shorter than 2s")


@rule(
    "utilization-too-big",
    ERROR,
    "a resource's utilization exceeds the capacity of every node",
    why="The resource cannot be placed and never runs.",
    fix="correct the utilization attributes of the resource or the nodes",
)
def utilization_too_big(context: Context) -> Iterator[Violation]:
    cib = context.cib
    strategy = (value(cib.properties, "placement-strategy") or "default").lower()
    if strategy == "default" or not cib.nodes:
        return
    largest: dict[str, int] = {}
    for node in cib.nodes:
        for name, pair in node.utilization.items():
            largest[name] = max(largest.get(name, 0), number(pair.value) or 0)
    for primitive in cib.primitives:
        for name, pair in primitive.utilization.items():
            if (number(pair.value) or 0) > largest.get(name, 0):
                yield Violation(pair.element, f"{primitive.id} needs {name}={pair.value}, more than any node has")


RULES = (
    quorum_ignored,
    quorum_needs_third_vote,
    quorum_even_nodes,
    quorum_service_members,
    queues_not_replicated,
    data_service_on_remote_node,
    maintenance_mode_left,
    stop_all_left,
    node_standby_left,
    node_maintenance_left,
    probes_off,
    opt_in_without_location,
    dc_deadtime_short,
    utilization_too_big,
)
