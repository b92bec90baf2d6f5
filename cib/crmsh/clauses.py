"""The parts that commands of crmsh text share: lists of attributes, rules, operations, sets of resources.

Each function reads its part from the cursor and returns the element crmsh 4.4 makes of it (its parse.py), without
the ids that :mod:`quorate.cib.crmsh.ids` gives afterwards. Each raises :class:`quorate.lib.errors.Problem`.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence

from lxml import etree

from quorate.cib.crmsh.lexer import Cursor, Word, word
from quorate.cib.source_line import mark

SECTIONS = ("params", "meta", "utilization", "operations", "op", "op_params", "op_meta", "rule", "attributes")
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
_DATE_KEYS = "hours|minutes|seconds|monthdays|weekdays|yearsdays|yeardays|months|weeks|years|weekyears|days|moon"
ROLES = ("Stopped", "Started", "Master", "Slave", "Promoted", "Unpromoted")
ACTIONS = ("start", "promote", "demote", "stop")


def element(tag: str, at: Word | Cursor, **attributes: str) -> etree._Element:
    """A new element that knows the line of *at*."""
    made = etree.Element(tag, {name.replace("_", "-"): value for name, value in attributes.items()})
    mark(made, at.line)
    return made


def child(parent: etree._Element, tag: str, at: Word | Cursor, **attributes: str) -> etree._Element:
    """The same, appended to *parent*."""
    made = element(tag, at, **attributes)
    parent.append(made)
    return made


def canonical_word(text: str, known: Sequence[str]) -> str | None:
    """The word of *known* that *text* is, whatever its case."""
    return next((each for each in known if each.lower() == text.lower()), None)


def description(cursor: Cursor, target: etree._Element) -> None:
    """``description=...``, if it comes next."""
    if match := cursor.take(r"description=(.*)"):
        target.set("description", match[1])


def pairs(cursor: Cursor, stop: Collection[str] = SECTIONS) -> list[etree._Element]:
    """``name=value``, a bare ``name``, ``$id:name=value``, ``@id[:name]``: one nvpair each, up to a word of *stop*."""
    found = []
    while (text := cursor.peek()) is not None and text.lower() not in stop:
        if match := re.fullmatch(r"@([^:]+)(?::(.+))?", text):
            pair = element("nvpair", text, id_ref=match[1])
            if match[2]:
                pair.set("name", match[2])
        elif match := re.fullmatch(r"\$([^:=]+)(?::([^=]+))?=(.*)", text, re.DOTALL):
            pair = element("nvpair", text, id=match[1], name=match[2] or match[1], value=match[3])
        elif match := re.fullmatch(r"([^=@$][^=]*)=(.*)", text, re.DOTALL):
            pair = element("nvpair", text, name=match[1], value=match[2])
        elif re.fullmatch(r"[^:=]+", text):
            pair = element("nvpair", text, name=text)
        else:
            break
        cursor.position += 1
        found.append(pair)
    return found


def attributes(cursor: Cursor, tag: str, stop: Collection[str] = SECTIONS) -> etree._Element:
    """``[$id=ID] [SCORE:] [rule ...] [name=value ...]`` or ``$id-ref=ID``, as a set of nvpairs named *tag*."""
    made = element(tag, cursor)
    if match := cursor.take(r"\$id-ref=(.*)"):
        made.set("id-ref", match[1])
        return made
    if match := cursor.take(r"\$id=(.*)"):
        made.set("id", match[1])
    if match := cursor.take(r"([^:]+):"):
        made.set("score", match[1])
    made.extend(rules(cursor))
    made.extend(pairs(cursor, stop))
    return made


def sections(
    cursor: Cursor,
    target: etree._Element,
    names: Mapping[str, str],
    first: str = "",
    stop: Collection[str] = SECTIONS,
) -> None:
    """``params ... meta ... op ...``: each becomes a child of *target* by the tag that *names* gives it.

    Words before the first name belong to the section *first*. ``op`` and ``operations`` are among *names* where
    operations are allowed.
    """
    at_start = True
    while (text := cursor.peek()) is not None:
        name = text.lower()
        if name in names and name not in ("op", "operations"):
            cursor.position += 1
            target.append(attributes(cursor, names[name], stop))
        elif name in names:
            operations(cursor, target)
        elif at_start and first:
            made = attributes(cursor, names[first], stop)
            if not len(made) and not made.attrib:
                return
            target.append(made)
        else:
            return
        at_start = False


def operations(cursor: Cursor, target: etree._Element) -> None:
    """``operations $id=ID`` and any number of ``op NAME ...``; all go into one ``<operations>`` of *target*."""
    holder = target.find("operations")
    if holder is None:
        holder = child(target, "operations", cursor)
    if cursor.take("operations"):
        match = cursor.need(r"\$(id-ref|id)=(.*)", "$id=ID or $id-ref=ID")
        holder.set(match[1].lower(), match[2])
    while cursor.take("op"):
        holder.append(operation(cursor))


def operation(cursor: Cursor) -> etree._Element:
    """What follows ``op``: a name, attributes of the operation, parameters of its own."""
    made = element("op", cursor)
    made.set("name", cursor.need(r"[A-Za-z0-9_#$-][^=]*", "the name of an operation")[0])
    own = None
    for pair in pairs(cursor):
        name = pair.get("name", "")
        if name in OP_ATTRIBUTES and pair.get("id-ref") is None:
            made.set(name, pair.get("value") or "")
        else:
            if own is None:
                own = child(made, "instance_attributes", cursor)
                mark(own, pair.sourceline)
            own.append(pair)
    if made.get("interval") is None:
        made.set("interval", "0")
    sections(cursor, made, {"op_params": "instance_attributes", "op_meta": "meta_attributes"}, "op_params")
    return made


def rules(cursor: Cursor) -> list[etree._Element]:
    """Any number of ``rule [$id=ID] [$role=ROLE] [SCORE:] EXPRESSION [and|or EXPRESSION ...]``."""
    found = []
    while cursor.peek() is not None and cursor.take("rule"):
        made = element("rule", cursor)
        found.append(made)
        reference = cursor.take(r"\$id-ref=(.*)")
        if reference:
            made.set("id-ref", reference[1])
        elif match := cursor.take(r"\$id=(.*)"):
            made.set("id", match[1])
        if match := cursor.take(r"\$?role=(.+)"):
            made.set("role", match[1])
        if reference:
            continue
        if match := cursor.take(r"([^:]+):"):
            made.set(*score(match[1]))
        else:
            made.set("score", "INFINITY")
        made.append(_expression(cursor))
        operator = ""
        while match := cursor.take("and|or"):
            if operator and operator != match[0].lower():
                raise cursor.problem("a rule has either 'and' or 'or', not both")
            operator = match[0].lower()
            made.append(_expression(cursor))
        if operator == "or":
            made.set("boolean-op", "or")
    return found


def score(text: str) -> tuple[str, str]:
    """The attribute that a score before a colon becomes, and its value."""
    named = {"advisory": "0", "mandatory": "INFINITY"}.get(text.lower())
    if named is not None:
        return "score", named
    if re.fullmatch(r"[+-]?(inf(inity)?|INF(INITY)?|[0-9]+)", text):
        return "score", re.sub(r"inf(inity)?|INF(INITY)?", "INFINITY", text)
    return "score-attribute", text


def _expression(cursor: Cursor) -> etree._Element:
    if cursor.take("date"):
        return _date(cursor)
    start = cursor.line
    if match := cursor.take("defined|not_defined"):
        made = element("expression", cursor, operation=match[0].lower())
        made.set("attribute", cursor.next("the name of an attribute"))
        return made
    attribute = cursor.need(r"[A-Za-z0-9_#$-][^=]*", "an expression")[0]
    match = cursor.need(r"(?:(string|version|number|integer):)?(lt|gt|lte|gte|eq|ne)", "lt, gt, lte, gte, eq or ne")
    made = etree.Element("expression", {"operation": match[2].lower(), "attribute": attribute})
    mark(made, start)
    if match[1]:
        made.set("type", match[1])
    value = cursor.next("a value")
    source = re.fullmatch(r"([^\s{}]+)\{(\S+)\}", value)
    if source:
        made.set("value", source[2])
        made.set("value-source", source[1])
    else:
        made.set("value", value)
    return made


def _date(cursor: Cursor) -> etree._Element:
    match = cursor.need("lt|gt|in_range|in|date_spec|spec", "lt, gt, in or spec")
    operation = {"in": "in_range", "spec": "date_spec"}.get(match[0].lower(), match[0].lower())
    made = element("date_expression", cursor, operation=operation)
    if operation in ("lt", "gt"):
        made.set("end" if operation == "lt" else "start", cursor.next("a date"))
        return made
    keys = f"start|end|{_DATE_KEYS}" if operation == "in_range" else _DATE_KEYS
    found = {}
    while pair := cursor.take(f"({keys})(?:=(.*))?"):
        found[pair[1]] = pair[2] or ""
    if not found:
        raise cursor.problem("a date needs at least one name=value")
    inner = {name: value for name, value in found.items() if name not in ("start", "end")}
    for name in ("start", "end"):
        if name in found:
            made.set(name, found[name])
    if inner:
        child(made, "duration" if operation == "in_range" else "date_spec", cursor, **inner)
    return made


def resource_sets(cursor: Cursor, words: Sequence[Word], kind: str) -> list[etree._Element]:
    """``a ( b c:start ) [ d e ] f``: resource sets; *kind* (``action`` or ``role``) is what follows a colon."""
    known = ACTIONS if kind == "action" else ROLES
    found: list[etree._Element] = []
    options: dict[str, str] = {}
    opened = ""
    current: etree._Element | None = None
    qualifier = ""
    for text in _bracketed(words):
        if text == "_rsc_set_":
            continue
        if text in ("(", "["):
            if opened:
                raise cursor.problem("sets of resources cannot be nested")
            opened, current = text, None
            options = {"sequential": "false"} if text == "(" else {"require-all": "false", "sequential": "false"}
            continue
        if text in (")", "]"):
            if opened != {")": "(", "]": "["}[text]:
                raise cursor.problem(f"{str(text)!r} closes a set that is not open")
            if current is None:
                raise cursor.problem("a set of resources is empty")
            opened, current, options = "", None, {}
            continue
        if match := re.fullmatch(r"(sequential|require-all)=(true|false|yes|no|on|off)", text, re.IGNORECASE):
            options = {name: value for name, value in options.items() if name != match[1]}
            if match[2].lower() in ("false", "no", "off"):
                options[match[1]] = "false"
            if current is not None:
                _apply(current, options)
            continue
        name, _, given = text.partition(":")
        if given and (canonical := canonical_word(given, known)) is None:
            raise cursor.problem(f"{given!r} is no {kind}; known here: {', '.join(known)}")
        wanted = canonical or "" if given else ""
        if current is None or wanted != qualifier:
            current = element("resource_set", text)
            _apply(current, options)
            if wanted:
                current.set(kind, wanted)
            found.append(current)
            qualifier = wanted
        child(current, "resource_ref", text, id=name)
    if opened:
        raise cursor.problem(f"a set of resources is not closed: {opened}")
    if not found:
        raise cursor.problem("resources are expected")
    return found


def _apply(target: etree._Element, options: Mapping[str, str]) -> None:
    for name in ("require-all", "sequential"):
        if name in options:
            target.set(name, options[name])


def _bracketed(words: Sequence[Word]) -> list[Word]:
    """The words with brackets that stick to a name taken off."""
    found = []
    for text in words:
        if len(text) > 1 and text[0] in "([":
            found += [word(text[0], text.line), word(text[1:], text.line)]
        elif len(text) > 1 and text[-1] in ")]":
            found += [word(text[:-1], text.line), word(text[-1], text.line)]
        else:
            found.append(text)
    return found
