"""A configuration as crmsh text: the form that ``crm configure load update`` takes and people read.

Any configuration, our own or not. What crmsh has no words for stays XML, behind its word ``xml``: each command is read
again, as crmsh 4.4 would, and is kept only if it says what the element says.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator

from lxml import etree

from quorate.cib.canonical.values import CONSTRAINT
from quorate.cib.crmsh.parser import read_command
from quorate.cib.crmsh.writer import HELD, command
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
_NAMELESS = (
    "expression",
    "date_expression",
    "date_spec",
    "duration",
    "resource_set",
    "fencing-level",
    "recipient",
    "attribute",
)
"""What crmsh names as it likes: these ids are lost, and so must not be referred to."""
_SETS = ("instance_attributes", "meta_attributes", "utilization", "operations")


def render_crm(cib: Cib) -> str:
    """The configuration as crmsh text. The same value gives the same bytes."""
    return crm_text(configuration(cib))


def crm_text(section: etree._Element) -> str:
    """The ``<configuration>`` *section* as crmsh text, every command on a logical line of its own."""
    found = {name: section.find(name) for name in _SECTIONS}
    used = frozenset(value for name in ("id-ref", "reference") for value in section.xpath(f"//@{name}"))
    return "".join(text for name, part in found.items() if part is not None for text in _section(name, part, used))


def _section(name: str, part: etree._Element, used: frozenset[str]) -> Iterator[str]:
    if name == "fencing-topology":
        if len(part):
            yield _said(part, used)
        return
    for element in part.iterchildren(etree.Element):
        yield from _resource(element, used) if name == "resources" else [_said(element, used)]


def _resource(element: etree._Element, used: frozenset[str]) -> Iterator[str]:
    """A resource after those that it holds, which are objects of their own to crmsh."""
    text = _said(element, used)
    if not text.startswith("xml "):
        for child in element.iterchildren(*HELD):
            yield from _resource(child, used)
    yield text


def _said(element: etree._Element, used: frozenset[str]) -> str:
    """The command for *element*; XML where crmsh has no words, or would rename what others refer to (*used*)."""
    if any(each.get("id") in used for each in element.iter(*_NAMELESS)):
        return _raw(element)
    text = command(element)
    if text is not None:
        try:
            read = read_command(text)
        except Problem:
            return _raw(element)
        if _content(read) == _content(element):
            return text
    return _raw(element)


def _raw(element: etree._Element) -> str:
    parent = element.getparent()
    bare = copy.deepcopy(element)
    etree.strip_tags(bare, etree.Comment)
    for each in bare.iter():
        each.text = each.tail = None
    # In ASCII: what reads the line takes other blanks than ours for the end of a word too.
    text = etree.tostring(bare).decode("ascii")
    if parent is not None and parent.tag in _WRAPPED:
        text = f"<{parent.tag!s}>{text}</{parent.tag!s}>"
    # crmsh joins the words of the line with single blanks: a run of them inside a value must not look like one.
    return f"xml {text.replace('  ', ' &#32;')}\n"


def _content(element: etree._Element) -> tuple[object, ...]:
    """What *element* says: without comments, empty sets and ids that nobody uses; of what it holds, the ids."""
    tag = str(element.tag)
    default = CONSTRAINT.get(tag, {}) if tag in ("rule", "resource_set") else {}
    attributes = {name: value for name, value in element.items() if default.get(str(name)) != value}
    if tag in _NAMELESS:
        attributes.pop("id", None)
    held = [child.get("id") for child in element.iterchildren(*HELD, "crmsh-ref")]
    others = [child for child in element.iterchildren(etree.Element) if child.tag not in (*HELD, "crmsh-ref")]
    said = [child for child in others if len(child) or set(child.attrib) - {"id"} or child.tag not in _SETS]
    # Between the tags there is no order, among those of one tag there is.
    return tag, attributes, held, [_content(child) for child in sorted(said, key=lambda child: str(child.tag))]
