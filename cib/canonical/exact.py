"""Whether two CIBs are written alike, to the last id: what went into a cluster, and what it holds.

Whether they *mean* the same under other ids is asked of :mod:`quorate.cib.canonical.normalize`.
"""

from __future__ import annotations

import difflib

from lxml import etree

from quorate.cib.canonical.normalize import configuration
from quorate.cib.canonical.values import OWN_PROPERTIES

_ORDERED = {"group", "resource_set", "rule"}


def canonical(xml: str | bytes) -> str:
    """The configuration section of *xml* (a whole CIB or the section) in one form, one element per line.

    Left out: the order of attributes, and of elements where it has no meaning; counters and status; the
    properties that Pacemaker writes itself; a node's type and attributes (such as standby); empty containers.
    Raises Problem when there is no configuration in it.
    """
    return "\n".join(_lines(configuration(xml), 0)) + "\n"


def difference(generated: str | bytes, held: str | bytes) -> str:
    """A unified diff of the canonical forms; empty when both ask for the same."""
    return "".join(
        difflib.unified_diff(
            canonical(generated).splitlines(keepends=True),
            canonical(held).splitlines(keepends=True),
            "generated",
            "held by the cluster",
        )
    )


def _lines(element: etree._Element, depth: int) -> list[str]:
    attributes = {str(name): str(value) for name, value in element.items()}
    children = [child for child in element if isinstance(child.tag, str) and not _own(child)]
    if element.tag == "node" and depth == 2:
        attributes.pop("type", None)
        children = []
    blocks = [lines for child in children if (lines := _lines(child, depth + 1))]
    if element.tag not in _ORDERED:
        blocks.sort()
    if not blocks and not attributes and depth > 0:
        return []
    shown = "".join(f' {name}="{value}"' for name, value in sorted(attributes.items()))
    return ["  " * depth + f"<{element.tag!s}{shown}>", *(line for block in blocks for line in block)]


def _own(element: etree._Element) -> bool:
    return (
        element.tag == "nvpair"
        and element.get("name") in OWN_PROPERTIES
        and (parent := element.getparent()) is not None
        and parent.tag == "cluster_property_set"
    )
