"""Build a healthy status section, and correct the status that crm_simulate writes. All edits are in place."""

from __future__ import annotations

from collections.abc import Collection

from lxml import etree

from quorate.cib.query.cluster import read_cib
from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import base_id
from quorate.cib.query.status import FAILURE_ATTRIBUTE
from quorate.cib.query.values import boolean

FEATURE_SET = "3.16.1"
"""The CRM feature set of Pacemaker 2.1.5, whose status format this module writes."""

Instances = Collection[tuple[str, str]]
"""Resource instances as (primitive id, node name)."""

_RESTART_ATTRIBUTES = ("op-restart-digest", "op-force-restart")
"""The attributes of a start's history entry that describe the non-reloadable parameters."""


def set_running_status(root: etree._Element) -> None:
    """Replace the status section with one in which every cluster node is online and the partition has quorum.

    The scheduler's decisions then depend only on the configuration. Remote nodes get no entry: they come online when
    their connection resources start. If watchdog fencing is configured, ``have-watchdog`` is set, as Pacemaker does
    when it detects sbd.
    """
    for old in root.findall("status"):
        root.remove(old)
    status = etree.SubElement(root, "status")
    root.set("have-quorum", "1")
    # Without a feature set, the scheduler looks for fail counts under their pre-3.0.13 names and finds none, so
    # migration-threshold is never reached.
    root.set("crm_feature_set", FEATURE_SET)
    for node in root.iterfind("configuration/nodes/node"):
        if node.get("type", "member") != "remote":
            etree.SubElement(
                status,
                "node_state",
                {
                    "id": node.get("id", ""),
                    "uname": node.get("uname", ""),
                    "in_ccm": "true",
                    "crmd": "online",
                    "join": "member",
                    "expected": "member",
                },
            )
    properties = read_cib(root).properties
    if timeout := properties.get("stonith-watchdog-timeout"):
        if "have-watchdog" in properties:
            properties["have-watchdog"].element.set("value", "true")
        else:
            timeout.element.addnext(
                etree.Element("nvpair", id=f"{timeout.id}-have-watchdog", name="have-watchdog", value="true")
            )


def disable_migration_thresholds(root: etree._Element) -> None:
    """Set each valid ``migration-threshold`` to 0, which changes no decision in a cluster without failures.

    For any other value, the scheduler searches for the fail count of every resource on every node. With hundreds of
    remote nodes and their fencing devices, that search takes most of the scheduler's time.
    """
    for pair in root.xpath("configuration//meta_attributes/nvpair[@name='migration-threshold']"):
        if pair.get("value", "").isdecimal() or pair.get("value") == "INFINITY":
            pair.set("value", "0")
    for configuration in root.xpath("configuration[not(rsc_defaults//nvpair[@name='migration-threshold'])]"):
        defaults = configuration.find("rsc_defaults")
        if defaults is None:
            defaults = etree.SubElement(configuration, "rsc_defaults")
        meta = etree.SubElement(defaults, "meta_attributes", id="quorate-no-failures")
        etree.SubElement(meta, "nvpair", id="quorate-no-failures-threshold", name="migration-threshold", value="0")


def node_states(root: etree._Element, node: str) -> list[etree._Element]:
    """Return the ``node_state`` elements of *node*: one, or none if it has no status yet."""
    return [state for state in root.iterfind("status/node_state") if state.get("uname") == node]


def set_transient_attribute(root: etree._Element, node: str, name: str, text: str | None) -> bool:
    """Set the attribute *name* of *node*, or delete it if *text* is None. Return whether *root* changed."""
    for state in node_states(root, node):
        pairs = state.xpath("transient_attributes/instance_attributes/nvpair[@name=$name]", name=name)
        if (pairs[0].get("value") if pairs else None) == text:
            return False
        for pair in pairs:
            remove_element(pair)
        if text is not None:
            identifier = state.get("id", "")
            transient = _ensure_child(state, "transient_attributes", identifier)
            holder = _ensure_child(transient, "instance_attributes", f"status-{identifier}")
            pair_id = f"status-{identifier}-{name}".replace("#", ".").replace(":", ".")
            etree.SubElement(holder, "nvpair", {"id": pair_id, "name": name, "value": text})
        return True
    return False


def erase_node_history(root: etree._Element, node: str, keep: Collection[str] = ()) -> None:
    """Remove the operation history and transient attributes of *node*, as the controller does after fencing.

    *keep* names the primitives that have been started on the node since.
    """
    for state in node_states(root, node):
        for element in state.xpath("transient_attributes | lrm/lrm_resources/lrm_resource"):
            if element.tag != "lrm_resource" or base_id(element.get("id", "")) not in keep:
                remove_element(element)


def make_start_failures_fatal(root: etree._Element, instances: Instances) -> None:
    """Raise the start fail counts of *instances* to INFINITY, unless ``start-failure-is-fatal`` is false.

    The controller does this (``update_failcount()`` in controld_te_events.c), but crm_simulate only adds one.
    """
    cib = read_cib(root)
    if boolean(value(cib.properties, "start-failure-is-fatal")) is False:
        return
    for resource, node in instances:
        for name, pair in cib.transient_attributes(node).items():
            if base_id(name.removesuffix("#start_0")) == f"fail-count-{resource}":
                pair.element.set("value", "INFINITY")


