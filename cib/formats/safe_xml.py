"""Parsing of XML from untrusted sources. Before version 5, lxml reads the files that entities name by default."""

from __future__ import annotations

from lxml import etree

MAX_DEPTH = 100
"""The limit for nested elements. A CIB has about ten levels, and the code that reads rules is recursive."""
_TOO_DEEP = "/*" * (MAX_DEPTH + 1)


def parse_xml(text: str | bytes, *, remove_blank_text: bool = False, remove_comments: bool = False) -> etree._Element:
    """Parse a UTF-8 document without reading any file or URL that it refers to.

    Raises:
        etree.XMLSyntaxError: The document is malformed, is nested too deeply, or declares or uses a custom entity.
    """
    data = text.encode() if isinstance(text, str) else text
    # Checked before parsing, because libxml2 always expands internal entities in attribute values.
    before, declaration, _ = data.partition(b"<!ENTITY")
    if declaration:
        raise _entity_error(before.count(b"\n") + 1)
    parser = etree.XMLParser(
        encoding="utf-8",
        resolve_entities=False,
        no_network=True,
        huge_tree=True,
        remove_blank_text=remove_blank_text,
        remove_comments=remove_comments,
    )
    try:
        root = etree.fromstring(data, parser)
    except etree.XMLSyntaxError as error:
        # libxml2 has its own, higher limit for nesting. Its error message recommends an option that the user cannot
        # set.
        if error.msg.startswith("Excessive depth"):
            raise _depth_error(error.lineno or 1) from None
        raise
    for element in root.xpath(_TOO_DEEP):
        raise _depth_error(element.sourceline or 1)
    for reference in root.iter(etree.Entity):
        raise _entity_error(reference.sourceline or 1)
    return root


def _depth_error(line: int) -> etree.XMLSyntaxError:
    message = f"elements are nested too deeply; the limit is {MAX_DEPTH} levels"
    return etree.XMLSyntaxError(message, etree.ErrorTypes.ERR_INTERNAL_ERROR, line, 1)


def _entity_error(line: int) -> etree.XMLSyntaxError:
    return etree.XMLSyntaxError("XML entities are not allowed", etree.ErrorTypes.ERR_ENTITY_PROCESSING, line, 1)
