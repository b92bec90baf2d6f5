"""Translate the configuration syntax of Pacemaker 3 for an older ``crm_simulate``."""

from __future__ import annotations

import re

from lxml import etree

from quorate.cib.formats.safe_xml import parse_xml
from quorate.cib.formats.schemas import newest_schema, schema_version
from quorate.cib.query.cluster import read_cib
from quorate.cib.query.properties import RENAMED_PROPERTIES, accepts_new_names

_SCHEMA = re.compile(r"""validate-with=["'](pacemaker-\d+\.\d+)""")
_FENCE_POLICY = re.compile(r'no-quorum-policy[^<]*value="fence"|value="fence"[^<]*no-quorum-policy')


def translate_newer_syntax(cib: str) -> str:
    """Return the XML *cib* with an installed schema, and with property names and values that all versions accept."""
    declared = _SCHEMA.search(cib)
    too_new = declared and _is_too_new(declared[1])
    if not too_new and not _FENCE_POLICY.search(cib) and not any(name in cib for name in RENAMED_PROPERTIES):
        return cib
    root = parse_xml(cib)
    use_installed_schema(root)
    pairs = root.findall("configuration/crm_config/cluster_property_set/nvpair")
    properties = read_cib(root).properties
    renamed = {new: old for new, old in RENAMED_PROPERTIES.items() if new in properties}
    for pair in pairs:
        name = pair.get("name", "")
        if (name, pair.get("value")) == ("no-quorum-policy", "fence"):
            pair.set("value", "suicide")
        elif name in renamed.values():
            pair.set("value", properties[name].value)
        elif name in renamed and accepts_new_names(properties):
            pair.set("name", renamed[name])
    return etree.tostring(root, encoding="unicode")


def use_installed_schema(root: etree._Element) -> None:
    """Change the ``<cib>`` element *root* to the newest installed schema, if its own is newer than that."""
    if not _is_too_new(root.get("validate-with", "")):
        return
    root.set("validate-with", newest_schema() or "")
    # Older schemas require a score even on the rules where it has no meaning.
    for rule in root.xpath("configuration//rule[@id][not(@score or @score-attribute)]"):
        rule.set("score", "0")


def _is_too_new(schema: str) -> bool:
    newest = newest_schema()
    return newest is not None and schema_version(schema) > schema_version(newest)
