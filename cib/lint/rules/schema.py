"""Rules about schema validation and about syntax that newer Pacemaker versions deprecate or remove."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.cib.canonical.values import LEGACY_META_NAMES
from quorate.cib.lint.rule import ERROR, NOTE, WARNING, Context, Violation, rule
from quorate.cib.schemas import schema_error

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
"""Obsolete cluster properties and their replacements."""

_OLD_CLASSES = {
    "upstart": "no distribution that Pacemaker supports has upstart; use systemd",
    "nagios": "deprecated since Pacemaker 2.1.6 and removed in 3.0; use external monitoring",
    "heartbeat": "removed in Pacemaker 2.0",
}
_NEW_ROLES = {"Master": "Promoted", "Slave": "Unpromoted"}
ROLE_SCHEMA = (3, 7)
"""The first schema version with the roles Promoted and Unpromoted."""


@rule(
    "schema-none",
    ERROR,
    "schema validation is disabled",
    why="Pacemaker accepts invalid configuration, and errors appear only at run time.",
    fix="run `cibadmin --upgrade`, or set validate-with to a schema version",
)
def schema_none(context: Context) -> Iterator[Violation]:
    name = context.cib.root.get("validate-with")
    if name in (None, "", "none"):
        yield Violation(context.cib.root, "validate-with is missing or none")


@rule(
    "schema-old",
    NOTE,
    "the schema is older than 2.0",
    why="Pacemaker must transform the CIB on every read, newer features are unavailable, and newer releases drop the "
    "transformation.",
    fix="run `cibadmin --upgrade --force`",
)
def schema_old(context: Context) -> Iterator[Violation]:
    version = context.cib.schema
    name = context.cib.root.get("validate-with", "")
    if (version is not None and version < (2, 0)) or name in ("pacemaker-0.6", "transitional-0.6"):
        yield Violation(context.cib.root, f"validate-with={name} is obsolete")


@rule(
    "schema-invalid",
    ERROR,
    "the CIB does not conform to its schema",
    why="Pacemaker refuses to load the CIB.",
    fix="correct the reported element",
)
def schema_invalid(context: Context) -> Iterator[Violation]:
    root = context.cib.root
    if error := schema_error(root):
        element, message = error
        yield Violation(element, f"invalid for schema {root.get('validate-with')}: {message}")


@rule(
    "role-old-name",
    NOTE,
    "a legacy role name is used",
    why="Master and Slave are deprecated since schema 3.7 and will be removed.",
    fix="use Promoted and Unpromoted",
)
def role_old_name(context: Context) -> Iterator[Violation]:
    cib = context.cib
    if cib.schema is None or cib.schema < ROLE_SCHEMA:
        return
    for element in cib.configuration.iter("op", "rsc_location", "rsc_colocation", "rsc_ticket", "resource_set", "rule"):
        for name in ("role", "rsc-role", "with-rsc-role"):
            new = _NEW_ROLES.get(element.get(name, ""))
            if new is not None:
                yield Violation(element, f"{name}={element.get(name)} is deprecated")
    for pair in cib.configuration.iter("nvpair"):
        new = _NEW_ROLES.get(pair.get("value", "")) if pair.get("name") == "target-role" else None
        if new is not None:
            yield Violation(pair, f"target-role={pair.get('value')} is deprecated")


@rule(
    "master-element",
    NOTE,
    "the legacy master element is used",
    why="The master element (ms in crmsh) is deprecated since Pacemaker 2.0 and removed in schema 4.0.",
    fix="use a clone with the meta attribute promotable=true",
)
def master_element(context: Context) -> Iterator[Violation]:
    for element in context.cib.configuration.iter("master"):
        yield Violation(element, f"{element.get('id')} uses the deprecated <master> element")


@rule(
    "meta-old-name",
    NOTE,
    "a meta attribute is deprecated",
    why="The attribute is deprecated since Pacemaker 2.0 and will be removed.",
    fix="use the replacement",
)
def meta_old_name(context: Context) -> Iterator[Violation]:
    for nvset in context.cib.configuration.iter("meta_attributes"):
        parent = nvset.getparent()
        for pair in nvset.iterfind("nvpair"):
            new = LEGACY_META_NAMES.get(pair.get("name", ""))
            if new is not None:
                yield Violation(pair, f"{pair.get('name')} was renamed to {new}")
            elif parent is not None and parent.tag == "group" and pair.get("name") in ("ordered", "collocated"):
                yield Violation(
                    pair, f"{pair.get('name')} on a group is deprecated: use constraints with resource sets"
                )


@rule(
    "property-old-name",
    WARNING,
    "a cluster property was renamed or removed",
    why="Pacemaker 2.0 and later ignore most legacy names, so the setting has no effect.",
    fix="use the replacement",
)
def property_old_name(context: Context) -> Iterator[Violation]:
    for name, pair in context.cib.properties.items():
        if name in OLD_PROPERTIES:
            yield Violation(pair.element, f"{name} was replaced by {OLD_PROPERTIES[name]}")


@rule(
    "class-deprecated",
    WARNING,
    "a resource class is deprecated",
    why="Newer Pacemaker versions do not support the class and cannot run the resource.",
    fix="use an OCF agent or a systemd unit",
)
def class_deprecated(context: Context) -> Iterator[Violation]:
    for primitive in context.cib.primitives:
        if primitive.standard in _OLD_CLASSES:
            yield Violation(
                primitive.element, f"{primitive.id} uses {primitive.agent}: {_OLD_CLASSES[primitive.standard]}"
            )


@rule(
    "class-lsb",
    NOTE,
    "a resource uses an LSB init script",
    why="Many init scripts do not return the exit codes that LSB requires. Pacemaker then mistakes a stopped service "
    "for a failed one, or the reverse.",
    fix="use a systemd unit or an OCF agent",
)
def class_lsb(context: Context) -> Iterator[Violation]:
    for primitive in context.cib.primitives:
        if primitive.standard == "lsb":
            yield Violation(primitive.element, f"{primitive.id} uses the init script {primitive.agent}")


@rule(
    "lifetime-element",
    WARNING,
    "a constraint uses the lifetime element",
    why="The element is poorly tested, deprecated, and removed in Pacemaker 3.0.",
    fix="use a rule with a date expression",
)
def lifetime_element(context: Context) -> Iterator[Violation]:
    for element in context.cib.configuration.iterfind("constraints/*/lifetime"):
        parent = element.getparent()
        yield Violation(element, f"{parent.get('id') if parent is not None else ''} uses the deprecated <lifetime>")


@rule(
    "order-score-old",
    NOTE,
    "an order constraint uses score instead of kind",
    why="The score attribute is deprecated. Pacemaker distinguishes only zero from non-zero.",
    fix="use kind=Optional for score 0, and kind=Mandatory otherwise",
)
def order_score_old(context: Context) -> Iterator[Violation]:
    for element in context.cib.configuration.iterfind("constraints/rsc_order"):
        if (text := element.get("score")) is not None:
            yield Violation(element, f"order {element.get('id')} uses the deprecated score={text}")


@rule(
    "acl-user-old",
    WARNING,
    "the legacy acl_user element is used",
    why="Schema 2.0 and later do not support acl_user, so the user has no permissions.",
    fix="define an acl_role and assign it to an acl_target",
)
def acl_user_old(context: Context) -> Iterator[Violation]:
    for element in context.cib.configuration.iterfind("acls/acl_user"):
        yield Violation(element, f"{element.get('id')} uses the obsolete <acl_user> element")


@rule(
    "stonith-action-poweroff",
    NOTE,
    "stonith-action uses the legacy value poweroff",
    why="The value is deprecated, and removed in Pacemaker 3.0.",
    fix="set stonith-action=off",
)
def stonith_action_poweroff(context: Context) -> Iterator[Violation]:
    pair = context.cib.properties.get("stonith-action")
    if pair is not None and pair.value.lower() == "poweroff":
        yield Violation(pair.element, "stonith-action=poweroff is deprecated")


@rule(
    "operation-requires-old",
    WARNING,
    "requires is set on an operation",
    why="Since Pacemaker 1.1.9 requires is a meta attribute of the resource; on an operation it is deprecated or "
    "ignored.",
    fix="move it to the resource's meta attributes, or remove it",
)
def operation_requires_old(context: Context) -> Iterator[Violation]:
    for element in context.cib.configuration.iter("op"):
        if element.get("requires") is not None or element.get("prereq") is not None:
            yield Violation(
                element, f"operation {element.get('id')} sets {'requires' if element.get('requires') else 'prereq'}"
            )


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
