"""Rules about duplicate or invalid ids and dangling references."""

from __future__ import annotations

import re
from collections.abc import Iterator

from lxml import etree

from quorate.cib.lint.rule import ERROR, NOTE, WARNING, Context, Violation, rule

# Elements whose id is a reference or belongs to a separate namespace.
_NO_ID = ("resource_ref", "obj_ref", "role", "role_ref", "node", "crmsh-ref")
_OBJECTS = (
    "primitive",
    "template",
    "group",
    "clone",
    "master",
    "bundle",
    "rsc_location",
    "rsc_colocation",
    "rsc_order",
    "rsc_ticket",
    "tag",
    "acl_role",
    "acl_target",
    "acl_group",
    "acl_user",
    "alert",
)
_NCNAME = re.compile(r"[^\W\d][\w.-]*")


def _elements_with_ids(context: Context) -> Iterator[tuple[str, etree._Element]]:
    for element in context.cib.configuration.iter(etree.Element):
        identifier = element.get("id")
        if identifier is not None and element.tag not in _NO_ID:
            yield identifier, element


@rule(
    "id-twice",
    ERROR,
    "two elements have the same id",
    why="Pacemaker rejects the CIB, or tools modify the wrong element.",
    fix="make the ids unique",
)
def id_twice(context: Context) -> Iterator[Violation]:
    seen: dict[str, etree._Element] = {}
    for identifier, element in _elements_with_ids(context):
        first = seen.setdefault(identifier, element)
        if first is not element and not (first.tag in _OBJECTS and element.tag in _OBJECTS):
            yield Violation(element, f"id {identifier} is used by both <{first.tag!s}> and <{element.tag!s}>")


@rule(
    "id-masked",
    ERROR,
    "two crmsh objects, such as resources or constraints, have the same id",
    why="crmsh silently drops one of them, so `crm configure load xml` loads an incomplete configuration.",
    fix="make the ids unique",
)
def id_masked(context: Context) -> Iterator[Violation]:
    seen: dict[str, etree._Element] = {}
    for identifier, element in _elements_with_ids(context):
        if element.tag not in _OBJECTS:
            continue
        first = seen.setdefault(identifier, element)
        if first is not element:
            yield Violation(element, f"id {identifier} is used by both <{first.tag!s}> and <{element.tag!s}>")


@rule(
    "id-bad",
    ERROR,
    "an id is not a valid XML name",
    why="The schema allows only letters, digits, '_', '-' and '.', starting with a letter or '_'.",
    fix="use only letters, digits, '_', '-' and '.', and start with a letter",
)
def id_bad(context: Context) -> Iterator[Violation]:
    for identifier, element in _elements_with_ids(context):
        if not _NCNAME.fullmatch(identifier):
            yield Violation(element, f"<{element.tag!s}> has the invalid id {identifier!r}")


@rule(
    "reference-dangling",
    ERROR,
    "an id-ref has no target",
    why="The referenced settings are not applied.",
    fix="correct the id-ref",
)
def reference_dangling(context: Context) -> Iterator[Violation]:
    cib = context.cib
    for element in cib.configuration.iter(etree.Element):
        if element.get("id-ref") is not None and cib.resolver.follow(element) is element:
            yield Violation(element, f"id-ref refers to unknown <{element.tag!s}> {element.get('id-ref')}")


@rule(
    "template-unknown",
    ERROR,
    "a resource uses an unknown template",
    why="The resource has no agent, and Pacemaker rejects the configuration.",
    fix="correct the template id",
)
def template_unknown(context: Context) -> Iterator[Violation]:
    cib = context.cib
    known = {template.get("id") for template in cib.configuration.iterfind("resources/template")}
    for primitive in cib.primitives:
        if primitive.template is not None and primitive.template not in known:
            yield Violation(primitive.element, f"{primitive.id} uses unknown template {primitive.template}")


@rule(
    "template-unused",
    NOTE,
    "a template is not used",
    why="The template has no effect. A resource may be missing its template reference.",
    fix="use the template, or remove it",
)
def template_unused(context: Context) -> Iterator[Violation]:
    cib = context.cib
    used = {primitive.template for primitive in cib.primitives}
    for template in cib.configuration.iterfind("resources/template"):
        if template.get("id") not in used:
            yield Violation(template, f"template {template.get('id')} is not used")


@rule(
    "name-twice",
    WARNING,
    "an nvpair set contains the same name twice",
    why="Pacemaker uses only the first value.",
    fix="remove one of the two nvpairs",
)
def name_twice(context: Context) -> Iterator[Violation]:
    for tag in ("instance_attributes", "meta_attributes", "cluster_property_set", "utilization"):
        for nvset in context.cib.configuration.iter(tag):
            seen = set()
            for pair in nvset.iterfind("nvpair"):
                name = pair.get("name", "")
                if name in seen:
                    yield Violation(pair, f"{name} is set twice in {nvset.get('id')}")
                seen.add(name)


@rule(
    "resource-named-like-node",
    NOTE,
    "a resource has the same name as a node",
    why="The name is ambiguous in logs and in commands that accept either.",
    fix="rename the resource",
)
def resource_named_like_node(context: Context) -> Iterator[Violation]:
    cib = context.cib
    names = set(cib.members)
    for primitive in cib.primitives:
        if primitive.id in names and primitive.agent != "ocf:pacemaker:remote":
            yield Violation(primitive.element, f"{primitive.id} is both a node name and a resource id")


RULES = (
    id_twice,
    id_masked,
    id_bad,
    reference_dangling,
    template_unknown,
    template_unused,
    name_twice,
    resource_named_like_node,
)
