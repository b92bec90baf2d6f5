"""Render any configuration as crmsh text for ``crm configure load update``.

Each command from :mod:`.writer` is parsed again and compared with the original element. If crmsh 4.4 syntax would lose
information, the element is written as an ``xml`` command instead.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator

from lxml import etree

from quorate.cib.canonical.values import CONSTRAINT_DEFAULTS
from quorate.cib.crmsh.parser import read_command
from quorate.cib.crmsh.writer import RESOURCE_TAGS, command
from quorate.cib.generate.model import Cib
from quorate.cib.generate.xml import configuration
from quorate.lib.errors import Problem

_SECTIONS = (
    "nodes",
    "resources",
    "constraints",
    "tags",
    "fencing-topology",
    "alerts",
    "crm_config",
    "rsc_defaults",
    "op_defaults",
    "acls",
)
_WRAPPED = ("rsc_defaults", "op_defaults")
_AUTO_ID_TAGS = (
    "expression",
    "date_expression",
    "date_spec",
    "duration",
    "resource_set",
    "fencing-level",
    "recipient",
    "attribute",
)
"""Elements whose ids crmsh generates itself. Their original ids are lost in crmsh syntax."""
_SETS = ("instance_attributes", "meta_attributes", "utilization", "operations")


def render_crm(cib: Cib) -> str:
    """Render the CIB model as crmsh text. The output is deterministic."""
    return crm_text(configuration(cib))


def crm_text(section: etree._Element) -> str:
    """Render a ``<configuration>`` element as crmsh text, one command per logical line."""
    sections = {name: section.find(name) for name in _SECTIONS}
    referenced_ids = frozenset(value for name in ("id-ref", "reference") for value in section.xpath(f"//@{name}"))
    return "".join(
        text for name, part in sections.items() if part is not None for text in _section(name, part, referenced_ids)
    )


def _section(name: str, part: etree._Element, referenced_ids: frozenset[str]) -> Iterator[str]:
    if name == "fencing-topology":
        if len(part):
            yield _command_or_xml(part, referenced_ids)
        return
    for element in part.iterchildren(etree.Element):
        yield from (
            _resource(element, referenced_ids) if name == "resources" else [_command_or_xml(element, referenced_ids)]
        )


def _resource(element: etree._Element, referenced_ids: frozenset[str]) -> Iterator[str]:
    """Yield the commands for a resource's children, which crmsh defines separately, and then its own."""
    text = _command_or_xml(element, referenced_ids)
    if not text.startswith("xml "):
        for child in element.iterchildren(*RESOURCE_TAGS):
            yield from _resource(child, referenced_ids)
    yield text


def _command_or_xml(element: etree._Element, referenced_ids: frozenset[str]) -> str:
    """Return the command for *element*, or raw XML if the command would lose content or a referenced id."""
    if any(each.get("id") in referenced_ids for each in element.iter(*_AUTO_ID_TAGS)):
        return _xml_command(element)
    text = command(element)
    # In a command, crmsh 4.4 escapes non-ASCII characters twice.
    if text is not None and text.isascii():
        try:
            parsed = read_command(text)
        except Problem:
            return _xml_command(element)
        if _comparable(parsed) == _comparable(element):
            return text
    return _xml_command(element)


def _xml_command(element: etree._Element) -> str:
    parent = element.getparent()
    stripped = copy.deepcopy(element)
    etree.strip_tags(stripped, etree.Comment)
    for each in stripped.iter():
        each.text = each.tail = None
    # Escape non-ASCII characters, because crmsh also splits tokens at Unicode whitespace.
    text = etree.tostring(stripped).decode("ascii")
    if parent is not None and parent.tag in _WRAPPED:
        text = f"<{parent.tag!s}>{text}</{parent.tag!s}>"
    # crmsh collapses repeated spaces, so escape them.
    return f"xml {text.replace('  ', ' &#32;')}\n"


def _comparable(element: etree._Element) -> tuple[object, ...]:
    """Reduce *element* for comparison: drop comments, empty sets and generated ids; keep child resources as ids."""
    tag = str(element.tag)
    default = CONSTRAINT_DEFAULTS.get(tag, {}) if tag in ("rule", "resource_set") else {}
    attributes = {name: value for name, value in element.items() if default.get(str(name)) != value}
    if tag in _AUTO_ID_TAGS:
        attributes.pop("id", None)
    member_ids = [child.get("id") for child in element.iterchildren(*RESOURCE_TAGS, "crmsh-ref")]
    others = [child for child in element.iterchildren(etree.Element) if child.tag not in (*RESOURCE_TAGS, "crmsh-ref")]
    significant = [child for child in others if len(child) or set(child.attrib) - {"id"} or child.tag not in _SETS]
    # Order matters only among children with the same tag.
    return (
        tag,
        attributes,
        member_ids,
        [_comparable(child) for child in sorted(significant, key=lambda child: str(child.tag))],
    )
