"""Render any configuration as crmsh text for ``crm configure load update``.

An element that crmsh syntax is not known to express exactly is written as an ``xml`` command.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator

from lxml import etree

from quorate.cib.crmsh.expressible import is_expressible
from quorate.cib.crmsh.writer import RESOURCE_TAGS, command
from quorate.cib.generate.model import Cib
from quorate.cib.generate.xml import configuration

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
    "resource_set",
    "fencing-level",
    "recipient",
    "attribute",
)
"""Elements whose ids crmsh generates itself. Their original ids are lost in crmsh syntax."""
_SETS = ("instance_attributes", "meta_attributes", "utilization")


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
    """Yield the commands for a resource's children, which crmsh defines separately, and then the resource's command."""
    # crmsh needs the children's commands even if the parent's XML contains them.
    for child in element.iterchildren(*RESOURCE_TAGS):
        yield from _resource(child, referenced_ids)
    yield _command_or_xml(element, referenced_ids)


def _command_or_xml(element: etree._Element, referenced_ids: frozenset[str]) -> str:
    """Return the command for *element*, or raw XML if the command could lose content or a referenced id."""
    empty_sets = (nvset for nvset in element.iter(*_SETS) if not len(nvset))
    lost_ids = {part.get("id") for part in (*element.iter(*_AUTO_ID_TAGS), *empty_sets)}
    if is_expressible(element) and referenced_ids.isdisjoint(lost_ids):
        return command(element)
    return _xml_command(element)


def _xml_command(element: etree._Element) -> str:
    parent = element.getparent()
    stripped = copy.deepcopy(element)
    etree.strip_tags(stripped, etree.Comment)
    for descendant in stripped.iter():
        descendant.text = descendant.tail = None
    # Escape non-ASCII characters, because crmsh also splits tokens at Unicode whitespace.
    text = etree.tostring(stripped).decode("ascii")
    if parent is not None and parent.tag in _WRAPPED:
        text = f"<{parent.tag!s}>{text}</{parent.tag!s}>"
    # crmsh collapses repeated spaces, so escape them.
    return f"xml {text.replace('  ', ' &#32;')}\n"
