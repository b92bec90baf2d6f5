"""Merge a new configuration into a copy of a cluster's CIB, and identify configuration versions."""

from __future__ import annotations

import copy
import hashlib
from dataclasses import dataclass

from lxml import etree

from quorate.cib.canonical.normalize import configuration
from quorate.cib.canonical.values import PACEMAKER_MANAGED_PROPERTIES
from quorate.cib.formats.safe_xml import parse_xml
from quorate.cib.formats.schemas import readable_schema, schema_version
from quorate.cib.query.cluster import read_cib
from quorate.cib.query.nvpairs import BOOTSTRAP_OPTIONS, value
from quorate.cib.query.values import number


@dataclass(frozen=True)
class Version:
    """Identifies a cluster (name, nodes) and one version of its configuration (epochs, content digest)."""

    cluster: str
    nodes: tuple[str, ...]
    admin_epoch: int
    epoch: int
    digest: str


def version(cib: etree._Element) -> Version:
    """Return the version of the configuration in *cib*."""
    view = read_cib(cib)
    return Version(
        cluster=value(view.properties, "cluster-name") or "",
        nodes=tuple(sorted(node.name for node in view.nodes)),
        admin_epoch=number(cib.get("admin_epoch")) or 0,
        epoch=number(cib.get("epoch")) or 0,
        digest=digest(cib),
    )


def digest(cib: etree._Element) -> str:
    """Return the SHA-256 of the configuration section, ignoring whitespace, comments and attribute order."""
    stripped = parse_xml(etree.tostring(configuration(cib)), remove_blank_text=True, remove_comments=True)
    return hashlib.sha256(etree.tostring(stripped, method="c14n")).hexdigest()


def merge_configuration(current: etree._Element, new: etree._Element) -> etree._Element:
    """Return a copy of the CIB *current* with the configuration section of *new*.

    What Pacemaker maintains is preserved: status, epochs, properties such as ``dc-version``, node ids and types, and
    remote node entries. The schema is that of :func:`merged_schema`.
    """
    result = copy.deepcopy(current)
    old = configuration(result)
    section = copy.deepcopy(configuration(new))
    _preserve_managed_properties(old, section)
    _preserve_nodes(old, section)
    result.replace(old, section)
    result.set("validate-with", merged_schema(current.get("validate-with", ""), new.get("validate-with", "")))
    return result


def merged_schema(current: str, new: str) -> str:
    """Return the cluster's schema *current*, raised towards the schema *new* as far as the cluster can read it."""
    if not schema_version(current):
        return current or new
    return max(current, readable_schema(current, new), key=schema_version)


def set_node_id(node: etree._Element, identifier: str) -> None:
    """Change the id of *node* and of its sets. ``crm_attribute`` fails if another node has the set ``nodes-ID``."""
    prefix = f"nodes-{node.get('id')}"
    for element in node.iterdescendants(etree.Element):
        if f"{element.get('id')}-".startswith(f"{prefix}-"):
            element.set("id", f"nodes-{identifier}{element.get('id', '').removeprefix(prefix)}")
    node.set("id", identifier)


def _preserve_managed_properties(old: etree._Element, new: etree._Element) -> None:
    config = new.find("crm_config")
    if config is None:
        config = etree.Element("crm_config")
        new.insert(0, config)
    current = {
        pair.get("name", ""): pair
        for pair in old.iterfind("crm_config/cluster_property_set/nvpair")
        if pair.get("name") in PACEMAKER_MANAGED_PROPERTIES
    }
    for pair in config.findall("cluster_property_set/nvpair"):
        name = pair.get("name", "")
        parent = pair.getparent()
        existing = current.pop(name, None) if name in PACEMAKER_MANAGED_PROPERTIES else None
        if name == "cluster-name":  # The new configuration may override the name.
            continue
        if existing is not None:
            pair.set("value", existing.get("value", ""))
        elif name in PACEMAKER_MANAGED_PROPERTIES and parent is not None:
            parent.remove(pair)
    if not current:
        return
    target = config.find(f"cluster_property_set[@id='{BOOTSTRAP_OPTIONS}']")
    if target is None:
        target = etree.Element("cluster_property_set", {"id": BOOTSTRAP_OPTIONS})
        config.insert(0, target)
    for pair in current.values():
        target.append(copy.deepcopy(pair))


def _preserve_nodes(old: etree._Element, new: etree._Element) -> None:
    nodes = new.find("nodes")
    if nodes is None:
        nodes = etree.Element("nodes")
        new.insert(1, nodes)
    current = {node.get("uname", ""): node for node in old.iterfind("nodes/node")}
    configured = {node.get("uname", ""): node for node in nodes.iterfind("node")}
    for name, node in configured.items():
        existing = current.get(name)
        if existing is None:
            continue
        set_node_id(node, existing.get("id", ""))
        if existing.get("type") is not None:
            node.set("type", existing.get("type", ""))
    for name, node in current.items():
        if name not in configured and node.get("type") == "remote":
            nodes.append(copy.deepcopy(node))
