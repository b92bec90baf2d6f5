"""Generate missing ids as crmsh 4.4 does (idmgmt.py, and fix_node_ids in cibconfig.py)."""

from __future__ import annotations

from lxml import etree

_SUFFIX = {
    "instance_attributes": "instance_attributes",
    "meta_attributes": "meta_attributes",
    "utilization": "utilization",
    "operations": "ops",
    "rule": "rule",
    "expression": "expression",
    "date_expression": "expression",
    "duration": "duration",
    "date_spec": "date_spec",
    "read": "read",
    "write": "write",
    "deny": "deny",
}
_TAGS_WITHOUT_ID = {
    "operations",
    "fencing-topology",
    "network",
    "docker",
    "rkt",
    "podman",
    "storage",
    "select",
    "select_attributes",
    "select_fencing",
    "select_nodes",
    "select_resources",
    "resource_ref",
    "obj_ref",
    "crmsh-ref",
}
_DEFAULT_PREFIXES = {
    "node": "node",
    "primitive": "rsc",
    "template": "rsc",
    "master": "grp",
    "group": "grp",
    "clone": "grp",
    "rsc_location": "location",
    "fencing-topology": "fencing",
    "tags": "tag",
    "alerts": "alert",
}


class IdGenerator:
    """Tracks the ids in use and generates unique new ones."""

    def __init__(self) -> None:
        self._used: set[str] = set()
        self._next: dict[str, int] = {}

    def fill(self, element: etree._Element, prefix: str | None = None) -> None:
        """Add missing ids to *element* and its descendants."""
        self._fill(element, _DEFAULT_PREFIXES.get(str(element.tag), "") if prefix is None else prefix)

    def _fill(self, element: etree._Element, prefix: str) -> None:
        if element.tag not in _TAGS_WITHOUT_ID and "id-ref" not in element.attrib:
            explicit = element.get("id") or element.get("uname")
            identifier = explicit or self._generate(element, prefix)
            self._used.add(identifier)
            if element.get("id") is None:
                # Make id the first attribute, as crmsh does.
                others = dict(element.attrib)
                element.attrib.clear()
                element.set("id", identifier)
                for name, value in others.items():
                    element.set(name, value)
        child_prefix = element.get("uname") if element.tag == "node" else None
        child_prefix = child_prefix or element.get("id") or prefix
        for child in element:
            if isinstance(child.tag, str):
                self._fill(child, child_prefix)

    def _generate(self, element: etree._Element, prefix: str) -> str:
        if prefix.isdigit() and element.tag != "node":
            prefix = f"num-{prefix}"
        if element.tag == "nvpair":
            candidate = f"{prefix}-{element.get('name')}"
        elif element.tag == "op":
            candidate = "-".join(part for part in (prefix, element.get("name"), element.get("interval")) if part)
        else:
            suffix = _SUFFIX.get(str(element.tag), "")
            candidate = f"{prefix}-{suffix}" if suffix else prefix
        if candidate not in self._used:
            return candidate
        count = self._next.get(candidate, 0)
        while f"{candidate}-{count}" in self._used:
            count += 1
        self._next[candidate] = count + 1
        return f"{candidate}-{count}"
