"""Record the probes and starts of a cold start in the status section, without letting crm_simulate execute them.

Every resource is probed on every node, and crm_simulate copies the whole CIB for each action that it executes
in its shadow file. Its time thus grows with the square of the number of actions. The
scheduler still plans these actions, and judges the recorded result in its next run.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from contextlib import suppress
from graphlib import CycleError, TopologicalSorter

from lxml import etree

from quorate.cib.formats.safe_xml import parse_xml
from quorate.cib.query.cluster import CibView, read_cib
from quorate.cib.query.resources import ResourceKind, base_id
from quorate.cib.scheduler.synthetic_status import FEATURE_SET

_CONTROLLER = "00000000-0000-0000-0000-000000000000"
_NOT_IN_DIGEST = ("id", "crm_feature_set", "op-digest", "on_node", "on_node_uuid", "pcmk_external_ip")


def record_first_starts(root: etree._Element, graph: str) -> None:
    """Add the successful probes, starts and monitors of the transition *graph* (XML) to the status of *root*.

    *root* must have no history. An action is left out if it can never begin, or if it follows an action of another
    kind, such as a promotion, unfencing or the start of a guest node. The next transition then contains the omitted
    action again.
    """
    cib = read_cib(root)
    states = dict(cib.node_states)
    sections: dict[str, etree._Element] = {}
    histories: dict[tuple[str, str], etree._Element] = {}
    for call_id, action in enumerate(_completed_actions(cib, graph), start=1):
        node = action.get("on_node", "")
        primitive = action.findall("primitive")[0]
        resource = primitive.get("id", "")
        if resource in cib.remotes and action.get("operation") == "start":
            states[resource] = etree.SubElement(
                root.findall("status")[0], "node_state", id=resource, uname=resource, remote_node="true"
            )
        if node not in sections:
            lrm = etree.SubElement(states[node], "lrm", id=states[node].get("id", ""))
            sections[node] = etree.SubElement(lrm, "lrm_resources")
        if (node, resource) not in histories:
            agent = {name: text for name, text in primitive.items() if name != "long-id"}
            histories[node, resource] = etree.SubElement(sections[node], "lrm_resource", agent)
        _record(histories[node, resource], action, call_id)


def _completed_actions(cib: CibView, graph: str) -> Iterator[etree._Element]:
    """Yield the probes, starts and monitors that can be recorded, each after the actions that it waits for."""
    actions: dict[str, etree._Element] = {}
    inputs: dict[str, list[str]] = {}
    for synapse in parse_xml(graph).iterfind("synapse"):
        for action in synapse.iterfind("action_set/*"):
            actions[action.get("id", "")] = action
            inputs[action.get("id", "")] = [trigger.get("id", "") for trigger in synapse.iterfind("inputs/trigger/*")]
    plain = _plain_primitives(cib)
    nodes = set(cib.node_states)
    sorter = TopologicalSorter(inputs)
    with suppress(CycleError):
        sorter.prepare()
    while ready := sorter.get_ready():
        # An input that is not in the graph is unrunnable.
        for action in (actions[identifier] for identifier in ready if identifier in actions):
            operation = action.get("operation")
            if action.tag != "pseudo_event" and operation != "notify":
                resource = base_id(action.xpath("string(primitive/@id)"))
                if operation not in ("monitor", "start") or resource not in plain or action.get("on_node") not in nodes:
                    continue
                if operation == "start" and resource in cib.remotes:
                    nodes.add(resource)
                yield action
            sorter.done(action.get("id", ""))


def _plain_primitives(cib: CibView) -> set[str]:
    """Return the ids of the primitives that are neither in a bundle nor the machine of a guest node."""
    bundles = [container.id for container in cib.containers if container.kind == ResourceKind.BUNDLE]
    bundled = {name for bundle in bundles for name in cib.primitive_ids(bundle)}
    guests = {primitive.id for node, primitive in cib.remotes.items() if primitive.id != node}
    return cib.by_id.keys() - bundled - guests


def _record(history: etree._Element, action: etree._Element, call_id: int) -> None:
    attributes = dict(action.findall("attributes")[0].items())
    resource = history.get("id", "")
    operation = action.get("operation", "")
    interval = attributes.get("CRM_meta_interval", "0")
    code = attributes.get("CRM_meta_op_target_rc", "0")
    key = f"{resource}_{operation}_{interval}"
    identifier = f"{resource}_last_0" if interval == "0" else key
    for previous in [entry for entry in history if entry.get("id") == identifier]:
        history.remove(previous)
    transition = f"{call_id}:0:{code}:{_CONTROLLER}"
    entry = {
        "id": identifier,
        "operation_key": key,
        "operation": operation,
        "crm_feature_set": FEATURE_SET,
        "transition-key": transition,
        "transition-magic": f"0:{code};{transition}",
        "call-id": str(call_id),
        "rc-code": code,
        "op-status": "0",
        "interval": interval,
        "op-digest": _digest(attributes, recurring=interval != "0"),
    }
    etree.SubElement(history, "lrm_rsc_op", entry)


def _digest(attributes: dict[str, str], *, recurring: bool) -> str:
    """Return the digest of an action's parameters, as Pacemaker records it in ``op-digest``.

    If Pacemaker computes a different digest, Pacemaker repeats the action, which costs only time.
    """
    parameters = {
        name: text
        for name, text in attributes.items()
        if name not in _NOT_IN_DIGEST and not name.startswith("CRM_meta")
    }
    if recurring and "CRM_meta_timeout" in attributes:
        parameters["CRM_meta_timeout"] = attributes["CRM_meta_timeout"]
    xml = etree.tostring(etree.Element("parameters", dict(sorted(parameters.items()))))
    return hashlib.md5(b" " + xml + b"\n", usedforsecurity=False).hexdigest()
