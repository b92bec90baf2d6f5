"""Resolve nvpair sets with Pacemaker's precedence rules.

``cib-bootstrap-options`` comes first, then sets by descending score, then document order. The first value found for a
name wins. Sets, nvpairs and rules may be given by ``id-ref``.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime

from lxml import etree

from quorate.cib.query.rules import rule_applies
from quorate.cib.query.values import as_score, boolean

BOOTSTRAP_OPTIONS = "cib-bootstrap-options"


@dataclass(frozen=True)
class Pair:
    """One nvpair.

    Attributes:
        owner: The id of the element that uses the set, or the name of the section (such as ``rsc_defaults``).
        conditional: The set has a rule that was not evaluated, so the value may not apply.
    """

    name: str
    value: str
    element: etree._Element
    owner: str
    conditional: bool = False

    @property
    def id(self) -> str:
        """The id of the nvpair, or of the nvpair that it refers to."""
        return self.element.get("id", self.element.get("id-ref", ""))

    @property
    def is_true(self) -> bool:
        """Whether Pacemaker reads the value as true."""
        return boolean(self.value) is True


Pairs = Mapping[str, Pair]


class Resolver:
    """Resolves the references and nvpair sets of one ``<configuration>``.

    If *now* is given, the rules of nvpair sets are evaluated at that time, without node attributes. Otherwise the
    values of such sets are marked as conditional.
    """

    def __init__(self, configuration: etree._Element, now: datetime | None = None) -> None:
        self._now = now
        self._elements: dict[tuple[str, str], etree._Element] = {}
        for element in configuration.iter(etree.Element):
            identifier = element.get("id")
            if identifier is not None:
                self._elements.setdefault((str(element.tag), identifier), element)

    def follow(self, element: etree._Element) -> etree._Element:
        """Return the target of the element's ``id-ref``, or the element itself if there is no target."""
        reference = element.get("id-ref")
        return element if reference is None else self._elements.get((str(element.tag), reference), element)

    def with_template(self, resource: etree._Element) -> tuple[etree._Element, ...]:
        """Return *resource*, followed by its template if it has one."""
        template = self._elements.get(("template", resource.get("template", "")))
        return (resource,) if template is None else (resource, template)

    def by_precedence(self, sets: Iterable[etree._Element]) -> list[etree._Element]:
        """Sort nvpair sets, highest precedence first."""

        def rank(element: etree._Element) -> tuple[bool, int]:
            target = self.follow(element)
            return target.get("id") != BOOTSTRAP_OPTIONS, -as_score(target.get("score"))

        return sorted(sets, key=rank)

    def pairs(self, sets: Iterable[etree._Element]) -> Iterator[Pair]:
        """Yield the nvpairs of *sets*, including overridden ones, highest precedence first."""
        for element in self.by_precedence(sets):
            target = self.follow(element)
            parent = element.getparent()
            rule = target.find("rule")
            if rule is not None and self._now is not None and not rule_applies(self.follow(rule), {}, self._now):
                continue
            owner = "" if parent is None else parent.get("id", str(parent.tag))
            # Search at any depth, because old schemas wrap the pairs in <attributes>.
            for child in target.iter("nvpair"):
                source = self.follow(child)
                name = child.get("name") or source.get("name")
                value = source.get("value")
                if name is not None and value is not None:
                    yield Pair(name, value, child, owner, conditional=rule is not None and self._now is None)

    def effective(self, sets: Iterable[etree._Element], *inherited: Pairs) -> Pairs:
        """Return the effective nvpair for each name, from *sets* or else from the first of *inherited* with that name.

        A conditional value is returned only if the name has no unconditional one.
        """
        unconditional: dict[str, Pair] = {}
        conditional: dict[str, Pair] = {}
        for pair in (*self.pairs(sets), *(pair for pairs in inherited for pair in pairs.values())):
            (conditional if pair.conditional else unconditional).setdefault(pair.name, pair)
        return {**conditional, **unconditional}


def value(pairs: Pairs, *names: str) -> str | None:
    """Return the value of the first of *names* that is set unconditionally, or None."""
    for name in names:
        pair = pairs.get(name)
        if pair is not None and not pair.conditional:
            return pair.value
    return None
