"""Parse the clauses shared by crmsh commands: attribute sets, rules, operations and resource sets.

Each parser consumes tokens from a cursor and builds the same element as crmsh 4.4 (parse.py). Missing ids are added
later by :mod:`.ids`. Syntax errors raise :class:`quorate.lib.errors.Problem`.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence

from lxml import etree

from quorate.cib.crmsh.lexer import Cursor, Token, make_token
from quorate.cib.source_line import set_source_line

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
_BRACKET_OPTIONS = {"(": {"sequential": "false"}, "[": {"require-all": "false", "sequential": "false"}}


def element(tag: str, at: Token | Cursor, **attributes: str) -> etree._Element:
    """Create an element with the source line of *at*. Underscores in attribute names become hyphens."""
    created = etree.Element(tag, {name.replace("_", "-"): value for name, value in attributes.items()})
    set_source_line(created, at.line)
    return created


def child(parent: etree._Element, tag: str, at: Token | Cursor, **attributes: str) -> etree._Element:
    """Create an element as :func:`element` does, and append it to *parent*."""
    created = element(tag, at, **attributes)
    parent.append(created)
    return created


def match_keyword(text: str, known: Sequence[str]) -> str | None:
    """Return the keyword in *known* that equals *text*, ignoring case, or None."""
    return next((each for each in known if each.lower() == text.lower()), None)


def description(cursor: Cursor, target: etree._Element) -> None:
    """Parse an optional ``description=...`` into *target*."""
    if match := cursor.accept(r"description=(.*)"):
        target.set("description", match[1])


def pairs(cursor: Cursor, stop: Collection[str] = SECTIONS) -> list[etree._Element]:
    """Parse nvpairs (``name=value``, ``name``, ``$id:name=value``, ``@id[:name]``) up to a keyword in *stop*."""
    nvpairs = []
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
        nvpairs.append(pair)
    return nvpairs


def attributes(cursor: Cursor, tag: str, stop: Collection[str] = SECTIONS) -> etree._Element:
    """Parse ``[$id=ID] [SCORE:] [rule ...] [name=value ...]`` or ``$id-ref=ID`` into a *tag* element."""
    nvset = element(tag, cursor)
    if match := cursor.accept(r"\$id-ref=(.*)"):
        nvset.set("id-ref", match[1])
        return nvset
    if match := cursor.accept(r"\$id=(.*)"):
        nvset.set("id", match[1])
    if match := cursor.accept(r"([^:]+):"):
        nvset.set("score", match[1])
    nvset.extend(rules(cursor))
    nvset.extend(pairs(cursor, stop))
    return nvset


def sections(
    cursor: Cursor,
    target: etree._Element,
    names: Mapping[str, str],
    first: str = "",
    stop: Collection[str] = SECTIONS,
) -> None:
    """Parse ``params ... meta ... op ...`` into children of *target*.

    *names* maps each allowed keyword to its XML tag. Tokens before the first keyword belong to the section *first*.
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
            nvset = attributes(cursor, names[first], stop)
            if not len(nvset) and not nvset.attrib:
                return
            target.append(nvset)
        else:
            return
        at_start = False


def operations(cursor: Cursor, target: etree._Element) -> None:
    """Parse ``operations $id=ID`` and any ``op NAME ...`` clauses into the ``<operations>`` of *target*."""
    container = target.find("operations")
    if container is None:
        container = child(target, "operations", cursor)
    if cursor.accept("operations"):
        match = cursor.expect(r"\$(id-ref|id)=(.*)", "$id=ID or $id-ref=ID")
        container.set(match[1].lower(), match[2])
    while cursor.accept("op"):
        container.append(operation(cursor))


def operation(cursor: Cursor) -> etree._Element:
    """Parse the tokens after ``op``: the name, operation attributes and instance attributes."""
    op = element("op", cursor)
    op.set("name", cursor.expect(r"[A-Za-z0-9_#$-][^=]*", "the name of an operation")[0])
    parameters = None
    for pair in pairs(cursor):
        name = pair.get("name", "")
        if name in OP_ATTRIBUTES and pair.get("id-ref") is None:
            op.set(name, pair.get("value") or "")
        else:
            if parameters is None:
                parameters = child(op, "instance_attributes", cursor)
                set_source_line(parameters, pair.sourceline)
            parameters.append(pair)
    if op.get("interval") is None:
        op.set("interval", "0")
    sections(cursor, op, {"op_params": "instance_attributes", "op_meta": "meta_attributes"}, "op_params")
    return op


def rules(cursor: Cursor) -> list[etree._Element]:
    """Any number of ``rule [$id=ID] [$role=ROLE] [SCORE:] EXPRESSION [and|or EXPRESSION ...]``."""
    parsed = []
    while cursor.peek() is not None and cursor.accept("rule"):
        rule = element("rule", cursor)
        parsed.append(rule)
        reference = cursor.accept(r"\$id-ref=(.*)")
        if reference:
            rule.set("id-ref", reference[1])
        elif match := cursor.accept(r"\$id=(.*)"):
            rule.set("id", match[1])
        if match := cursor.accept(r"\$?role=(.+)"):
            rule.set("role", match[1])
        if reference:
            continue
        if match := cursor.accept(r"([^:]+):"):
            rule.set(*score(match[1]))
        else:
            rule.set("score", "INFINITY")
        rule.append(_expression(cursor))
        operator = ""
        while match := cursor.accept("and|or"):
            if operator and operator != match[0].lower():
                raise cursor.problem("a rule cannot mix 'and' and 'or'")
            operator = match[0].lower()
            rule.append(_expression(cursor))
        if operator == "or":
            rule.set("boolean-op", "or")
    return parsed


