"""Validate a CIB against the RELAX NG schemas of the installed Pacemaker."""

from __future__ import annotations

import copy
import re
from functools import cache
from pathlib import Path

from lxml import etree

SCHEMAS = Path("/usr/share/pacemaker")
_LEGACY_SCHEMAS = ("pacemaker-2.10", "pacemaker-1.2")
"""The last schemas before each removal of syntax. Pacemaker upgrades them when it reads a CIB."""
_COMMON_SCHEMA = "pacemaker-3.9"
"""The newest schema that every supported cluster can read. This is the last schema of Debian 12's Pacemaker 2.1.5."""


def schema_version(name: str) -> tuple[int, ...]:
    """Return (3, 7) for ``pacemaker-3.7``, and () for a name without a version, such as ``none``."""
    match = re.fullmatch(r"pacemaker-([0-9]{1,9})\.([0-9]{1,9})", name)
    return (int(match[1]), int(match[2])) if match else ()


def readable_schema(current: str, wanted: str) -> str:
    """Return the newest schema, up to *wanted*, that a cluster with the schema *current* can certainly read.

    A name without a version gives *current*. The schemas on this machine say nothing about those on the nodes.
    """
    if not schema_version(wanted):
        return current or wanted
    limit = max(current, _COMMON_SCHEMA, key=schema_version)
    return min(wanted, limit, key=schema_version)


@cache
def newest_schema() -> str | None:
    """Return the name of the newest installed schema, or None if Pacemaker is not installed."""
    names = (path.stem for path in SCHEMAS.glob("pacemaker-[0-9]*.rng"))
    return max(names, key=schema_version, default=None)


def matching_schema(root: etree._Element) -> str:
    """Return an installed schema that accepts *root*.

    Prefer the schema that *root* names. That schema is also returned if no schema accepts *root*.
    """
    own = root.get("validate-with", "")
    for name in (own, *_LEGACY_SCHEMAS):
        grammar = _grammar(name)
        if grammar is not None and grammar.validate(root):
            return name
    return own


def schema_error(root: etree._Element) -> tuple[etree._Element, str] | None:
    """Return (element, message) for a violation of the CIB's schema; None if it is valid or the schema is missing."""
    grammar = _grammar(root.get("validate-with", ""))
    if grammar is None or grammar.validate(with_required_parts(with_empty_status(root))):
        return None
    # An error is repeated for every ancestor element, so report the deepest one.
    error = max(grammar.error_log, key=lambda entry: (entry.path or "").count("/"))
    # libxml2 does not say which nvpair it rejected, so try each property on its own.
    if _accepts_property(grammar, "cluster-name", "test"):
        for pair in root.iterfind("configuration/crm_config/cluster_property_set/nvpair[@name]"):
            if not _accepts_property(grammar, pair.get("name", ""), pair.get("value", "")):
                return pair, f"the cluster property {pair.get('name')} is obsolete or has an obsolete value"
    matches = root.getroottree().xpath(error.path) if error.path else []
    element = matches[0] if isinstance(matches, list) and matches and isinstance(matches[0], etree._Element) else root
    return element, " ".join(error.message.split())


def _accepts_property(grammar: etree.RelaxNG, name: str, value: str) -> bool:
    # Pacemaker 3 requires this attribute. Its value may differ from the schema of *grammar*.
    root = etree.Element("cib", {"validate-with": _LEGACY_SCHEMAS[0]})
    configuration = etree.SubElement(root, "configuration")
    configuration.extend(etree.Element(tag) for tag in ("crm_config", "nodes", "resources", "constraints"))
    nvset = etree.SubElement(configuration[0], "cluster_property_set", id="set")
    etree.SubElement(nvset, "nvpair", id="pair", name=name, value=value)
    return grammar.validate(with_required_parts(root))


def with_empty_status(root: etree._Element) -> etree._Element:
    """Return a copy of *root* with nothing in its status section, which libxml2 validates in quadratic time."""
    emptied = copy.deepcopy(root)
    for status in emptied.iterfind("status"):
        del status[:]
    return emptied


def with_required_parts(root: etree._Element) -> etree._Element:
    """Return *root*, or a copy with the missing epochs and status section that Pacemaker would add on loading."""
    missing = {name: "0" for name in ("admin_epoch", "epoch", "num_updates") if root.get(name) is None}
    if not missing and root.find("status") is not None:
        return root
    completed = copy.deepcopy(root)
    completed.attrib.update(missing)
    if completed.find("status") is None:
        etree.SubElement(completed, "status")
    return completed


@cache
def _grammar(name: str) -> etree.RelaxNG | None:
    path: Path = SCHEMAS / f"{name}.rng"
    if not name.startswith("pacemaker-") or "/" in name or not path.is_file():
        return None
    return etree.RelaxNG(etree.parse(str(path)))
