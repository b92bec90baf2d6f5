"""An element of a configuration as the crmsh command that makes it: what :mod:`quorate.cib.crmsh.commands` reads.

Nothing is checked here. What a command cannot say is left out of it; :mod:`quorate.cib.crmsh.render` notices.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping

from lxml import etree

from quorate.cib.crmsh.clauses import OP_ATTRIBUTES

HELD = ("primitive", "group", "clone", "master", "bundle")
"""Resources, which another resource may hold."""
_PLAIN = re.compile(r"[A-Za-z0-9_.,:/@%+=-]+")
_SETS = {"instance_attributes": "params", "meta_attributes": "meta", "utilization": "utilization"}
_OF_NODES = {"instance_attributes": "attributes", "utilization": "utilization"}
_OF_ALERTS = {"instance_attributes": "attributes", "meta_attributes": "meta"}
_OF_OPERATIONS = {"instance_attributes": "op_params", "meta_attributes": "op_meta"}


def command(element: etree._Element) -> str | None:
    """The command, its continuation lines joined by backslashes; None for an element that no command makes."""
    say = _COMMANDS.get(str(element.tag))
    if say is None:
        return None
    head, *parts = (part for part in say(element) if part)
    return " \\\n\t".join([head, *parts]) + "\n"


def _node(node: etree._Element) -> Iterator[str]:
    kind = node.get("type")
    yield f"node {_named(node)} {node.get('uname')}{f':{kind}' if kind else ''}{_description(node)}"
    # crmsh would name the sets after the node's name.
    yield from _sets(node, _OF_NODES, node.get("uname", ""))


def _primitive(primitive: etree._Element) -> Iterator[str]:
    word = "primitive" if primitive.tag == "primitive" else "rsc_template"
    agent = ":".join(filter(None, (primitive.get(name) for name in ("class", "provider", "type"))))
    template = primitive.get("template")
    yield f"{word} {primitive.get('id')} {f'@{template}' if template else agent}{_description(primitive)}"
    yield from _sets(primitive, _SETS, primitive.get("id", ""))
    for operations in primitive.iterchildren("operations"):
        owner = operations.get("id", primitive.get("id", ""))
        for name in ("id", "id-ref"):
            if operations.get(name):
                yield f"operations ${name}={operations.get(name)}"
        for operation in operations.iterchildren("op"):
            yield " ".join(_operation(operation, owner))


def _operation(operation: etree._Element, owner: str) -> Iterator[str]:
    name, interval = operation.get("name", ""), operation.get("interval", "")
    yield f"op {name}"
    identifier = operation.get("id", "")
    if identifier != f"{owner}-{name}-{interval}":
        yield f"id={identifier}"
    yield from (_pair(key, value) for key, value in operation.items() if key not in ("id", "name"))
    sets = list(operation.iterchildren(*_OF_OPERATIONS))
    if [each.tag for each in sets] == ["instance_attributes"] and _is_plain(sets[0], identifier):
        yield from _pairs(sets[0])
    else:
        yield from _sets(operation, _OF_OPERATIONS, identifier)


def _is_plain(attributes: etree._Element, owner: str) -> bool:
    """Whether the set's pairs can stand among the attributes of its operation, without a word before them."""
    names = [pair.get("name") for pair in attributes.iterchildren("nvpair")]
    own = {"id": f"{owner}-instance_attributes"}
    return dict(attributes.attrib) == own and len(names) == len(attributes) and not set(names) & {*OP_ATTRIBUTES, None}


def _holder(holder: etree._Element) -> Iterator[str]:
    word = "ms" if holder.tag == "master" else str(holder.tag)
    held = " ".join(child.get("id", "") for child in holder.iterchildren(*HELD))
    yield f"{word} {holder.get('id')} {held}{_description(holder)}"
    yield from _sets(holder, _SETS, holder.get("id", ""))


def _bundle(bundle: etree._Element) -> Iterator[str]:
    yield f"bundle {bundle.get('id')}{_description(bundle)}"
    for part in bundle.iterchildren("docker", "podman", "rkt", "network", "storage"):
        words = [str(part.tag), *_attributes(part)]
        for mapping in part.iterchildren(etree.Element):
            words += [str(mapping.tag), *_attributes(mapping)]
        yield " ".join(words)
    # After the container: crmsh would take its name for a meta attribute.
    yield from _sets(bundle, {"meta_attributes": "meta"}, bundle.get("id", ""))
    yield from (f"primitive {child.get('id')}" for child in bundle.iterchildren("primitive"))


