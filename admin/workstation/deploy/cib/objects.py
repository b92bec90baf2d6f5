"""Find, remove and merge the resources and constraints of a CIB. There is no I/O here."""

from __future__ import annotations

import copy
from collections.abc import Collection
from typing import NamedTuple

from lxml import etree
from lxml.builder import E

from quorate.cib.canonical.values import canonical_value
from quorate.cib.plan.update import level_key, update

HOLD = "quorate-deploy-hold"
"""The id of the location constraint that keeps instances stopped during a change. Its rule ends by itself."""
HANDOVER = "quorate-deploy-handover"
"""The prefix for the ids of the constraints that pass a floating address from one resource to another."""

_REFERENCES = ("rsc", "with-rsc", "first", "then")
_OBJECTS = "configuration/*[self::resources or self::constraints]/*"
_LEVELS = "configuration/fencing-topology/*"
_SETTINGS = {
    "crm_config": "cluster_property_set",
    "rsc_defaults": "meta_attributes",
    "op_defaults": "meta_attributes",
    "resources//*[self::clone or self::group or self::primitive]": "meta_attributes",
    "nodes/node": "instance_attributes",
}
"""The nvpair sets to which an update only adds, by the path of their owners. A primitive's parameters are replaced."""
_DEFAULTS_FOR_EVERY_CLUSTER = frozenset({"pe-error-series-max", "transition-delay"})
"""The default settings that a cluster in use gets too, because they change none of Pacemaker's decisions."""
_OTHER_SETTING = "quorate-setting"


class _Setting(NamedTuple):
    owner_tag: str
    owner_name: str
    name: str
    value: str


def primitives(cib: etree._Element) -> dict[str, str]:
    """Map the id of each primitive in *cib* to that of its outermost clone or group, or to itself."""
    return {
        primitive.get("id", ""): top.get("id", "")
        for top in cib.iterfind("configuration/resources/*")
        for primitive in top.iter("primitive")
    }


def primitive_of(cib: etree._Element, service: str) -> str:
    """Return the id of the primitive that runs *service*, or "".

    A primitive with a generic or a foreign agent counts if it has that id, or a unit of that name.
    """
    candidates = cib.findall("configuration/resources//primitive")
    by_agent = (candidate for candidate in candidates if candidate.get("type", "").removesuffix(".service") == service)
    by_id = (candidate for candidate in candidates if candidate.get("id") == service)
    return next((primitive.get("id", "") for matches in (by_agent, by_id) for primitive in matches), "")


def changed_devices(live: etree._Element | None, wanted: etree._Element) -> tuple[str, ...]:
    """Return the fence devices of the CIB *wanted* that are new, or have another agent or other agent parameters.

    They are compared with the CIB *live*. If *live* is None, all devices are new.
    """

    def devices(cib: etree._Element) -> dict[str, object]:
        by_id: dict[str, object] = {}
        for device in cib.iterfind("configuration/resources//primitive[@class='stonith']"):
            pairs = (
                (nvpair.get("name", ""), nvpair.get("value"))
                for nvpair in device.iterfind("instance_attributes/nvpair")
            )
            # Ignore the pcmk_* parameters, which are Pacemaker's own and change with the list of nodes.
            by_id[device.get("id", "")] = (
                device.get("type"),
                {pair for pair in pairs if not pair[0].startswith("pcmk_")},
            )
        return by_id

    old = {} if live is None else devices(live)
    return tuple(name for name, settings in devices(wanted).items() if old.get(name) != settings)


def addresses(cib: etree._Element | None) -> set[str]:
    """Return the floating addresses of *cib*, or an empty set if *cib* is None."""
    path = "configuration/resources//primitive[@type='IPaddr2']/instance_attributes/nvpair[@name='ip']/@value"
    return set() if cib is None else set(map(str, cib.xpath(path)))


def without(cib: etree._Element, resources: Collection[str]) -> etree._Element:
    """Return a copy of *cib* without the top-level *resources*, and without everything that refers to them."""
    result = copy.deepcopy(cib)
    removed: set[str | None] = set()
    for top in result.findall("configuration/resources/*"):
        if top.get("id") in resources:
            removed |= {resource.get("id") for resource in top.iter("clone", "group", "primitive")}
            _remove(top)
    for tag in result.findall("configuration/tags/tag"):
        for reference in tag.findall("obj_ref"):
            if reference.get("id") in removed:
                tag.remove(reference)
        if not len(tag):
            removed.add(tag.get("id"))
            _remove(tag)
    for constraint in result.findall("configuration/constraints/*"):
        referenced = {constraint.get(key) for key in _REFERENCES}
        if removed & (referenced | {reference.get("id") for reference in constraint.iter("resource_ref")}):
            _remove(constraint)
    return result


def has_hold(cib: etree._Element) -> bool:
    """Return whether *cib* has the constraint :data:`HOLD`, which keeps instances stopped during a change."""
    return cib.find(f"configuration/constraints/*[@id='{HOLD}']") is not None


