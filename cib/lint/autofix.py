"""Carries out repairs: on the XML, which otherwise stays as it is, or on crmsh text where that is simple."""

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

# What may stand before the root element: blanks, a declaration, comments, a document type.
_PROLOG = re.compile(r"(?:\ufeff|\s+|<\?.*?\?>|<!--.*?-->|<![A-Z][^>]*>)*", re.DOTALL)


def mend(document: Document, text: str, findings: Iterable[Finding]) -> tuple[str, list[Finding]]:
    """*text*, the source of *document*, after the repairs of *findings*; and the findings that were repaired.

    In XML everything else stays: comments, order, blanks. Of crmsh text only single lines are changed. The
    document's own tree is not changed. Raises :class:`Problem` when crmsh text cannot be mended that way.
    """
    mended = [finding for finding in findings if finding.repairs]
    if not mended:
        return text, []
    if document.form == "crm":
        return _mend_crm(document, text, mended), mended
    return _mend_xml(document, text, mended), mended


def _mend_xml(document: Document, text: str, findings: list[Finding]) -> str:
    prolog = _PROLOG.match(text)
    assert prolog is not None
    start = prolog.end()
    copy = parse_xml(text[start:])
    end = text.rindex(f"</{copy.tag!s}")
    # The n-th element of the one tree is the n-th of the other.
    root = document.root if copy.tag == "cib" else document.root.find("configuration")
    assert root is not None
    twin = dict(zip(root.iter(), copy.iter(), strict=True))
    for repair in _each(findings):
        _apply(repair, twin[repair.element])
    rest = text[text.index(">", end) + 1 :]
    return text[:start] + etree.tostring(copy, encoding="unicode", with_tail=False) + rest


def _each(findings: Iterable[Finding]) -> list[Repair]:
    """Every repair once: two rules may propose the same."""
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
    holders = [each for each in element.iterfind("meta_attributes") if each.get("id-ref") is None]
    holder = next((each for each in holders if each.find("rule") is None), None)
    taken = {each.get("id") for each in element.getroottree().iter(etree.Element)}
    last_tail: str | None
    if holder is None:
        holder = etree.Element("meta_attributes", {"id": _free(f"{element.get('id')}-meta_attributes", taken)})
        holder.tail = last_tail = element.text
        holder.text = f"{element.text}  " if element.text else None
        element.insert(0, holder)
    else:
        found = next((each for each in holder.iterfind("nvpair") if each.get("name") == name), None)
        if found is not None:
            found.set("value", value)
            return
        last_tail = holder[-1].tail if len(holder) else None
        if len(holder):
            holder[-1].tail = holder.text
    pair = etree.SubElement(holder, "nvpair")
    pair.set("id", _free(f"{holder.get('id')}-{name}", taken))
    pair.set("name", name)
    pair.set("value", value)
    pair.tail = last_tail


def _free(wanted: str, taken: set[str | None]) -> str:
    number, name = 0, wanted
    while name in taken:
        name, number = f"{wanted}-{number}", number + 1
    return name


def _remove(element: etree._Element) -> None:
    parent = element.getparent()
    if parent is None:
        return
    before = element.getprevious()
    # The blanks before it go with it; those after it stay.
    if before is not None:
        before.tail = element.tail
    else:
        parent.text = element.tail
    element.tail = None
    parent.remove(element)


def _mend_crm(document: Document, text: str, findings: list[Finding]) -> str:
    source = _CrmText(document, text)
    for repair in _each(findings):
        source.apply(repair)
    return source.text()


class _CrmText:
    """The lines of crmsh text, changed one at a time so that all numbers of lines stay good."""

    def __init__(self, document: Document, text: str) -> None:
        self._document = document
        self._lines: list[str | None] = list(text.split("\n"))
        self._last: dict[int, int] = {}
        self._raw: set[int] = set()
        for command in commands(text, document.name):
            self._last[command.line] = command.starts[-1][1]
            if command.text.startswith("xml"):
                self._raw.update(range(command.line, command.starts[-1][1] + 1))

    def text(self) -> str:
        """What the text is now."""
        return "\n".join(line for line in self._lines if line is not None)

    def apply(self, repair: Repair) -> None:
        """Change the text; :class:`Problem` where it is not simple."""
        number = self._document.line(repair.element) or 1
        if number in self._raw:
            raise self._refusal(number)
        if isinstance(repair, SetAttribute):
            self._set_word(number, repair)
        elif isinstance(repair, SetMeta):
            self._set_meta(number, repair)
        elif isinstance(repair, Rename):
            self._replace(number, r"^(\s*)(?:ms|master)(?=\s)", rf"\g<1>{repair.tag}")
        elif repair.element.getparent() is not None and repair.element.tag == "nvpair":
            raise self._refusal(number)
        else:
            for index in range(number, self._last.get(number, number) + 1):
                self._lines[index - 1] = None

    def _set_word(self, number: int, repair: SetAttribute) -> None:
        """Change ``name=old`` into ``name=new``, or a role after a colon, where that stands once on the line."""
        element, value = repair.element, repair.value
        if value is None:
            raise self._refusal(number)
        if element.tag == "nvpair":
            name, old = element.get("name", ""), element.get("value", "")
            wanted = f"{value}={old}" if repair.name == "name" else f"{name}={value}"
        else:
            name, old = repair.name, element.get(repair.name, "")
            wanted = f"{name}={value}"
        if name.endswith("role") and element.tag in ("rsc_colocation", "resource_set", "rsc_ticket"):
            self._replace(number, rf":{re.escape(old)}(?!\S)", f":{value}")
        else:
            self._replace(number, rf"(?<!\S)\$?{re.escape(name)}=([\"']?){re.escape(old)}\1(?!\S)", wanted)

    def _set_meta(self, number: int, repair: SetMeta) -> None:
        for pair in repair.element.iterfind("meta_attributes/nvpair"):
            if pair.get("name") == repair.name:
                self.apply(SetAttribute(pair, "value", repair.value))
                return
        last = self._last.get(number, number)
        word = f"{repair.name}={repair.value}"
        for index in range(number, last + 1):
            line = self._lines[index - 1] or ""
            # Not where the words after 'meta' are a reference, a score or a rule.
            match = re.search(r"(?<!\S)meta(?:\s+\$id=\S+)?(?=\s+[^$\s:]+=)", line)
            if match is not None:
                self._lines[index - 1] = f"{line[: match.end()]} {word}{line[match.end() :]}"
                return
        self._lines[last - 1] = f"{(self._lines[last - 1] or '').rstrip()} \\\n\tmeta {word}"

    def _replace(self, number: int, pattern: str, wanted: str) -> None:
        changed, count = re.subn(pattern, wanted, self._lines[number - 1] or "")
        if count != 1:
            raise self._refusal(number)
        self._lines[number - 1] = changed

    def _refusal(self, number: int) -> Problem:
        return Problem(
            f"{self._document.name}:{number}: cannot be mended in crmsh text; mend the XML (cibadmin --query), "
            "or change it by hand and leave the rule out with --ignore"
        )
