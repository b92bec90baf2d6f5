"""A CIB as ``pcs`` commands, one a line: a script that ``sh`` runs on a node of a cluster without resources.

The commands change a copy of the cluster's configuration, which is pushed as a whole at the end: nothing starts before
the constraints that hold it back are there, and a command that fails leaves the cluster as it is. Where pcs has no
words (raw XML, the cluster's name), Pacemaker's own tools are called. ``--force`` only lets pass what pcs cannot check
where the agents are not installed; ``quorate cib verify`` is the check.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Sequence

from lxml import etree

from quorate.cib.generate import walk
from quorate.cib.generate.model import (
    Alert,
    Calendar,
    Cib,
    Clone,
    ClusterNode,
    Colocation,
    Condition,
    Defaults,
    Expression,
    ForOperation,
    ForResource,
    Group,
    Level,
    Location,
    Operation,
    Order,
    Pairs,
    Period,
    Primitive,
    Tag,
)
from quorate.cib.generate.xml import raw_alert

_HEAD = """\
#!/bin/sh
set -e
CIB_file=$(mktemp)
cibadmin --query > "$CIB_file"
export CIB_file
"""
_TAIL = """\
file=$CIB_file
unset CIB_file
pcs cluster cib-push "$file" --config
rm "$file"
"""
# A node can be given attributes once the resource that connects it exists; a property may stop everything.
_ORDER = (
    walk.PROPERTIES,
    walk.RESOURCE_DEFAULTS,
    walk.OPERATION_DEFAULTS,
    walk.RESOURCES,
    walk.NODES,
    walk.TAGS,
    walk.LEVELS,
    walk.CONSTRAINTS,
    walk.ALERTS,
)
_DEFAULTS = {walk.RESOURCE_DEFAULTS: "resource defaults", walk.OPERATION_DEFAULTS: "resource op defaults"}
_OWN = ("cluster-name",)
"""Properties that pcs refuses to set."""


def render_pcs(cib: Cib) -> str:
    """The configuration as a shell script of pcs commands. The same value gives the same bytes."""
    sections: dict[str, list[str]] = {name: [] for name in _ORDER}
    for name, lines in walk.walk(cib, _PcsForm()):
        sections[name] += lines
    return _HEAD + "".join(f"{line}\n" for lines in sections.values() for line in lines) + _TAIL


class _PcsForm:
    """Each part of a CIB as commands."""

    def node(self, node: ClusterNode) -> list[str]:
        lines = []
        if node.attributes:
            lines.append(_pcs("node attribute", node.name, *_pairs(node.attributes)))
        if node.utilization:
            lines.append(_pcs("node utilization", node.name, *_pairs(node.utilization)))
        return lines

    def primitive(self, primitive: Primitive) -> list[str]:
        return self._primitive(primitive)

    def _primitive(self, primitive: Primitive, around: Sequence[str] = ()) -> list[str]:
        """*around* are the words for a clone around it."""
        fencing = primitive.standard == "stonith"
        words = [primitive.id, primitive.type if fencing else primitive.agent, *_pairs(primitive.parameters)]
        if primitive.operations:
            words += ["op", *(word for operation in primitive.operations for word in _operation(primitive, operation))]
        words += [*_meta(primitive.meta), *around]
        create = "stonith create" if fencing else "resource create"
        lines = [_pcs(create, *words, *([] if fencing else ["--no-default-ops"]), "--force")]
        if primitive.utilization:
            lines.append(_pcs("resource utilization", primitive.id, *_pairs(primitive.utilization)))
        return lines

    def group(self, group: Group) -> list[str]:
        lines = [line for primitive in group.primitives for line in self.primitive(primitive)]
        lines.append(_pcs("resource group add", group.id, *(primitive.id for primitive in group.primitives)))
        if group.meta:
            lines.append(_pcs("resource meta", group.id, *_pairs(group.meta)))
        return lines

    def clone(self, clone: Clone) -> list[str]:
        child = clone.child
        if isinstance(child, Primitive):
            # Apart from its clone, pcs would want to see the agent's metadata.
            return self._primitive(child, ["clone", clone.id, *_pairs(clone.meta)])
        return [*self.group(child), _pcs("resource clone", child.id, clone.id, *_pairs(clone.meta))]

    def order(self, order: Order) -> list[str]:
        first = [*([order.first_action] if order.first_action else []), order.first]
        then = [*([order.then_action] if order.then_action else []), order.then]
        return [_pcs("constraint order", *first, "then", *then, f"kind={order.kind}", f"id={order.id}")]

    def colocation(self, colocation: Colocation) -> list[str]:
        other = [*([colocation.with_role] if colocation.with_role else []), colocation.with_resource]
        words = [colocation.resource, "with", *other, f"score={colocation.score}", f"id={colocation.id}"]
        return [_pcs("constraint colocation add", *words)]

    def location(self, location: Location) -> list[str]:
        discovery = [f"resource-discovery={location.discovery}"] if location.discovery else []
        if location.rule is None:
            words = [location.id, location.resource, location.node, location.score, *discovery]
            return [_pcs("constraint location add", *words)]
        rule = location.rule
        identifiers = [f"id={location.id}-rule", f"constraint-id={location.id}", *discovery]
        score = f"score={rule.score or 'INFINITY'}"
        words = [location.resource, "rule", *identifiers, score, *_conditions(rule.conditions, rule.any)]
        return [_pcs("constraint location", *words)]

    def tag(self, tag: Tag) -> list[str]:
        return [_pcs("tag create", tag.id, *tag.resources)]

    def levels(self, levels: tuple[Level, ...]) -> list[str]:
        return [_pcs("stonith level add", str(level.index), _target(level), *level.devices) for level in levels]

    def alert(self, alert: Alert) -> list[str]:
        if alert.select:
            # pcs cannot say which events an alert is for.
            return [_create(walk.ALERTS, etree.tostring(raw_alert(alert), encoding="unicode"))]
        words = [f"path={alert.path}", f"id={alert.id}"]
        if alert.parameters:
            words += ["options", *_pairs(alert.parameters)]
        lines = [_pcs("alert create", *words, *_meta(alert.meta))]
        for number, recipient in enumerate(alert.recipients, start=1):
            options = ["options", *_pairs(recipient.attributes)] if recipient.attributes else []
            identifier = f"id={alert.id}-recipient-{number}"
            lines.append(_pcs("alert recipient add", alert.id, f"value={recipient.value}", identifier, *options))
        return lines

    def properties(self, pairs: Pairs) -> list[str]:
        lines = [_pcs("property set", *_pairs(pair for pair in pairs if pair[0] not in _OWN), "--force")]
        for name, value in pairs:
            if name in _OWN:
                lines.append(f"crm_attribute --type crm_config --name {name} --update {shlex.quote(value)}")
        return lines

    def defaults(self, section: str, defaults: Defaults) -> list[str]:
        words = [f"id={defaults.id}", *([f"score={defaults.score}"] if defaults.score else []), *_meta(defaults.pairs)]
        if defaults.rule is not None:
            words += ["rule", *_conditions(defaults.rule.conditions, defaults.rule.any)]
        return [_pcs(f"{_DEFAULTS[section]} set create", *words, "--force")]

    def raw(self, section: str, element: etree._Element) -> list[str]:
        return [_create(section, etree.tostring(element, encoding="unicode"))]


def _pcs(command: str, *words: str) -> str:
    return f'pcs -f "$CIB_file" {command} {shlex.join(words)}'


def _create(section: str, xml: str) -> str:
    return f"cibadmin --create --scope {section} --xml-text {shlex.quote(xml)}"


def _pairs(pairs: Iterable[tuple[str, str]]) -> list[str]:
    return [f"{name}={value}" for name, value in pairs]


def _meta(pairs: Pairs) -> list[str]:
    return ["meta", *_pairs(pairs)] if pairs else []


def _operation(primitive: Primitive, operation: Operation) -> list[str]:
    identifier = f"{primitive.id}-{operation.name}-{operation.interval}"
    times = [f"interval={operation.interval}", f"timeout={operation.timeout}"]
    pairs = _pairs([*operation.attributes, *operation.parameters])
    return [operation.name, f"id={identifier}", *times, *pairs]


def _target(level: Level) -> str:
    match level.kind:
        case "attribute":
            return f"attrib%{level.attribute}={level.target}"
        case "pattern":
            return f"regexp%{level.target}"
    return f"node%{level.target}"


def _conditions(conditions: tuple[Condition, ...], any_: bool) -> list[str]:
    words: list[str] = []
    for condition in conditions:
        words += [*(["or" if any_ else "and"] if words else []), *_condition(condition)]
    return words


def _condition(condition: Condition) -> list[str]:
    match condition:
        case Expression(attribute, operation, value):
            return [attribute, operation, value] if value else [operation, attribute]
        case ForResource(standard, provider, type_):
            return [
                "resource",
                ":".join((standard, provider, type_) if provider or standard == "ocf" else (standard, type_)),
            ]
        case ForOperation(name, interval):
            return ["op", name, *([f"interval={interval}"] if interval else [])]
        case Calendar(spec):
            return ["date-spec", *_pairs(spec)]
        case Period(start, end):
            if start and end:
                return ["date", "in_range", start, "to", end]
            return ["date", "gt", start] if start else ["date", "lt", end]
