"""Merge resource definitions into a cluster's ``<resources>``, keeping what operators have set on them."""

from __future__ import annotations

import copy
from collections import defaultdict

from lxml import etree

from quorate.cib.canonical.key import Section, SettingKey, SettingKind
from quorate.cib.canonical.normalize import normalize
from quorate.cib.crmsh.writer import RESOURCE_TAGS
from quorate.cib.formats import secret
from quorate.cib.plan.nvsets import Editor, unset
from quorate.lib.errors import Problem

CLONE_STRUCTURE = frozenset(
    {"clone-max", "clone-node-max", "globally-unique", "interleave", "notify", "ordered"}
    | {"promotable", "promoted-max", "promoted-node-max", "master-max", "master-node-max"}
)
"""The meta attributes that follow from a resource's agent and placement, and so belong to its definition."""

_TAGS = (*RESOURCE_TAGS, "template")
_MERGED_SETS = ("meta_attributes", "utilization")


def update_resources(resources: etree._Element, source: etree._Element) -> None:
    """Merge the resources of the ``<configuration>`` *source* into the section *resources*, in place.

    *source* decides a resource's agent, parameters, operations and :data:`CLONE_STRUCTURE`. Everything else is kept:
    other meta attributes such as ``target-role``, utilization, additional group members, an enclosing group or clone,
    and passwords, which a topology cannot state.

    Raises:
        Problem: The merge would have to delete a resource.
    """
    merger = _Merger(next(resources.iterancestors()), source)
    for element in source.iterfind("resources/*"):
        merged = merger.merge(element)
        parent = merged.getparent()
        if parent is None or parent.get("id") in merger.stated:
            resources.append(merged)
    for container in resources.iter("group", "clone", "master"):
        count = len(members(container))
        if not count or (count > 1 and container.tag != "group"):
            raise _conflict(f"the cluster's {container.tag!s} {container.get('id')} would have {count} members")


def members(resource: etree._Element) -> list[etree._Element]:
    """Return the resources directly inside a group, clone or bundle."""
    return list(resource.iterchildren(*RESOURCE_TAGS))


def _conflict(cause: str) -> Problem:
    return Problem(f"{cause}; use other ids, or replace the resource with `quorate cib plan --prune`")


class _Merger:
    def __init__(self, target: etree._Element, source: etree._Element) -> None:
        self.editor = Editor(target)
        self.existing = {element.get("id"): element for element in target.iter(*_TAGS)}
        self.stated = {element.get("id") for element in source.iter(*_TAGS)}
        self.before = _definitions(target)
        self.after = _definitions(source)

    def merge(self, new: etree._Element) -> etree._Element:
        """Return the cluster's element for *new*, updated, or else a new element without a parent."""
        merged = self.existing.get(new.get("id"))
        if merged is None:
            merged = copy.deepcopy(new)
            for child in members(merged):
                merged.remove(child)
        else:
            self._update(merged, new)
        wanted = []
        for child in members(new):
            wanted.append(self.merge(child))
        if [member for member in members(merged) if member in wanted] != wanted:
            additional = [member for member in members(merged) if member not in wanted]
            merged.extend([*wanted, *additional])
        return merged

    def _update(self, old: etree._Element, new: etree._Element) -> None:
        identifier = new.get("id", "")
        if old.tag != new.tag and {old.tag, new.tag} != {"clone", "master"}:
            raise _conflict(f"{identifier} is a {old.tag!s} in the cluster, not a {new.tag!s}")
        old.tag = new.tag
        before = self.before[identifier]
        after = self.after[identifier]
        agent = SettingKey(Section.RESOURCE, identifier)
        same_agent = before.get(agent) == after.get(agent)
        secrets = {
            key: value for key, value in before.items() if same_agent and key not in after and _is_secret(key, value)
        }
        if before != after | secrets or new.tag == "template":
            _replace_definition(old, new)
            for key, value in secrets.items():
                self.editor.set(old, "instance_attributes", key.innermost_name, value)
        old.attrib.update(dict(new.attrib))
        unset(old, "meta_attributes", CLONE_STRUCTURE - self.editor.values(new, "meta_attributes").keys())
        for tag in _MERGED_SETS:
            self.editor.merge(old, new, tag)


def _is_secret(key: SettingKey, value: str) -> bool:
    if key.part != SettingKind.PARAMETER or key.condition:
        return False
    # cibsecret leaves "lrm://" in place of the value.
    return value == "lrm://" or secret.refusal_reason(key.innermost_name, value) is not None


def _definitions(section: etree._Element) -> dict[str, dict[SettingKey, str]]:
    """Map each resource id to its canonical agent, parameters and operations."""
    definitions: dict[str, dict[SettingKey, str]] = defaultdict(dict)
    for key, value in normalize(section).settings.items():
        if key.section == Section.RESOURCE and key.part in (
            None,
            SettingKind.PARAMETER,
            SettingKind.OPERATION,
            SettingKind.BUNDLE,
        ):
            definitions[key.subject][key] = value
    return definitions


def _replace_definition(old: etree._Element, new: etree._Element) -> None:
    for name in ("class", "provider", "type", "template"):
        old.attrib.pop(name, None)
    kept = (*_MERGED_SETS, *RESOURCE_TAGS, etree.Comment)
    old[:] = [
        *(copy.deepcopy(child) for child in new if child.tag not in kept),
        *(child for child in old if child.tag in kept),
    ]
