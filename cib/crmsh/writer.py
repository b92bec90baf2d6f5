"""Write one configuration element as a crmsh command. :mod:`.expressible` says which elements have an exact command."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping

from lxml import etree

OP_ATTRIBUTES = (
    "id",
    "name",
    "description",
    "interval",
    "interval-origin",
    "start-delay",
    "timeout",
    "enabled",
    "record-pending",
    "role",
    "on-fail",
)
"""The names that crmsh takes for attributes of an ``op`` element. Any other name is a parameter."""
RESOURCE_TAGS = ("primitive", "group", "clone", "master", "bundle")
"""The tags of resource elements."""
_PLAIN = re.compile(r"[A-Za-z0-9_.,:/@%+=-]+")
_SETS = {"instance_attributes": "params", "meta_attributes": "meta", "utilization": "utilization"}
_NODE_SETS = {"instance_attributes": "attributes", "utilization": "utilization"}
_ALERT_SETS = {"instance_attributes": "attributes", "meta_attributes": "meta"}
_OPERATION_SETS = {"instance_attributes": "op_params", "meta_attributes": "op_meta"}


def command(element: etree._Element) -> str:
    """Return the command for an expressible *element*, with backslash continuation lines."""
    write = _COMMANDS[str(element.tag)]
    head, *parts = (part for part in write(element) if part)
    return " \\\n\t".join([head, *parts]) + "\n"


def _node(node: etree._Element) -> Iterator[str]:
    kind = node.get("type")
    yield f"node {_id_token(node)} {node.get('uname')}{f':{kind}' if kind else ''}{_description(node)}"
    # crmsh derives the set ids from the node's name, not from its id.
    yield from _sets(node, _NODE_SETS, node.get("uname", ""))


def _primitive(primitive: etree._Element) -> Iterator[str]:
    keyword = "primitive" if primitive.tag == "primitive" else "rsc_template"
    agent = ":".join(filter(None, (primitive.get(name) for name in ("class", "provider", "type"))))
    template = primitive.get("template")
    yield f"{keyword} {primitive.get('id')} {f'@{template}' if template else agent}{_description(primitive)}"
    yield from _sets(primitive, _SETS, primitive.get("id", ""))
    for operations in primitive.iterchildren("operations"):
        owner = operations.get("id", primitive.get("id", ""))
        if operations.get("id"):
            yield f"operations $id={owner}"
        for operation in operations.iterchildren("op"):
            yield " ".join(_operation(operation, owner))


def _operation(operation: etree._Element, owner: str) -> Iterator[str]:
    name = operation.get("name", "")
    interval = operation.get("interval", "")
    yield f"op {name}"
    identifier = operation.get("id", "")
    if identifier != f"{owner}-{name}-{interval}":
        yield f"id={identifier}"
    yield from (_pair(key, value) for key, value in operation.items() if key not in ("id", "name"))
    sets = list(operation.iterchildren(*_OPERATION_SETS))
    if [attribute_set.tag for attribute_set in sets] == ["instance_attributes"] and _can_inline(sets[0], identifier):
        yield from _pairs(sets[0])
    else:
        yield from _sets(operation, _OPERATION_SETS, identifier)


def _can_inline(attributes: etree._Element, owner: str) -> bool:
    """Return whether the set's nvpairs can be written directly in the ``op`` clause, without ``op_params``."""
    names = [pair.get("name", "").lower() for pair in attributes.iterchildren("nvpair")]
    default_attributes = {"id": f"{owner}-instance_attributes"}
    return (
        dict(attributes.attrib) == default_attributes
        and len(names) == len(attributes)
        and set(names).isdisjoint(OP_ATTRIBUTES)
    )


def _group_or_clone(resource: etree._Element) -> Iterator[str]:
    members = " ".join(child.get("id", "") for child in resource.iterchildren(*RESOURCE_TAGS))
    yield f"{resource.tag!s} {resource.get('id')} {members}{_description(resource)}"
    yield from _sets(resource, _SETS, resource.get("id", ""))


