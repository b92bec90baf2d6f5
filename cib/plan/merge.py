"""A new configuration put into the CIB that a cluster holds. Pure."""

from __future__ import annotations

import copy
import hashlib
import re
from dataclasses import dataclass

from lxml import etree

from quorate.cib.canonical.normalize import configuration
from quorate.cib.canonical.values import OWN_PROPERTIES, is_mark
from quorate.cib.generate.xml import BOOTSTRAP_OPTIONS
from quorate.cib.query.cluster import read_cib
from quorate.cib.query.nvpairs import value
from quorate.cib.safe_xml import parse_xml

_SCHEMA = re.compile(r"pacemaker-(\d+)\.(\d+)")


@dataclass(frozen=True)
class Version:
    """Which cluster's configuration, and which one of them: *digest* is its content's, the epochs its counters."""

    cluster: str
    nodes: tuple[str, ...]
    admin_epoch: int
    epoch: int
    digest: str


def version(cib: etree._Element) -> Version:
    """The version of the configuration in *cib*."""
    view = read_cib(cib)
    return Version(
        cluster=value(view.properties, "cluster-name") or "",
        nodes=tuple(sorted(node.name for node in view.nodes)),
        admin_epoch=_number(cib, "admin_epoch"),
        epoch=_number(cib, "epoch"),
        digest=digest(cib),
    )


def digest(cib: etree._Element) -> str:
    """SHA-256 of the configuration in *cib*, whatever the white space and the order of attributes."""
    bare = parse_xml(etree.tostring(configuration(cib)), remove_blank_text=True, remove_comments=True)
    return hashlib.sha256(etree.tostring(bare, method="c14n")).hexdigest()


def merged(held: etree._Element, new: etree._Element) -> etree._Element:
    """The CIB *held* by a cluster (its status and counters too) with the configuration of *new* in it.

    Carried over from *held* is what nobody configures: Pacemaker's own properties, the nodes' ids and kinds, our
    agents' marks on them, remote nodes that Pacemaker has entered itself. The schema is the newer one of both.
    """
    result = copy.deepcopy(held)
    old = configuration(result)
    fresh = copy.deepcopy(configuration(new))
    _own_properties(old, fresh)
    _nodes(old, fresh)
    _marks(old, fresh)
    result.replace(old, fresh)
    result.set("validate-with", newer_schema(held.get("validate-with", ""), new.get("validate-with", "")))
    return result


def with_marks(held: etree._Element, former: etree._Element) -> etree._Element:
    """The configuration of *former*, as it was, but with the marks that our agents have set in the CIB *held*.

    What they say of the nodes' data is true now, whatever the configuration was.
    """
    result = copy.deepcopy(configuration(former))
    _marks(configuration(held), result)
    return result


def newer_schema(one: str, other: str) -> str:
    """The newer of two schemas (``pacemaker-3.7``); *one* when they cannot be compared."""
    first, second = _SCHEMA.fullmatch(one), _SCHEMA.fullmatch(other)
    if first is None or second is None:
        return one or other
    return max((one, other), key=lambda name: tuple(int(part) for part in name.removeprefix("pacemaker-").split(".")))


def _marks(old: etree._Element, fresh: etree._Element) -> None:
    for stale in fresh.xpath("nodes/node/instance_attributes/nvpair"):
        holder = stale.getparent()
        if is_mark(stale.get("name", "")):
            holder.remove(stale)
            if len(holder) == 0:
                holder.getparent().remove(holder)
    nodes = {node.get("uname", ""): node for node in fresh.iterfind("nodes/node")}
    for node in old.iterfind("nodes/node"):
        target = nodes.get(node.get("uname", ""))
        if target is None:
            continue
        for attributes in node.iterfind("instance_attributes"):
            marks = [pair for pair in attributes.iterfind("nvpair") if is_mark(pair.get("name", ""))]
            if marks:
                _attributes(target, attributes.get("id", "")).extend(copy.deepcopy(mark) for mark in marks)


def _attributes(node: etree._Element, identifier: str) -> etree._Element:
    """The set of attributes with this id, which is where crm_attribute finds them again."""
    for attributes in node.iterfind("instance_attributes"):
        if attributes.get("id") == identifier:
            return attributes
    return etree.SubElement(node, "instance_attributes", {"id": identifier})


def _number(cib: etree._Element, name: str) -> int:
    value = cib.get(name, "0")
    return int(value) if value.isdigit() else 0


def _own_properties(old: etree._Element, fresh: etree._Element) -> None:
    config = fresh.find("crm_config")
    if config is None:
        config = etree.Element("crm_config")
        fresh.insert(0, config)
    held = {
        pair.get("name", ""): pair
        for pair in old.iterfind("crm_config/cluster_property_set/nvpair")
        if pair.get("name") in OWN_PROPERTIES
    }
    for pair in config.findall("cluster_property_set/nvpair"):
        name = pair.get("name", "")
        parent = pair.getparent()
        known = held.pop(name, None) if name in OWN_PROPERTIES else None
        if name == "cluster-name":  # this one may be given
            continue
        if known is not None:
            pair.set("value", known.get("value", ""))
        elif name in OWN_PROPERTIES and parent is not None:
            parent.remove(pair)
    if not held:
        return
    target = config.find(f"cluster_property_set[@id='{BOOTSTRAP_OPTIONS}']")
    if target is None:
        target = etree.Element("cluster_property_set", {"id": BOOTSTRAP_OPTIONS})
        config.insert(0, target)
    for pair in held.values():
        target.append(copy.deepcopy(pair))


def _nodes(old: etree._Element, fresh: etree._Element) -> None:
    nodes = fresh.find("nodes")
    if nodes is None:
        nodes = etree.Element("nodes")
        fresh.insert(1, nodes)
    held = {node.get("uname", ""): node for node in old.iterfind("nodes/node")}
    given = {node.get("uname", ""): node for node in nodes.iterfind("node")}
    for name, node in given.items():
        known = held.get(name)
        if known is None:
            continue
        node.set("id", known.get("id", ""))
        if known.get("type") is not None:
            node.set("type", known.get("type", ""))
    for name, node in held.items():
        if name not in given and node.get("type") == "remote":
            nodes.append(copy.deepcopy(node))