def without_hold(cib: etree._Element) -> etree._Element:
    """Return a copy of *cib* without the constraint :data:`HOLD`."""
    result = copy.deepcopy(cib)
    for constraint in result.findall(f"configuration/constraints/*[@id='{HOLD}']"):
        _remove(constraint)
    return result


def with_ban(cib: etree._Element, constraint: str, resources: Collection[str]) -> etree._Element:
    """Return a copy of *cib* in which the constraint with the id *constraint* bans the primitives *resources*.

    An earlier constraint with that id is replaced. If *resources* is empty, the constraint is only removed.
    """
    result = copy.deepcopy(cib)
    for earlier in result.xpath("configuration/constraints/*[@id=$id]", id=constraint):
        _remove(earlier)
    tops = sorted({top for primitive, top in primitives(cib).items() if primitive in resources})
    if tops:
        members = E.resource_set(*(E.resource_ref(id=top) for top in tops), id=f"{constraint}-set")
        everywhere = E.expression(id=f"{constraint}-nodes", attribute="#uname", operation="defined")
        rule = E.rule(everywhere, id=f"{constraint}-rule", score="-INFINITY")
        result.findall("configuration/constraints")[0].append(E.rsc_location(members, rule, id=constraint))
    return result


def without_handover(cib: etree._Element) -> etree._Element:
    """Return a copy of *cib* without the constraints :data:`HANDOVER`, and the resources that they have stopped."""
    path = f"configuration/constraints/*[starts-with(@id, '{HANDOVER}')]"
    result = without(cib, cib.xpath(f"{path}/@rsc"))
    for constraint in result.xpath(path):
        _remove(constraint)
    return result


def with_objects(cib: etree._Element, other: etree._Element) -> etree._Element:
    """Return a copy of *cib* that also has the resources and constraints whose ids only the CIB *other* has."""
    result = copy.deepcopy(cib)
    present = _objects(cib)
    for (section, identifier), element in _objects(other).items():
        if section in ("resources", "constraints") and (section, identifier) not in present:
            result.findall(f"configuration/{section}")[0].append(copy.deepcopy(element))
    return result


def with_settings(cib: etree._Element, other: etree._Element) -> etree._Element:
    """Return a copy of *cib* that also lists the settings of the CIB *other*.

    The copy is only a record for the site directory, and cannot be loaded into Pacemaker.

    Until a run has finished, the cluster can have either value of a setting, and :func:`target` must know both.
    """
    result = copy.deepcopy(cib)
    for setting in sorted(_deployed_settings(other) - _deployed_settings(cib)):
        etree.SubElement(result, _OTHER_SETTING, setting._asdict())
    return result


def with_members(cib: etree._Element, adding: Collection[str], leaving: Collection[str]) -> etree._Element:
    """Return a copy of *cib* with the nodes *adding* and without the nodes *leaving*, to check a change in advance."""
    result = copy.deepcopy(cib)
    for element in result.xpath("configuration/nodes/node | status/node_state"):
        if element.get("uname") in leaving:
            _remove(element)
    highest = max(
        (int(node_id) for node_id in cib.xpath("configuration/nodes/node/@id") if node_id.isdecimal()), default=0
    )
    for number, name in enumerate(adding, highest + 1):
        etree.SubElement(result.xpath("configuration/nodes")[0], "node", id=str(number), uname=name)
    return result


def is_address(cib: etree._Element, primitive: str) -> bool:
    """Return whether *primitive* is a floating address, its carrier check or a DNS alias, and so not a service."""
    types = cib.xpath("configuration/resources//primitive[@id=$id]/@type", id=primitive)
    return types in (["IPaddr2"], ["carrier"], ["dns-alias"])


def target(
    live: etree._Element,
    wanted: etree._Element,
    deployed: etree._Element | None,
    implied: Collection[str],
    postponed: Collection[str] = (),
) -> etree._Element:
    """Return the CIB *live* merged with the CIB *wanted*, except for the top-level resources in *postponed*.

    The resources, constraints, fencing levels and settings that the last run has *deployed* are removed if they are no
    longer wanted. Everything else stays: what an operator has added or set, and all tags, alerts and utilization.
    """
    stale: set[str] = set()
    if deployed is not None:
        stale = set(map(str, deployed.xpath(f"{_OBJECTS}/@id"))) - set(wanted.xpath("configuration//@id"))
        # Compare fencing levels by their content, because their ids are numbered and shift when a node is removed.
        dropped = set(map(level_key, deployed.xpath(_LEVELS))) - set(map(level_key, wanted.xpath(_LEVELS)))
        stale |= {level.get("id") for level in live.xpath(_LEVELS) if level_key(level) in dropped}
    pruned = without(live, stale)
    for element in pruned.xpath(f"{_OBJECTS} | {_LEVELS}"):
        if element.get("id") in stale:
            _remove(element)
    for section in pruned.xpath("configuration/*[self::tags or self::fencing-topology][not(*)]"):
        _remove(section)
    if deployed is not None:
        _take_back_settings(pruned, without(wanted, postponed), deployed, implied)
    missing = _DEFAULTS_FOR_EVERY_CLUSTER.difference(live.xpath("configuration/crm_config//nvpair/@name"))
    implied = set(implied) - missing
    return update(pruned, without(wanted, postponed), implied).cib


