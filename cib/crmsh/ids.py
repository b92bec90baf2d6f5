"""The ids that crmsh 4.4 gives to what has none in its text (crmsh's idmgmt.py and fix_node_ids in cibconfig.py)."""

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
_WITHOUT = {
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
_HINTS = {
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


class Ids:
    """The ids in use; gives new ones."""

    def __init__(self) -> None:
        self._used: set[str] = set()
        self._next: dict[str, int] = {}

    def fill(self, element: etree._Element, prefix: str | None = None) -> None:
        """Give *element* and everything below it the ids that they lack."""
        self._fill(element, _HINTS.get(str(element.tag), "") if prefix is None else prefix)

    def _fill(self, element: etree._Element, prefix: str) -> None:
        if element.tag not in _WITHOUT and "id-ref" not in element.attrib:
            given = element.get("id") or element.get("uname")
            identifier = given or self._new(element, prefix)
            self._used.add(identifier)
            if element.get("id") is None:
                # The id comes first, as crmsh and everybody else writes it.
                others = dict(element.attrib)
                element.attrib.clear()
                element.set("id", identifier)
                for name, value in others.items():
                    element.set(name, value)
        below = element.get("uname") if element.tag == "node" else None
        below = below or element.get("id") or prefix
        for child in element:
            if isinstance(child.tag, str):
                self._fill(child, below)

    def _new(self, element: etree._Element, prefix: str) -> str:
        if prefix.isdigit() and element.tag != "node":
            prefix = f"num-{prefix}"
        if element.tag == "nvpair":
            wanted = f"{prefix}-{element.get('name')}"
        elif element.tag == "op":
            wanted = "-".join(part for part in (prefix, element.get("name"), element.get("interval")) if part)
        else:
            suffix = _SUFFIX.get(str(element.tag), "")
            wanted = f"{prefix}-{suffix}" if suffix else prefix
        if wanted not in self._used:
            return wanted
        count = self._next.get(wanted, 0)
        while f"{wanted}-{count}" in self._used:
            count += 1
        self._next[wanted] = count + 1
        return f"{wanted}-{count}"
