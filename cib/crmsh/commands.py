"""The commands of crmsh text that make an object: one function each, from the command's words to an element.

The syntax is that of crmsh 4.4 (its parse.py). Where crmsh asks the installed schema or agents, the answers of
Pacemaker 2.1 stand here; an order of attributes that crmsh refuses is taken. A resource inside another is left as
``<crmsh-ref id="..."/>``, and ids are left out: :mod:`quorate.cib.crmsh.parser` fills in both.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from lxml import etree

from quorate.cib.crmsh.acl import acl_group, acl_target, role, user
from quorate.cib.crmsh.clauses import (
    ACTIONS,
    ROLES,
    attributes,
    canonical_word,
    child,
    description,
    element,
    pairs,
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
    made = element("node", cursor.head)
    if match := cursor.take(r"\$id=(.*)") or cursor.take(r"([\w-]+):"):
        made.set("id", match[1])
    name = cursor.need(r"([^:]+)(?::(normal|member|ping|remote))?", "the name of a node")
    made.set("uname", name[1])
    if name[2]:
        made.set("type", name[2])
    description(cursor, made)
    sections(cursor, made, {"attributes": "instance_attributes", "utilization": "utilization"}, "attributes")
    return made


def _primitive(cursor: Cursor) -> etree._Element:
    made = element("primitive" if cursor.head == "primitive" else "template", cursor.head)
    made.set("id", cursor.need(_NAME, "an id")[0])
    if made.tag == "primitive" and (match := cursor.take(r"@(.+)")):
        made.set("template", match[1])
    else:
        parts = cursor.need(r"[A-Za-z0-9_.:+@/-]+", "an agent such as ocf:heartbeat:Dummy")[0].split(":")
        if len(parts) > 3 or not all(parts):
            cursor.position -= 1
            raise cursor.problem(f"{':'.join(parts)!r} is no agent; write class:provider:type")
        if len(parts) == 1:
            parts = ["ocf", "heartbeat", parts[0]]
        elif len(parts) == 2 and parts[0] == "ocf":
            parts = ["ocf", "heartbeat", parts[1]]
        made.set("class", parts[0])
        if len(parts) == 3:
            made.set("provider", parts[1])
        made.set("type", parts[-1])
    description(cursor, made)
    sections(cursor, made, _PRIMITIVE_SECTIONS, "params")
    return made


def _group(cursor: Cursor) -> etree._Element:
    made = element("group", cursor.head)
    made.set("id", cursor.need(_NAME, "an id")[0])
    members = []
    while (text := cursor.peek()) is not None and "=" not in text and text.lower() not in ("params", "meta"):
        if text in members:
            raise cursor.problem(f"{str(text)!r} is in the group twice")
        members.append(text)
        cursor.position += 1
    description(cursor, made)
    sections(cursor, made, _GROUP_SECTIONS, "params")
    for text in members:
        child(made, "crmsh-ref", text, id=text)
    return made


def _clone(cursor: Cursor) -> etree._Element:
    made = element("clone" if cursor.head == "clone" else "master", cursor.head)
    made.set("id", cursor.need(_NAME, "an id")[0])
    text = cursor.next("a resource")
    description(cursor, made)
    sections(cursor, made, _GROUP_SECTIONS, "params")
    child(made, "crmsh-ref", text, id=text)
    return made


def _bundle(cursor: Cursor) -> etree._Element:
    made = element("bundle", cursor.head)
    made.set("id", cursor.need(_NAME, "an id")[0])
    description(cursor, made)
    while match := cursor.take("docker|podman|rkt|network|storage|meta|primitive"):
        name = match[0].lower()
        if name == "meta":
            made.append(attributes(cursor, "meta_attributes", ("network", "storage", "primitive")))
        elif name == "primitive":
            text = cursor.next("the primitive of the bundle")
            child(made, "crmsh-ref", text, id=text)
        else:
            _container(cursor, made, name)
    return made


def _container(cursor: Cursor, bundle: etree._Element, name: str) -> None:
    holder = bundle.find(name)
    if holder is None:
        holder = child(bundle, name, cursor)
    target = holder
    for pair in pairs(cursor, ("network", "storage", "meta", "primitive")):
        key = pair.get("name", "")
        if key in ("port-mapping", "storage-mapping"):
            target = child(holder, key, cursor)
        else:
            target.set(key, pair.get("value") or "")


def _location(cursor: Cursor) -> etree._Element:
    made = element("rsc_location", cursor.head)
    made.set("id", cursor.need(_NAME, "an id")[0])
    if match := cursor.take(r"/(.+)/"):
        made.set("rsc-pattern", match[1])
    elif cursor.take(r"\{"):
        words = []
        while (text := cursor.next("'}'")) != "}":
            words.append(text)
        made.extend(resource_sets(cursor, words, "role"))
    else:
        made.set("rsc", cursor.need(_RESOURCE, "a resource")[0])
    while match := cursor.take(r"\$?([^=]+)=(.*)"):
        made.set(match[1], match[2])
    if match := cursor.take(r"([^:]+):"):
        made.set(*score(match[1]))
        made.set("node", cursor.need(_NAME, "a node")[0])
        if match := cursor.take(r"\$?role=(.+)"):
            made.set("role", match[1])
        return made
    made.extend(found := rules(cursor))
    if not found:
        raise cursor.problem("'SCORE: NODE' or 'rule ...' is expected")
    return made


def _colocation(cursor: Cursor) -> etree._Element:
    made = element("rsc_colocation", cursor.head)
    made.set("id", cursor.need(_NAME, "an id")[0])
    made.set(*score(cursor.need(r"([^:]+):", "a score and a colon")[1]))
    if match := cursor.take_last(r"node-attribute=(.+)"):
        made.set("node-attribute", match[1].lower())
    _members(cursor, made, "role", ("rsc", "with-rsc"))
    return made


def _order(cursor: Cursor) -> etree._Element:
    made = element("rsc_order", cursor.head)
    made.set("id", cursor.need(_NAME, "an id")[0])
    if match := cursor.take(r"([^:]+):"):
        kind = canonical_word(match[1], ("Mandatory", "Optional", "Serialize"))
        if kind is None:
            name, value = score(match[1])
            if name != "score":
                cursor.position -= 1
                raise cursor.problem(f"{match[1]!r} is no kind; known here: Mandatory, Optional, Serialize")
            kind = "Optional" if value == "0" else "Mandatory"
        made.set("kind", kind)
    if match := cursor.take_last(r"symmetrical=(true|false|yes|no|on|off)"):
        made.set("symmetrical", "true" if match[1].lower() in ("true", "yes", "on") else "false")
    _members(cursor, made, "action", ("first", "then"))
    return made


def _ticket(cursor: Cursor) -> etree._Element:
    made = element("rsc_ticket", cursor.head)
    made.set("id", cursor.need(_NAME, "an id")[0])
    made.set("ticket", cursor.need(r"([^:]+):", "a ticket and a colon")[1])
    if match := cursor.take_last(r"loss-policy=(stop|demote|fence|freeze)"):
        made.set("loss-policy", match[1])
    _members(cursor, made, "role", ("rsc",))
    return made


def _members(cursor: Cursor, constraint: etree._Element, kind: str, names: tuple[str, ...]) -> None:
    words = cursor.rest()
    if len(words) != len(names) or any(text[0] in "([" for text in words if text):
        constraint.extend(resource_sets(cursor, words, kind))
        return
    known = ACTIONS if kind == "action" else ROLES
    for name, text in zip(names, words, strict=True):
        resource, _, qualifier = text.partition(":")
        constraint.set(name, resource)
        if not qualifier:
            continue
        found = canonical_word(qualifier, known)
        if found is None and not qualifier.isdigit():
            raise cursor.problem(f"{qualifier!r} is no {kind}; known here: {', '.join(known)}")
        constraint.set(f"{name}-{kind}" if found else f"{name}-instance", found or qualifier)


def _set(tag: str) -> Callable[[Cursor], etree._Element]:
    def read(cursor: Cursor) -> etree._Element:
        made = element(tag, cursor.head)
        if match := cursor.take(r"\$(id-ref|id)=(.*)"):
            made.set(match[1].lower(), match[2])
        elif match := cursor.take(r"([\w-]+):"):
            made.set("id", match[1])
        made.extend(rules(cursor))
        made.extend(pairs(cursor, ()))
        return made

    return read


def _fencing_topology(cursor: Cursor) -> etree._Element:
    made = element("fencing-topology", cursor.head)
    target: dict[str, str] = {}
    # crmsh counts the levels of an attribute together, whatever its value.
    counts: dict[str, int] = {}
    while (text := cursor.peek()) is not None:
        if match := cursor.take(r"attr:([\w-]+)=([\w-]+)"):
            target = {"target-attribute": match[1], "target-value": match[2]}
        elif match := cursor.take(r"pattern:(.+)"):
            target = {"target-pattern": match[1]}
        elif match := cursor.take(r"([^:]+):"):
            target = {"target": match[1]}
        else:
            cursor.position += 1
            key = next(iter(target.values()), "")
            counts[key] = counts.get(key, 0) + 1
            level = child(made, "fencing-level", text, **target)
            level.set("index", str(counts[key]))
            level.set("devices", text)
    return made


def _tag(cursor: Cursor) -> etree._Element:
    made = element("tag", cursor.head, id=cursor.need(r"([A-Za-z_][^\s:]*):?", "a tag")[1])
    for text in cursor.rest():
        child(made, "obj_ref", text, id=text)
    if not len(made):
        raise cursor.problem("at least one resource is expected")
    return made


def _alert(cursor: Cursor) -> etree._Element:
    made = element("alert", cursor.head)
    made.set("id", cursor.need(_NAME, "an id")[0])
    made.set("path", cursor.next("a path"))
    description(cursor, made)
    names = {"attributes": "instance_attributes", "meta": "meta_attributes"}
    stop = ("attributes", "meta", "to", "select", "}")
    count = 0
    while cursor.peek() is not None:
        if cursor.take("select"):
            _select(cursor, made)
        elif cursor.take("to"):
            count += 1
            braced = cursor.take(r"\{")
            recipient = child(made, "recipient", cursor, id=f"{made.get('id')}-recipient-{count}")
            recipient.set("value", cursor.next("a recipient"))
            description(cursor, recipient)
            sections(cursor, recipient, names, stop=stop)
            if braced:
                cursor.need(r"\}", "'}'")
        else:
            before = cursor.position
            sections(cursor, made, names, stop=stop)
            if cursor.position == before:
                raise cursor.problem(f"{str(cursor.peek())!r} is not understood here")
    return made


def _select(cursor: Cursor, alert: etree._Element) -> None:
    holder = alert.find("select")
    if holder is None:
        holder = child(alert, "select", cursor)
    while match := cursor.take("nodes|fencing|resources|attributes"):
        if match[0] == "attributes" and (following := cursor.peek()) != "{":
            # The section of that name, not the selection.
            cursor.position -= 1
            return
        made = child(holder, f"select_{match[0]}", cursor)
        if match[0] == "attributes" and cursor.take(r"\{"):
            while (following := cursor.next("'}'")) != "}":
                child(made, "attribute", following, name=following)


def monitor(cursor: Cursor) -> etree._Element:
    """``monitor RESOURCE[:ROLE] INTERVAL[:TIMEOUT]``: an operation, its attribute ``rsc`` says whose."""
    made = element("op", cursor.head, name="monitor")
    match = cursor.need(r"([^:]+)(?::([^:]+))?", "a resource")
    if match[2]:
        found = canonical_word(match[2], ROLES)
        if found is None:
            raise cursor.problem(f"{match[2]!r} is no role; known here: {', '.join(ROLES)}")
        made.set("role", found)
    made.set("rsc", match[1])
    match = cursor.need(r"([^:]+)(?::([^:]+))?", "an interval")
    made.set("interval", match[1])
    if match[2]:
        made.set("timeout", match[2])
    if (left := cursor.peek()) is not None:
        raise cursor.problem(f"{str(left)!r} is not understood here")
    return made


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
    "property": ("crm_config", _set("cluster_property_set")),
    "rsc_defaults": ("rsc_defaults", _set("meta_attributes")),
    "op_defaults": ("op_defaults", _set("meta_attributes")),
    "fencing_topology": ("", _fencing_topology),
    "fencing-topology": ("", _fencing_topology),
    "tag": ("tags", _tag),
    "alert": ("alerts", _alert),
    "role": ("acls", role),
    "user": ("acls", user),
    "acl_target": ("acls", acl_target),
    "acl_group": ("acls", acl_group),
}
"""By command: the section of the configuration that its element goes into, and the function that reads it."""