def _location(location: etree._Element) -> Iterator[str]:
    pattern = location.get("rsc-pattern")
    identifier = location.get("id", "")
    sets = _resource_sets(location, "role")
    if pattern:
        subject = f"/{pattern}/"
    elif sets:
        subject = f"{{ {' '.join(sets)} }}"
    else:
        subject = location.get("rsc", "")
    options = [_pair(name, location.get(name, "")) for name in ("role", "resource-discovery") if location.get(name)]
    tokens = [f"location {identifier} {subject}", *options]
    if location.get("node"):
        yield " ".join([*tokens, f"{location.get('score')}: {location.get('node')}"])
    else:
        yield " ".join(tokens)
        yield from _rules(location, identifier)


def _colocation(colocation: etree._Element) -> Iterator[str]:
    attribute = colocation.get("node-attribute")
    tokens = [f"colocation {colocation.get('id')} {colocation.get('score')}:"]
    tokens += _constraint_resources(colocation, "role", ("rsc", "with-rsc"))
    yield " ".join([*tokens, *([f"node-attribute={attribute}"] if attribute else [])])


def _order(order: etree._Element) -> Iterator[str]:
    kind = order.get("kind")
    symmetrical = order.get("symmetrical")
    tokens = [
        f"order {order.get('id')}",
        *([f"{kind}:"] if kind else []),
        *_constraint_resources(order, "action", ("first", "then")),
    ]
    yield " ".join([*tokens, *([f"symmetrical={symmetrical}"] if symmetrical else [])])


def _constraint_resources(constraint: etree._Element, kind: str, names: tuple[str, ...]) -> list[str]:
    """Return the tokens for a constraint's resource sets, or for its resources with their roles or actions."""
    if sets := _resource_sets(constraint, kind):
        # Without _rsc_set_, crmsh would parse exactly two resources as a constraint without sets.
        return ["_rsc_set_", *sets] if len(sets) == len(names) else sets
    qualifiers = (constraint.get(f"{name}-{kind}") for name in names)
    return [_qualified(constraint.get(name), qualifier) for name, qualifier in zip(names, qualifiers, strict=True)]


def _resource_sets(constraint: etree._Element, kind: str) -> list[str]:
    tokens = []
    for resource_set in constraint.iterchildren("resource_set"):
        members = [
            _qualified(member.get("id"), resource_set.get(kind)) for member in resource_set.iterchildren("resource_ref")
        ]
        if resource_set.get("require-all") == "false":
            tokens += ["[", *members, "]"]
        elif resource_set.get("sequential") == "false":
            tokens += ["(", *members, ")"]
        else:
            tokens += members
    return tokens


def _qualified(resource: str | None, qualifier: str | None) -> str:
    return f"{resource}:{qualifier}" if qualifier else str(resource)


def _tag(tag: etree._Element) -> Iterator[str]:
    yield " ".join([f"tag {tag.get('id')}", *(reference.get("id", "") for reference in tag.iterchildren("obj_ref"))])


def _levels(topology: etree._Element) -> Iterator[str]:
    yield "fencing_topology"
    for level in topology.iterchildren("fencing-level"):
        if level.get("target-attribute"):
            target = f"attr:{level.get('target-attribute')}={level.get('target-value')}"
        elif level.get("target-pattern"):
            target = f"pattern:{level.get('target-pattern')}"
        else:
            target = f"{level.get('target')}:"
        yield f"{target} {level.get('devices')}"


def _alert(alert: etree._Element) -> Iterator[str]:
    yield f"alert {alert.get('id')} {quoted(alert.get('path', ''))}{_description(alert)}"
    yield from _sets(alert, _ALERT_SETS, alert.get("id", ""))
    for select in alert.iterchildren("select"):
        selectors = []
        for kind in select.iterchildren(etree.Element):
            names = " ".join(attribute.get("name", "") for attribute in kind.iterchildren("attribute"))
            selectors.append(str(kind.tag).removeprefix("select_") + (f" {{ {names} }}" if names else ""))
        yield f"select {' '.join(selectors)}"
    for number, recipient in enumerate(alert.iterchildren("recipient"), start=1):
        sets = _sets(recipient, _ALERT_SETS, f"{alert.get('id')}-recipient-{number}")
        tokens = [quoted(recipient.get("value", "")) + _description(recipient), *sets]
        yield f"to {{ {' '.join(tokens)} }}"


