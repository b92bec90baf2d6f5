"""The changes that can be proposed: how each is made on a CIB, and said to crmsh and to pcs."""

from __future__ import annotations

from collections.abc import Iterable
from shlex import quote

from lxml import etree

from quorate.cib.scheduler.result import base_id
from quorate.cib.scheduler.runner import node_down, node_up, quorum, ticket_grant
from quorate.cib.why.cause import Change
from quorate.cib.why.facts import Facts, Value


def set_meta(resource: str, name: str, value: str, text: str, crm: str = "", pcs: str = "") -> Change:
    """Give *resource* a meta attribute."""
    return Change(
        text,
        crm or f"crm resource meta {quote(resource)} set {quote(name)} {quote(value)}",
        pcs or f"pcs resource meta {quote(resource)} {quote(name)}={quote(value)}",
        lambda root: _put(_resource(root, resource), "meta_attributes", name, value),
    )


def start(holder: str) -> Change:
    """Let *holder* (a resource whose target-role is Stopped) run."""
    return set_meta(
        holder,
        "target-role",
        "Started",
        f"start {holder}",
        f"crm resource start {quote(holder)}",
        f"pcs resource enable {quote(holder)}",
    )


def manage(holder: str) -> Change:
    return set_meta(
        holder,
        "is-managed",
        "true",
        f"let Pacemaker manage {holder}",
        f"crm resource manage {quote(holder)}",
        f"pcs resource manage {quote(holder)}",
    )


def unmaintain(holder: str) -> Change:
    return set_meta(
        holder,
        "maintenance",
        "false",
        f"end the maintenance of {holder}",
        f"crm resource maintenance {quote(holder)} off",
    )


def set_property(name: str, value: str, text: str) -> Change:
    """Give the cluster a property."""

    def edit(root: etree._Element) -> None:
        section = root.find("configuration/crm_config")
        assert section is not None, "a CIB has a crm_config"
        for pair in list(section.iterfind("cluster_property_set/nvpair")):
            if pair.get("name") == name:
                pair.set("value", value)
                return
        found = section.find("cluster_property_set")
        if found is None:
            found = etree.SubElement(section, "cluster_property_set", {"id": "cib-bootstrap-options"})
        etree.SubElement(found, "nvpair", {"id": f"{found.get('id')}-{name}", "name": name, "value": value})

    return Change(
        text,
        f"crm configure property {quote(name)}={quote(value)}",
        f"pcs property set {quote(name)}={quote(value)}",
        edit,
    )


def delete_constraint(id: str) -> Change:
    """Take the constraint *id* away."""
    return Change(
        f"delete the constraint {id}",
        f"crm configure delete {quote(id)}",
        f"pcs constraint delete {quote(id)}",
        lambda root: _remove(root, (id,)),
    )


def clear(id: str, resource: str, node: str) -> Change:
    """Take away what a ban or a move has left behind."""
    return Change(
        f"clear {id}, which a ban or move left behind",
        f"crm resource clear {quote(resource)} {node and quote(node)}".rstrip(),
        f"pcs resource clear {quote(resource)} {node and quote(node)}".rstrip(),
        lambda root: _remove(root, (id,)),
    )


def allow(resource: str, node: str) -> Change:
    """A location constraint that lets *resource* run on *node*."""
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
    """Prefer *node* above everything else."""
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
    """Never *resource* on *node*."""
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
        given = {"id": id, "rsc": resource, "node": node, "score": score}
        etree.SubElement(section, "rsc_location", given)

    return Change(text, crm, pcs, edit)


def drop_attribute(node: str, name: str, value: Value, text: str, crm: str = "", pcs: str = "") -> Change:
    """Take the attribute *name* from *node*."""
    kept = "attribute" if value.holds == "forever" else "status-attr"
    lifetime = "" if value.holds == "forever" else " --lifetime reboot"
    return Change(
        text,
        crm or f"crm node {kept} {quote(node)} delete {quote(name)}",
        pcs
        or (
            f"pcs node attribute {quote(node)} {quote(name)}="
            if not lifetime
            else f"crm_attribute --node {quote(node)} --name {quote(name)} --delete{lifetime}"
        ),
        lambda root: _remove(root, (value.id,)),
    )


