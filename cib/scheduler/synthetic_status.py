"""The status section of a CIB: one in which all is well, made for those who ask about the configuration alone."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable

from lxml import etree

from quorate.cib.query.values import boolean
from quorate.cib.scheduler.result import base_id

PROMOTION = "100"
"""The promotion score that an agent is taken to give an instance that runs."""

FEATURES = "3.16.1"
"""The feature set of Pacemaker 2.1.5, whose status we write."""

Places = Collection[tuple[str, str]]
"""Instances: (primitive's id, node's name)."""

_OF_RESTARTS = ("op-restart-digest", "op-force-restart")
"""What a record of a start says of the parameters whose change needs a restart."""

_COUNTED = re.compile(r"(?:fail-count|last-failure)-([^#]+)(?:#.*)?")
"""The attributes of a node that count the failures of a resource there."""


def set_running_status(root: etree._Element) -> None:
    """Replace the state of the cluster in *root* by one in which every node is an online member with quorum.

    Otherwise the scheduler would speak of a node that is down or an action that once failed, not of the
    configuration. Remote nodes have no state of their own here: their connection resources bring it. A watchdog that
    the configuration waits for is one that sbd has found: Pacemaker notes that in the CIB by itself.
    """
    for old in root.findall("status"):
        root.remove(old)
    status = etree.SubElement(root, "status")
    root.set("have-quorum", "1")
    # A cluster writes it, a configuration has none: without, the scheduler looks for failure counts under the names
    # that they had before 3.0.13, finds none, and never gives up.
    root.set("crm_feature_set", FEATURES)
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
    for options in root.iterfind("configuration/crm_config/cluster_property_set"):
        if options.find("nvpair[@name='stonith-watchdog-timeout']") is not None:
            for old in options.findall("nvpair[@name='have-watchdog']"):
                options.remove(old)
            name = f"{options.get('id', '')}-have-watchdog"
            etree.SubElement(options, "nvpair", {"id": name, "name": "have-watchdog", "value": "true"})


def add_promotion_scores(root: etree._Element, active: Iterable[tuple[str, str]]) -> bool:
    """Give every running instance of a promotable clone a promotion score in *root*, as its agent would.

    Returns whether anything changed. *active* are (primitive's id, node's name). Scores that are there stay, as
    what the agent has said; those of an instance that is gone go, as the controller and the agent see to. Instances
    in bundles are left out: their scores belong to a guest node that this does not know.
    """
    there = set(active)
    names = [name for name in _promotable(root) if any(resource == name for resource, _ in there)]
    changed = False
    for state in root.iterfind("status/node_state"):
        for name in names:
            attribute = f"master-{name}"
            held = [
                pair
                for pair in state.iterfind("transient_attributes/instance_attributes/nvpair")
                if pair.get("name") == attribute
            ]
            if (name, state.get("uname", "")) not in there:
                for pair in held:
                    parent = pair.getparent()
                    assert parent is not None, "it was found below its state"
                    parent.remove(pair)
                    changed = True
            elif not held:
                identifier = state.get("id", "")
                transient = _child(state, "transient_attributes", identifier)
                holder = _child(transient, "instance_attributes", f"status-{identifier}")
                etree.SubElement(
                    holder, "nvpair", {"id": f"status-{identifier}-{attribute}", "name": attribute, "value": PROMOTION}
                )
                changed = True
    return changed


def complete_failures(root: etree._Element) -> None:
    """Give each failed operation in the history of *root* the digest of its parameters, where crm_simulate left it out.

    Without, the scheduler believes that the operation was defined otherwise when it failed: it forgets the failure,
    and restarts an instance for ever.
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
    """Take the cancelled monitors out of the history of *root*, as the cluster does.

    crm_simulate keeps them, and beside each the cancelling as an operation that succeeded, which it would take for a
    sign of life the next time.
    """
    for resource in root.iterfind("status/node_state/lrm/lrm_resources/lrm_resource"):
        operations = resource.findall("lrm_rsc_op")
        cancelled = {each.get("interval"): _call(each) for each in operations if each.get("operation") == "cancel"}
        for operation in operations:
            kind, interval = operation.get("operation"), operation.get("interval")
            # One that began anew after the cancelling stays.
            gone = kind == "monitor" and interval in cancelled and _call(operation) <= cancelled[interval]
            if gone or kind == "cancel":
                resource.remove(operation)