def score(text: str) -> tuple[str, str]:
    """Convert a crmsh score to (``score`` or ``score-attribute``, value)."""
    named = {"advisory": "0", "mandatory": "INFINITY"}.get(text.lower())
    if named is not None:
        return "score", named
    if re.fullmatch(r"[+-]?(inf(inity)?|INF(INITY)?|[0-9]+)", text):
        return "score", re.sub(r"inf(inity)?|INF(INITY)?", "INFINITY", text)
    return "score-attribute", text


def _expression(cursor: Cursor) -> etree._Element:
    if cursor.accept("date"):
        return _date(cursor)
    start = cursor.line
    if match := cursor.accept("defined|not_defined"):
        expression = element("expression", cursor, operation=match[0].lower())
        expression.set("attribute", cursor.next("the name of an attribute"))
        return expression
    attribute = cursor.expect(r"[A-Za-z0-9_#$-][^=]*", "an expression")[0]
    match = cursor.expect(r"(?:(string|version|number|integer):)?(lt|gt|lte|gte|eq|ne)", "lt, gt, lte, gte, eq or ne")
    expression = etree.Element("expression", {"operation": match[2].lower(), "attribute": attribute})
    set_source_line(expression, start)
    if match[1]:
        expression.set("type", match[1])
    value = cursor.next("a value")
    source = re.fullmatch(r"([^\s{}]+)\{(\S+)\}", value)
    if source:
        expression.set("value", source[2])
        expression.set("value-source", source[1])
    else:
        expression.set("value", value)
    return expression


def _date(cursor: Cursor) -> etree._Element:
    match = cursor.expect("lt|gt|in_range|in|date_spec|spec", "lt, gt, in or spec")
    operation = {"in": "in_range", "spec": "date_spec"}.get(match[0].lower(), match[0].lower())
    expression = element("date_expression", cursor, operation=operation)
    if operation in ("lt", "gt"):
        expression.set("end" if operation == "lt" else "start", cursor.next("a date"))
        return expression
    keys = f"start|end|{_DATE_KEYS}" if operation == "in_range" else _DATE_KEYS
    fields = {}
    while pair := cursor.accept(f"({keys})(?:=(.*))?"):
        fields[pair[1]] = pair[2] or ""
    if not fields:
        raise cursor.problem("a date needs at least one name=value")
    inner = {name: value for name, value in fields.items() if name not in ("start", "end")}
    for name in ("start", "end"):
        if name in fields:
            expression.set(name, fields[name])
    if inner:
        child(expression, "duration" if operation == "in_range" else "date_spec", cursor, **inner)
    return expression


def resource_sets(cursor: Cursor, tokens: Sequence[Token], kind: str) -> list[etree._Element]:
    """Parse resource sets such as ``a ( b c:start ) [ d e ] f``.

    *kind* is the meaning of a suffix after a colon: ``action`` or ``role``.
    """
    result: list[etree._Element] = []
    options: dict[str, str] = {}
    opened = ""
    current: etree._Element | None = None
    qualifier = ""
    for text in _split_brackets(tokens):
        if text == "_rsc_set_":
            continue
        if text in ("(", "[", ")", "]"):
            opened = _track_bracket(cursor, text, opened, empty=current is None)
            current, options = None, dict(_BRACKET_OPTIONS.get(opened, {}))
            continue
        if match := re.fullmatch(r"(sequential|require-all)=(true|false|yes|no|on|off)", text, re.IGNORECASE):
            options = {name: value for name, value in options.items() if name != match[1]}
            if match[2].lower() in ("false", "no", "off"):
                options[match[1]] = "false"
            if current is not None:
                _set_options(current, options)
            continue
        name, _, suffix = text.partition(":")
        wanted = parse_qualifier(cursor, suffix, kind) if suffix else ""
        if current is None or wanted != qualifier:
            current = element("resource_set", text)
            _set_options(current, options)
            if wanted:
                current.set(kind, wanted)
            result.append(current)
            qualifier = wanted
        child(current, "resource_ref", text, id=name)
    if opened:
        raise cursor.problem(f"unclosed {str(opened)!r} in a resource set")
    if not result:
        raise cursor.problem("expected at least one resource")
    return result


def parse_qualifier(cursor: Cursor, text: str, kind: str) -> str:
    """Return the canonical spelling of an action or role. *kind* is ``action`` or ``role``."""
    keywords = ACTIONS if kind == "action" else ROLES
    keyword = match_keyword(text, keywords)
    if keyword is None:
        raise cursor.problem(f"unknown {kind} {text!r}; expected one of: {', '.join(keywords)}")
    return keyword


def _track_bracket(cursor: Cursor, bracket: str, opened: str, *, empty: bool) -> str:
    """Check *bracket* against the currently *opened* one, and return the bracket that is open afterwards, or ""."""
    if bracket in _BRACKET_OPTIONS:
        if opened:
            raise cursor.problem("resource sets cannot be nested")
        return bracket
    if opened + bracket not in ("()", "[]"):
        raise cursor.problem(f"unmatched {str(bracket)!r} in a resource set")
    if empty:
        raise cursor.problem("empty resource set")
    return ""


def _set_options(target: etree._Element, options: Mapping[str, str]) -> None:
    for name in ("require-all", "sequential"):
        if name in options:
            target.set(name, options[name])


def _split_brackets(tokens: Sequence[Token]) -> list[Token]:
    """Split a leading or trailing bracket off each token: ``(a`` becomes ``(`` and ``a``."""
    result = []
    for text in tokens:
        if len(text) > 1 and text[0] in "([":
            result += [make_token(text[0], text.line), make_token(text[1:], text.line)]
        elif len(text) > 1 and text[-1] in ")]":
            result += [make_token(text[:-1], text.line), make_token(text[-1], text.line)]
        else:
            result.append(text)
    return result
