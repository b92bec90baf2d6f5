"""Decide whether crmsh is known to read the command from :mod:`.writer` back as the same element.

An element that this module does not list is written as XML. The limits come from parse.py in crmsh 4.4.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from itertools import pairwise

from lxml import etree

from quorate.cib.crmsh.writer import OP_ATTRIBUTES, RESOURCE_TAGS

# The patterns for attribute values. In a command, crmsh escapes non-ASCII characters twice.
_TEXT = r"[ -~]+"
_KEYWORDS = "params|meta|utilization|operations|op|op_params|op_meta|rule|attributes|date|defined|not_defined|_rsc_set_"
_NAME = rf"(?!(?i:{_KEYWORDS})$)[A-Za-z0-9_#][A-Za-z0-9_.#-]*"
_SCORE = r"[+-]?(INFINITY|[0-9]+)"
_BOOLEAN = "true|false"
_ROLE = "Started|Stopped|Promoted|Unpromoted|Master|Slave"
_ACTION = "start|stop|promote|demote"
_DATE_FIELDS = dict.fromkeys(("hours", "monthdays", "weekdays", "months", "weeks", "years", "weekyears"), _NAME)


@dataclass(frozen=True)
class _Form:
    """The patterns of an element's attributes, the tags of its children, and a further condition."""

    required: Mapping[str, str]
    optional: Mapping[str, str] = field(default_factory=dict)
    children: tuple[str, ...] = ()
    condition: Callable[[etree._Element], bool] = lambda _: True


def is_expressible(element: etree._Element) -> bool:
    """Return whether *element* has an exact command. Its child resources have commands of their own."""
    form = _FORMS.get(str(element.tag))
    if form is None or not set(form.required) <= set(element.attrib):
        return False
    patterns = {**form.required, **form.optional}
    if not all(name in patterns and re.fullmatch(patterns[name], value) for name, value in element.items()):
        return False
    for child in element.iterchildren(etree.Element):
        if child.tag not in form.children:
            return False
        if child.tag in RESOURCE_TAGS:
            if not re.fullmatch(_NAME, child.get("id", "")):
                return False
        elif not is_expressible(child):
            return False
    return form.condition(element)


def _agent_is_complete(primitive: etree._Element) -> bool:
    """Return whether the agent needs no further provider. crmsh would add a provider to an OCF agent without one."""
    given = {"template", "class", "provider", "type"}.intersection(primitive.attrib)
    if primitive.get("class") == "ocf":
        return given == {"class", "provider", "type"}
    return given in ({"template"}, {"class", "type"})


def _pairs_are_unambiguous(nvset: etree._Element) -> bool:
    # The commands for properties and defaults have no score.
    if nvset.xpath("@score and (parent::rsc_defaults or parent::op_defaults)"):
        return False
    has_date = nvset.find("rule/date_expression") is not None
    for pair in nvset.iterchildren("nvpair"):
        name = pair.get("name", "")
        value = pair.get("value", "")
        # crmsh takes a word that ends with a colon for a score.
        if value.endswith(":"):
            return False
        # crmsh splits $id:name=value at the last equals sign.
        if "=" in value and pair.get("id") != f"{nvset.get('id')}-{name}":
            return False
        # After a date expression, crmsh reads parameters with these names as further fields of the date.
        if has_date and name.lower() in ("start", "end", "moon", "yeardays", "yearsdays", *_DATE_FIELDS):
            return False
    return True


def _rule_is_complete(rule: etree._Element) -> bool:
    """Return whether crmsh can write the rule. crmsh syntax has a boolean operator only between two expressions."""
    needed = 2 if rule.get("boolean-op") == "or" else 1
    return len(rule.findall("*")) >= needed


def _expression_is_complete(expression: etree._Element) -> bool:
    if expression.get("operation") in ("defined", "not_defined"):
        return "value" not in expression.attrib and "type" not in expression.attrib
    return "value" in expression.attrib


def _date_is_complete(date: etree._Element) -> bool:
    parts = {"start", "end"}.intersection(date.attrib) | {str(child.tag) for child in date.findall("*")}
    expected = {"lt": {"end"}, "gt": {"start"}, "in_range": {"start", "end"}, "date_spec": {"date_spec"}}
    return parts == expected[date.get("operation", "")]


def _sets_are_distinct(constraint: etree._Element) -> bool:
    qualifier, other = ("action", "role") if constraint.tag == "rsc_order" else ("role", "action")
    sets = constraint.findall("resource_set")
    for resource_set in sets:
        # Square brackets stand for require-all=false together with sequential=false.
        if resource_set.get("require-all") == "false" and resource_set.get("sequential") != "false":
            return False
        if other in resource_set.attrib:
            return False
    # Sequential sets have no brackets, so only another role or action separates two sequential sets.
    return all(
        "false" in (first.get("sequential"), second.get("sequential")) or first.get(qualifier) != second.get(qualifier)
        for first, second in pairwise(sets)
    )


def _levels_are_consecutive(topology: etree._Element) -> bool:
    """Return whether the fencing levels have the indexes that crmsh would give them.

    crmsh numbers the levels itself. crmsh counts the levels for each attribute name, whatever the attribute's value.
    """
    counts: Counter[str | None] = Counter()
    for level in topology.iterchildren("fencing-level"):
        target = level.get("target") or level.get("target-pattern") or level.get("target-attribute")
        counts[target] += 1
        if level.get("index") != str(counts[target]):
            return False
    return True


