"""The changes that can be proposed, each as a CIB edit and as crmsh and pcs commands."""

from __future__ import annotations

from collections.abc import Iterable
from shlex import quote

from lxml import etree

from quorate.cib.query.cluster import CibView
from quorate.cib.query.constraints import CLI_PREFIXES
from quorate.cib.query.nvpairs import Pair
from quorate.cib.query.resources import base_id
from quorate.cib.query.status import FAILURE_ATTRIBUTE
from quorate.cib.scheduler.runner import Injection, node_down, node_up, quorum, ticket_grant
from quorate.cib.scheduler.synthetic_status import remove_element
from quorate.cib.why.cause import Change


def set_meta(resource: str, name: str, value: str, text: str, crm: str = "", pcs: str = "") -> Change:
    """Set a meta attribute. *crm* and *pcs* override the generic commands."""
    return Change(
        text,
        crm or f"crm resource meta {quote(resource)} set {quote(name)} {quote(value)}",
        pcs or f"pcs resource meta {quote(resource)} {quote(name)}={quote(value)}",
        lambda root: _set_nvpair(_resource(root, resource), "meta_attributes", name, value),
    )


def start(resource: str) -> Change:
    """Set target-role=Started."""
    return set_meta(
        resource,
        "target-role",
        "Started",
        f"start {resource}",
        f"crm resource start {quote(resource)}",
        f"pcs resource enable {quote(resource)}",
    )


def manage(resource: str) -> Change:
    """Set is-managed=true."""
    return set_meta(
        resource,
        "is-managed",
        "true",
        f"let Pacemaker manage {resource}",
        f"crm resource manage {quote(resource)}",
        f"pcs resource manage {quote(resource)}",
    )


def end_maintenance(resource: str) -> Change:
    """Take a resource out of maintenance mode."""
    return set_meta(
        resource,
        "maintenance",
        "false",
        f"take {resource} out of maintenance mode",
        f"crm resource maintenance {quote(resource)} off",
    )


def set_property(name: str, value: str, text: str) -> Change:
    """Set a cluster property."""

    def edit(root: etree._Element) -> None:
        section = root.find("configuration/crm_config")
        assert section is not None, "a CIB has a crm_config"
        _set_nvpair(section, "cluster_property_set", name, value)

    return Change(
        text,
        f"crm configure property {quote(name)}={quote(value)}",
        f"pcs property set {quote(name)}={quote(value)}",
        edit,
    )


def without_constraint(id: str) -> Change:
    """Delete a constraint, only to test its effect in a simulation. It has no commands, as it is never proposed."""
    return Change(id, "", "", lambda root: _remove(root, (id,)))


def clear(cib: CibView, id: str) -> tuple[Change, ...]:
    """Remove the location constraint *id* if a ban or move command created it. Any other one is meant to stay."""
    location = next(each for each in cib.locations if each.id == id)
    if not id.startswith(CLI_PREFIXES) or not location.resources:
        return ()
    arguments = " ".join(map(quote, filter(None, (location.resources[0], location.node))))
    crm, pcs = f"crm resource clear {arguments}", f"pcs resource clear {arguments}"
    return (
        Change(f"clear {id}, which was created by a ban or move command", crm, pcs, lambda root: _remove(root, (id,))),
    )


def allow(resource: str, node: str) -> Change:
    """Add a location constraint that enables *node* for *resource* in an opt-in cluster."""
    return _location(
        f"allow {resource} on {node}",
        f"{resource}-may-run-on-{node}",
        resource,
        node,
        "0",
        f"crm configure location {quote(resource)}-may-run-on-{quote(node)} {quote(resource)} 0: {quote(node)}",
        f"pcs constraint location {quote(resource)} prefers {quote(node)}=0",
    )


def move(resource: str, node: str) -> Change:
    """Move *resource* to *node* with an INFINITY location constraint."""
    return _location(
        f"move {resource} to {node}",
        f"cli-prefer-{resource}",
        resource,
        node,
        "INFINITY",
        f"crm resource move {quote(resource)} {quote(node)}",
        f"pcs resource move-with-constraint {quote(resource)} {quote(node)}",
    )


def ban(resource: str, node: str) -> Change:
    """Ban *resource* from *node* with a -INFINITY location constraint."""
    return _location(
        f"ban {resource} from {node}",
        f"cli-ban-{resource}-on-{node}",
        resource,
        node,
        "-INFINITY",
        f"crm resource ban {quote(resource)} {quote(node)}",
        f"pcs resource ban {quote(resource)} {quote(node)}",
    )


def _location(text: str, id: str, resource: str, node: str, score: str, crm: str, pcs: str) -> Change:
    def edit(root: etree._Element) -> None:
        section = root.find("configuration/constraints")
        assert section is not None, "a CIB has constraints"
        _remove(root, (id,))
        attributes = {"id": id, "rsc": resource, "node": node, "score": score}
        etree.SubElement(section, "rsc_location", attributes)

    return Change(text, crm, pcs, edit, forced=id.startswith(CLI_PREFIXES))


