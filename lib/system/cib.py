"""The few CIB settings that agents and the sentinel need, read with the standard library only.

``quorate.cib.query`` is the full reader, but is not installed on nodes. Both are tested against the same cases.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from xml.etree.ElementTree import Element

TRUE = ("true", "on", "yes", "y", "1")
FALSE = ("false", "off", "no", "n", "0")
RETRY_STOP = "quorate-retry-stop"
"""The meta attribute of a primitive whose failed stop is left to the sentinels. That stop has ``on-fail=block``."""
LONGEST_RETRIED_STOP = 300
"""The longest timeout of such a stop, in seconds."""


def fencing_enabled(cib: Element) -> bool:
    """Return whether the cluster fences lost nodes, or false if the CIB has no configuration.

    Since Pacemaker 3.0.2, ``fencing-enabled`` takes precedence over ``stonith-enabled``, whichever sets they are in
    (``cluster_option_value`` in its ``lib/common/options.c``). An older DC ignores the new name.
    """
    configuration = cib.find("configuration")
    if configuration is None:
        return False
    old = _cluster_property(configuration, "stonith-enabled")
    new = _cluster_property(configuration, "fencing-enabled")
    if not accepts_new_property_names(_cluster_property(configuration, "dc-version")):
        new = ""
    return (new or old).lower() not in FALSE


def accepts_new_property_names(dc_version: str) -> bool:
    """Return whether a DC reads the names of Pacemaker 3.0.2. True unless *dc_version* is known to be older."""
    version = re.match(r"(\d{1,4})\.(\d{1,4})\.(\d{1,4})", dc_version)
    return version is None or tuple(map(int, version.groups())) >= (3, 0, 2)


def unmanaged_reason(cib: Element, resource: str, node: str) -> str:
    """Why Pacemaker does not manage the primitive *resource* on *node*; empty if it does."""
    configuration = cib.find("configuration")
    if configuration is None:
        return "the CIB has no configuration"
    if _is_true(_cluster_property(configuration, "maintenance-mode")):
        return "the cluster is in maintenance mode"
    entries = (*configuration.iterfind("nodes/node"), *cib.iterfind("status/node_state"))
    attributes = [
        attribute_set
        for entry in entries
        if entry.get("uname") == node
        for attribute_set in entry.iter("instance_attributes")
    ]
    if any(_is_true(_attribute([attribute_set], configuration, "maintenance")) for attribute_set in attributes):
        return f"node {node} is in maintenance"
    lineage = primitive_and_parents(configuration, resource)
    if _is_true(_meta_attribute(configuration, lineage, "maintenance")):
        return f"{resource} is in maintenance"
    if _meta_attribute(configuration, lineage, "is-managed").lower() in FALSE:
        return f"{resource} is not managed"
    return ""


def failed_stops(cib: Element) -> dict[str, str]:
    """Return, for each node that has one, a managed resource with RETRY_STOP whose stop has failed there."""
    failed = {}
    for configuration in cib.iterfind("configuration"):
        for state in cib.iterfind("status/node_state"):
            node = state.get("uname", "")
            for pair in state.iterfind("transient_attributes/instance_attributes/nvpair"):
                match = re.fullmatch(r"fail-count-([^:#]+)(:\d+)?#stop_0", pair.get("name", ""))
                if match and pair.get("value") != "0" and not unmanaged_reason(cib, match[1], node):
                    lineage = primitive_and_parents(configuration, match[1])
                    if lineage and _is_true(_meta_attribute(configuration, lineage, RETRY_STOP)):
                        failed[node] = match[1]
    return failed


def primitive_and_parents(configuration: Element, resource: str) -> list[Element]:
    """Return the primitive and its enclosing group, clone or bundle, innermost first. Empty if it does not exist."""
    resources = configuration.find("resources")

    def search(element: Element) -> list[Element]:
        for child in element:
            if child.tag == "primitive":
                if child.get("id") == resource:
                    return [child]
            elif child.tag in ("group", "clone", "master", "bundle") and (lineage := search(child)):
                return [*lineage, child]
        return []

    return search(resources) if resources is not None else []


def _cluster_property(configuration: Element, name: str) -> str:
    return _attribute(configuration.iterfind("crm_config/cluster_property_set"), configuration, name)


def _meta_attribute(configuration: Element, lineage: list[Element], name: str) -> str:
    """Return a meta attribute from the resource, its template, its parents or ``rsc_defaults``, in that order."""
    for element in lineage:
        value = _attribute(element.iterfind("meta_attributes"), configuration, name)
        if value:
            return value
        template = element.get("template")
        if template:
            for candidate in configuration.iterfind("resources/template"):
                if candidate.get("id") == template:
                    value = _attribute(candidate.iterfind("meta_attributes"), configuration, name)
                    if value:
                        return value
    return _attribute(configuration.iterfind("rsc_defaults/meta_attributes"), configuration, name)


def _attribute(sets: Iterator[Element] | list[Element], configuration: Element, name: str) -> str:
    """Return the value of *name* from the attribute set with the highest precedence, or "" if it is not set.

    Rules are not evaluated. A set with a rule applies only if its value restricts what we may do, so that in case of
    doubt we leave the resource to Pacemaker.
    """
    resolved = [_resolve_id_ref(configuration, attribute_set) for attribute_set in sets]
    for attribute_set in sorted(resolved, key=_precedence):
        for pair in attribute_set.iterfind("nvpair"):
            pair = _resolve_id_ref(configuration, pair)
            if pair.get("name") == name and pair.get("value"):
                value = str(pair.get("value"))
                if attribute_set.find("rule") is None or _is_restrictive(name, value):
                    return value
    return ""


def _is_restrictive(name: str, value: str) -> bool:
    return value.lower() in (FALSE if name in ("is-managed", "stonith-enabled", "fencing-enabled") else TRUE)


def _precedence(attributes: Element) -> tuple[bool, float]:
    """Sort key: ``cib-bootstrap-options`` first, then by descending score."""
    score = attributes.get("score", "0").lower().replace("infinity", "1000000")
    try:
        return attributes.get("id") != "cib-bootstrap-options", -int(score)
    except ValueError:
        return True, 0.0


def _resolve_id_ref(configuration: Element, element: Element) -> Element:
    wanted = element.get("id-ref")
    if not wanted:
        return element
    return next((candidate for candidate in configuration.iter(element.tag) if candidate.get("id") == wanted), element)


def _is_true(value: str) -> bool:
    return value.lower() in TRUE