def forget(root: etree._Element, deleted: Places, started: Places) -> None:
    """Take out of the history of *root* what the cluster takes out, and crm_simulate does not.

    That is the history of what was *deleted*, which would be deleted again for ever; and, of what was *started*, what
    the record says of the parameters that need a restart: crm_simulate writes the new start over the old one's record
    and leaves the old digest in it, so that what was restarted for a changed parameter would be restarted for ever.
    """
    for state in root.iterfind("status/node_state"):
        for resources in state.iterfind("lrm/lrm_resources"):
            for resource in list(resources):
                # An instance of a clone has a number behind its name.
                primitive = base_id(resource.get("id", ""))
                place = (primitive, state.get("uname", ""))
                if place in started:
                    if place in deleted:
                        _begin_anew(resource, root.find(f"configuration/resources//primitive[@id='{primitive}']"))
                    for operation in resource.iterfind("lrm_rsc_op[@operation='start']"):
                        for name in _OF_RESTARTS:
                            operation.attrib.pop(name, None)
                elif place in deleted:
                    resources.remove(resource)


def forgive(root: etree._Element, places: Places) -> None:
    """Take out of *root* the failures of the resources in *places* that the cluster has cleared.

    It does so when a parameter has changed since, before it tries again. crm_simulate says so and keeps them, and would
    clear them for ever.
    """
    for state in root.iterfind("status/node_state"):
        # An instance of a globally unique clone is named by its number, and has failures of its own.
        names = {resource for resource, node in places if node == state.get("uname")}
        for failure in state.xpath("lrm/lrm_resources/lrm_resource/lrm_rsc_op[contains(@id, '_last_failure_')]"):
            if names & _called(failure.getparent().get("id", "")):
                failure.getparent().remove(failure)
        for pair in state.xpath("transient_attributes/instance_attributes/nvpair"):
            counted = _COUNTED.fullmatch(pair.get("name", ""))
            if counted and names & _called(counted[1]):
                pair.getparent().remove(pair)


def _called(resource: str) -> set[str]:
    return {resource, base_id(resource)}


def _begin_anew(resource: etree._Element, primitive: etree._Element | None) -> None:
    """The history of one that was deleted and then started, by another agent: that one's, and from that start on."""
    begun = max((_call(each) for each in resource.iterfind("lrm_rsc_op[@operation='start']")), default=0)
    for operation in list(resource):
        if _call(operation) < begun:
            resource.remove(operation)
    for name in ("class", "provider", "type"):
        resource.attrib.pop(name, None)
        if primitive is not None and (value := primitive.get(name)) is not None:
            resource.set(name, value)


def _call(operation: etree._Element) -> int:
    """The place of *operation* in the order of what was done."""
    text = operation.get("call-id", "")
    return int(text) if text.lstrip("-").isdecimal() else 0


def meta(element: etree._Element, name: str) -> str | None:
    """The meta attribute *name* that *element* itself gives, whatever rules guard it."""
    for pair in element.iterfind("meta_attributes/nvpair"):
        if pair.get("name") == name:
            return pair.get("value")
    return None


def is_true(value: str | None) -> bool:
    """Whether Pacemaker takes *value* for true."""
    return boolean(value) is True


def _promotable(root: etree._Element) -> list[str]:
    resources = root.find("configuration/resources")
    if resources is None:
        return []
    return [
        primitive.get("id", "")
        for clone in resources.iter("clone", "master")
        if clone.tag == "master" or is_true(meta(clone, "promotable"))
        for primitive in clone.iter("primitive")
    ]


def _child(parent: etree._Element, tag: str, identifier: str) -> etree._Element:
    found = parent.find(tag)
    return found if found is not None else etree.SubElement(parent, tag, {"id": identifier})
