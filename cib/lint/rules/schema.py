"""Rules about the schema, and about what newer versions of Pacemaker write otherwise or no longer know."""

from __future__ import annotations

import copy
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from lxml import etree

from quorate.cib.lint.repair import Rename, Repair, SetAttribute, SetMeta
from quorate.cib.lint.rule import ERROR, NOTE, WARNING, Hit, Subject, rule
from quorate.cib.query.values import score
from quorate.cib.verify import SCHEMAS

OLD_PROPERTIES = {
    "crmd-finalization-timeout": "join-finalization-timeout",
    "crmd-integration-timeout": "join-integration-timeout",
    "crmd-transition-delay": "transition-delay",
    "dc_deadtime": "dc-deadtime",
    "no_quorum_policy": "no-quorum-policy",
    "stonith_action": "stonith-action",
    "stonith_enabled": "stonith-enabled",
    "symmetric_cluster": "symmetric-cluster",
    "stop_orphan_resources": "stop-orphan-resources",
    "stop_orphan_actions": "stop-orphan-actions",
    "remove_after_stop": "remove-after-stop",
    "startup_fencing": "startup-fencing",
    "transition_idle_timeout": "cluster-delay",
    "transition-idle-timeout": "cluster-delay",
    "default-action-timeout": "op_defaults timeout",
    "default_action_timeout": "op_defaults timeout",
    "default-resource-stickiness": "rsc_defaults resource-stickiness",
    "default_resource_stickiness": "rsc_defaults resource-stickiness",
    "default-resource-failure-stickiness": "rsc_defaults migration-threshold",
    "default_resource_failure_stickiness": "rsc_defaults migration-threshold",
    "is-managed-default": "rsc_defaults is-managed",
    "is_managed_default": "rsc_defaults is-managed",
    "expected-quorum-votes": "expected_votes in corosync.conf",
    "default-migration-threshold": "rsc_defaults migration-threshold",
    "default-failure-timeout": "rsc_defaults failure-timeout",
}
"""Properties that Pacemaker knew, and what they are now."""

_OLD_CLASSES = {
    "upstart": "no distribution that Pacemaker supports has upstart; use systemd",
    "nagios": "deprecated since Pacemaker 2.1.6, gone in 3.0; watch from outside the cluster",
    "heartbeat": "gone since Pacemaker 2.0; use an OCF agent",
}
_OLD_META = {"master-max": "promoted-max", "master-node-max": "promoted-node-max"}
_NEW_ROLES = {"Master": "Promoted", "Slave": "Unpromoted"}
ROLE_SCHEMA = (3, 7)
"""Since this version of the schema there are the roles Promoted and Unpromoted."""


@rule(
    "schema-none",
    ERROR,
    "a CIB that is not checked",
    why="Without a schema, Pacemaker takes any mistake and finds out later.",
    fix="cibadmin --upgrade, or set validate-with to a version",
)
def schema_none(subject: Subject) -> Iterator[Hit]:
    name = subject.facts.root.get("validate-with")
    if name in (None, "", "none"):
        yield Hit(subject.facts.root, "validate-with names no schema")


@rule(
    "schema-old",
    WARNING,
    "an old schema",
    why="Pacemaker translates the CIB each time it reads it, does not offer what came later, and newer releases "
    "drop the "
    "translation.",
    fix="cibadmin --upgrade --force",
)
def schema_old(subject: Subject) -> Iterator[Hit]:
    version = subject.facts.schema
    name = subject.facts.root.get("validate-with", "")
    if (version is not None and version < (2, 0)) or name in ("pacemaker-0.6", "transitional-0.6"):
        yield Hit(subject.facts.root, f"validate-with={name}")


@rule(
    "schema-invalid",
    ERROR,
    "not valid by its own schema",
    why="Pacemaker refuses to load it.",
    fix="correct what the schema objects to",
)
def schema_invalid(subject: Subject) -> Iterator[Hit]:
    root = subject.facts.root
    grammar = _grammar(root.get("validate-with", ""))
    if grammar is None or grammar.validate(_whole(root)):
        return
    # What goes wrong far inside is reported again for all that it is in.
    error = max(grammar.error_log, key=lambda entry: (entry.path or "").count("/"))
    found = root.getroottree().xpath(error.path) if error.path else []
    element = found[0] if isinstance(found, list) and found and isinstance(found[0], etree._Element) else root
    yield Hit(element, f"{root.get('validate-with')} objects: {' '.join(error.message.split())}")


