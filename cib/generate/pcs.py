"""Render a CIB as a shell script of ``pcs`` commands, to run on a node of a cluster that has no resources yet.

The script edits a copy of the CIB and pushes it at the end. So no resource starts before its constraints exist, and a
failed command leaves the cluster unchanged. Pacemaker's own tools set what pcs cannot (raw XML, the cluster name).
``--force`` is needed where agents are not installed; use ``quorate cib verify`` for validation.

pcs 0.12 deprecates the only syntax that 0.11 has for clones, scores and rules, so those commands have two forms.
"""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterable, Iterator, Sequence

from lxml import etree

from quorate.cib.generate import walk
from quorate.cib.generate.model import (
    Cib,
    Clone,
    ClusterNode,
    GeneratedColocation,
    GeneratedGroup,
    GeneratedLevel,
    GeneratedLocation,
    GeneratedOperation,
    GeneratedPrimitive,
    GeneratedRule,
    Order,
    Pairs,
    TargetKind,
)

_HEAD = """\
#!/bin/sh
set -e
CIB_file=$(mktemp)
cibadmin --query > "$CIB_file"
export CIB_file
case $(pcs --version) in 0.10.* | 0.11.*) old_pcs=true ;; *) old_pcs=false ;; esac
"""
_TAIL = """\
file=$CIB_file
unset CIB_file
pcs cluster cib-push "$file" --config
rm "$file"
"""
# Properties come first because they may stop all resources. Nodes follow resources, because a remote node can only get
# attributes once its connection resource exists.
_ORDER = (
    walk.PROPERTIES,
    walk.RESOURCE_DEFAULTS,
    walk.OPERATION_DEFAULTS,
    walk.RESOURCES,
    walk.NODES,
    walk.LEVELS,
    walk.CONSTRAINTS,
)
_DEFAULTS = {walk.RESOURCE_DEFAULTS: "resource defaults", walk.OPERATION_DEFAULTS: "resource op defaults"}
_PCS_READ_ONLY = ("cluster-name",)
"""Properties that pcs refuses to set."""


def render_pcs(cib: Cib) -> str:
    """Return the script. The output is deterministic."""
    sections: dict[str, list[str]] = {name: [] for name in _ORDER}
    for name, lines in walk.walk(cib, _PcsRenderer()):
        sections[name] += lines
    return _HEAD + "".join(f"{line}\n" for lines in sections.values() for line in lines) + _TAIL


class _PcsRenderer:
    """Renders each CIB object as a list of shell commands."""

    def node(self, node: ClusterNode) -> list[str]:
        return [_pcs("node attribute", node.name, *_pairs(node.attributes))] if node.attributes else []

    def primitive(self, primitive: GeneratedPrimitive) -> list[str]:
        return self._primitive(primitive)

    def _primitive(self, primitive: GeneratedPrimitive, clone: Clone | None = None) -> list[str]:
        """Return the commands that create *primitive*, inside *clone* if that is given."""
        fencing = primitive.standard == "stonith"
        args = [primitive.id, primitive.type if fencing else primitive.agent, *_pairs(primitive.parameters)]
        if primitive.operations:
            args += ["op", *(arg for operation in primitive.operations for arg in _operation(primitive, operation))]
        args += _meta(primitive.meta)
        options = ["--force"] if fencing else ["--no-default-ops", "--force"]
        create = "stonith create" if fencing else "resource create"
        if clone is None:
            lines = [_pcs(create, *args, *options)]
        else:
            # Without --future, pcs would assign the words after `meta` to the primitive instead of the clone.
            old = [*_pairs(clone.meta), *options]
            new = [*_meta(clone.meta), *options, "--future"]
            lines = _by_version(create, [*args, "clone", clone.id], old, new)
        lines += _operation_parameters(primitive)
        return lines

    def group(self, group: GeneratedGroup) -> list[str]:
        lines = [line for primitive in group.primitives for line in self.primitive(primitive)]
        lines.append(_pcs("resource group add", group.id, *(primitive.id for primitive in group.primitives)))
        if group.meta:
            lines.append(_pcs("resource meta", group.id, *_pairs(group.meta)))
        return lines

    def clone(self, clone: Clone) -> list[str]:
        child = clone.child
        if isinstance(child, GeneratedPrimitive):
            # Use a single command: `pcs resource clone` and `pcs resource meta` require the agent's metadata.
            return self._primitive(child, clone)
        create = _by_version("resource clone", [child.id, clone.id], _pairs(clone.meta), _meta(clone.meta))
        return [*self.group(child), *create]

    def order(self, order: Order) -> list[str]:
        first = [*([order.first_action] if order.first_action else []), order.first]
        then = [*([order.then_action] if order.then_action else []), order.then]
        options = [f"kind={order.kind}", *([] if order.symmetrical else ["symmetrical=false"])]
        return [_pcs("constraint order", *first, "then", *then, *options, f"id={order.id}")]

    def colocation(self, colocation: GeneratedColocation) -> list[str]:
        other = [*([colocation.with_role] if colocation.with_role else []), colocation.with_resource]
        args = [colocation.resource, "with", *other, f"score={colocation.score}", f"id={colocation.id}"]
        return [_pcs("constraint colocation add", *args)]

    def location(self, location: GeneratedLocation) -> list[str]:
        discovery = [f"resource-discovery={location.discovery}"] if location.discovery else []
        if location.rule is None:
            args = [location.id, location.resource, location.node]
            old = ["--", location.score, *discovery]
            new = [f"score={location.score}", *discovery]
            return _by_version("constraint location add", args, old, new)
        rule = location.rule
        identifiers = [f"id={location.id}-rule", f"constraint-id={location.id}", *discovery]
        score = f"score={rule.score}"
        tokens = _rule_tokens(rule)
        return _by_version(
            "constraint location", [location.resource, "rule", *identifiers, score], tokens, [_join_rule(tokens)]
        )

    def levels(self, levels: tuple[GeneratedLevel, ...]) -> list[str]:
        # pcs does not know the device "watchdog", which has no resource.
        return [
            _pcs("stonith level add", str(level.index), _target(level), *level.devices, "--force") for level in levels
        ]

    def properties(self, pairs: Pairs) -> list[str]:
        writable = [(name, value) for name, value in pairs if name not in _PCS_READ_ONLY]
        lines = [_pcs("property set", *_pairs(writable), "--force")]
        for name, value in pairs:
            if name in _PCS_READ_ONLY:
                lines.append(f"crm_attribute --type crm_config --name {name} --update {shlex.quote(value)}")
        return lines

    def defaults(self, section: str, identifier: str, pairs: Pairs) -> list[str]:
        return [_pcs(f"{_DEFAULTS[section]} set create", f"id={identifier}", *_meta(pairs), "--force")]

    def raw(self, section: str, element: etree._Element) -> list[str]:
        xml = etree.tostring(element, encoding="unicode")
        return [f"cibadmin --create --scope {section} --xml-text {shlex.quote(xml)}"]


