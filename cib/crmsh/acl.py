"""Parse the crmsh ACL commands: ``role``, ``user``, ``acl_target`` and ``acl_group``."""

from __future__ import annotations

import re

from lxml import etree

from quorate.cib.crmsh.clauses import child, description, element
from quorate.cib.crmsh.lexer import Cursor
from quorate.cib.source_line import set_source_line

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
# XPath templates for crmsh's shortcuts. Each {} consumes an argument; later pieces are used if arguments remain.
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
    acl_role = element("acl_role", cursor.head)
    acl_role.set("id", cursor.expect(_NAME, "an id")[0])
    description(cursor, acl_role)
    while match := cursor.accept("read|write|deny"):
        base = element("acl_permission", cursor, kind=match[0].lower())
        if named := cursor.accept(r"([\w-]+):"):
            base.set("id", named[1])
        description(cursor, base)
        _permissions(cursor, acl_role, base)
    return acl_role


def _permissions(cursor: Cursor, acl_role: etree._Element, base: etree._Element) -> None:
    selectors: dict[str, str] = {}
    while (text := cursor.peek()) is not None:
        kind, _, value = text.partition(":")
        if kind in _SHORTCUTS:
            selectors["xpath"] = _expand_shortcut(cursor, kind, value)
        elif kind in _KINDS and value:
            selectors[_KINDS[kind]] = value
        else:
            break
        cursor.position += 1
    if "attribute" in selectors and "object-type" not in selectors:
        raise cursor.problem("attribute: must be combined with type:")
    if not selectors:
        raise cursor.problem("expected xpath:, ref: or type:")
    for kind in ("xpath", "reference", "object-type"):
        if kind in selectors:
            permission = child(acl_role, "acl_permission", cursor, **dict(base.attrib))
            set_source_line(permission, base.sourceline)
            permission.set(kind, selectors[kind])
            if kind == "object-type" and "attribute" in selectors:
                permission.set("attribute", selectors["attribute"])


def _expand_shortcut(cursor: Cursor, kind: str, value: str) -> str:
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
    """``user ID role:ROLE ...``, optionally with inline rules (the syntax before Pacemaker 1.1.12)."""
    acl_user = element("acl_user", cursor.head)
    acl_user.set("id", cursor.expect(_NAME, "an id")[0])
    while cursor.peek() is not None:
        if match := cursor.accept(r"role:(.+)"):
            child(acl_user, "role_ref", cursor, id=match[1])
            continue
        rule = child(acl_user, cursor.expect("read|write|deny", "role:ROLE, read, write or deny")[0].lower(), cursor)
        while match := cursor.accept(r"(xpath|ref|tag|attribute):(.+)"):
            rule.set(match[1].lower(), match[2])
        if (text := cursor.peek()) is not None and re.match(r"\w+", text).group() in _SHORTCUTS:  # type: ignore[union-attr]
            kind, _, value = text.partition(":")
            rule.set("xpath", _expand_shortcut(cursor, kind, value))
            cursor.position += 1
    return acl_user


def acl_target(cursor: Cursor) -> etree._Element:
    """``acl_target USER ROLE ...``"""
    return _role_assignment(cursor, "acl_target")


def acl_group(cursor: Cursor) -> etree._Element:
    """``acl_group GROUP ROLE ...``"""
    return _role_assignment(cursor, "acl_group")


def _role_assignment(cursor: Cursor, tag: str) -> etree._Element:
    target = element(tag, cursor.head)
    target.set("id", cursor.expect(_NAME, "an id")[0])
    for text in cursor.rest():
        child(target, "role", text, id=text)
    return target
