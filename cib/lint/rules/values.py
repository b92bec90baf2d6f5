"""Rules about names and values of options: what Pacemaker ignores without a word."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from quorate.cib import options
from quorate.cib.duration import milliseconds
from quorate.cib.lint.rule import ERROR, WARNING, Hit, Subject, rule
from quorate.cib.lint.rules.schema import OLD_PROPERTIES
from quorate.cib.options import FLAG, NUMBER, SCORE, TIME, Kind, one_of
from quorate.cib.query.nvpairs import Pair
from quorate.cib.query.values import boolean, score
from quorate.cib.yaml_source import suggest

_ANY = Kind("anything", r"(?s).*")
_ROLES = one_of("Started", "Stopped", "Promoted", "Unpromoted", "Master", "Slave")

PROPERTIES: Mapping[str, Kind] = {
    **options.CLUSTER,
    **dict.fromkeys(options.RESERVED_PROPERTIES, _ANY),
    "stonith-enabled": FLAG,
    "have-watchdog": FLAG,
    "stonith-action": one_of("reboot", "off", "poweroff"),
    "no-quorum-policy": one_of("stop", "freeze", "ignore", "demote", "suicide", "fence"),
    "node-pending-timeout": TIME,
    "remove-after-stop": FLAG,
    "node-health-base": NUMBER,
}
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
_CLONE_ONLY = ("interleave", "ordered", "globally-unique", "promotable", "clone-max", "clone-node-max", "notify")
_ON_FAIL = ("ignore", "block", "stop", "restart", "standby", "fence", "demote", "restart-container")


def fits(kind: Kind, text: str) -> bool:
    """Whether *text* is a value of *kind*, as Pacemaker reads it."""
    if kind is FLAG:
        return boolean(text) is not None
    if kind is TIME:
        return milliseconds(text) is not None
    if kind is SCORE:
        return score(text) is not None
    return any(re.fullmatch(kind.pattern, each) for each in (text, text.strip().lower(), text.strip().capitalize()))


@rule(
    "property-unknown",
    WARNING,
    "a cluster property that does not exist",
    why="Pacemaker ignores it without a word: what was meant keeps its default.",
    fix="correct the name, or remove it",
)
def property_unknown(subject: Subject) -> Iterator[Hit]:
    for name, pair in _properties(subject):
        if name not in PROPERTIES and name not in OLD_PROPERTIES:
            yield Hit(pair.element, f"there is no property {name}{suggest(name, PROPERTIES)}")


@rule(
    "property-bad-value",
    ERROR,
    "a cluster property with a value of the wrong kind",
    why="Pacemaker takes its default instead, and says so only in its log.",
    fix="give it a value of the right kind",
)
def property_bad_value(subject: Subject) -> Iterator[Hit]:
    for name, pair in _properties(subject):
        kind = PROPERTIES.get(name)
        if kind is not None and not fits(kind, pair.value):
            yield Hit(pair.element, f"{name}={pair.value} must be {kind.description}")


def _properties(subject: Subject) -> Iterator[tuple[str, Pair]]:
    """The cluster's options. Agents keep their own values in sets of other names."""
    facts = subject.facts
    first = next(facts.configuration.iterfind("crm_config/cluster_property_set"), None)
    sets = [
        each
        for each in facts.configuration.iterfind("crm_config/cluster_property_set")
        if each is first or each.get("id") == "cib-bootstrap-options"
    ]
    for pair in facts.resolver.pairs(sets):
        yield pair.name, pair


@rule(
    "meta-unknown",
    WARNING,
    "a meta attribute that does not exist",
    why="Pacemaker ignores it without a word.",
    fix="correct the name; a parameter of the agent belongs into params",
)
def meta_unknown(subject: Subject) -> Iterator[Hit]:
    for owner, pair in _metas(subject):
        if pair.name not in META and not pair.name.startswith(("$", "#")):
            yield Hit(pair.element, f"{owner}: there is no meta attribute {pair.name}{suggest(pair.name, META)}")


@rule(
    "meta-bad-value",
    ERROR,
    "a meta attribute with a value of the wrong kind",
    why="Pacemaker takes its default instead, or what it can make of it, and says so only in its log.",
    fix="give it a value of the right kind",
)
def meta_bad_value(subject: Subject) -> Iterator[Hit]:
    for owner, pair in _metas(subject):
        kind = META.get(pair.name)
        if kind is not None and not fits(kind, pair.value):
            yield Hit(pair.element, f"{owner}: {pair.name}={pair.value} must be {kind.description}")


