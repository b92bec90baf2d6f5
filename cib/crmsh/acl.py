"""The access control lists of crmsh text: roles with their permissions, and who has them."""

from __future__ import annotations

import re

from lxml import etree

from quorate.cib.crmsh.clauses import child, description, element
from quorate.cib.crmsh.lexer import Cursor
from quorate.cib.source_line import mark

_NAME = r"[A-Za-z0-9_#$-][^=]*"
_KINDS = {
    "xpath": "xpath",
    "ref": "reference",
    "reference": "reference",
    "tag": "object-type",
    "type": "object-type",
    "attr": "attribute",
    "attribute": "attribute",
}
# Each piece takes one argument per {}; further pieces follow with further arguments.
_SHORTCUTS = {
    "meta": ("//primitive[@id='{}']/meta_attributes", "/nvpair[@name='{}']"),
    "params": ("//primitive[@id='{}']/instance_attributes", "/nvpair[@name='{}']"),
    "utilization": ("//primitive[@id='{}']/utilization",),
    "location": ("//rsc_location[@id='cli-prefer-{0}' and @rsc='{0}']",),
    "property": ("//crm_config/cluster_property_set", "/nvpair[@name='{}']"),
    "nodeattr": ("//nodes/node/instance_attributes", "/nvpair[@name='{}']"),
    "nodeutil": ("//nodes/node/utilization", "[@uname='{}']"),
    "node": ("//nodes/node", "[@uname='{}']"),
    "status": ("/cib/status",),
    "cib": ("/cib",),
}


def role(cursor: Cursor) -> etree._Element:
    """``role ID [description=...] read|write|deny [ID:] KIND:SPEC ...``"""
    made = element("acl_role", cursor.head)
    made.set("id", cursor.need(_NAME, "an id")[0])
    description(cursor, made)
    while match := cursor.take("read|write|deny"):
        base = element("acl_permission", cursor, kind=match[0].lower())
        if named := cursor.take(r"([\w-]+):"):
            base.set("id", named[1])
        description(cursor, base)
        _permissions(cursor, made, base)
    return made


def _permissions(cursor: Cursor, holder: etree._Element, base: etree._Element) -> None:
    found: dict[str, str] = {}
    while (text := cursor.peek()) is not None:
        kind, _, value = text.partition(":")
        if kind in _SHORTCUTS:
            found["xpath"] = _expand(cursor, kind, value)
        elif kind in _KINDS and value:
            found[_KINDS[kind]] = value
        else:
            break
        cursor.position += 1
    if "attribute" in found and "object-type" not in found:
        raise cursor.problem("an attribute needs the type of the object that has it")
    if not found:
        raise cursor.problem("xpath:, ref: or type: is expected")
    for kind in ("xpath", "reference", "object-type"):
        if kind in found:
            made = child(holder, "acl_permission", cursor, **dict(base.attrib))
            mark(made, base.sourceline)
            made.set(kind, found[kind])
            if kind == "object-type" and "attribute" in found:
                made.set("attribute", found["attribute"])


def _expand(cursor: Cursor, kind: str, value: str) -> str:
    pieces = _SHORTCUTS[kind]
    arguments = value.split(":") if value else []
    path = ""
    for piece in pieces:
        if "{" not in piece:
            path += piece
        elif arguments:
            path += piece.format(arguments.pop(0))
        else:
            break
    if not path or arguments:
        raise cursor.problem(f"{kind}: has too {'many' if arguments else 'few'} arguments")
    return path


def user(cursor: Cursor) -> etree._Element:
    """``user ID role:ROLE ...``, or rules of its own, as Pacemaker before 1.1.12 knew it."""
    made = element("acl_user", cursor.head)
    made.set("id", cursor.need(_NAME, "an id")[0])
    while cursor.peek() is not None:
        if match := cursor.take(r"role:(.+)"):
            child(made, "role_ref", cursor, id=match[1])
            continue
        rule = child(made, cursor.need("read|write|deny", "role:ROLE, read, write or deny")[0].lower(), cursor)
        while match := cursor.take(r"(xpath|ref|tag|attribute):(.+)"):
            rule.set(match[1].lower(), match[2])
        if (text := cursor.peek()) is not None and re.match(r"\w+", text).group() in _SHORTCUTS:  # type: ignore[union-attr]
            kind, _, value = text.partition(":")
            rule.set("xpath", _expand(cursor, kind, value))
            cursor.position += 1
    return made


def acl_target(cursor: Cursor) -> etree._Element:
    """``acl_target USER ROLE ...``"""
    return _holder(cursor, "acl_target")


def acl_group(cursor: Cursor) -> etree._Element:
    """``acl_group GROUP ROLE ...``"""
    return _holder(cursor, "acl_group")


def _holder(cursor: Cursor, tag: str) -> etree._Element:
    made = element(tag, cursor.head)
    made.set("id", cursor.need(_NAME, "an id")[0])
    for text in cursor.rest():
        child(made, "role", text, id=text)
    return made
