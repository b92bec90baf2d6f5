"""Rules about the cluster as a whole: quorum, properties, nodes, and what was left on after maintenance."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.cib.duration import milliseconds
from quorate.cib.lint.rule import ERROR, NOTE, WARNING, Hit, Subject, rule
from quorate.cib.query.nvpairs import value
from quorate.cib.query.values import boolean, number, score


@rule(
    "quorum-ignored",
    ERROR,
    "loss of quorum is ignored",
    why="Each half of a split cluster goes on by itself. What keeps data apart then is a race of fencing, or nothing.",
    fix="set no-quorum-policy=stop (or freeze for cluster file systems); for two nodes use corosync's two_node",
)
def quorum_ignored(subject: Subject) -> Iterator[Hit]:
    pair = subject.facts.properties.get("no-quorum-policy")
    # One node cannot be split.
    if pair is not None and pair.value.lower() == "ignore" and len(subject.facts.members) != 1:
        yield Hit(pair.element, "no-quorum-policy=ignore: a part of the cluster without a majority goes on")


@rule(
    "quorum-even-nodes",
    NOTE,
    "an even number of nodes",
    why="The cluster can split into two halves, and neither has a majority: both stop. With two nodes, corosync's "
    "two_node is needed, and wait_for_all, or a starting node fences the other one.",
    fix="add a quorum device (corosync-qdevice) or a node; for two nodes set two_node and wait_for_all in "
    "corosync.conf",
)
def quorum_even_nodes(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    if len(facts.members) % 2 == 0 and facts.members:
        section = facts.nodes[0].element.getparent()
        if section is not None:
            yield Hit(section, f"{len(facts.members)} nodes have no majority when they split evenly")


@rule(
    "maintenance-mode-left",
    WARNING,
    "the whole cluster is in maintenance",
    why="Nothing is monitored, started or recovered.",
    fix="set maintenance-mode=false when the work is done",
)
def maintenance_mode_left(subject: Subject) -> Iterator[Hit]:
    pair = subject.facts.properties.get("maintenance-mode")
    if pair is not None and not pair.conditional and boolean(pair.value) is True:
        yield Hit(pair.element, "maintenance-mode is on")


@rule(
    "stop-all-left",
    WARNING,
    "all resources are told to stop",
    why="stop-all-resources keeps every resource down.",
    fix="set stop-all-resources=false",
)
def stop_all_left(subject: Subject) -> Iterator[Hit]:
    pair = subject.facts.properties.get("stop-all-resources")
    if pair is not None and boolean(pair.value) is True:
        yield Hit(pair.element, "stop-all-resources is on")


@rule(
    "node-standby-left",
    WARNING,
    "a node is in standby",
    why="It runs nothing, so the next failure finds one node less than you count on.",
    fix="bring it back: crm node online NODE",
)
def node_standby_left(subject: Subject) -> Iterator[Hit]:
    for node in subject.facts.nodes:
        pair = node.attributes.get("standby")
        if pair is not None and boolean(pair.value) is True:
            yield Hit(pair.element, f"node {node.name} is in standby")


@rule(
    "node-maintenance-left",
    WARNING,
    "a node is in maintenance",
    why="What runs there is neither monitored nor recovered.",
    fix="end it: crm node ready NODE",
)
def node_maintenance_left(subject: Subject) -> Iterator[Hit]:
    for node in subject.facts.nodes:
        pair = node.attributes.get("maintenance")
        if pair is not None and boolean(pair.value) is True:
            yield Hit(pair.element, f"node {node.name} is in maintenance")


@rule(
    "probes-off",
    WARNING,
    "resources are not looked for before they are started",
    why="With enable-startup-probes=false, what already runs on a node is not seen, and is started a second time.",
    fix="remove enable-startup-probes",
)
def probes_off(subject: Subject) -> Iterator[Hit]:
    pair = subject.facts.properties.get("enable-startup-probes")
    if pair is not None and boolean(pair.value) is False:
        yield Hit(pair.element, "enable-startup-probes is off")


@rule(
    "orphans-kept",
    NOTE,
    "resources that were removed go on running",
    why="With stop-orphan-resources=false, what was deleted from the configuration runs on, unwatched.",
    fix="remove stop-orphan-resources",
)
def orphans_kept(subject: Subject) -> Iterator[Hit]:
    pair = subject.facts.properties.get("stop-orphan-resources")
    if pair is not None and boolean(pair.value) is False:
        yield Hit(pair.element, "stop-orphan-resources is off")


@rule(
    "remove-after-stop",
    WARNING,
    "resources are forgotten when they stop",
    why="remove-after-stop is poorly tested and deprecated; its own documentation calls it potentially dangerous.",
    fix="remove remove-after-stop",
)
def remove_after_stop(subject: Subject) -> Iterator[Hit]:
    pair = subject.facts.properties.get("remove-after-stop")
    if pair is not None and boolean(pair.value) is True:
        yield Hit(pair.element, "remove-after-stop is on")


@rule(
    "opt-in-without-location",
    ERROR,
    "an opt-in cluster and a resource that no location allows anywhere",
    why="With symmetric-cluster=false a resource runs only where a location constraint lets it: this one never runs.",
    fix="add a location constraint for it, or set symmetric-cluster=true",
)
def opt_in_without_location(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    if boolean(value(facts.properties, "symmetric-cluster")) is not False:
        return
    if any(location.pattern is not None for location in facts.locations):
        return
    tags = {tag.get("id", ""): [each.get("id", "") for each in tag] for tag in facts.configuration.iterfind("tags/tag")}
    allowed: set[str] = set()
    for location in facts.locations:
        if location.score is None or location.score >= 0:
            for name in location.resources:
                allowed.update([name, *tags.get(name, ())])
    dependent = {edge.first for edge in facts.colocations if edge.score > 0}
    for primitive in facts.primitives:
        ids = {primitive.id, *primitive.containers, primitive.template or primitive.id}
        if not ids & allowed and not ids & dependent and not _bundled(subject, primitive.containers):
            yield Hit(
                primitive.element, f"{primitive.id} may run nowhere: symmetric-cluster is off, no location allows it"
            )


def _bundled(subject: Subject, containers: tuple[str, ...]) -> bool:
    return any(subject.facts.container_by_id[name].kind == "bundle" for name in containers)


@rule(
    "recheck-off",
    WARNING,
    "rules of time without a recheck",
    why="With cluster-recheck-interval=0, a rule of time takes effect only when something else happens.",
    fix="remove cluster-recheck-interval, or set a few minutes",
)
def recheck_off(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    pair = facts.properties.get("cluster-recheck-interval")
    timed = next(facts.configuration.iter("date_expression"), None)
    if pair is not None and timed is not None and milliseconds(pair.value) == 0:
        yield Hit(pair.element, "cluster-recheck-interval is 0, but there are rules of time")


@rule(
    "batch-limit-low",
    NOTE,
    "very few actions at a time",
    why="A transition over many nodes then takes its actions almost one after the other: recovery is slow.",
    fix="remove batch-limit: Pacemaker chooses by the load of the nodes",
)
def batch_limit_low(subject: Subject) -> Iterator[Hit]:
    pair = subject.facts.properties.get("batch-limit")
    limit = number(pair.value) if pair is not None else None
    if pair is not None and limit is not None and 0 < limit < 4 and len(subject.facts.nodes) > 2:
        yield Hit(pair.element, f"batch-limit={limit} for {len(subject.facts.nodes)} nodes")


@rule(
    "dc-deadtime-short",
    WARNING,
    "too little time for the other nodes to answer at start",
    why="A node that hears nobody within dc-deadtime believes to be alone, and may fence nodes that only start slowly.",
    fix="remove dc-deadtime (20s), or set at least 2s",
)
def dc_deadtime_short(subject: Subject) -> Iterator[Hit]:
    pair = subject.facts.properties.get("dc-deadtime")
    time = milliseconds(pair.value) if pair is not None else None
    if pair is not None and time is not None and time < 2000:
        yield Hit(pair.element, f"dc-deadtime={pair.value}")


@rule(
    "stickiness-zero",
    NOTE,
    "a resource that moves without need",
    why="Without stickiness, a resource that runs in one place is moved as soon as a node comes back: an outage for "
    "nothing, twice.",
    fix="set resource-stickiness in rsc_defaults, such as 100",
)
def stickiness_zero(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    if len(facts.members) < 2:
        return
    for primitive in facts.services:
        if primitive.containers and facts.container_by_id[primitive.top_level_id].kind != "group":
            continue
        if primitive.containers and facts.container_by_id[primitive.containers[0]].members[0] != primitive.id:
            continue
        pair = primitive.meta.get("resource-stickiness") or facts.properties.get("default-resource-stickiness")
        if pair is None or (score(pair.value) == 0 and not pair.conditional):
            yield Hit(primitive.element, f"{primitive.top_level_id} has no stickiness")


@rule(
    "utilization-without-placement",
    WARNING,
    "utilisation is declared and not used",
    why="With placement-strategy=default Pacemaker ignores every utilisation value: nodes are overloaded.",
    fix="set placement-strategy=balanced (or minimal, or utilization)",
)
def utilization_without_placement(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    if (value(facts.properties, "placement-strategy") or "default").lower() != "default":
        return
    for primitive in facts.primitives:
        if primitive.utilization:
            yield Hit(primitive.element, f"{primitive.id} has utilisation, but placement-strategy is default")
            return


@rule(
    "utilization-too-big",
    ERROR,
    "a resource that fits on no node",
    why="No node has the capacity that it asks for, so it never runs.",
    fix="correct the resource's utilisation, or the nodes'",
)
def utilization_too_big(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    strategy = (value(facts.properties, "placement-strategy") or "default").lower()
    if strategy == "default" or not facts.nodes:
        return
    largest: dict[str, int] = {}
    for node in facts.nodes:
        for name, pair in node.utilization.items():
            largest[name] = max(largest.get(name, 0), number(pair.value) or 0)
    for primitive in facts.primitives:
        for name, pair in primitive.utilization.items():
            if (number(pair.value) or 0) > largest.get(name, 0):
                yield Hit(pair.element, f"{primitive.id} needs {name}={pair.value}, more than any node has")


@rule(
    "node-name-twice",
    ERROR,
    "two nodes of one name",
    why="Constraints and fencing go by the name: the cluster takes two machines for one.",
    fix="remove the entry that is out of date: crm node delete NODE",
)
def node_name_twice(subject: Subject) -> Iterator[Hit]:
    seen: set[str] = set()
    for node in subject.facts.nodes:
        if node.name and node.name in seen:
            yield Hit(node.element, f"node {node.name} is there twice")
        seen.add(node.name)


@rule(
    "alert-relative-path",
    ERROR,
    "an alert with a relative path",
    why="Pacemaker runs an alert from no particular folder: the program is not found, and nobody is told.",
    fix="write the whole path of the program",
)
def alert_relative_path(subject: Subject) -> Iterator[Hit]:
    for alert in subject.facts.configuration.iterfind("alerts/alert"):
        if not alert.get("path", "").startswith("/"):
            yield Hit(alert, f"alert {alert.get('id')} has the path {alert.get('path')!r}")


@rule(
    "acl-role-unknown",
    ERROR,
    "access by a role that is not there",
    why="The user or the group has fewer rights than its entry says.",
    fix="define the role, or correct its name",
)
def acl_role_unknown(subject: Subject) -> Iterator[Hit]:
    acls = subject.facts.configuration.find("acls")
    roles = {role.get("id") for role in acls.iterfind("acl_role")} if acls is not None else set()
    for target in acls if acls is not None else ():
        for role in (*target.iterfind("role"), *target.iterfind("role_ref")):
            if role.get("id") not in roles:
                yield Hit(role, f"{target.get('id')} has the role {role.get('id')}, which is not defined")


@rule(
    "acl-target-without-role",
    WARNING,
    "a user or group without a role",
    why="It has an entry and no rights: who wrote it meant to give some.",
    fix="give it a role, or remove it",
)
def acl_target_without_role(subject: Subject) -> Iterator[Hit]:
    for tag in ("acl_target", "acl_group", "acl_user"):
        for target in subject.facts.configuration.iterfind(f"acls/{tag}"):
            if not any(isinstance(child.tag, str) for child in target):
                yield Hit(target, f"{target.get('id')} has no role")


@rule(
    "acl-off",
    WARNING,
    "access rules that are not in force",
    why="Without enable-acl=true, everybody in group haclient may change everything.",
    fix="set enable-acl=true",
)
def acl_off(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    acls = facts.configuration.find("acls")
    if acls is not None and len(acls) and boolean(value(facts.properties, "enable-acl")) is not True:
        yield Hit(acls, "there are access rules, but enable-acl is not on")


@rule(
    "tag-unknown-member",
    WARNING,
    "a tag with a resource that is not there",
    why="What the tag is used for leaves that resource out.",
    fix="correct the name, or take it out of the tag",
)
def tag_unknown_member(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    constraints = {each.get("id") for each in facts.configuration.iterfind("constraints/*")}
    for reference in facts.configuration.iterfind("tags/tag/obj_ref"):
        name = reference.get("id", "")
        if name not in facts.resource_ids and name not in facts.node_names and name not in constraints:
            tag = reference.getparent()
            yield Hit(reference, f"tag {tag.get('id') if tag is not None else ''} has {name}, which is not there")


@rule(
    "migration-threshold-one",
    NOTE,
    "one failure bans a resource from its node",
    why="A single slow monitor moves the service, and without failure-timeout it never comes back by itself.",
    fix="allow a few failures: migration-threshold=3 and a failure-timeout",
)
def migration_threshold_one(subject: Subject) -> Iterator[Hit]:
    seen = set()
    for primitive in subject.facts.services:
        pair = primitive.meta.get("migration-threshold")
        if pair is not None and pair.value.strip() == "1" and pair.element not in seen:
            seen.add(pair.element)
            yield Hit(pair.element, f"migration-threshold=1 for {primitive.id}")


RULES = (
    quorum_ignored,
    quorum_even_nodes,
    maintenance_mode_left,
    stop_all_left,
    node_standby_left,
    node_maintenance_left,
    probes_off,
    orphans_kept,
    remove_after_stop,
    opt_in_without_location,
    recheck_off,
    batch_limit_low,
    dc_deadtime_short,
    stickiness_zero,
    utilization_without_placement,
    utilization_too_big,
    node_name_twice,
    alert_relative_path,
    acl_role_unknown,
    acl_target_without_role,
    acl_off,
    tag_unknown_member,
    migration_threshold_one,
)
