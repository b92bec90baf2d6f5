"""Read the ``extra`` section of a topology: raw XML that is checked for ids and secrets and copied into the CIB."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from lxml import etree

from quorate.cib.formats import secret
from quorate.cib.formats.safe_xml import parse_xml
from quorate.cib.formats.yaml_source import Entry, Place
from quorate.cib.topology.names import valid_id

ALLOWED_ELEMENTS = {
    "resources": ("primitive", "group", "clone", "bundle", "template"),
    "constraints": ("rsc_location", "rsc_colocation", "rsc_order", "rsc_ticket"),
}
"""The top-level elements allowed in each CIB section."""

_REFERENCES = ("rsc", "with-rsc", "first", "then")
_REFERENCE_TAGS = ("resource_ref", "obj_ref")
_RESOURCES = ("primitive", "group", "clone", "bundle")


@dataclass(frozen=True)
class Fragment:
    """One raw XML element for the CIB section *section*.

    *ids* are all ids that it defines, and *resources* the resource ids among them. *refers_to* and *nodes* are the
    resource ids and node names that it references.
    """

    section: str
    xml: str
    ids: tuple[str, ...]
    resources: tuple[str, ...]
    refers_to: tuple[str, ...]
    nodes: tuple[str, ...]
    place: Place = field(compare=False)


def read_extra(entry: Entry) -> tuple[Fragment, ...]:
    """Return one fragment per top-level element. Raises Problem with the line of an invalid element."""
    fragments: list[Fragment] = []
    seen: dict[str, Place] = {}
    for section, item in sorted(
        entry.mapping(ALLOWED_ELEMENTS, "section").items(), key=lambda pair: list(ALLOWED_ELEMENTS).index(pair[0])
    ):
        for fragment in _parse_fragments(section, item):
            for identifier in fragment.ids:
                if identifier in seen:
                    raise fragment.place.problem(
                        f"duplicate id {identifier!r}, first given on line {seen[identifier].line}"
                    )
                seen[identifier] = fragment.place
            fragments.append(fragment)
    return tuple(fragments)


def _parse_fragments(section: str, entry: Entry) -> Iterator[Fragment]:
    text = entry.string("XML, as a text block (|)")
    # The wrapper element takes line 1, so the user's text starts on line 2.
    try:
        root = parse_xml(f"<{section}>\n{text}\n</{section}>", remove_comments=True, remove_blank_text=True)
    except etree.XMLSyntaxError as error:
        line = entry.content_line + max((error.lineno or 2) - 2, 0)
        detail = str(error.msg).rpartition(", line")[0] or str(error.msg)
        raise Place(entry.place.file, line, entry.place.key).problem(f"is not well-formed XML: {detail}") from None
    if (root.text or "").strip() or any((child.tail or "").strip() for child in root):
        raise entry.place.problem("has text outside of its XML elements")
    for child in root:
        place = Place(entry.place.file, entry.content_line + (child.sourceline or 2) - 2, entry.place.key)
        yield _read_fragment(section, child, place)


def _read_fragment(section: str, element: etree._Element, place: Place) -> Fragment:
    tag = element.tag
    if tag not in ALLOWED_ELEMENTS[section]:
        description = f"<{tag}>" if isinstance(tag, str) else "a processing instruction"
        raise place.problem(f"{description} is not allowed in {section}; use {', '.join(ALLOWED_ELEMENTS[section])}")
    if element.get("id") is None:
        raise place.problem(f"<{tag}> has no id")
    ids = _validate_elements(element, place)
    references = [child.get("id", "") for child in element.iter(*_REFERENCE_TAGS)]
    nodes = []
    if section == "constraints":
        references += [child.attrib[name] for child in element.iter() for name in _REFERENCES if name in child.attrib]
        nodes = [child.attrib["node"] for child in element.iter("rsc_location") if "node" in child.attrib]
    element.tail = None
    return Fragment(
        section=section,
        xml=etree.tostring(element, encoding="unicode"),
        ids=ids,
        resources=tuple(child.attrib["id"] for child in element.iter(*_RESOURCES) if "id" in child.attrib),
        refers_to=tuple(references),
        nodes=tuple(nodes),
        place=place,
    )


def _validate_elements(root: etree._Element, place: Place) -> tuple[str, ...]:
    """Check *root* and its descendants for bad ids and secrets, and return the ids that they define."""
    ids: list[str] = []
    for element in root.iter():
        if not isinstance(element.tag, str):
            raise place.problem("processing instructions and entities are not allowed")
        identifier = element.get("id")
        if identifier is not None and element.tag not in _REFERENCE_TAGS:
            if not valid_id(identifier):
                raise place.problem(f"{identifier!r} is not a valid id")
            if identifier in ids:
                raise place.problem(f"duplicate id {identifier!r} in one element")
            ids.append(identifier)
        for name, value in secret.named_values(element):
            if refusal := secret.refusal_reason(name, value):
                raise place.problem(f"{root.get('id')}: {refusal}")
    return tuple(ids)
