"""Source line numbers for CIB elements that were not parsed from an XML file."""

from __future__ import annotations

from lxml import etree

# libxml2 stores line numbers in 16 bits.
_MAX_LINE = 65_534


def set_source_line(element: etree._Element, line: int | None) -> None:
    """Set the 1-based source line of *element*. 0 or None means unknown."""
    # The attribute is writable, although lxml's type stubs declare it read-only.
    element.sourceline = min(line or 0, _MAX_LINE)  # type: ignore[misc]