def _location(location: etree._Element) -> Iterator[str]:
    pattern, identifier = location.get("rsc-pattern"), location.get("id", "")
    sets = _members(location, "role")
    what = f"/{pattern}/" if pattern else f"{{ {' '.join(sets)} }}" if sets else location.get("rsc")
    options = [_pair(name, location.get(name, "")) for name in ("role", "resource-discovery") if location.get(name)]
    words = [f"location {identifier} {what}", *options]
    if location.get("node"):
        yield " ".join([*words, f"{location.get('score')}: {location.get('node')}"])
    else:
        yield " ".join(words)
        yield from _rules(location, identifier)


def _colocation(colocation: etree._Element) -> Iterator[str]:
    attribute = colocation.get("node-attribute")
    words = [f"colocation {colocation.get('id')} {colocation.get('score')}:"]
    words += _ends(colocation, "role", ("rsc", "with-rsc"))
    yield " ".join([*words, *([f"node-attribute={attribute}"] if attribute else [])])


def _order(order: etree._Element) -> Iterator[str]:
    kind, symmetrical = order.get("kind"), order.get("symmetrical")
    words = [f"order {order.get('id')}", *([f"{kind}:"] if kind else []), *_ends(order, "action", ("first", "then"))]
    yield " ".join([*words, *([f"symmetrical={symmetrical}"] if symmetrical else [])])


def _ticket(ticket: etree._Element) -> Iterator[str]:
    policy = ticket.get("loss-policy")
    words = [f"rsc_ticket {ticket.get('id')} {ticket.get('ticket')}:", *_ends(ticket, "role", ("rsc",))]
    yield " ".join([*words, *([f"loss-policy={policy}"] if policy else [])])


def _ends(constraint: etree._Element, kind: str, names: tuple[str, ...]) -> list[str]:
    """What a constraint binds: its resources, each with its role or action, or its sets."""
    if sets := _members(constraint, kind):
        # As many resources as a constraint without sets has would be taken for one.
        return ["_rsc_set_", *sets] if len(sets) == len(names) else sets
    qualifiers = (constraint.get(f"{name}-{kind}") or constraint.get(f"{name}-instance") for name in names)
    return [_qualified(constraint.get(name), each) for name, each in zip(names, qualifiers, strict=True)]


def _members(constraint: etree._Element, kind: str) -> list[str]:
    words = []
    for each in constraint.iterchildren("resource_set"):
        members = [_qualified(member.get("id"), each.get(kind)) for member in each.iterchildren("resource_ref")]
        brackets = "[]" if each.get("require-all") == "false" else "()" if each.get("sequential") == "false" else ""
        words += [brackets[0], *members, brackets[1]] if brackets else members
    return words


def _qualified(resource: str | None, qualifier: str | None) -> str:
    return f"{resource}:{qualifier}" if qualifier else str(resource)


def _tag(tag: etree._Element) -> Iterator[str]:
    yield " ".join([f"tag {tag.get('id')}", *(each.get("id", "") for each in tag.iterchildren("obj_ref"))])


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
    yield from _sets(alert, _OF_ALERTS, alert.get("id", ""))
    for select in alert.iterchildren("select"):
        chosen = []
        for kind in select.iterchildren(etree.Element):
            names = " ".join(each.get("name", "") for each in kind.iterchildren("attribute"))
            chosen.append(str(kind.tag).removeprefix("select_") + (f" {{ {names} }}" if names else ""))
        yield f"select {' '.join(chosen)}"
    for number, recipient in enumerate(alert.iterchildren("recipient"), start=1):
        sets = _sets(recipient, _OF_ALERTS, f"{alert.get('id')}-recipient-{number}")
        words = [quoted(recipient.get("value", "")) + _description(recipient), *sets]
        yield f"to {{ {' '.join(words)} }}"


def _properties(properties: etree._Element) -> Iterator[str]:
    identifier = properties.get("id", "")
    parent = properties.getparent()
    word = "property" if properties.tag == "cluster_property_set" or parent is None else str(parent.tag)
    yield f"{word} {_named(properties)}"
    yield from _rules(properties, identifier)
    yield from _pairs(properties)


def _role(role: etree._Element) -> Iterator[str]:
    yield f"role {role.get('id')}{_description(role)}"
    for each in role.iterchildren("acl_permission"):
        words = [f"{each.get('kind')} {each.get('id')}:{_description(each)}"]
        for word, name in (("xpath", "xpath"), ("ref", "reference"), ("type", "object-type"), ("attr", "attribute")):
            if value := each.get(name):
                words.append(quoted(f"{word}:{value}"))
        yield " ".join(words)