def _properties(properties: etree._Element) -> Iterator[str]:
    identifier = properties.get("id", "")
    parent = properties.getparent()
    keyword = "property" if properties.tag == "cluster_property_set" or parent is None else str(parent.tag)
    yield f"{keyword} {_id_token(properties)}"
    yield from _rules(properties, identifier)
    yield from _pairs(properties)


def _sets(owner: etree._Element, keywords: Mapping[str, str], identifier: str) -> Iterator[str]:
    """Yield a clause for each attribute set of *owner*. *keywords* maps XML tags to crmsh keywords."""
    for attribute_set in owner.iterchildren(*keywords):
        if len(attribute_set):
            yield _set(keywords[str(attribute_set.tag)], attribute_set, identifier)


def _set(keyword: str, attributes: etree._Element, owner: str) -> str:
    identifier = attributes.get("id")
    score = attributes.get("score")
    tokens = [keyword]
    if identifier != f"{owner}-{attributes.tag!s}":
        tokens.append(f"$id={identifier}")
    if score:
        tokens.append(f"{score}:")
    return " ".join([*tokens, *_rules(attributes, identifier or ""), *_pairs(attributes)])


def _pairs(attributes: etree._Element) -> Iterator[str]:
    for pair in attributes.iterchildren("nvpair"):
        name = pair.get("name", "")
        value = pair.get("value", "")
        if pair.get("id") == f"{attributes.get('id')}-{name}":
            yield _pair(name, value)
        else:
            yield _pair(f"${pair.get('id')}:{name}", value)


def _rules(owner: etree._Element, identifier: str) -> Iterator[str]:
    for rule in owner.iterchildren("rule"):
        tokens = ["rule"]
        if rule.get("id") != f"{identifier}-rule":
            tokens.append(f"$id={rule.get('id')}")
        if rule.get("role"):
            tokens.append(f"$role={rule.get('role')}")
        tokens.append(f"{rule.get('score')}:")
        joined = f" {rule.get('boolean-op', 'and')} ".join(
            _condition(condition) for condition in rule.iterchildren(etree.Element)
        )
        yield " ".join([*tokens, joined])


def _condition(condition: etree._Element) -> str:
    if condition.tag == "date_expression":
        return _date(condition)
    attribute = condition.get("attribute")
    operation = condition.get("operation", "")
    if operation in ("defined", "not_defined"):
        return f"{operation} {attribute}"
    kind = condition.get("type")
    value = condition.get("value", "")
    typed = f"{kind}:{operation}" if kind else operation
    return f"{attribute} {typed} {quoted(value)}"


def _date(condition: etree._Element) -> str:
    operation = condition.get("operation", "")
    if operation in ("lt", "gt"):
        return f"date {operation} {quoted(condition.get('end' if operation == 'lt' else 'start', ''))}"
    tokens = [_pair(name, condition.get(name, "")) for name in ("start", "end") if condition.get(name)]
    for inner in condition.iterchildren(etree.Element):
        tokens += [_pair(name, value) for name, value in inner.items() if name != "id"]
    return " ".join([f"date {'in' if operation == 'in_range' else 'spec'}", *tokens])


def _id_token(element: etree._Element) -> str:
    """Return the token that sets the id in a command where it is optional."""
    identifier = element.get("id", "")
    return f"{identifier}:" if re.fullmatch(r"[\w-]+", identifier) else f"$id={identifier}"


def _description(element: etree._Element) -> str:
    text = element.get("description")
    return f" {_pair('description', text)}" if text else ""


def _pair(name: str, value: str) -> str:
    return f"{name}={quoted(value)}"


def quoted(value: str) -> str:
    """Return *value* as a single crmsh token, quoted if necessary."""
    if _PLAIN.fullmatch(value):
        return value
    escaped = value.replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'


_COMMANDS: Mapping[str, Callable[[etree._Element], Iterator[str]]] = {
    "node": _node,
    "primitive": _primitive,
    "template": _primitive,
    "group": _group_or_clone,
    "clone": _group_or_clone,
    "rsc_location": _location,
    "rsc_colocation": _colocation,
    "rsc_order": _order,
    "tag": _tag,
    "fencing-topology": _levels,
    "alert": _alert,
    "cluster_property_set": _properties,
    "meta_attributes": _properties,
}
