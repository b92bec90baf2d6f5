"""Compute a cluster's configuration after an update that changes only what a topology or another CIB states."""

from __future__ import annotations

import copy
from collections import defaultdict
from collections.abc import Collection, Iterator
from dataclasses import dataclass

from lxml import etree

from quorate.cib.canonical import text
from quorate.cib.canonical.normalize import configuration
from quorate.cib.canonical.values import PACEMAKER_MANAGED_PROPERTIES
from quorate.cib.lint.graph import reachable
from quorate.cib.pacemaker.agent_metadata import QUORATE_PROVIDER
from quorate.cib.plan.merge import merged_schema, set_node_id
from quorate.cib.plan.nvsets import Editor, put
from quorate.cib.plan.update_resources import update_resources
from quorate.cib.query.cluster import CibView, read_cib
from quorate.cib.query.constraints import Edge
from quorate.cib.query.nvpairs import BOOTSTRAP_OPTIONS, Resolver
from quorate.cib.query.placement import resource_edges
from quorate.cib.query.values import boolean
from quorate.lib.errors import Problem

OPTION_SETS = {
    "crm_config": "cluster_property_set",
    "rsc_defaults": "meta_attributes",
    "op_defaults": "meta_attributes",
}
"""The sections that consist of nvpair sets, and the tag of those sets."""

_FATAL_START = "start-failure-is-fatal"
_RETRYING_AGENTS = ("galera", "ndb-data", "rabbitmq")
"""The agents that fail a start on purpose, to let Pacemaker start a peer."""
_RECOVERY_DEFAULTS = ("failure-timeout", "migration-threshold")
_INVERSE = {"start": "stop", "stop": "start", "promote": "demote", "demote": "promote"}
_LEVEL_KEY = ("target", "target-pattern", "target-attribute", "target-value", "index")


@dataclass(frozen=True)
class Update:
    """The updated ``<cib>``, and warnings for the operator."""

    cib: etree._Element
    warnings: tuple[str, ...]


def update(current: etree._Element, new: etree._Element, implied: Collection[str] = ()) -> Update:
    """Return a copy of the CIB *current* with what the CIB *new* states. Updating the result again changes nothing.

    Args:
        current: The cluster's CIB. Objects and settings that *new* does not mention are kept.
        new: A complete CIB, usually generated from a topology.
        implied: The names of the settings in *new* that are only Quorate's defaults. An implied property or resource
            default never replaces a value, and is not added to a cluster that has resources, whose behaviour it would
            change. An implied order constraint is omitted if it would close a cycle.

    Raises:
        Problem: *new* cannot be merged, for example because one of its ids belongs to another kind of object.
    """
    result = copy.deepcopy(current)
    result.set("validate-with", merged_schema(current.get("validate-with", ""), new.get("validate-with", "")))
    target = configuration(result)
    source = configuration(new)
    in_use = bool(target.xpath("resources//primitive[not(@class='stonith')] | resources/bundle"))
    update_resources(_section(target, "resources"), source)
    for name in ("tags", "alerts", "acls"):
        for element in source.iterfind(f"{name}/*"):
            put(_section(target, name), element)
    warnings = list(_update_constraints(result, new, implied))
    editor = Editor(target)
    _update_levels(editor, target, source)
    for name, tag in OPTION_SETS.items():
        for section in source.iterfind(name):
            existing = editor.values(_section(target, name), tag)
            skip = {item for item in implied if in_use or item in existing}
            editor.merge(
                _section(target, name), section, tag, skip | {*PACEMAKER_MANAGED_PROPERTIES} - {"cluster-name"}
            )
    _give_services_recovery_defaults(editor, target, source)
    warnings += _update_nodes(editor, target, source)
    if _FATAL_START in implied:
        warnings += _allow_start_retries(editor, target, source)
    for name in ("rsc_defaults", "op_defaults"):
        if configuration(current).find(name) is None and not len(section := _section(target, name)):
            target.remove(section)
    _require_unique_ids(target)
    return Update(result, tuple(warnings))


def _section(target: etree._Element, name: str) -> etree._Element:
    section = target.find(name)
    return etree.SubElement(target, name) if section is None else section


def _update_nodes(editor: Editor, target: etree._Element, source: etree._Element) -> Iterator[str]:
    """Merge node attributes and utilization. Nodes are matched by name, because Corosync assigns their ids."""
    known = {node.get("uname"): node for node in target.iterfind("nodes/node")}
    for node in map(copy.deepcopy, source.iterfind("nodes/node")):
        name = node.get("uname")
        if name in known:
            set_node_id(node, known[name].get("id", ""))
            for tag in ("instance_attributes", "utilization"):
                editor.merge(known[name], node, tag)
        elif node.get("type") == "remote" or not known:
            _section(target, "nodes").append(node)
        else:
            yield f"the cluster has no node {name}; add it to corosync.conf, start it, and load the topology again"


