"""Decide which resources a migration switches, and compute the configuration that results.

These functions have no side effects.
"""

from __future__ import annotations

import copy
from collections.abc import Sequence
from dataclasses import dataclass

from lxml import etree

from quorate.cib.pacemaker.agent_metadata import QUORATE_PROVIDER
from quorate.cib.plan.nvsets import put
from quorate.cib.query.cluster import CibView, read_cib
from quorate.cib.query.constraints import referenced_resources
from quorate.cib.query.resources import PROMOTED_ROLES, ResourceKind
from quorate.lib.errors import Problem

_PLAIN_CLONE = {"promote": "start", "demote": "stop", **dict.fromkeys(PROMOTED_ROLES, "Started")}
"""The actions and roles of a plain clone that correspond to those of a promotable one."""
_QUALIFIERS = {
    "first": ("first-action",),
    "then": ("then-action",),
    "rsc": ("rsc-role", "role"),
    "with-rsc": ("with-rsc-role",),
}
"""For each constraint attribute that names a resource, the attributes with that resource's action or role."""


@dataclass(frozen=True)
class AgentSwitch:
    """The primitive *resource*, the only member of *clone*, changes from the agent *old* to *new*."""

    resource: str
    clone: str
    old: str
    new: str


def find_switches(current: CibView, source: CibView) -> tuple[AgentSwitch, ...]:
    """Return the resources to which *source* gives another agent, where one of the two is ``ocf:quorate``.

    Raises:
        Problem: Such a resource is not the only member of the same clone in both configurations.
    """
    switches = []
    for new in source.primitives:
        old = current.by_id.get(new.id)
        if old is None or old.agent == new.agent or QUORATE_PROVIDER not in (old.provider, new.provider):
            continue
        for cib, resource in ((current, old), (source, new)):
            clone = cib.clone_of(resource.id)
            if clone is None or clone.kind != ResourceKind.CLONE or clone.unique or resource.group:
                raise Problem(f"{new.id} must be the only member of an anonymous clone, before and after the switch")
        if old.top_level_id != new.top_level_id:
            raise Problem(f"{new.id}: the cluster's clone is {old.top_level_id}, not {new.top_level_id}; set clone_id")
        switches.append(AgentSwitch(new.id, new.top_level_id, old.agent, new.agent))
    return tuple(switches)


def switched(current: etree._Element, source: CibView, switches: Sequence[AgentSwitch]) -> etree._Element:
    """Return a copy of the CIB *current* in which the clones of *switches* are defined as in *source*.

    Constraints that exist in both CIBs are also taken from *source*. In the other constraints, a clone that is no
    longer promotable is started instead of promoted, because Pacemaker would stop whatever depends on a role that no
    instance has. The utilization stays as it is in *current*, because a topology cannot state it.
    """
    result = copy.deepcopy(current)
    cib = read_cib(result)
    stated = {element.get("id"): element for element in source.configuration.iterfind("constraints/*")}
    for switch in switches:
        old = cib.container_by_id[switch.clone]
        new = source.container_by_id[switch.clone]
        put(next(old.element.iterancestors()), _with_utilization(new.element, old.element))
        names = cib.constraint_names(switch.resource)
        for constraint in cib.configuration.findall("constraints/*"):
            if not any(name in names for name, _ in referenced_resources(constraint)):
                continue
            if constraint.get("id") in stated:
                put(next(constraint.iterancestors()), stated[constraint.get("id")])
            elif old.promotable and not new.promotable:
                _remove_promotion(constraint, names)
    return result


def _with_utilization(new: etree._Element, old: etree._Element) -> etree._Element:
    """Return a copy of the clone *new*, with the utilization that its primitive has in the clone *old*."""
    clone = copy.deepcopy(new)
    (primitive,) = clone.findall("primitive")
    for utilization in primitive.findall("utilization"):
        primitive.remove(utilization)
    primitive.extend(copy.deepcopy(utilization) for utilization in old.iterfind("primitive/utilization"))
    return clone


def _remove_promotion(constraint: etree._Element, names: set[str]) -> None:
    if "first-action" in constraint.attrib:
        # then-action defaults to first-action, which may change below.
        constraint.set("then-action", constraint.get("then-action") or constraint.attrib["first-action"])
    places = [
        (constraint, qualifier) for key in _QUALIFIERS if constraint.get(key) in names for qualifier in _QUALIFIERS[key]
    ]
    places += [(rule, "role") for rule in constraint.iterfind("rule")]
    for resource_set in constraint.iterfind("resource_set"):
        members = set(resource_set.xpath("resource_ref/@id"))
        if members <= names:
            places += [(resource_set, "role"), (resource_set, "action")]
        elif members & names and _PLAIN_CLONE.keys() & {resource_set.get("role"), resource_set.get("action")}:
            raise Problem(
                f"constraint {constraint.get('id')}: {min(members & names)} will not be promotable; "
                "give it a resource set of its own"
            )
    for element, attribute in places:
        if replacement := _PLAIN_CLONE.get(element.get(attribute, "")):
            element.set(attribute, replacement)