def _metas(subject: Subject) -> Iterator[tuple[str, Pair]]:
    facts = subject.facts
    for tag in ("primitive", "template", "group", "clone", "master", "bundle"):
        for element in facts.configuration.iter(tag):
            for pair in facts.resolver.pairs(element.iterfind("meta_attributes")):
                yield element.get("id", ""), pair
    for pair in facts.resolver.pairs(facts.configuration.iterfind("rsc_defaults/meta_attributes")):
        yield "rsc_defaults", pair


@rule(
    "meta-among-parameters",
    WARNING,
    "a meta attribute among the parameters",
    why="Pacemaker looks for it among the meta attributes, and does not find it.",
    fix="write it under meta",
)
def meta_among_parameters(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for container in facts.containers:
        for pair in facts.resolver.pairs(container.element.iterfind("instance_attributes")):
            if pair.name in META:
                yield Hit(pair.element, f"{container.id}: {pair.name} is a meta attribute")
    for primitive in facts.services:
        for name, pair in primitive.parameters.items():
            if name in ("is-managed", "target-role", "migration-threshold", "failure-timeout", "resource-stickiness"):
                yield Hit(pair.element, f"{primitive.id}: {name} is a meta attribute")


@rule(
    "meta-of-clone-on-primitive",
    WARNING,
    "a clone's meta attribute where there is no clone",
    why="It means something on a clone only; here it does nothing.",
    fix="write it on the clone",
)
def meta_of_clone_on_primitive(subject: Subject) -> Iterator[Hit]:
    facts = subject.facts
    for primitive in facts.primitives:
        if facts.clone_of(primitive.id) is not None:
            continue
        for name in _CLONE_ONLY:
            pair = primitive.own_meta.get(name)
            if pair is not None:
                yield Hit(pair.element, f"{primitive.id} is in no clone, and has {name}={pair.value}")


@rule(
    "operation-bad-value",
    ERROR,
    "an operation with a value of the wrong kind",
    why="An interval that cannot be read is taken for 0: the monitor never runs. A timeout becomes the default.",
    fix="write times as 20s or 2min, and on-fail as one of Pacemaker's words",
)
def operation_bad_value(subject: Subject) -> Iterator[Hit]:
    for primitive in subject.facts.primitives:
        for operation in primitive.operations:
            for name in ("interval", "timeout", "start-delay"):
                text = operation.element.get(name)
                if text is not None and milliseconds(text) is None:
                    yield Hit(
                        operation.element, f"{primitive.id}: {operation.name} has {name}={text}, which is no time"
                    )
            if operation.on_fail and operation.on_fail not in _ON_FAIL:
                shown = operation.on_fail
                yield Hit(operation.element, f"{primitive.id}: {operation.name} has on-fail={shown}, which is none")


@rule(
    "score-bad",
    ERROR,
    "a score that is none",
    why="Pacemaker takes it for 0: the constraint has no effect.",
    fix="write a whole number, INFINITY or -INFINITY",
)
def score_bad(subject: Subject) -> Iterator[Hit]:
    for tag in ("rsc_location", "rsc_colocation", "rsc_order", "rule"):
        for element in subject.facts.configuration.iter(tag):
            text = element.get("score")
            if text is not None and score(text) is None:
                yield Hit(element, f"{element.get('id')} has the score {text!r}")


@rule(
    "defaults-unknown",
    WARNING,
    "a default of operations that does not exist",
    why="Pacemaker ignores it without a word.",
    fix="correct the name",
)
def defaults_unknown(subject: Subject) -> Iterator[Hit]:
    known = ("timeout", "interval", "on-fail", "record-pending", "start-delay", "enabled", "role", "requires")
    for name, pair in subject.facts.op_defaults.items():
        if name not in (*known, "interval-origin", "description"):
            yield Hit(pair.element, f"op_defaults: there is no {name}{suggest(name, known)}")


RULES = (
    property_unknown,
    property_bad_value,
    meta_unknown,
    meta_bad_value,
    meta_among_parameters,
    meta_of_clone_on_primitive,
    operation_bad_value,
    score_bad,
    defaults_unknown,
)