def _take_back_settings(
    live: etree._Element, wanted: etree._Element, deployed: etree._Element, implied: Collection[str]
) -> None:
    """Remove from *live* the settings that the topology has dropped, or give them Quorate's default again.

    A value that differs from the *deployed* one is the operator's, and stays.
    """
    present = _settings(live)
    earlier = _deployed_settings(deployed)
    # A node gets its attributes only after it has joined. Until then, the old node keeps any role that moves to the new
    # node.
    members = "configuration/nodes/node[not(@type='remote')]/@uname"
    awaits_node = not set(wanted.xpath(members)) <= set(live.xpath(members))
    for owner, stated in _settings(wanted).items():
        if awaits_node and owner[0] == "node":
            continue
        for name, pair in present.get(owner, {}).items():
            if _Setting(*owner, name, _value(pair)) not in earlier:
                continue
            if name not in stated:
                nvset = next(pair.iterancestors())
                _remove(nvset if len(nvset) == 1 else pair)
            elif name in implied and _value(stated[name]) != _value(pair):
                pair.set("value", stated[name].get("value", ""))


def _deployed_settings(deployed: etree._Element) -> set[_Setting]:
    """Return the settings of the CIB *deployed*, and those that :func:`with_settings` has added."""
    settings = set()
    for element in deployed.iterfind(_OTHER_SETTING):
        settings.add(_Setting._make(element.get(field, "") for field in _Setting._fields))
    for owner, pairs in _settings(deployed).items():
        settings.update(_Setting(*owner, name, _value(pair)) for name, pair in pairs.items())
    return settings


def _settings(cib: etree._Element) -> dict[tuple[str, str], dict[str, etree._Element]]:
    """Return the nvpairs of *cib* that have no rule, as ``{(owner's tag, owner's name): {name: nvpair}}``.

    :data:`_SETTINGS` lists the owners.
    """
    # A topology's CIB omits op_defaults and the entries of remote nodes if they have no settings, so add them as empty.
    remotes = cib.xpath("configuration/resources/primitive[@type='remote']/@id")
    optional = [("op_defaults", ""), *(("node", str(name)) for name in remotes)]
    settings: dict[tuple[str, str], dict[str, etree._Element]] = {key: {} for key in optional}
    for owners, sets in _SETTINGS.items():
        for owner in cib.xpath(f"configuration/{owners}"):
            pairs = owner.xpath(f"{sets}[not(rule)]/nvpair[@name]")
            # Identify a node by its name, because Corosync assigns the ids of the nodes.
            name = owner.get("uname", owner.get("id", ""))
            settings[owner.tag, name] = {pair.get("name"): pair for pair in pairs}
    return settings


def _value(pair: etree._Element) -> str:
    return canonical_value(pair.get("name", ""), pair.get("value", ""))


def reverted(live: etree._Element, before: etree._Element, after: etree._Element) -> etree._Element:
    """Return the CIB *live* without the change that has led from *before* to *after*.

    The objects that the change has not touched keep what Pacemaker or an operator has done to them since.
    """
    result = copy.deepcopy(live)
    (root,) = result.findall("configuration")
    old = _objects(before)
    new = _objects(after)
    present = _objects(result)
    for key in new.keys() - old.keys():
        if key in present:
            _remove(present[key])
    for key, element in old.items():
        section_name, _ = key
        if key in new and _canonical(new[key]) == _canonical(element):
            continue
        section = root.find(section_name)
        if section is None:
            section = etree.SubElement(root, section_name)
        if key in present:
            section.replace(present[key], copy.deepcopy(element))
        else:
            section.append(copy.deepcopy(element))
    for section in root.xpath("*[self::tags or self::fencing-topology][not(*)]"):
        _remove(section)
    return result


def _objects(cib: etree._Element) -> dict[tuple[str, str], etree._Element]:
    """Return the top-level objects of each section of the configuration, by the section's name and their id."""
    sections = cib.findall("configuration/*")
    return {(str(section.tag), child.get("id", "")): child for section in sections for child in section.findall("*")}


def _canonical(element: etree._Element) -> list[tuple[object, dict[str, str]]]:
    return [(descendant.tag, dict(descendant.attrib)) for descendant in element.iter("*")]


def _remove(element: etree._Element) -> None:
    parent = element.getparent()
    assert parent is not None, "the root element is never removed"
    parent.remove(element)