def record_unfencing(root: etree._Element, nodes: Collection[str], graph: etree._Element) -> None:
    """Record that the transition *graph* has unfenced *nodes*. Otherwise every transition would unfence them again."""
    for action in graph.iterfind("synapse/action_set/crm_event/attributes[@CRM_meta_stonith_action='on']"):
        if (node := action.get("CRM_meta_on_node", "")) in nodes:
            set_transient_attribute(root, node, "#node-unfenced", "1")
            for kind in ("all", "secure"):
                set_transient_attribute(root, node, f"#digests-{kind}", action.get(f"CRM_meta_digests_{kind}"))


def drop_guest_connections(root: etree._Element) -> None:
    """Remove the implicit guest node connections that ``--save-input`` writes.

    Otherwise the next run would have each connection twice.
    """
    for primitive in root.xpath("configuration/resources/primitive[meta_attributes/nvpair/@name='internal_rsc']"):
        remove_element(primitive)


def add_failure_digests(root: etree._Element) -> None:
    """Add the parameter digest that crm_simulate omits from injected failures.

    Without the digest, the scheduler concludes that the operation's definition has changed, ignores the failure and
    restarts the instance in every transition.
    """
    for resource in root.iterfind("status/node_state/lrm/lrm_resources/lrm_resource"):
        digests = {
            operation.get("operation_key"): operation.get("op-digest")
            for operation in resource.iterfind("lrm_rsc_op")
            if operation.get("op-digest")
        }
        for operation in resource.iterfind("lrm_rsc_op"):
            digest = digests.get(operation.get("operation_key"))
            if operation.get("op-digest") is None and digest is not None:
                operation.set("op-digest", digest)


def drop_cancelled(root: etree._Element) -> None:
    """Remove cancelled monitors from the operation history, as a real cluster does.

    crm_simulate keeps them and records each cancellation as a successful operation, which the next run would take as
    evidence that the resource is active.
    """
    for resource in root.iterfind("status/node_state/lrm/lrm_resources/lrm_resource"):
        operations = resource.findall("lrm_rsc_op")
        cancelled = {
            operation.get("interval"): _call_id(operation)
            for operation in operations
            if operation.get("operation") == "cancel"
        }
        for operation in operations:
            kind = operation.get("operation")
            interval = operation.get("interval")
            # Keep a monitor that was started again after the cancellation.
            obsolete = kind == "monitor" and interval in cancelled and _call_id(operation) <= cancelled[interval]
            if obsolete or kind == "cancel":
                resource.remove(operation)


def prune_history(root: etree._Element, deleted: Instances, started: Instances) -> None:
    """Remove the history of *deleted* instances and the restart digests of *started* ones.

    crm_simulate keeps both, so every later transition would repeat the deletion, or the restart for a changed
    parameter.
    """
    for state in root.iterfind("status/node_state"):
        for resources in state.iterfind("lrm/lrm_resources"):
            for resource in list(resources):
                primitive = base_id(resource.get("id", ""))
                instance = (primitive, state.get("uname", ""))
                if instance in started:
                    if instance in deleted:
                        _reset_history(resource, root.find(f"configuration/resources//primitive[@id='{primitive}']"))
                    for operation in resource.iterfind("lrm_rsc_op[@operation='start']"):
                        for name in _RESTART_ATTRIBUTES:
                            operation.attrib.pop(name, None)
                elif instance in deleted:
                    resources.remove(resource)


def clear_failures(root: etree._Element, instances: Instances) -> None:
    """Remove the failed operations and fail counts of *instances*.

    The cluster clears failures when a parameter has changed. crm_simulate reports that action without applying it, and
    would repeat it in every transition.
    """
    for state in root.iterfind("status/node_state"):
        # Instances of a globally unique clone are numbered and have separate fail counts.
        names = {resource for resource, node in instances if node == state.get("uname")}
        for failure in state.xpath("lrm/lrm_resources/lrm_resource/lrm_rsc_op[contains(@id, '_last_failure_')]"):
            if names & _history_ids(failure.getparent().get("id", "")):
                failure.getparent().remove(failure)
        for pair in state.xpath("transient_attributes/instance_attributes/nvpair"):
            match = FAILURE_ATTRIBUTE.fullmatch(pair.get("name", ""))
            if match and names & _history_ids(match["resource"]):
                pair.getparent().remove(pair)


def _history_ids(resource: str) -> set[str]:
    return {resource, base_id(resource)}


def _reset_history(resource: etree._Element, primitive: etree._Element | None) -> None:
    """Drop the history from before the last start and record the new agent, for a resource whose agent changed."""
    last_start = max((_call_id(start) for start in resource.iterfind("lrm_rsc_op[@operation='start']")), default=0)
    for operation in list(resource):
        if _call_id(operation) < last_start:
            resource.remove(operation)
    for name in ("class", "provider", "type"):
        resource.attrib.pop(name, None)
        if primitive is not None and (text := primitive.get(name)) is not None:
            resource.set(name, text)


def _call_id(operation: etree._Element) -> int:
    """Return the call id, which orders the operations on a node."""
    text = operation.get("call-id", "")
    return int(text) if text.lstrip("-").isdecimal() else 0


def remove_element(element: etree._Element) -> None:
    """Detach *element* from its parent."""
    parent = element.getparent()
    if parent is not None:
        parent.remove(element)


def _ensure_child(parent: etree._Element, tag: str, identifier: str) -> etree._Element:
    child = parent.find(tag)
    return child if child is not None else etree.SubElement(parent, tag, {"id": identifier})
