"""Apply the repairs proposed by lint rules to XML or crmsh text, preserving the rest of the source."""

from __future__ import annotations

import re
from collections.abc import Iterable

from lxml import etree

from quorate.cib.crmsh.lexer import commands
from quorate.cib.document import Document
from quorate.cib.lint.repair import Rename, Repair, SetAttribute, SetMeta
from quorate.cib.lint.run import Finding
from quorate.cib.safe_xml import parse_xml
from quorate.lib.errors import Problem

# Whatever can precede the root element: BOM, whitespace, XML declaration, comments, DOCTYPE.
_PROLOG = re.compile(r"(?:\ufeff|\s+|<\?.*?\?>|<!--.*?-->|<![A-Z][^>]*>)*", re.DOTALL)


def apply_repairs(document: Document, text: str, findings: Iterable[Finding]) -> tuple[str, list[Finding]]:
    """Return the repaired *text* (the source of *document*) and the findings that were repaired.

    Comments, order and indentation are preserved, and *document* is not modified. Raises Problem if a repair of crmsh
    text needs more than a simple line edit.
    """
    fixed = [finding for finding in findings if finding.repairs]
    if not fixed:
        return text, []
    if document.form == "crm":
        return _repair_crm(document, text, fixed), fixed
    return _repair_xml(document, text, fixed), fixed


def _repair_xml(document: Document, text: str, findings: list[Finding]) -> str:
    prolog = _PROLOG.match(text)
    assert prolog is not None
    start = prolog.end()
    copy = parse_xml(text[start:])
    end = text.rindex(f"</{copy.tag!s}")
    # Both trees were parsed from the same text, so their elements correspond in document order.
    root = document.root if copy.tag == "cib" else document.root.find("configuration")
    assert root is not None
    counterpart = dict(zip(root.iter(), copy.iter(), strict=True))
    for repair in _unique_repairs(findings):
        _apply(repair, counterpart[repair.element])
    rest = text[text.index(">", end) + 1 :]
    return text[:start] + etree.tostring(copy, encoding="unicode", with_tail=False) + rest


def _unique_repairs(findings: Iterable[Finding]) -> list[Repair]:
    """Return the repairs without duplicates, because two rules can propose the same one."""
    return list(dict.fromkeys(repair for finding in findings for repair in finding.repairs))


def _apply(repair: Repair, element: etree._Element) -> None:
    if isinstance(repair, SetAttribute):
        if repair.value is None:
            element.attrib.pop(repair.name, None)
        else:
            element.set(repair.name, repair.value)
    elif isinstance(repair, SetMeta):
        _set_meta(element, repair.name, repair.value)
    elif isinstance(repair, Rename):
        element.tag = repair.tag
    else:
        _remove(element)


def _set_meta(element: etree._Element, name: str, value: str) -> None:
    nvsets = [each for each in element.iterfind("meta_attributes") if each.get("id-ref") is None]
    nvset = next((each for each in nvsets if each.find("rule") is None), None)
    used_ids = {each.get("id") for each in element.getroottree().iter(etree.Element)}
    last_tail: str | None
    if nvset is None:
        nvset = etree.Element("meta_attributes", {"id": _unused_id(f"{element.get('id')}-meta_attributes", used_ids)})
        nvset.tail = last_tail = element.text
        nvset.text = f"{element.text}  " if element.text else None
        element.insert(0, nvset)
    else:
        found = next((each for each in nvset.iterfind("nvpair") if each.get("name") == name), None)
        if found is not None:
            found.set("value", value)
            return
        last_tail = nvset[-1].tail if len(nvset) else None
        if len(nvset):
            nvset[-1].tail = nvset.text
    pair = etree.SubElement(nvset, "nvpair")
    pair.set("id", _unused_id(f"{nvset.get('id')}-{name}", used_ids))
    pair.set("name", name)
    pair.set("value", value)
    pair.tail = last_tail


def _unused_id(desired: str, used_ids: set[str | None]) -> str:
    number, name = 0, desired
    while name in used_ids:
        name, number = f"{desired}-{number}", number + 1
    return name