def _update_constraints(result: etree._Element, new: etree._Element, implied: Collection[str]) -> Iterator[str]:
    """Add or replace constraints by id, unless the cluster has an equivalent constraint.

    Yield a warning for each omitted order.
    """
    target = configuration(result)
    source = configuration(new)
    ours = Resolver(source)
    theirs = Resolver(target)
    existing = {
        constraint.get("id"): text.constraint(constraint, theirs.follow)
        for constraint in target.iterfind("constraints/*")
    }
    stated = {constraint.get("id"): constraint for constraint in source.iterfind("constraints/*")}
    others = {meaning for identifier, meaning in existing.items() if identifier not in stated}
    defaults = {}
    for identifier, constraint in stated.items():
        if text.constraint(constraint, ours.follow) in ({existing[identifier]} if identifier in existing else others):
            continue
        if constraint.tag == "rsc_order" and identifier in implied:
            defaults[identifier] = constraint
        else:
            put(_section(target, "constraints"), constraint)
    if not defaults:
        return
    cib = read_cib(result)
    later: dict[tuple[str, str], set[tuple[str, str]]] = defaultdict(set)
    for name in cib.top_level:
        later[name, "start"].add((name, "promote"))
        later[name, "demote"].add((name, "stop"))
    for first, then in (pair for edge in resource_edges(cib, cib.orders) for pair in _ordered_actions(cib, edge)):
        later[first].add(then)
    for edge in (order for order in read_cib(new).orders if order.id in defaults):
        pairs = list(_ordered_actions(cib, edge))
        if any(first in reachable(later, then) for first, then in pairs):
            yield f"the default order {edge.id} is omitted: the cluster orders {edge.then} before {edge.first}"
            continue
        put(_section(target, "constraints"), defaults[edge.id])
        for first, then in pairs:
            later[first].add(then)


def _ordered_actions(cib: CibView, order: Edge) -> Iterator[tuple[tuple[str, str], tuple[str, str]]]:
    """Yield the two (top-level resource, action) pairs of *order* in sequence.

    Also yield the inverse order if that applies.
    """
    first = cib.top_level_id(order.first)
    then = cib.top_level_id(order.then)
    if first != then:
        yield (first, order.first_detail), (then, order.then_detail)
        if boolean(order.element.get("symmetrical")) is not False:
            yield (then, _INVERSE.get(order.then_detail, "")), (first, _INVERSE.get(order.first_detail, ""))


def level_key(level: etree._Element) -> tuple[str | None, ...]:
    """Return the target and the index of a ``<fencing-level>``. These two identify a level, whose id is arbitrary."""
    return tuple(map(level.get, _LEVEL_KEY))


def _update_levels(editor: Editor, target: etree._Element, source: etree._Element) -> None:
    """Add or change fencing levels."""
    existing = {level_key(level): level for level in target.iterfind("fencing-topology/fencing-level")}
    for level in source.iterfind("fencing-topology/fencing-level"):
        same = existing.get(level_key(level))
        if same is None:
            same = copy.deepcopy(level)
            same.set("id", editor.unused_id(level.get("id", "fencing")))
            _section(target, "fencing-topology").append(same)
        same.set("devices", level.get("devices", ""))


def _services(section: etree._Element) -> list[etree._Element]:
    return section.findall(f"resources/clone/primitive[@provider='{QUORATE_PROVIDER}']")


def _give_services_recovery_defaults(editor: Editor, target: etree._Element, source: etree._Element) -> None:
    """Set the retry limits for which the cluster has no default.

    Set the limits on Quorate's clones, so that no other resource is affected.
    """
    stated = {service.get("id") for service in _services(source)}
    wanted = {pair.get("name"): pair.get("value") for pair in source.xpath("rsc_defaults/*[not(rule)]/nvpair")}
    defaults = editor.values(_section(target, "rsc_defaults"), "meta_attributes")
    for service in _services(target):
        clone = next(service.iterancestors())
        present = {*defaults, *editor.values(clone, "meta_attributes")}
        for name in _RECOVERY_DEFAULTS:
            if service.get("id") in stated and name in wanted and name not in present:
                editor.set(clone, "meta_attributes", name, wanted[name])


def _allow_start_retries(editor: Editor, target: etree._Element, source: etree._Element) -> Iterator[str]:
    """Set ``start-failure-is-fatal``, which the clustered agents need.

    Pacemaker offers this option only as a cluster property.
    """
    names = ", ".join(service.get("id", "") for service in _services(source) if service.get("type") in _RETRYING_AGENTS)
    properties = _section(target, "crm_config")
    value = editor.values(properties, "cluster_property_set").get(_FATAL_START)
    if names and value is None:
        editor.set(properties, "cluster_property_set", _FATAL_START, "false", BOOTSTRAP_OPTIONS)
        yield (
            f"{_FATAL_START}=false is added for {names}; other resources then need a migration-threshold to leave a "
            "node on which they cannot start"
        )
    elif names and boolean(value):
        yield f"the cluster has {_FATAL_START}={value}, which delays the recovery of {names}; set it to false"


def _require_unique_ids(target: etree._Element) -> None:
    seen: dict[str, etree._Element] = {}
    for element in target.iterfind(".//*[@id]"):
        # The ids of these elements are references, or are names that may equal a resource's id.
        if element.tag not in ("node", "resource_ref", "obj_ref", "role", "acl_target", "acl_group"):
            other = seen.setdefault(element.get("id", ""), element)
            if other is not element:
                raise Problem(
                    f"the id {element.get('id')!r} would belong to both a <{other.tag!s}> and a <{element.tag!s}>; "
                    "rename one of them"
                )
