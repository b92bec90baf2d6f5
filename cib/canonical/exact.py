"""Compare two configurations literally, including ids, to check that a cluster stored exactly what was loaded.

For a semantic comparison, see :mod:`quorate.cib.canonical.normalize`.
"""

from __future__ import annotations

import difflib

from lxml import etree

from quorate.cib.canonical.normalize import configuration
from quorate.cib.canonical.values import PACEMAKER_MANAGED_PROPERTIES

_ORDERED = {"group", "resource_set", "rule"}


def canonical(xml: str | bytes) -> str:
    """Serialise the configuration section of *xml* (a CIB or the section itself), one element per line.

    Attributes are sorted, and so are elements outside groups, resource sets and rules. Properties maintained by
    Pacemaker, node types, node attributes and empty containers are omitted. Raises Problem if *xml* is not a CIB.
    """
    return "\n".join(_lines(configuration(xml), 0)) + "\n"


def difference(generated: str | bytes, live: str | bytes) -> str:
    """Return a unified diff of the canonical forms, or an empty string if they are equal."""
    return "".join(
        difflib.unified_diff(
            canonical(generated).splitlines(keepends=True),
            canonical(live).splitlines(keepends=True),
            "generated",
            "live",
        )
    )


def _lines(element: etree._Element, depth: int) -> list[str]:
    attributes = {str(name): str(value) for name, value in element.items()}
    children = [child for child in element if isinstance(child.tag, str) and not _is_managed_property(child)]
    if element.tag == "node" and depth == 2:
        attributes.pop("type", None)
        children = []
    blocks = [lines for child in children if (lines := _lines(child, depth + 1))]
    if element.tag not in _ORDERED:
        blocks.sort()
    if not blocks and not attributes and depth > 0:
        return []
    formatted = "".join(f' {name}="{value}"' for name, value in sorted(attributes.items()))
    return ["  " * depth + f"<{element.tag!s}{formatted}>", *(line for block in blocks for line in block)]


def _is_managed_property(element: etree._Element) -> bool:
    return (
        element.tag == "nvpair"
        and element.get("name") in PACEMAKER_MANAGED_PROPERTIES
        and (parent := element.getparent()) is not None
        and parent.tag == "cluster_property_set"
    )