def _remove(element: etree._Element) -> None:
    parent = element.getparent()
    if parent is None:
        return
    before = element.getprevious()
    # Drop the whitespace before the element and keep the whitespace after it.
    if before is not None:
        before.tail = element.tail
    else:
        parent.text = element.tail
    element.tail = None
    parent.remove(element)


def _repair_crm(document: Document, text: str, findings: list[Finding]) -> str:
    source = _CrmText(document, text)
    for repair in _unique_repairs(findings):
        source.apply(repair)
    return source.text()


class _CrmText:
    """Editable crmsh text. Deleted lines become None, so that the document's line numbers stay valid."""

    def __init__(self, document: Document, text: str) -> None:
        self._document = document
        self._lines: list[str | None] = list(text.split("\n"))
        self._end_lines: dict[int, int] = {}
        self._xml_lines: set[int] = set()
        for command in commands(text, document.name):
            self._end_lines[command.line] = command.starts[-1][1]
            if command.text.startswith("xml"):
                self._xml_lines.update(range(command.line, command.starts[-1][1] + 1))

    def text(self) -> str:
        """Return the edited text."""
        return "\n".join(line for line in self._lines if line is not None)

    def apply(self, repair: Repair) -> None:
        """Apply *repair*. Raises Problem if it cannot be expressed as a line edit."""
        number = self._document.line(repair.element) or 1
        if number in self._xml_lines:
            raise self._unsupported(number)
        if isinstance(repair, SetAttribute):
            self._set_attribute(number, repair)
        elif isinstance(repair, SetMeta):
            self._set_meta(number, repair)
        elif isinstance(repair, Rename):
            self._replace(number, r"^(\s*)(?:ms|master)(?=\s)", rf"\g<1>{repair.tag}")
        elif repair.element.getparent() is not None and repair.element.tag == "nvpair":
            raise self._unsupported(number)
        else:
            for index in range(number, self._end_lines.get(number, number) + 1):
                self._lines[index - 1] = None

    def _set_attribute(self, number: int, repair: SetAttribute) -> None:
        """Replace ``name=old`` with ``name=new``, or a ``:role`` suffix. It must occur exactly once on the line."""
        element, value = repair.element, repair.value
        if value is None:
            raise self._unsupported(number)
        if element.tag == "nvpair":
            name, old = element.get("name", ""), element.get("value", "")
            desired = f"{value}={old}" if repair.name == "name" else f"{name}={value}"
        else:
            name, old = repair.name, element.get(repair.name, "")
            desired = f"{name}={value}"
        if name.endswith("role") and element.tag in ("rsc_colocation", "resource_set", "rsc_ticket"):
            self._replace(number, rf":{re.escape(old)}(?!\S)", f":{value}")
        else:
            self._replace(number, rf"(?<!\S)\$?{re.escape(name)}=([\"']?){re.escape(old)}\1(?!\S)", desired)

    def _set_meta(self, number: int, repair: SetMeta) -> None:
        for pair in repair.element.iterfind("meta_attributes/nvpair"):
            if pair.get("name") == repair.name:
                self.apply(SetAttribute(pair, "value", repair.value))
                return
        last = self._end_lines.get(number, number)
        setting = f"{repair.name}={repair.value}"
        for index in range(number, last + 1):
            line = self._lines[index - 1] or ""
            # Skip a "meta" keyword that is followed by an id-ref, a score or a rule.
            match = re.search(r"(?<!\S)meta(?:\s+\$id=\S+)?(?=\s+[^$\s:]+=)", line)
            if match is not None:
                self._lines[index - 1] = f"{line[: match.end()]} {setting}{line[match.end() :]}"
                return
        self._lines[last - 1] = f"{(self._lines[last - 1] or '').rstrip()} \\\n\tmeta {setting}"

    def _replace(self, number: int, pattern: str, desired: str) -> None:
        changed, count = re.subn(pattern, desired, self._lines[number - 1] or "")
        if count != 1:
            raise self._unsupported(number)
        self._lines[number - 1] = changed

    def _unsupported(self, number: int) -> Problem:
        return Problem(
            f"{self._document.name}:{number}: cannot be fixed automatically in crmsh text; run --fix on the XML "
            "(cibadmin --query), edit the line manually, or skip the rule with --ignore"
        )
