"""Load a CIB from XML, crmsh text, a topology file or the running cluster."""

from __future__ import annotations

import re
import sys
from dataclasses import dataclass

from lxml import etree

from quorate.cib.crmsh.reader import read_crm
from quorate.cib.formats.input_formats import decode, read_stream, reject_tool_output
from quorate.cib.formats.pasted import pasted_text_hint
from quorate.cib.formats.safe_xml import parse_xml
from quorate.cib.formats.schemas import matching_schema
from quorate.cib.formats.source_line import set_source_line
from quorate.cib.formats.yaml_source import read_text
from quorate.cib.generate.xml import new_cib, render_cib
from quorate.cib.sources.live import query
from quorate.cib.topology.build import build
from quorate.cib.topology.model import TlsMode, Topology
from quorate.cib.topology.reader import DefaultTls, parse_topology
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.errors import Problem

LIVE = "live"
MAX_XML_ELEMENTS = 500_000
MAX_XML_ATTRIBUTES = 2_000_000
"""The limit for XML attributes.

Each element and attribute takes over 100 bytes of memory, however short it is in the file.
"""
MAX_ATTRIBUTES_PER_ELEMENT = 200
"""No element of a CIB has more than about 20, and lxml lists the attributes in quadratic time."""
_ATTRIBUTE = r"""\s+[^\s<>=]+\s*=\s*(?:"[^<"]*"|'[^<']*')"""
_CROWDED_ELEMENT = re.compile(rf"<[^\s<>]+(?:{_ATTRIBUTE}){{{MAX_ATTRIBUTES_PER_ELEMENT + 1}}}")

_FIRST_STATEMENT = re.compile(r"^[^\S\n]*([^\s#].{0,80})", re.MULTILINE)
_CRMSH_COMMAND = re.compile(
    r"(node|primitive|monitor|group|clone|ms|master|bundle|location|coll?ocation|order|property|(rsc|op)_defaults"
    r"|rsc_template|rsc_ticket|fencing[_-]topology|tag|alert|role|user|acl_target|acl_group|xml)(\s|$)",
    re.IGNORECASE,
)


@dataclass(frozen=True)
class Document:
    """A parsed CIB and its origin.

    *root* is the ``<cib>`` element; copy it before changing it. *name* identifies the source in messages (a file name,
    or ``live``). *topology* is set if the CIB was generated from one.
    """

    name: str
    root: etree._Element
    topology: Topology | None = None

    @property
    def implied(self) -> frozenset[str]:
        """The :attr:`.Topology.implied` settings. Empty if the source is a CIB, in which every setting is explicit."""
        return self.topology.implied if self.topology else frozenset()

    def line(self, element: etree._Element) -> int | None:
        """Return the source line of *element* or of its nearest ancestor that has one, or None."""
        current: etree._Element | None = element
        while current is not None:
            if current.sourceline:
                return int(current.sourceline)
            current = current.getparent()
        return None

    def xml(self) -> str:
        """Serialize the CIB as XML."""
        return etree.tostring(self.root, encoding="unicode") + "\n"


def parse_document(text: str, name: str) -> Document:
    """Parse *text* as XML if it starts with ``<``, otherwise as crmsh text.

    The XML root may be ``<cib>`` or ``<configuration>``. Invalid input raises :class:`Problem`, prefixed with *name*.
    crmsh text raises :class:`Unavailable` if crmsh is not installed.
    """
    if text.lstrip("\ufeff \t\r\n").startswith("<"):
        root = _parse_cib_xml(text.lstrip("\ufeff \t\r\n"), text, name)
    else:
        root = read_crm(text, name)
        if not any(len(section) for section in root[0]):
            raise Problem(f"{name}: contains no configuration")
        # crmsh text does not name its schema, and may come from a cluster of any age.
        root.set("validate-with", matching_schema(root))
    return Document(name, root)


def load_document(source: str, cluster: Gateway | None = None) -> Document:
    """Load a CIB from a file, standard input (``-``) or the running *cluster* (``live``).

    Raises :class:`Problem` for invalid input, and :class:`Unavailable` if the cluster cannot be queried.
    """
    return parse_document(read_source(source, cluster), source_name(source))


