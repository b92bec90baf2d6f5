"""Edit the CIB of a lab."""

from __future__ import annotations

from collections.abc import Collection

from lxml import etree

from quorate.admin.workstation.deploy.cib.objects import without
from quorate.cib.formats.safe_xml import parse_xml


def remove_clones(xml: str, clones: Collection[str]) -> str:
    """Return the CIB *xml* without *clones* and the constraints that refer to them."""
    return etree.tostring(without(parse_xml(xml), clones), encoding="unicode")
