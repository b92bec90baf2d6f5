"""Rules about ids and names: what is there twice, what points nowhere."""

from __future__ import annotations

import re
from collections.abc import Iterator

from lxml import etree

from quorate.cib.lint.repair import Remove
from quorate.cib.lint.rule import ERROR, NOTE, WARNING, Hit, Subject, rule

# Their id is a reference, or lives in a space of its own.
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


def _identified(subject: Subject) -> Iterator[tuple[str, etree._Element]]:
    for element in subject.facts.configuration.iter(etree.Element):
        identifier = element.get("id")
        if identifier is not None and element.tag not in _NO_ID:
            yield identifier, element


@rule(
    "id-twice",
    ERROR,
    "one id for two elements",
    why="Pacemaker refuses the CIB, or a tool changes the first of the two when the second was meant.",
    fix="give one of them another id",
)
def id_twice(subject: Subject) -> Iterator[Hit]:
    seen: dict[str, etree._Element] = {}
    for identifier, element in _identified(subject):
        first = seen.setdefault(identifier, element)
        if first is not element and not (first.tag in _OBJECTS and element.tag in _OBJECTS):
            yield Hit(element, f"the id {identifier} is there twice: <{first.tag!s}> and <{element.tag!s}>")


@rule(
    "id-masked",
    ERROR,
    "one id for two objects",
    why="crmsh keeps one of two objects with one id and drops the other without a word: 'crm configure load xml' then "
    "loads less than the file says.",
    fix="give one of them another id",
)
def id_masked(subject: Subject) -> Iterator[Hit]:
    seen: dict[str, etree._Element] = {}
    for identifier, element in _identified(subject):
        if element.tag not in _OBJECTS:
            continue
        first = seen.setdefault(identifier, element)
        if first is not element:
            yield Hit(element, f"{identifier} is a {first.tag!s} and a {element.tag!s}")


@rule(
    "id-bad",
    ERROR,
    "an id that XML does not allow",
    why="The schema refuses it: letters, digits, '_', '-' and '.', and no digit first.",
    fix="choose another id",
)
def id_bad(subject: Subject) -> Iterator[Hit]:
    for identifier, element in _identified(subject):
        if not _NCNAME.fullmatch(identifier):
            yield Hit(element, f"<{element.tag!s}> has the id {identifier!r}")


@rule(
    "reference-dangling",
    ERROR,
    "a reference that points nowhere",
    why="The values that it should bring in are missing.",
    fix="correct the id-ref",
)
def reference_dangling(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for element in facts.configuration.iter(etree.Element):
        if element.get("id-ref") is not None and facts.resolver.follow(element) is element:
            yield Hit(element, f"there is no <{element.tag!s}> {element.get('id-ref')}")


@rule(
    "template-unknown",
    ERROR,
    "a template that is not there",
    why="The resource has no agent, and the whole configuration is refused.",
    fix="correct the name of the template",
)
def template_unknown(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    known = {template.get("id") for template in facts.configuration.iterfind("resources/template")}
    for primitive in facts.primitives:
        if primitive.template is not None and primitive.template not in known:
            yield Hit(
                primitive.element, f"{primitive.id} is made of the template {primitive.template}, which is not there"
            )


@rule(
    "template-unused",
    NOTE,
    "a template that nothing uses",
    why="It has no effect: perhaps a resource should have been made of it.",
    fix="use it, or remove it",
)
def template_unused(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    used = {primitive.template for primitive in facts.primitives}
    for template in facts.configuration.iterfind("resources/template"):
        if template.get("id") not in used:
            yield Hit(template, f"nothing is made of the template {template.get('id')}")


@rule(
    "name-twice",
    WARNING,
    "one name twice in one set",
    why="Only the first value counts.",
    fix="remove the one that is not meant",
)
def name_twice(subject: Subject) -> Iterator[Hit]:
    for tag in ("instance_attributes", "meta_attributes", "cluster_property_set", "utilization"):
        for holder in subject.facts.configuration.iter(tag):
            seen: dict[str, str | None] = {}
            for pair in holder.iterfind("nvpair"):
                name = pair.get("name", "")
                if name in seen:
                    same = seen[name] == pair.get("value")
                    yield Hit(pair, f"{name} is there twice in {holder.get('id')}", (Remove(pair),) if same else ())
                else:
                    seen[name] = pair.get("value")


@rule(
    "resource-named-like-node",
    NOTE,
    "a resource with the name of a node",
    why="Tools that take both cannot tell which is meant, and a person neither.",
    fix="give the resource another id",
)
def resource_named_like_node(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    names = set(facts.members)
    for primitive in facts.primitives:
        if primitive.id in names and primitive.agent != "ocf:pacemaker:remote":
            yield Hit(primitive.element, f"{primitive.id} is a node and a resource")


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