def _has_children(element: etree._Element) -> bool:
    return element.find("*") is not None


_ID = {"id": _NAME}
_DESCRIPTION = {"description": _TEXT}
_SETS = ("instance_attributes", "meta_attributes")
_UNQUOTED = r"[!#-&(-\[\]-~]+"
"""Printable characters other than spaces, quotes and backslashes."""
_PRIMITIVE = _Form(
    _ID,
    {**_DESCRIPTION, "class": _NAME, "provider": _NAME, "type": r"[A-Za-z0-9_.+@/-]+", "template": _NAME},
    (*_SETS, "utilization", "operations"),
    _agent_is_complete,
)
_CONTAINER = _Form(_ID, _DESCRIPTION, (*_SETS, "primitive", "group"))
_NVSET = _Form(_ID, {"score": _SCORE}, ("rule", "nvpair"), _pairs_are_unambiguous)

_FORMS: Mapping[str, _Form] = {
    "node": _Form(
        {**_ID, "uname": _NAME}, {**_DESCRIPTION, "type": "member|ping|remote"}, ("instance_attributes", "utilization")
    ),
    "primitive": _PRIMITIVE,
    "template": _PRIMITIVE,
    "group": _CONTAINER,
    "clone": _CONTAINER,
    "operations": _Form({}, _ID, ("op",)),
    "op": _Form(
        {**_ID, "name": _NAME, "interval": _NAME},
        {name: _TEXT for name in OP_ATTRIBUTES if name not in ("id", "name", "interval")},
        _SETS,
    ),
    "instance_attributes": _NVSET,
    "meta_attributes": _NVSET,
    "utilization": _NVSET,
    "cluster_property_set": _Form(_ID, {}, ("rule", "nvpair"), _pairs_are_unambiguous),
    "nvpair": _Form({**_ID, "name": _NAME, "value": r"[ -~]*"}),
    "rule": _Form(
        {**_ID, "score": _SCORE},
        {"role": _ROLE, "boolean-op": "and|or"},
        ("expression", "date_expression"),
        _rule_is_complete,
    ),
    "expression": _Form(
        {**_ID, "attribute": _NAME, "operation": "lt|gt|lte|gte|eq|ne|defined|not_defined"},
        # Braces would select a value-source.
        {"value": r"[ -z|~]+", "type": "string|number|version"},
        condition=_expression_is_complete,
    ),
    "date_expression": _Form(
        {**_ID, "operation": "lt|gt|in_range|date_spec"},
        {"start": _TEXT, "end": _TEXT},
        ("date_spec",),
        _date_is_complete,
    ),
    "date_spec": _Form(_ID, _DATE_FIELDS, condition=lambda spec: len(spec.attrib) > 1),
    "rsc_location": _Form(
        _ID,
        {
            "rsc": _NAME,
            "rsc-pattern": _UNQUOTED,
            "role": _ROLE,
            "resource-discovery": _NAME,
            "node": _NAME,
            "score": _SCORE,
        },
        ("resource_set", "rule"),
        _sets_are_distinct,
    ),
    "rsc_colocation": _Form(
        {**_ID, "score": _SCORE},
        # crmsh converts the node-attribute to lower case.
        {"rsc": _NAME, "with-rsc": _NAME, "rsc-role": _ROLE, "with-rsc-role": _ROLE, "node-attribute": "[a-z0-9_#.-]+"},
        ("resource_set",),
        _sets_are_distinct,
    ),
    "rsc_order": _Form(
        _ID,
        {
            "first": _NAME,
            "then": _NAME,
            "first-action": _ACTION,
            "then-action": _ACTION,
            "kind": "Mandatory|Optional|Serialize",
            "symmetrical": _BOOLEAN,
        },
        ("resource_set",),
        _sets_are_distinct,
    ),
    "resource_set": _Form(
        _ID, {"sequential": _BOOLEAN, "require-all": _BOOLEAN, "role": _ROLE, "action": _ACTION}, ("resource_ref",)
    ),
    "resource_ref": _Form(_ID),
    "tag": _Form(_ID, children=("obj_ref",)),
    "obj_ref": _Form(_ID),
    "fencing-topology": _Form({}, children=("fencing-level",), condition=_levels_are_consecutive),
    "fencing-level": _Form(
        {**_ID, "index": "[0-9]+", "devices": "[A-Za-z0-9_.,-]+"},
        {
            "target": _NAME,
            "target-pattern": _UNQUOTED,
            "target-attribute": "[A-Za-z0-9_-]+",
            "target-value": "[A-Za-z0-9_-]+",
        },
    ),
    "alert": _Form({**_ID, "path": _TEXT}, _DESCRIPTION, (*_SETS, "select", "recipient")),
    "recipient": _Form({**_ID, "value": _TEXT}, _DESCRIPTION, _SETS),
    "select": _Form({}, {}, ("select_nodes", "select_fencing", "select_resources", "select_attributes"), _has_children),
    "select_nodes": _Form({}),
    "select_fencing": _Form({}),
    "select_resources": _Form({}),
    "select_attributes": _Form({}, children=("attribute",), condition=_has_children),
    "attribute": _Form({**_ID, "name": _NAME}),
}
