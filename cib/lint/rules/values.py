"""Rules about unknown option names and invalid values, which Pacemaker mostly ignores silently."""

from __future__ import annotations

import difflib
import re
from collections.abc import Collection, Iterator, Mapping

from quorate.cib.formats.duration import milliseconds
from quorate.cib.formats.yaml_source import suggest
from quorate.cib.lint.rule import ERROR, WARNING, Context, Violation, rule
from quorate.cib.pacemaker import options
from quorate.cib.pacemaker.options import FLAG, NUMBER, SCORE, TIME, Kind, one_of
from quorate.cib.query.nvpairs import Pair
from quorate.cib.query.properties import RENAMED_PROPERTIES, accepts_new_names
from quorate.cib.query.values import boolean, score
from quorate.lib.system.cib import RETRY_STOP

_ANY = Kind("anything", r"(?s).*")
_ROLES = one_of("Started", "Stopped", "Promoted", "Unpromoted", "Master", "Slave")

PROPERTIES = (
    *options.CLUSTER,
    *options.RESERVED_PROPERTIES,
    "stonith-enabled",
    "have-watchdog",
    "stonith-action",
    "no-quorum-policy",
    "fence-remote-without-quorum",
    "node-pending-timeout",
    "remove-after-stop",
    "node-health-base",
)
META: Mapping[str, Kind] = {
    **options.CLONE_META,
    "allow-migrate": FLAG,
    "collocated": FLAG,
    "container-attribute-target": _ANY,
    "globally-unique": FLAG,
    "interleave": FLAG,
    "master-max": NUMBER,
    "master-node-max": NUMBER,
    "promotable": FLAG,
    "promoted-max": NUMBER,
    "promoted-node-max": NUMBER,
    RETRY_STOP: FLAG,
    "remote-addr": _ANY,
    "remote-allow-migrate": FLAG,
    "remote-connect-timeout": TIME,
    "remote-node": _ANY,
    "remote-port": NUMBER,
    "requires": one_of("nothing", "quorum", "fencing", "unfencing"),
    "target-role": _ROLES,
    "restart-type": _ANY,
    "description": _ANY,
    "provides": _ANY,
    "isolation": _ANY,
    "isolation-host": _ANY,
    "isolation-instance": _ANY,
    "isolation-wrapper": _ANY,
}
_ON_FAIL = ("ignore", "block", "stop", "restart", "standby", "fence", "demote", "restart-container")


def _is_valid(kind: Kind, text: str) -> bool:
    """Return whether Pacemaker accepts *text* as a value of type *kind*."""
    if kind is FLAG:
        return boolean(text) is not None
    if kind is TIME:
        return milliseconds(text) is not None
    if kind is SCORE:
        return score(text) is not None
    return any(
        re.fullmatch(kind.pattern, spelling) for spelling in (text, text.strip().lower(), text.strip().capitalize())
    )


@rule(
    "property-unknown",
    WARNING,
    "a cluster property is misspelled",
    why="Pacemaker silently ignores it, so the intended property keeps its default. Names that resemble no property "
    "are accepted, because agents keep their own state there.",
    fix="correct the name",
)
def property_unknown(context: Context) -> Iterator[Violation]:
    for name, pair in _properties(context):
        if name in RENAMED_PROPERTIES:
            if not accepts_new_names(context.cib.properties):
                text = f"{name} requires Pacemaker 3.0.2, and this cluster reads only {RENAMED_PROPERTIES[name]}"
                yield Violation(pair.element, text)
        elif _is_misspelled(name, PROPERTIES):
            yield Violation(pair.element, f"unknown cluster property {name}{suggest(name, PROPERTIES)}")


def _properties(context: Context) -> Iterator[tuple[str, Pair]]:
    cib = context.cib
    for pair in cib.resolver.pairs(cib.configuration.iterfind("crm_config/cluster_property_set")):
        yield pair.name, pair


def _is_misspelled(name: str, known: Collection[str]) -> bool:
    spelling = name.lower().replace("_", "-")
    return name not in known and bool(difflib.get_close_matches(spelling, known, n=1, cutoff=0.75))