def document_of(source: str, cluster: Gateway | None = None, *, default_tls: DefaultTls = TlsMode.SERVICES) -> Document:
    """Like :func:`load_document`, but also accept a topology file and return the CIB generated from it."""
    return document_of_text(read_source(source, cluster), source_name(source), default_tls=default_tls)


def document_of_text(text: str, name: str, *, default_tls: DefaultTls = TlsMode.SERVICES) -> Document:
    """Like :func:`parse_document`, but also accept a topology and return the CIB generated from it."""
    if is_topology(text):
        topology = parse_topology(text, name, default_tls=default_tls)
        generated = parse_document(render_cib(build(topology)), name)
        # Drop the line numbers: they refer to the generated XML, not to the user's file.
        for element in generated.root.iter():
            set_source_line(element, 0)
        return Document(name, generated.root, topology)
    return parse_document(text, name)


def is_topology(text: str) -> bool:
    """Return whether *text* looks like a topology, that is, starts with neither XML nor a crmsh command."""
    statement = _first_statement(text)
    return not statement.startswith("<") and _CRMSH_COMMAND.match(statement) is None


def _first_statement(text: str) -> str:
    """Return the beginning of the first line that is neither empty nor a comment."""
    match = _FIRST_STATEMENT.search(text.lstrip("\ufeff"))
    return match[1] if match else ""


def read_source(source: str, cluster: Gateway | None = None) -> str:
    """Read a file, standard input (``-``) or the CIB of the running *cluster* (``live``).

    Compressed input is decompressed. Raises :class:`Problem` for unreadable or too large input, and for pcs reports
    and scripts.
    """
    if source == LIVE:
        if cluster is None:
            raise Problem(f"'{LIVE}' cannot be used here; for a file with that name, write ./{LIVE}")
        return query(cluster)
    name = source_name(source)
    text = decode(read_stream(sys.stdin.buffer, name), name) if source == "-" else read_text(source)
    if _first_statement(text).startswith("<"):
        _check_xml_size(text, name)
    else:
        reject_tool_output(text, name)
    return text


def _check_xml_size(text: str, name: str) -> None:
    # Count the elements before parsing, because parsing would already use the memory. A comment counts as an element.
    if text.count("<") - text.count("</") > MAX_XML_ELEMENTS:
        raise Problem(f"{name}: is too large: it has more than {MAX_XML_ELEMENTS} XML elements")
    if text.count("=") > MAX_XML_ATTRIBUTES:
        raise Problem(f"{name}: is too large: it has more than {MAX_XML_ATTRIBUTES} XML attributes")
    if element := _CROWDED_ELEMENT.search(text):
        line = text.count("\n", 0, element.start()) + 1
        raise Problem(f"{name}:{line}: the element has more than {MAX_ATTRIBUTES_PER_ELEMENT} attributes")


def source_name(source: str) -> str:
    """Return the name to use for *source* in messages."""
    return "standard input" if source == "-" else source


def _parse_cib_xml(data: str, original: str, name: str) -> etree._Element:
    skipped = original[: len(original) - len(data)].count("\n")
    try:
        # Pad with blank lines to preserve line numbers. An XML declaration is not allowed after them.
        root = parse_xml("\n" * skipped + _without_declaration(data))
    except etree.XMLSyntaxError as error:
        line = error.lineno or 1
        raise Problem(f"{name}:{line}: not well-formed XML: {error.msg}{pasted_text_hint(original)}") from None
    if root.tag == "configuration":
        return new_cib(root)
    if root.tag != "cib":
        raise Problem(f"{name}: is not a CIB: the root element is <{root.tag!s}>")
    if root.find("configuration") is None:
        raise Problem(f"{name}: is not a CIB: it has no <configuration>")
    return root


def _without_declaration(data: str) -> str:
    if not data.startswith("<?xml"):
        return data
    end = data.find("?>")
    declaration = data[: end + 2]
    return "\n" * declaration.count("\n") + data[end + 2 :]