def _with_roles(holder: etree._Element) -> Iterator[str]:
    yield " ".join(
        [f"{holder.tag!s} {holder.get('id')}", *(role.get("id", "") for role in holder.iterchildren("role"))]
    )


def _sets(owner: etree._Element, words: Mapping[str, str], identifier: str) -> Iterator[str]:
    """The sets of attributes in *owner*, each after the word that *words* has for its tag."""
    for each in owner.iterchildren(*words):
        if len(each) or each.get("id-ref"):
            yield _set(words[str(each.tag)], each, identifier)


def _set(word: str, attributes: etree._Element, owner: str) -> str:
    reference, identifier, score = (attributes.get(name) for name in ("id-ref", "id", "score"))
    if reference:
        return f"{word} $id-ref={reference}"
    words = [word]
    if identifier != f"{owner}-{attributes.tag!s}":
        words.append(f"$id={identifier}")
    if score:
        words.append(f"{score}:")
    return " ".join([*words, *_rules(attributes, identifier or ""), *_pairs(attributes)])


def _pairs(attributes: etree._Element) -> Iterator[str]:
    for pair in attributes.iterchildren("nvpair"):
        name, value, reference = pair.get("name", ""), pair.get("value"), pair.get("id-ref")
        if reference:
            yield f"@{reference}:{name}" if name else f"@{reference}"
        elif pair.get("id") != f"{attributes.get('id')}-{name}":
            yield _pair(f"${pair.get('id')}:{name}", value or "")
        else:
            yield name if value is None else _pair(name, value)


def _rules(owner: etree._Element, identifier: str) -> Iterator[str]:
    for rule in owner.iterchildren("rule"):
        if rule.get("id-ref"):
            yield f"rule $id-ref={rule.get('id-ref')}"
            continue
        words = ["rule"]
        if rule.get("id") != f"{identifier}-rule":
            words.append(f"$id={rule.get('id')}")
        if rule.get("role"):
            words.append(f"$role={rule.get('role')}")
        words.append(f"{rule.get('score') or rule.get('score-attribute')}:")
        joined = f" {rule.get('boolean-op', 'and')} ".join(
            _condition(each) for each in rule.iterchildren(etree.Element)
        )
        yield " ".join([*words, joined])


def _condition(condition: etree._Element) -> str:
    if condition.tag == "date_expression":
        return _date(condition)
    attribute, operation = condition.get("attribute"), condition.get("operation", "")
    if operation in ("defined", "not_defined"):
        return f"{operation} {attribute}"
    kind, source = condition.get("type"), condition.get("value-source")
    value = condition.get("value", "")
    typed = f"{kind}:{operation}" if kind else operation
    return f"{attribute} {typed} {quoted(f'{source}{{{value}}}' if source else value)}"


def _date(condition: etree._Element) -> str:
    operation = condition.get("operation", "")
    if operation in ("lt", "gt"):
        return f"date {operation} {quoted(condition.get('end' if operation == 'lt' else 'start', ''))}"
    words = [_pair(name, condition.get(name, "")) for name in ("start", "end") if condition.get(name)]
    for inner in condition.iterchildren(etree.Element):
        words += [_pair(name, value) for name, value in inner.items() if name != "id"]
    return " ".join([f"date {'in' if operation == 'in_range' else 'spec'}", *words])


def _named(element: etree._Element) -> str:
    """Its id as the first word of a command that could do without one."""
    identifier = element.get("id", "")
    return f"{identifier}:" if re.fullmatch(r"[\w-]+", identifier) else f"$id={identifier}"


def _description(element: etree._Element) -> str:
    text = element.get("description")
    return f" {_pair('description', text)}" if text else ""


def _attributes(element: etree._Element) -> Iterable[str]:
    return [_pair(name, value) for name, value in element.items()]


def _pair(name: str, value: str) -> str:
    return f"{name}={quoted(value)}"


def quoted(value: str) -> str:
    """*value* as one word of crmsh text."""
    if _PLAIN.fullmatch(value):
        return value
    escaped = value.replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'


_COMMANDS: Mapping[str, Callable[[etree._Element], Iterator[str]]] = {
    "node": _node,
    "primitive": _primitive,
    "template": _primitive,
    "group": _holder,
    "clone": _holder,
    "master": _holder,
    "bundle": _bundle,
    "rsc_location": _location,
    "rsc_colocation": _colocation,
    "rsc_order": _order,
    "rsc_ticket": _ticket,
    "tag": _tag,
    "fencing-topology": _levels,
    "alert": _alert,
    "cluster_property_set": _properties,
    "meta_attributes": _properties,
    "acl_role": _role,
    "acl_target": _with_roles,
    "acl_group": _with_roles,
}