def cleanup(resource: str, node: str = "", text: str = "") -> Change:
    """Forget the failures of *resource*, on *node* only when it is given."""

    def edit(root: etree._Element) -> None:
        for state in root.iterfind("status/node_state"):
            if not node or state.get("uname") == node:
                _forget(state, resource)

    return Change(
        text or f"forget the failures of {resource}{f' on {node}' if node else ''}",
        f"crm resource cleanup {quote(resource)} {node and quote(node)}".rstrip(),
        f"pcs resource cleanup {quote(resource)}{f' node={quote(node)}' if node else ''}",
        edit,
    )


def join(node: str, held: bool) -> Change:
    """Let *node* join; with *held*, the cluster has quorum then."""
    injections = (node_up(node), quorum(True)) if held else (node_up(node),)
    return Change(
        f"start the cluster on {node}",
        f"crm cluster start {quote(node)}",
        f"pcs cluster start {quote(node)}",
        lambda root: None,
        injections,
    )


def confirm(node: str) -> Change:
    """Tell the cluster that *node* is off."""
    return Change(
        f"make sure that {node} is off, and say so",
        f"crm node clearstate {quote(node)}",
        f"pcs stonith confirm {quote(node)}",
        lambda root: None,
        (node_down(node),),
    )


def grant(ticket: str) -> Change:
    """Give this site *ticket*."""
    command = f"crm_ticket --ticket {quote(ticket)} --grant"
    return Change(f"grant the ticket {ticket}", command, command, lambda root: None, (ticket_grant(ticket),))


def capacity(node: str, name: str, value: int) -> Change:
    """Say that *node* has *value* of the resource *name*."""
    return Change(
        f"give {node} {name}={value}, if it has that much",
        f"crm node utilization {quote(node)} set {quote(name)} {value}",
        f"pcs node utilization {quote(node)} {quote(name)}={value}",
        lambda root: _put(_node(root, node), "utilization", name, str(value)),
    )


def held_by(value: Value, facts: Facts, id: str) -> str:
    """The resource on which a meta attribute is to be set so that it counts for *id*: the one that has *value*."""
    if value.holds in facts.resources:
        return value.holds
    # The defaults hold for everything: only this one resource is meant.
    return facts.chain(id)[-1].get("id", id)


def _resource(root: etree._Element, id: str) -> etree._Element:
    return next(each for each in root.iterfind("configuration/resources//*[@id]") if each.get("id") == id)


def _node(root: etree._Element, name: str) -> etree._Element:
    return next(each for each in root.iterfind("configuration/nodes/node") if each.get("uname") == name)


def _put(holder: etree._Element, sets: str, name: str, value: str) -> None:
    for pair in list(holder.iterfind(f"{sets}/nvpair")):
        if pair.get("name") == name:
            pair.set("value", value)
            return
    found = holder.find(sets)
    if found is None:
        found = etree.Element(sets, {"id": f"{holder.get('id')}-{sets}"})
        holder.insert(0, found)
    etree.SubElement(found, "nvpair", {"id": f"{found.get('id')}-{name}", "name": name, "value": value})


def _remove(root: etree._Element, ids: Iterable[str]) -> None:
    wanted = set(ids)
    for element in [each for each in root.iter() if isinstance(each.tag, str) and each.get("id") in wanted]:
        parent = element.getparent()
        if parent is not None and element.tag not in ("resource_ref", "obj_ref"):
            parent.remove(element)


def _forget(state: etree._Element, resource: str) -> None:
    """What a cleanup does: failed results go, and with them the history, so that it is probed again."""
    for pair in list(state.iterfind("transient_attributes/instance_attributes/nvpair")):
        kind, _, rest = pair.get("name", "").partition("-")
        count, _, name = rest.partition("-")
        if (kind, count) in (("fail", "count"), ("last", "failure")) and base_id(name.partition("#")[0]) == resource:
            parent = pair.getparent()
            assert parent is not None, "it was found below its state"
            parent.remove(pair)
    for found in list(state.iterfind("lrm/lrm_resources/lrm_resource")):
        if base_id(found.get("id", "")) == resource:
            parent = found.getparent()
            assert parent is not None, "it was found below its state"
            parent.remove(found)
