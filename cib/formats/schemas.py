"""Validate a CIB against the RELAX NG schemas of the installed Pacemaker."""

from __future__ import annotations

import copy
from functools import cache
from pathlib import Path

from lxml import etree

from quorate.lib.version import version_tuple

SCHEMAS = Path("/usr/share/pacemaker")
_LEGACY_SCHEMAS = ("pacemaker-2.10", "pacemaker-1.2")
"""The last schemas before each removal of syntax. Pacemaker upgrades them when it reads a CIB."""


@cache
def newest_schema() -> str | None:
    """Return the name of the newest installed schema, or None if Pacemaker is not installed."""
    names = (path.stem for path in SCHEMAS.glob("pacemaker-[0-9]*.rng"))
    return max(names, key=lambda name: version_tuple(name.removeprefix("pacemaker-")), default=None)


def matching_schema(root: etree._Element) -> str:
    """Return an installed schema that accepts *root*, preferring its own. Return its own if none does."""
    own = root.get("validate-with", "")
    for name in (own, *_LEGACY_SCHEMAS):
        grammar = _grammar(name)
        if grammar is not None and grammar.validate(root):
            return name
    return own


def schema_error(root: etree._Element) -> tuple[etree._Element, str] | None:
    """Return (element, message) for a violation of the CIB's schema; None if it is valid or the schema is missing."""
    grammar = _grammar(root.get("validate-with", ""))
    if grammar is None or grammar.validate(with_required_parts(root)):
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
    root = etree.Element("cib")
    configuration = etree.SubElement(root, "configuration")
    configuration.extend(etree.Element(tag) for tag in ("crm_config", "nodes", "resources", "constraints"))
    nvset = etree.SubElement(configuration[0], "cluster_property_set", id="set")
    etree.SubElement(nvset, "nvpair", id="pair", name=name, value=value)
    return grammar.validate(with_required_parts(root))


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