def _pcs(command: str, *args: str) -> str:
    return f'pcs -f "$CIB_file" {command} {shlex.join(args)}'


def _by_version(command: str, args: Sequence[str], old: Sequence[str], new: Sequence[str]) -> list[str]:
    """Return the lines of a command whose *args* continue with *old* up to pcs 0.11, and with *new* from 0.12."""
    return ["if $old_pcs; then", f"  {_pcs(command, *args, *old)}", "else", f"  {_pcs(command, *args, *new)}", "fi"]


def _join_rule(tokens: Iterable[str]) -> str:
    """Join the *tokens* of a rule, and quote those that its parser would split."""
    return " ".join(
        token if re.fullmatch(r"""[^\s()"']+""", token) else json.dumps(token, ensure_ascii=False) for token in tokens
    )


def _pairs(pairs: Iterable[tuple[str, str]]) -> list[str]:
    return [f"{name}={value}" for name, value in pairs]


def _meta(pairs: Pairs) -> list[str]:
    return ["meta", *_pairs(pairs)] if pairs else []


def _operation(primitive: GeneratedPrimitive, operation: GeneratedOperation) -> list[str]:
    times = [f"interval={operation.interval}", f"timeout={operation.timeout}"]
    pairs = _pairs([*operation.attributes, *(operation.parameters if _pcs_accepts_parameters(operation) else ())])
    return [operation.name, f"id={_operation_id(primitive, operation)}", *times, *pairs]


def _operation_id(primitive: GeneratedPrimitive, operation: GeneratedOperation) -> str:
    return f"{primitive.id}-{operation.name}-{operation.interval}"


def _pcs_accepts_parameters(operation: GeneratedOperation) -> bool:
    return all(name == "OCF_CHECK_LEVEL" for name, _ in operation.parameters)


def _operation_parameters(primitive: GeneratedPrimitive) -> Iterator[str]:
    """Yield a command for each operation that has parameters which pcs cannot set."""
    for operation in primitive.operations:
        if not _pcs_accepts_parameters(operation):
            element = etree.Element("op", id=_operation_id(primitive, operation))
            set_id = f"{element.get('id')}-instance_attributes"
            pairs = etree.SubElement(element, "instance_attributes", id=set_id)
            for name, value in operation.parameters:
                etree.SubElement(pairs, "nvpair", id=f"{set_id}-{name}", name=name, value=value)
            yield shlex.join(["cibadmin", "--modify", "--xml-text", etree.tostring(element, encoding="unicode")])


def _target(level: GeneratedLevel) -> str:
    match level.kind:
        case TargetKind.ATTRIBUTE:
            return f"attrib%{level.attribute}={level.target}"
        case TargetKind.PATTERN:
            return f"regexp%{level.target}"
    return f"node%{level.target}"


def _rule_tokens(rule: GeneratedRule) -> list[str]:
    tokens: list[str] = []
    for condition in rule.conditions:
        if tokens:
            tokens.append("or" if rule.any else "and")
        if condition.value:
            tokens += [condition.attribute, condition.operation, condition.value]
        else:
            tokens += [condition.operation, condition.attribute]
    return tokens
