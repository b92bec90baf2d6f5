"""Any CIB, wherever it comes from: a file in XML, crmsh text, a topology, the running cluster."""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field

from lxml import etree

from quorate.cib.crmsh.commands import READERS
from quorate.cib.crmsh.parser import read_crm
from quorate.cib.generate.xml import SCHEMA, render_cib
from quorate.cib.safe_xml import parse_xml
from quorate.cib.source_line import mark
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from quorate.cib.yaml_source import read_text
from quorate.lib.errors import Problem, Unavailable

LIVE = "live"
LIVE_TIMEOUT = 30
"""Seconds for cibadmin: it answers at once, or waits for a cluster that is not there."""


@dataclass(frozen=True)
class Document:
    """A CIB. *root* is the whole ``<cib>``: read-only, copy it before changing it.

    *name* is what complaints call it (a file's name, or ``live``), *form* is ``xml`` or ``crm``, *lines* has the
    line of each id in the source, where known.
    """

    name: str
    root: etree._Element
    form: str
    lines: Mapping[str, int] = field(default_factory=dict)

    def line(self, element: etree._Element) -> int | None:
        """The line of *element* in the source, or of what it is in; None when not known."""
        current: etree._Element | None = element
        while current is not None:
            if current.sourceline:
                return int(current.sourceline)
            current = current.getparent()
        return None

    def xml(self) -> str:
        """The whole CIB as text."""
        return etree.tostring(self.root, encoding="unicode") + "\n"


def parse_document(text: str, name: str) -> Document:
    """The CIB in *text*: XML if it starts with ``<``, else crmsh text. *name* is used in complaints.

    An XML document may be the ``<configuration>`` section alone. Raises :class:`Problem` for text that is neither.
    """
    if text.lstrip("\ufeff \t\r\n").startswith("<"):
        root, form = _xml(text.lstrip("\ufeff \t\r\n"), text, name), "xml"
    else:
        root, form = read_crm(text, name), "crm"
        if not any(len(section) for section in root[0]):
            raise Problem(f"{name}: has no configuration in it")
    return Document(name, root, form, _lines(root))


def load_document(source: str) -> Document:
    """The CIB in the file *source*, on standard input (``-``) or of the running cluster (``live``).

    Raises :class:`Problem`; :class:`Unavailable` when no cluster answers.
    """
    return parse_document(read_source(source), source_name(source))


def document_of(source: str) -> Document:
    """The same, and the CIB of a Quorate topology file (YAML), generated first. What follows speaks of that CIB."""
    return document_of_text(read_source(source), source_name(source))


def document_of_text(text: str, name: str) -> Document:
    """What :func:`document_of` makes of a source with this *text*; *name* is used in complaints."""
    if is_topology(text):
        generated = parse_document(render_cib(build(parse_topology(text, name))), name)
        # Its lines are those of the generated text, which nobody has seen.
        for element in generated.root.iter():
            mark(element, 0)
        return Document(name, generated.root, "xml", {})
    return parse_document(text, name)


def is_topology(text: str) -> bool:
    """Whether *text* is a topology: neither XML nor crmsh text (its first word is no command of crmsh)."""
    for line in text.lstrip("\ufeff").splitlines():
        stripped = line.strip()
        if not stripped or stripped.startswith("#"):
            continue
        if stripped.startswith("<"):
            return False
        first = stripped.split(None, 1)[0].lower()
        return first not in READERS and first not in ("xml", "monitor")
    return True


def read_source(source: str) -> str:
    """The text of a file, of standard input (``-``), or of the running cluster's CIB (``live``)."""
    if source == LIVE:
        return _live()
    if source != "-":
        return read_text(source)
    try:
        return sys.stdin.buffer.read().decode("utf-8-sig")
    except UnicodeDecodeError:
        raise Problem("standard input: is not UTF-8 text") from None


def source_name(source: str) -> str:
    """What complaints call *source*."""
    return "standard input" if source == "-" else source


def _xml(data: str, whole: str, name: str) -> etree._Element:
    skipped = whole[: len(whole) - len(data)].count("\n")
    try:
        # Blank lines keep the numbers of the lines: the declaration must come first, so it goes.
        root = parse_xml("\n" * skipped + _without_declaration(data))
    except etree.XMLSyntaxError as error:
        line = error.lineno or 1
        raise Problem(f"{name}:{line}: not well-formed XML: {error.msg}") from None
    if root.tag == "configuration":
        return _around(root)
    if root.tag != "cib":
        raise Problem(f"{name}: is not a CIB: the root element is <{root.tag!s}>")
    if root.find("configuration") is None:
        raise Problem(f"{name}: is not a CIB: it has no <configuration>")
    return root


def _around(configuration: etree._Element) -> etree._Element:
    root = etree.Element("cib", {"validate-with": SCHEMA, "admin_epoch": "0", "epoch": "1", "num_updates": "0"})
    root.append(configuration)
    etree.SubElement(root, "status")
    return root


def _without_declaration(data: str) -> str:
    if not data.startswith("<?xml"):
        return data
    end = data.find("?>")
    declaration = data[: end + 2]
    return "\n" * declaration.count("\n") + data[end + 2 :]


def _lines(root: etree._Element) -> dict[str, int]:
    found: dict[str, int] = {}
    for element in root.iterfind("configuration//*[@id]"):
        identifier = element.get("id", "")
        if element.sourceline and element.tag not in ("resource_ref", "obj_ref", "role") and identifier not in found:
            found[identifier] = int(element.sourceline)
    return found


def _live() -> str:
    program = shutil.which("cibadmin")
    if program is None:
        raise Unavailable("cibadmin is not installed, so no running cluster can be asked for its CIB")
    try:
        done = subprocess.run([program, "--query"], capture_output=True, text=True, timeout=LIVE_TIMEOUT, check=False)
    except subprocess.TimeoutExpired:
        raise Unavailable(f"the cluster did not give its CIB within {LIVE_TIMEOUT} s") from None
    if done.returncode != 0:
        words = " ".join((done.stderr or done.stdout).split()) or f"cibadmin ended with {done.returncode}"
        raise Unavailable(f"no running cluster gave its CIB: {words}")
    return done.stdout
