"""Constraints, rules and what else has no name of its own, as one line of text each that leaves the ids out.

Two elements give the same line exactly when they mean the same, whatever their ids and the order of what is unordered.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from lxml import etree

from quorate.cib.canonical.values import CONSTRAINT, spelled

Resolve = Callable[[etree._Element], etree._Element]
"""From an element that only refers to another (``id-ref``) to that one."""

_COMMUTES = ("and", "or")


def children(element: etree._Element) -> list[etree._Element]:
    """The elements in *element*, without comments."""
    return [child for child in element if isinstance(child.tag, str)]


def attributes(element: etree._Element, without: tuple[str, ...] = ()) -> dict[str, str]:
    """The attributes that mean something: no id, no default written out, one spelling; not those in *without*."""
    defaults = CONSTRAINT.get(str(element.tag), {})
    found = {}
    for key, value in element.items():
        name, text = str(key), spelled(str(key), str(value))
        if name not in ("id", "description", *without) and defaults.get(name) != text:
            found[name] = text
    return found


def plain(element: etree._Element, resolve: Resolve, named: bool = False) -> str:
    """Any element: its tag, attributes, and content, sorted. With *named*, ids count as well."""
    element = resolve(element)
    shown = attributes(element)
    if named and element.get("id") is not None:
        shown["id"] = element.get("id", "")
    inner = sorted(plain(child, resolve, named) for child in children(element))
    text = (element.text or "").strip()
    return (
        f"{element.tag!s}{_listed(shown)}{' [' + '; '.join(inner) + ']' if inner else ''}{' ' + text if text else ''}"
    )


def rule(element: etree._Element, resolve: Resolve) -> str:
    """A rule: ``#uname eq n1 and (date ...)``, with its score and role behind it."""
    element = resolve(element)
    shown = attributes(element, ("boolean-op",))
    word = element.get("boolean-op", "and").lower()
    parts = sorted(_expression(child, resolve) for child in children(element))
    body = f" {word if word in _COMMUTES else 'and'} ".join(parts)
    return f"({body}){_listed(shown)}"


def _expression(element: etree._Element, resolve: Resolve) -> str:
    element = resolve(element)
    if element.tag == "rule":
        return rule(element, resolve)
    if element.tag == "expression":
        kind = {} if element.get("type", "string") == "string" else {"type": element.get("type", "")}
        source = (
            {} if element.get("value-source", "literal") == "literal" else {"from": element.get("value-source", "")}
        )
        words = (element.get("attribute"), element.get("operation"), element.get("value"))
        return " ".join(word for word in words if word) + _listed({**kind, **source})
    return plain(element, resolve)


def constraint(element: etree._Element, resolve: Resolve) -> str:
    """A constraint, as ``order galera-clone then keystone-clone (kind=Optional)``."""
    return _CONSTRAINTS.get(str(element.tag), plain)(element, resolve)


def _order(element: etree._Element, resolve: Resolve) -> str:
    shown = attributes(element, ("first", "then", "score"))
    if "score" in element.attrib and "kind" not in element.attrib and spelled("score", element.get("score", "")) == "0":
        shown["kind"] = "Optional"  # the older way to say it
    shown.setdefault("kind", "Mandatory")  # said, because it is what people look for
    if shown.get("then-action") == element.get("first-action", "start"):
        del shown["then-action"]  # the same as the first by default
    if element.get("first") is None:
        return f"order {_sets(element, resolve, ordered=True)}{_listed(shown)}"
    return f"order {element.get('first')} then {element.get('then')}{_listed(shown)}"


def _colocation(element: etree._Element, resolve: Resolve) -> str:
    shown = attributes(element, ("rsc", "with-rsc"))
    if element.get("rsc") is None:
        return f"colocation {_sets(element, resolve, ordered=True)}{_listed(shown)}"
    inner = sorted(plain(child, resolve) for child in children(element))
    return f"colocation {element.get('rsc')} with {element.get('with-rsc')}{_listed(shown)}{''.join(inner)}"


def _location(element: etree._Element, resolve: Resolve) -> str:
    rules = [resolve(child) for child in children(element) if child.tag == "rule"]
    other = [child for child in children(element) if child.tag not in ("rule", "resource_set")]
    what = element.get("rsc") or (f"/{element.get('rsc-pattern')}/" if element.get("rsc-pattern") else "")
    what = what or _sets(element, resolve, ordered=False)
    shown = attributes(element, ("rsc", "rsc-pattern", "node", "score"))
    node, score = element.get("node"), element.get("score")
    if node is None and len(rules) == 1 and not other and (simple := _one_node(rules[0])):
        # `rule 100: #uname eq n1` is the long way to write `100: n1`.
        node, score = simple
        rules = []
    if node is not None:
        shown["score"] = spelled("score", score or "0")
        tail = f"on {node}"
    else:
        tail = "where " + " or ".join(sorted(rule(each, resolve) for each in rules))
    return f"location {what} {tail}{_listed(shown)}{''.join(sorted(' ' + plain(each, resolve) for each in other))}"


def _one_node(element: etree._Element) -> tuple[str, str] | None:
    inside = children(element)
    if set(element.keys()) - {"id", "score", "boolean-op"} or element.get("score") is None or len(inside) != 1:
        return None
    only = inside[0]
    given = {str(name): str(value) for name, value in only.items() if name != "id"}
    if only.tag != "expression" or given.pop("type", "string") != "string" or "value-source" in given:
        return None
    if given.get("attribute") != "#uname" or given.get("operation") != "eq" or not given.get("value"):
        return None
    return given["value"], element.get("score", "")


def _ticket(element: etree._Element, resolve: Resolve) -> str:
    what = element.get("rsc") or _sets(element, resolve, ordered=False)
    return f"ticket {element.get('ticket')} for {what}{_listed(attributes(element, ('rsc', 'ticket')))}"


def _sets(element: etree._Element, resolve: Resolve, ordered: bool) -> str:
    return " ".join(_set(resolve(child), ordered) for child in element.iterfind("resource_set"))


def _set(element: etree._Element, ordered: bool) -> str:
    members = [member.get("id", "") for member in element.iterfind("resource_ref")]
    if not ordered or spelled("sequential", element.get("sequential", "true")) == "false":
        members.sort()
    return f"[{' '.join(members)}]{_listed(attributes(element))}"


def _listed(shown: Mapping[str, str]) -> str:
    return f" ({', '.join(f'{name}={value}' for name, value in sorted(shown.items()))})" if shown else ""


_CONSTRAINTS: Mapping[str, Callable[[etree._Element, Resolve], str]] = {
    "rsc_location": _location,
    "rsc_colocation": _colocation,
    "rsc_order": _order,
    "rsc_ticket": _ticket,
}