def _whole(root: etree._Element) -> etree._Element:
    """*root* with what a file may do without, because Pacemaker adds it."""
    given = {name: "0" for name in ("admin_epoch", "epoch", "num_updates") if root.get(name) is None}
    if not given and root.find("status") is not None:
        return root
    whole = copy.deepcopy(root)
    whole.attrib.update(given)
    if whole.find("status") is None:
        etree.SubElement(whole, "status")
    return whole


@cache
def _grammar(name: str) -> etree.RelaxNG | None:
    path: Path = SCHEMAS / f"{name}.rng"
    if not name.startswith("pacemaker-") or "/" in name or not path.is_file():
        return None
    return etree.RelaxNG(etree.parse(str(path)))


@rule(
    "role-old-name",
    NOTE,
    "the roles' old names",
    why="Master and Slave are deprecated since schema 3.7 (Promoted, Unpromoted), and go away.",
    fix="write Promoted and Unpromoted",
)
def role_old_name(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    if facts.schema is None or facts.schema < ROLE_SCHEMA:
        return
    for element in facts.configuration.iter(
        "op", "rsc_location", "rsc_colocation", "rsc_ticket", "resource_set", "rule"
    ):
        for name in ("role", "rsc-role", "with-rsc-role"):
            new = _NEW_ROLES.get(element.get(name, ""))
            if new is not None:
                yield Hit(element, f"{name}={element.get(name)}", (SetAttribute(element, name, new),))
    for pair in facts.configuration.iter("nvpair"):
        new = _NEW_ROLES.get(pair.get("value", "")) if pair.get("name") == "target-role" else None
        if new is not None:
            yield Hit(pair, f"target-role={pair.get('value')}", (SetAttribute(pair, "value", new),))


@rule(
    "master-element",
    WARNING,
    "the old element for a promotable clone",
    why="<master> (ms in crmsh) is deprecated since Pacemaker 2.0; the schema of 4.0 does not have it.",
    fix="a clone with the meta attribute promotable=true",
)
def master_element(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    modern = facts.schema is not None and facts.schema >= (3, 0)
    for element in facts.configuration.iter("master"):
        repairs: tuple[Repair, ...] = (SetMeta(element, "promotable", "true"), Rename(element, "clone"))
        yield Hit(element, f"{element.get('id')} is a <master>", repairs if modern else ())


@rule(
    "meta-old-name",
    NOTE,
    "an old meta attribute",
    why="The name is deprecated since Pacemaker 2.0, and goes away.",
    fix="write the new name, or what replaces it",
)
def meta_old_name(subject: Subject) -> Iterator[Hit]:
    for holder in subject.facts.configuration.iter("meta_attributes"):
        names = {pair.get("name") for pair in holder.iterfind("nvpair")}
        parent = holder.getparent()
        for pair in holder.iterfind("nvpair"):
            new = _OLD_META.get(pair.get("name", ""))
            if new is not None:
                repairs = () if new in names else (SetAttribute(pair, "name", new),)
                yield Hit(pair, f"{pair.get('name')} is now {new}", repairs)
            elif parent is not None and parent.tag == "group" and pair.get("name") in ("ordered", "collocated"):
                yield Hit(pair, f"{pair.get('name')} on a group is deprecated: use constraints with resource sets")


@rule(
    "property-old-name",
    WARNING,
    "a property that is called otherwise, or is gone",
    why="Pacemaker 2.0 and later ignore most of the old names: the setting is not in force.",
    fix="write the new name, or set the default where it belongs now",
)
def property_old_name(subject: Subject) -> Iterator[Hit]:
    for name, pair in subject.facts.properties.items():
        if name in OLD_PROPERTIES:
            yield Hit(pair.element, f"{name} is now {OLD_PROPERTIES[name]}")


@rule(
    "class-deprecated",
    WARNING,
    "a class of agents that is going away",
    why="A newer Pacemaker does not know it, and cannot run the resource.",
    fix="use an OCF agent or a systemd unit",
)
def class_deprecated(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.primitives:
        if primitive.standard in _OLD_CLASSES:
            yield Hit(primitive.element, f"{primitive.id} is {primitive.agent}: {_OLD_CLASSES[primitive.standard]}")


@rule(
    "class-lsb",
    NOTE,
    "an init script",
    why="Few init scripts keep the exit codes that Pacemaker relies on: one that reports a stopped service as "
    "failed, or "
    "the reverse, brings the cluster into disorder.",
    fix="use a systemd unit or an OCF agent",
)
def class_lsb(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.primitives:
        if primitive.standard == "lsb":
            yield Hit(primitive.element, f"{primitive.id} is {primitive.agent}")


@rule(
    "lifetime-element",
    WARNING,
    "a lifetime on a constraint",
    why="It was never well tested, is deprecated, and is gone in Pacemaker 3.0.",
    fix="use a rule with a date expression",
)
def lifetime_element(subject: Subject) -> Iterator[Hit]:
    for element in subject.facts.configuration.iterfind("constraints/*/lifetime"):
        parent = element.getparent()
        yield Hit(element, f"{parent.get('id') if parent is not None else ''} has a lifetime")


@rule(
    "order-score-old",
    NOTE,
    "a score on an order",
    why="The score of an order is deprecated: only whether it is 0 counts.",
    fix="write kind=Optional for 0, and kind=Mandatory otherwise",
)
def order_score_old(subject: Subject) -> Iterator[Hit]:
    for element in subject.facts.configuration.iterfind("constraints/rsc_order"):
        text = element.get("score")
        if text is None:
            continue
        weight = score(text)
        if element.get("kind") is not None:
            repairs: tuple[Repair, ...] = (SetAttribute(element, "score", None),)
        elif weight is not None and weight >= 0:
            kind = "Mandatory" if weight else "Optional"
            repairs = (SetAttribute(element, "kind", kind), SetAttribute(element, "score", None))
        else:
            repairs = ()
        yield Hit(element, f"{element.get('id')} has the score {text}", repairs)


@rule(
    "acl-user-old",
    WARNING,
    "an access rule of the old kind",
    why="<acl_user> is not known since schema 2.0: the user has no rights at all.",
    fix="define an acl_role, and give it to an acl_target",
)
def acl_user_old(subject: Subject) -> Iterator[Hit]:
    for element in subject.facts.configuration.iterfind("acls/acl_user"):
        yield Hit(element, f"{element.get('id')} is an acl_user")


@rule(
    "stonith-action-poweroff",
    NOTE,
    "an old name of a fencing action",
    why="poweroff is deprecated, and gone in Pacemaker 3.0.",
    fix="write off",
)
def stonith_action_poweroff(subject: Subject) -> Iterator[Hit]:
    pair = subject.facts.properties.get("stonith-action")
    if pair is not None and pair.value.lower() == "poweroff":
        yield Hit(pair.element, "stonith-action=poweroff", (SetAttribute(pair.element, "value", "off"),))


@rule(
    "operation-requires-old",
    WARNING,
    "requires on an operation",
    why="Since Pacemaker 1.1.9 requires is a meta attribute of the resource; on an operation it is deprecated or "
    "ignored.",
    fix="set it as the resource's meta attribute, if at all",
)
def operation_requires_old(subject: Subject) -> Iterator[Hit]:
    for element in subject.facts.configuration.iter("op"):
        if element.get("requires") is not None or element.get("prereq") is not None:
            yield Hit(element, f"{element.get('id')} has {'requires' if element.get('requires') else 'prereq'}")


RULES = (
    schema_none,
    schema_old,
    schema_invalid,
    role_old_name,
    master_element,
    meta_old_name,
    property_old_name,
    class_deprecated,
    class_lsb,
    lifetime_element,
    order_score_old,
    acl_user_old,
    stonith_action_poweroff,
    operation_requires_old,
)
