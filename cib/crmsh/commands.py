"""Parsers for the crmsh configuration commands. Each converts the tokens of one command to an XML element.

The syntax follows crmsh 4.4 (parse.py), but is less strict about attribute order. Where crmsh consults the installed
schema or agents, the values of Pacemaker 2.1 are hard-coded. :mod:`.parser` later adds missing ids and replaces the
``<crmsh-ref id="..."/>`` placeholders with the child resources.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from lxml import etree

from quorate.cib.crmsh.acl import acl_group, acl_target, role, user
from quorate.cib.crmsh.clauses import (
    attributes,
    child,
    description,
    element,
    match_keyword,
    pairs,
    parse_qualifier,
    resource_sets,
    rules,
    score,
    sections,
)
from quorate.cib.crmsh.lexer import Cursor

_NAME = r"[A-Za-z0-9_#$-][^=]*"
_RESOURCE = r"[A-Za-z_#$][^=]*"
_PRIMITIVE_SECTIONS = {
    "params": "instance_attributes",
    "meta": "meta_attributes",
    "utilization": "utilization",
    "operations": "operations",
    "op": "op",
}
_GROUP_SECTIONS = {"params": "instance_attributes", "meta": "meta_attributes"}


def _node(cursor: Cursor) -> etree._Element:
    node = element("node", cursor.head)
    if match := cursor.accept(r"\$id=(.*)") or cursor.accept(r"([\w-]+):"):
        node.set("id", match[1])
    name = cursor.expect(r"([^:]+)(?::(normal|member|ping|remote))?", "the name of a node")
    node.set("uname", name[1])
    if name[2]:
        node.set("type", name[2])
    description(cursor, node)
    sections(cursor, node, {"attributes": "instance_attributes", "utilization": "utilization"}, "attributes")
    return node


def _primitive(cursor: Cursor) -> etree._Element:
    resource = element("primitive" if cursor.head == "primitive" else "template", cursor.head)
    resource.set("id", cursor.expect(_NAME, "an id")[0])
    if resource.tag == "primitive" and (match := cursor.accept(r"@(.+)")):
        resource.set("template", match[1])
    else:
        parts = cursor.expect(r"[A-Za-z0-9_.:+@/-]+", "an agent such as ocf:heartbeat:Dummy")[0].split(":")
        if len(parts) > 3 or not all(parts):
            cursor.position -= 1
            raise cursor.problem(f"invalid agent {':'.join(parts)!r}; use class:provider:type")
        if len(parts) == 1:
            parts = ["ocf", "heartbeat", parts[0]]
        elif len(parts) == 2 and parts[0] == "ocf":
            parts = ["ocf", "heartbeat", parts[1]]
        resource.set("class", parts[0])
        if len(parts) == 3:
            resource.set("provider", parts[1])
        resource.set("type", parts[-1])
    description(cursor, resource)
    sections(cursor, resource, _PRIMITIVE_SECTIONS, "params")
    return resource


def _group(cursor: Cursor) -> etree._Element:
    resource = element("group", cursor.head)
    resource.set("id", cursor.expect(_NAME, "an id")[0])
    members = []
    while (text := cursor.peek()) is not None and "=" not in text and text.lower() not in ("params", "meta"):
        if text in members:
            raise cursor.problem(f"{str(text)!r} is in the group twice")
        members.append(text)
        cursor.position += 1
    description(cursor, resource)
    sections(cursor, resource, _GROUP_SECTIONS, "params")
    for text in members:
        child(resource, "crmsh-ref", text, id=text)
    return resource


def _clone(cursor: Cursor) -> etree._Element:
    resource = element("clone" if cursor.head == "clone" else "master", cursor.head)
    resource.set("id", cursor.expect(_NAME, "an id")[0])
    text = cursor.next("a resource")
    description(cursor, resource)
    sections(cursor, resource, _GROUP_SECTIONS, "params")
    child(resource, "crmsh-ref", text, id=text)
    return resource


def _bundle(cursor: Cursor) -> etree._Element:
    resource = element("bundle", cursor.head)
    resource.set("id", cursor.expect(_NAME, "an id")[0])
    description(cursor, resource)
    while match := cursor.accept("docker|podman|rkt|network|storage|meta|primitive"):
        name = match[0].lower()
        if name == "meta":
            resource.append(attributes(cursor, "meta_attributes", ("network", "storage", "primitive")))
        elif name == "primitive":
            text = cursor.next("the primitive of the bundle")
            child(resource, "crmsh-ref", text, id=text)
        else:
            _container(cursor, resource, name)
    return resource


def _container(cursor: Cursor, bundle: etree._Element, name: str) -> None:
    section = bundle.find(name)
    if section is None:
        section = child(bundle, name, cursor)
    target = section
    for pair in pairs(cursor, ("network", "storage", "meta", "primitive")):
        key = pair.get("name", "")
        if key in ("port-mapping", "storage-mapping"):
            target = child(section, key, cursor)
        else:
            target.set(key, pair.get("value") or "")


def _location(cursor: Cursor) -> etree._Element:
    constraint = element("rsc_location", cursor.head)
    constraint.set("id", cursor.expect(_NAME, "an id")[0])
    if match := cursor.accept(r"/(.+)/"):
        constraint.set("rsc-pattern", match[1])
    elif cursor.accept(r"\{"):
        tokens = []
        while (text := cursor.next("'}'")) != "}":
            tokens.append(text)
        constraint.extend(resource_sets(cursor, tokens, "role"))
    else:
        constraint.set("rsc", cursor.expect(_RESOURCE, "a resource")[0])
    while match := cursor.accept(r"\$?([^=]+)=(.*)"):
        constraint.set(match[1], match[2])
    if match := cursor.accept(r"([^:]+):"):
        constraint.set(*score(match[1]))
        constraint.set("node", cursor.expect(_NAME, "a node")[0])
        if match := cursor.accept(r"\$?role=(.+)"):
            constraint.set("role", match[1])
        return constraint
    constraint.extend(parsed_rules := rules(cursor))
    if not parsed_rules:
        raise cursor.problem("expected 'SCORE: NODE' or 'rule ...'")
    return constraint


def _colocation(cursor: Cursor) -> etree._Element:
    constraint = element("rsc_colocation", cursor.head)
    constraint.set("id", cursor.expect(_NAME, "an id")[0])
    constraint.set(*score(cursor.expect(r"([^:]+):", "a score and a colon")[1]))
    if match := cursor.accept_last(r"node-attribute=(.+)"):
        constraint.set("node-attribute", match[1].lower())
    _members(cursor, constraint, "role", ("rsc", "with-rsc"))
    return constraint


def _order(cursor: Cursor) -> etree._Element:
    constraint = element("rsc_order", cursor.head)
    constraint.set("id", cursor.expect(_NAME, "an id")[0])
    if match := cursor.accept(r"([^:]+):"):
        kind = match_keyword(match[1], ("Mandatory", "Optional", "Serialize"))
        if kind is None:
            name, value = score(match[1])
            if name != "score":
                cursor.position -= 1
                raise cursor.problem(f"unknown kind {match[1]!r}; expected one of: Mandatory, Optional, Serialize")
            kind = "Optional" if value == "0" else "Mandatory"
        constraint.set("kind", kind)
    if match := cursor.accept_last(r"symmetrical=(true|false|yes|no|on|off)"):
        constraint.set("symmetrical", "true" if match[1].lower() in ("true", "yes", "on") else "false")
    _members(cursor, constraint, "action", ("first", "then"))
    return constraint


def _ticket(cursor: Cursor) -> etree._Element:
    constraint = element("rsc_ticket", cursor.head)
    constraint.set("id", cursor.expect(_NAME, "an id")[0])
    constraint.set("ticket", cursor.expect(r"([^:]+):", "a ticket and a colon")[1])
    if match := cursor.accept_last(r"loss-policy=(stop|demote|fence|freeze)"):
        constraint.set("loss-policy", match[1])
    _members(cursor, constraint, "role", ("rsc",))
    return constraint


def _members(cursor: Cursor, constraint: etree._Element, kind: str, names: tuple[str, ...]) -> None:
    tokens = cursor.rest()
    if len(tokens) != len(names) or any(text[0] in "([" for text in tokens if text):
        constraint.extend(resource_sets(cursor, tokens, kind))
        return
    for name, text in zip(names, tokens, strict=True):
        resource, _, qualifier = text.partition(":")
        constraint.set(name, resource)
        if qualifier.isdigit():
            constraint.set(f"{name}-instance", qualifier)
        elif qualifier:
            constraint.set(f"{name}-{kind}", parse_qualifier(cursor, qualifier, kind))


def _nvset_parser(tag: str) -> Callable[[Cursor], etree._Element]:
    def read(cursor: Cursor) -> etree._Element:
        nvset = element(tag, cursor.head)
        if match := cursor.accept(r"\$(id-ref|id)=(.*)"):
            nvset.set(match[1].lower(), match[2])
        elif match := cursor.accept(r"([\w-]+):"):
            nvset.set("id", match[1])
        nvset.extend(rules(cursor))
        nvset.extend(pairs(cursor, ()))
        return nvset

    return read


def _fencing_topology(cursor: Cursor) -> etree._Element:
    topology = element("fencing-topology", cursor.head)
    target: dict[str, str] = {}
    # crmsh numbers the levels per attribute name, regardless of the attribute's value.
    counts: dict[str, int] = {}
    while (text := cursor.peek()) is not None:
        if match := cursor.accept(r"attr:([\w-]+)=([\w-]+)"):
            target = {"target-attribute": match[1], "target-value": match[2]}
        elif match := cursor.accept(r"pattern:(.+)"):
            target = {"target-pattern": match[1]}
        elif match := cursor.accept(r"([^:]+):"):
            target = {"target": match[1]}
        else:
            cursor.position += 1
            key = next(iter(target.values()), "")
            counts[key] = counts.get(key, 0) + 1
            level = child(topology, "fencing-level", text, **target)
            level.set("index", str(counts[key]))
            level.set("devices", text)
    return topology


def _tag(cursor: Cursor) -> etree._Element:
    tag = element("tag", cursor.head, id=cursor.expect(r"([A-Za-z_][^\s:]*):?", "a tag")[1])
    for text in cursor.rest():
        child(tag, "obj_ref", text, id=text)
    if not len(tag):
        raise cursor.problem("expected at least one resource")
    return tag


def _alert(cursor: Cursor) -> etree._Element:
    alert = element("alert", cursor.head)
    alert.set("id", cursor.expect(_NAME, "an id")[0])
    alert.set("path", cursor.next("a path"))
    description(cursor, alert)
    names = {"attributes": "instance_attributes", "meta": "meta_attributes"}
    stop = ("attributes", "meta", "to", "select", "}")
    count = 0
    while cursor.peek() is not None:
        if cursor.accept("select"):
            _select(cursor, alert)
        elif cursor.accept("to"):
            count += 1
            braced = cursor.accept(r"\{")
            recipient = child(alert, "recipient", cursor, id=f"{alert.get('id')}-recipient-{count}")
            recipient.set("value", cursor.next("a recipient"))
            description(cursor, recipient)
            sections(cursor, recipient, names, stop=stop)
            if braced:
                cursor.expect(r"\}", "'}'")
        else:
            before = cursor.position
            sections(cursor, alert, names, stop=stop)
            if cursor.position == before:
                raise cursor.problem(f"unexpected {str(cursor.peek())!r}")
    return alert


def _select(cursor: Cursor, alert: etree._Element) -> None:
    select = alert.find("select")
    if select is None:
        select = child(alert, "select", cursor)
    while match := cursor.accept("nodes|fencing|resources|attributes"):
        if match[0] == "attributes" and (following := cursor.peek()) != "{":
            # Without a brace, "attributes" starts the alert's instance attributes.
            cursor.position -= 1
            return
        selector = child(select, f"select_{match[0]}", cursor)
        if match[0] == "attributes" and cursor.accept(r"\{"):
            while (following := cursor.next("'}'")) != "}":
                child(selector, "attribute", following, name=following)


def monitor(cursor: Cursor) -> etree._Element:
    """Parse ``monitor RESOURCE[:ROLE] INTERVAL[:TIMEOUT]`` into an ``<op>`` with a temporary ``rsc`` attribute."""
    op = element("op", cursor.head, name="monitor")
    match = cursor.expect(r"([^:]+)(?::([^:]+))?", "a resource")
    if match[2]:
        op.set("role", parse_qualifier(cursor, match[2], "role"))
    op.set("rsc", match[1])
    match = cursor.expect(r"([^:]+)(?::([^:]+))?", "an interval")
    op.set("interval", match[1])
    if match[2]:
        op.set("timeout", match[2])
    cursor.expect_end()
    return op


READERS: Mapping[str, tuple[str, Callable[[Cursor], etree._Element]]] = {
    "node": ("nodes", _node),
    "primitive": ("resources", _primitive),
    "rsc_template": ("resources", _primitive),
    "group": ("resources", _group),
    "clone": ("resources", _clone),
    "ms": ("resources", _clone),
    "master": ("resources", _clone),
    "bundle": ("resources", _bundle),
    "location": ("constraints", _location),
    "colocation": ("constraints", _colocation),
    "collocation": ("constraints", _colocation),
    "order": ("constraints", _order),
    "rsc_ticket": ("constraints", _ticket),
    "property": ("crm_config", _nvset_parser("cluster_property_set")),
    "rsc_defaults": ("rsc_defaults", _nvset_parser("meta_attributes")),
    "op_defaults": ("op_defaults", _nvset_parser("meta_attributes")),
    "fencing_topology": ("", _fencing_topology),
    "fencing-topology": ("", _fencing_topology),
    "tag": ("tags", _tag),
    "alert": ("alerts", _alert),
    "role": ("acls", role),
    "user": ("acls", user),
    "acl_target": ("acls", acl_target),
    "acl_group": ("acls", acl_group),
}
"""Maps each command to the CIB section of its element and to its parser."""
