"""Rules that pass on what Pacemaker's schema and ``crm_verify`` report."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.cib.formats.schemas import schema_error
from quorate.cib.lint.rule import ERROR, WARNING, Context, Violation, rule


@rule(
    "crm-verify-error",
    ERROR,
    "crm_verify reports an error",
    why="Pacemaker refuses to load the configuration, or ignores a part of it. Examples are a duplicate id, a "
    "constraint on an unknown resource, and fencing without a device.",
    fix="correct what Pacemaker reports",
)
def crm_verify_error(context: Context) -> Iterator[Violation]:
    root = context.cib.root
    # crm_verify does not say which element violates the schema.
    if context.verify_messages.errors and (error := schema_error(root)):
        element, message = error
        yield Violation(element, f"invalid for schema {root.get('validate-with')}: {message}")
        return
    for message in context.verify_messages.errors:
        yield Violation(context.cib.configuration, message)


@rule(
    "crm-verify-warning",
    WARNING,
    "crm_verify reports a warning",
    why="Pacemaker accepts the configuration, but finds a part of it ambiguous or will stop supporting it.",
    fix="correct what Pacemaker reports",
)
def crm_verify_warning(context: Context) -> Iterator[Violation]:
    for message in context.verify_messages.warnings:
        yield Violation(context.cib.configuration, message)


RULES = (crm_verify_error, crm_verify_warning)