@rule(
    "meta-unknown",
    WARNING,
    "a meta attribute is unknown",
    why="Pacemaker only passes it to the agent. This is a note unless it resembles a meta attribute or is a parameter.",
    fix="correct the name, or move it to params if it is an agent parameter",
)
def meta_unknown(context: Context) -> Iterator[Violation]:
    for owner, pair in _meta_attributes(context):
        if pair.name not in META and not pair.name.startswith(("$", "#")):
            resource = context.cib.by_id.get(owner)
            metadata = resource and context.agents.find(resource.standard, resource.provider, resource.type)
            mistaken = _is_misspelled(pair.name, META) or (metadata and pair.name in metadata.parameters)
            text = f"{owner}: unknown meta attribute {pair.name}{suggest(pair.name, META)}"
            yield Violation(pair.element, text, advisory=not mistaken)


@rule(
    "meta-bad-value",
    ERROR,
    "a meta attribute has an invalid value",
    why="Pacemaker uses the default or a partially parsed value, and reports this only in its log.",
    fix="set a valid value",
)
def meta_bad_value(context: Context) -> Iterator[Violation]:
    for owner, pair in _meta_attributes(context):
        kind = META.get(pair.name)
        if kind is not None and not _is_valid(kind, pair.value):
            yield Violation(pair.element, f"{owner}: {pair.name}={pair.value} must be {kind.description}")


def _meta_attributes(context: Context) -> Iterator[tuple[str, Pair]]:
    cib = context.cib
    for tag in ("primitive", "template", "group", "clone", "master", "bundle"):
        for element in cib.configuration.iter(tag):
            for pair in cib.resolver.pairs(element.iterfind("meta_attributes")):
                yield element.get("id", ""), pair
    for pair in cib.resolver.pairs(cib.configuration.iterfind("rsc_defaults/meta_attributes")):
        yield "rsc_defaults", pair


@rule(
    "meta-among-parameters",
    WARNING,
    "a meta attribute is set as an instance attribute",
    why="Pacemaker reads this option only from the meta attributes, so it has no effect.",
    fix="move it from params to meta",
)
def meta_among_parameters(context: Context) -> Iterator[Violation]:
    cib = context.cib
    for container in cib.containers:
        for pair in cib.resolver.pairs(container.element.iterfind("instance_attributes")):
            if pair.name in META:
                yield Violation(pair.element, f"{container.id}: meta attribute {pair.name} is set as a parameter")
    for primitive in cib.services:
        for name, pair in primitive.parameters.items():
            if name in ("is-managed", "target-role", "migration-threshold", "failure-timeout", "resource-stickiness"):
                yield Violation(pair.element, f"{primitive.id}: meta attribute {name} is set as a parameter")


@rule(
    "operation-bad-value",
    ERROR,
    "an operation has an invalid value",
    why="An invalid interval counts as 0, so the monitor does not recur. An invalid timeout is replaced by the "
    "default.",
    fix="use durations such as 20s or 2min, and an on-fail value that Pacemaker supports",
)
def operation_bad_value(context: Context) -> Iterator[Violation]:
    for primitive in context.cib.primitives:
        for operation in primitive.operations:
            for name in ("interval", "timeout", "start-delay"):
                text = operation.element.get(name)
                if text is not None and milliseconds(text) is None:
                    yield Violation(operation.element, f"{primitive.id}: {operation.name} has invalid {name}={text}")
            if operation.on_fail and operation.on_fail not in _ON_FAIL:
                yield Violation(
                    operation.element, f"{primitive.id}: {operation.name} has invalid on-fail={operation.on_fail}"
                )


@rule(
    "defaults-unknown",
    WARNING,
    "op_defaults contains an unknown option",
    why="Pacemaker silently ignores it.",
    fix="correct the name",
)
def defaults_unknown(context: Context) -> Iterator[Violation]:
    known = ("timeout", "interval", "on-fail", "record-pending", "start-delay", "enabled", "role", "requires")
    for name, pair in context.cib.op_defaults.items():
        if name not in (*known, "interval-origin", "description"):
            yield Violation(pair.element, f"op_defaults: unknown option {name}{suggest(name, known)}")


RULES = (
    property_unknown,
    meta_unknown,
    meta_bad_value,
    meta_among_parameters,
    operation_bad_value,
    defaults_unknown,
)