def delete_attribute(node: str, attribute: Pair, text: str, crm: str = "", pcs: str = "") -> Change:
    """Delete a node attribute. *crm* and *pcs* override the generic commands."""
    name = quote(attribute.name)
    if attribute.is_transient:
        crm = crm or f"crm node status-attr {quote(node)} delete {name}"
        pcs = pcs or f"crm_attribute --node {quote(node)} --name {name} --delete --lifetime reboot"
    else:
        crm = crm or f"crm node attribute {quote(node)} delete {name}"
        pcs = pcs or f"pcs node attribute {quote(node)} {name}="
    return Change(text, crm, pcs, lambda root: _remove(root, (attribute.id,)))


def cleanup(cib: CibView, resource: str, node: str = "", text: str = "") -> Change:
    """Clean up the failures of *resource* on *node*, or on all nodes.

    If *cib* uses Quorate's agents, the nodes have ``quorate-recover``, whose cleanup cannot stall Pacemaker.
    """
    has_agents = cib.configuration.find("resources//*[@provider='quorate']") is not None
    safe = (
        f"quorate-recover {quote(resource)} --cleanup{f' --node {quote(node)}' if node else ''}" if has_agents else ""
    )

    def edit(root: etree._Element) -> None:
        for state in root.iterfind("status/node_state"):
            if not node or state.get("uname") == node:
                _clear_history(state, resource)

    return Change(
        text or f"clean up the failures of {resource}{f' on {node}' if node else ''}",
        safe or f"crm resource cleanup {quote(resource)} {node and quote(node)}".rstrip(),
        safe or f"pcs resource cleanup {quote(resource)}{f' node={quote(node)}' if node else ''}",
        edit,
    )


def join(*nodes: str, restores_quorum: bool = False) -> Change:
    """Start the cluster on *nodes*."""
    injections = (*map(node_up, nodes), *([quorum(True)] if restores_quorum else []))
    return Change(
        f"start the cluster on {', '.join(nodes)}, or repair the network if it is already running there",
        f"crm cluster start {' '.join(map(quote, nodes))}",
        f"pcs cluster start {' '.join(map(quote, nodes))}",
        lambda root: None,
        injections,
    )


def confirm(node: str) -> Change:
    """Manually confirm that *node* has been fenced."""
    return Change(
        f"verify that {node} is powered off, then confirm the fencing manually",
        f"crm node clearstate {quote(node)}",
        f"pcs stonith confirm {quote(node)}",
        lambda root: None,
        (node_down(node),),
    )


def grant(ticket: str) -> Change:
    """Grant *ticket* to this site."""
    command = f"crm_ticket --ticket {quote(ticket)} --grant"
    return Change(
        f"verify that no other site holds the ticket {ticket}, then grant it",
        command,
        command,
        lambda root: None,
        (ticket_grant(ticket),),
    )


def activate(ticket: str) -> Change:
    """Take *ticket* out of standby."""
    command = f"crm_ticket --ticket {quote(ticket)} --activate"
    injection = Injection("--ticket-activate", ticket)
    return Change(f"activate the ticket {ticket}", command, command, lambda root: None, (injection,))


def capacity(node: str, name: str, value: int) -> Change:
    """Set the utilization attribute *name* of *node*."""
    return Change(
        f"set utilization {name}={value} on {node}, if the node has that capacity",
        f"crm node utilization {quote(node)} set {quote(name)} {value}",
        f"pcs node utilization {quote(node)} {quote(name)}={value}",
        lambda root: _set_nvpair(_node(root, node), "utilization", name, str(value)),
    )


def _resource(root: etree._Element, id: str) -> etree._Element:
    return next(each for each in root.iterfind("configuration/resources//*[@id]") if each.get("id") == id)


def _node(root: etree._Element, name: str) -> etree._Element:
    return next(each for each in root.iterfind("configuration/nodes/node") if each.get("uname") == name)


def _set_nvpair(parent: etree._Element, tag: str, name: str, value: str) -> None:
    """Set *name* in every nvpair set of *parent* that has it, so that precedence does not matter, or else add it."""
    existing = [pair for pair in parent.iterfind(f"{tag}/nvpair") if pair.get("name") == name]
    for pair in existing:
        pair.set("value", value)
    if not existing:
        nvset = parent.find(tag)
        if nvset is None:
            # A node's id is usually a number, which cannot start an XML id.
            nvset = etree.Element(tag, id=f"{tag}-{parent.get('id', 'cluster')}")
            parent.insert(0, nvset)
        etree.SubElement(nvset, "nvpair", id=f"{nvset.get('id')}-{name}", name=name, value=value)


def _remove(root: etree._Element, ids: Iterable[str]) -> None:
    wanted = set(ids)
    for element in [each for each in root.iter() if isinstance(each.tag, str) and each.get("id") in wanted]:
        parent = element.getparent()
        if parent is not None and element.tag not in ("resource_ref", "obj_ref"):
            parent.remove(element)


def _clear_history(state: etree._Element, resource: str) -> None:
    """Remove the fail counts and history of *resource* from a ``node_state``, so that it is probed again."""
    for pair in state.findall("transient_attributes/instance_attributes/nvpair"):
        match = FAILURE_ATTRIBUTE.fullmatch(pair.get("name", ""))
        if match and base_id(match["resource"]) == resource:
            remove_element(pair)
    for history in state.findall("lrm/lrm_resources/lrm_resource"):
        if base_id(history.get("id", "")) == resource:
            remove_element(history)
