"""Render constraints, rules and other elements as one line of canonical text, without ids.

Equivalent elements produce the same line, regardless of their ids and the order of unordered children.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from lxml import etree

from quorate.cib.canonical.values import CONSTRAINT_DEFAULTS, canonical_value

Resolve = Callable[[etree._Element], etree._Element]
"""Returns the target of an element's ``id-ref``, or the element itself."""

_BOOLEAN_OPERATORS = ("and", "or")


def children(element: etree._Element) -> list[etree._Element]:
    """Return the child elements, skipping comments."""
    return [child for child in element if isinstance(child.tag, str)]


def attributes(element: etree._Element, exclude: tuple[str, ...] = ()) -> dict[str, str]:
    """Return the XML attributes with canonical values, omitting id, description, defaults and *exclude*."""
    defaults = CONSTRAINT_DEFAULTS.get(str(element.tag), {})
    values = {}
    for key, value in element.items():
        name = str(key)
        text = canonical_value(str(key), str(value))
        if name not in ("id", "description", *exclude) and defaults.get(name) != text:
            values[name] = text
    return values


def generic(element: etree._Element, resolve: Resolve, include_ids: bool = False) -> str:
    """Render any element as its tag, attributes and sorted children."""
    element = resolve(element)
    options = attributes(element)
    if include_ids and element.get("id") is not None:
        options["id"] = element.get("id", "")
    inner = sorted(generic(child, resolve, include_ids) for child in children(element))
    text = (element.text or "").strip()
    body = f" [{'; '.join(inner)}]" if inner else ""
    return f"{element.tag!s}{_format_options(options)}{body}{' ' + text if text else ''}"


def rule(element: etree._Element, resolve: Resolve) -> str:
    """Render a rule as ``(#uname eq n1 and ...)``, followed by its score and role."""
    element = resolve(element)
    options = attributes(element, ("boolean-op",))
    operator = element.get("boolean-op", "and").lower()
    parts = sorted(_expression(child, resolve) for child in children(element))
    body = f" {operator if operator in _BOOLEAN_OPERATORS else 'and'} ".join(parts)
    return f"({body}){_format_options(options)}"


def _expression(element: etree._Element, resolve: Resolve) -> str:
    element = resolve(element)
    if element.tag == "rule":
        return rule(element, resolve)
    if element.tag == "expression":
        kind = {} if element.get("type", "string") == "string" else {"type": element.get("type", "")}
        source = (
            {} if element.get("value-source", "literal") == "literal" else {"from": element.get("value-source", "")}
        )
        tokens = (element.get("attribute"), element.get("operation"), element.get("value"))
        return " ".join(token for token in tokens if token) + _format_options({**kind, **source})
    return generic(element, resolve)


def constraint(element: etree._Element, resolve: Resolve) -> str:
    """Render a constraint, for example as ``order galera-clone then keystone-clone (kind=Optional)``."""
    return _CONSTRAINTS.get(str(element.tag), generic)(element, resolve)


def _order(element: etree._Element, resolve: Resolve) -> str:
    options = attributes(element, ("first", "then", "score"))
    if (
        "score" in element.attrib
        and "kind" not in element.attrib
        and canonical_value("score", element.get("score", "")) == "0"
    ):
        options["kind"] = "Optional"  # score="0" is the legacy syntax.
    options.setdefault("kind", "Mandatory")  # The kind is always shown, because operators look for it.
    if options.get("then-action") == element.get("first-action", "start"):
        del options["then-action"]  # then-action defaults to first-action.
    if element.get("first") is None:
        return f"order {_sets(element, resolve, ordered=True)}{_format_options(options)}"
    return f"order {element.get('first')} then {element.get('then')}{_format_options(options)}"


def _colocation(element: etree._Element, resolve: Resolve) -> str:
    options = attributes(element, ("rsc", "with-rsc"))
    if element.get("rsc") is None:
        return f"colocation {_sets(element, resolve, ordered=True)}{_format_options(options)}"
    inner = sorted(generic(child, resolve) for child in children(element))
    return f"colocation {element.get('rsc')} with {element.get('with-rsc')}{_format_options(options)}{''.join(inner)}"


def _location(element: etree._Element, resolve: Resolve) -> str:
    rules = [resolve(child) for child in children(element) if child.tag == "rule"]
    other = [child for child in children(element) if child.tag not in ("rule", "resource_set")]
    subject = element.get("rsc") or (f"/{element.get('rsc-pattern')}/" if element.get("rsc-pattern") else "")
    subject = subject or _sets(element, resolve, ordered=False)
    options = attributes(element, ("rsc", "rsc-pattern", "node", "score"))
    node = element.get("node")
    score = element.get("score")
    if node is None and len(rules) == 1 and not other and (simple := _single_node_preference(rules[0])):
        # `rule 100: #uname eq n1` is equivalent to `100: n1`.
        node, score = simple
        rules = []
    if node is not None:
        options["score"] = canonical_value("score", score or "0")
        tail = f"on {node}"
    else:
        tail = "where " + " or ".join(sorted(rule(child, resolve) for child in rules))
    extra = "".join(sorted(" " + generic(child, resolve) for child in other))
    return f"location {subject} {tail}{_format_options(options)}{extra}"


def _single_node_preference(element: etree._Element) -> tuple[str, str] | None:
    expressions = children(element)
    if set(element.keys()) - {"id", "score", "boolean-op"} or element.get("score") is None or len(expressions) != 1:
        return None
    expression = expressions[0]
    fields = {str(name): str(value) for name, value in expression.items() if name != "id"}
    if expression.tag != "expression" or fields.get("type", "string") != "string" or "value-source" in fields:
        return None
    if fields.get("attribute") != "#uname" or fields.get("operation") != "eq" or not fields.get("value"):
        return None
    return fields["value"], element.get("score", "")


def _ticket(element: etree._Element, resolve: Resolve) -> str:
    subject = element.get("rsc") or _sets(element, resolve, ordered=False)
    return f"ticket {element.get('ticket')} for {subject}{_format_options(attributes(element, ('rsc', 'ticket')))}"


def _sets(element: etree._Element, resolve: Resolve, ordered: bool) -> str:
    return " ".join(_set(resolve(child), ordered) for child in element.iterfind("resource_set"))


def _set(element: etree._Element, ordered: bool) -> str:
    members = [member.get("id", "") for member in element.iterfind("resource_ref")]
    if not ordered or canonical_value("sequential", element.get("sequential", "true")) == "false":
        members.sort()
    return f"[{' '.join(members)}]{_format_options(attributes(element))}"


def _format_options(options: Mapping[str, str]) -> str:
    return f" ({', '.join(f'{name}={value}' for name, value in sorted(options.items()))})" if options else ""


_CONSTRAINTS: Mapping[str, Callable[[etree._Element, Resolve], str]] = {
    "rsc_location": _location,
    "rsc_colocation": _colocation,
    "rsc_order": _order,
    "rsc_ticket": _ticket,
}
