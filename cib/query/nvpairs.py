"""Sets of name-value pairs as Pacemaker merges them: references followed, higher scores first, rules set aside."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from types import MappingProxyType

from lxml import etree

from quorate.cib.query.values import score


@dataclass(frozen=True)
class Pair:
    """One value; *conditional* when it holds only where or when a rule says so."""

    name: str
    value: str
    element: etree._Element
    conditional: bool = False


Pairs = Mapping[str, Pair]
NOTHING: Pairs = MappingProxyType({})


class References:
    """What an ``id-ref`` may point to: the first element of each tag and id."""

    def __init__(self, configuration: etree._Element) -> None:
        self._found: dict[tuple[str, str], etree._Element] = {}
        for element in configuration.iter(etree.Element):
            identifier = element.get("id")
            if identifier is not None:
                self._found.setdefault((str(element.tag), identifier), element)

    def follow(self, element: etree._Element) -> etree._Element | None:
        """*element*, or what its ``id-ref`` points to; None when that is nowhere."""
        reference = element.get("id-ref")
        return element if reference is None else self._found.get((str(element.tag), reference))


def every_pair(sets: Iterable[etree._Element], references: References) -> Iterator[Pair]:
    """All the pairs of *sets*, in the order in which the first of a name wins."""
    found: list[tuple[int, etree._Element]] = []
    for each in sets:
        target = references.follow(each)
        if target is not None:
            found.append((score(target.get("score")) or 0, target))
    found.sort(key=lambda pair: -pair[0])
    for _, target in found:
        conditional = target.find("rule") is not None
        # Old schemas wrap the pairs in <attributes>.
        for child in target.iter("nvpair"):
            pair = references.follow(child)
            if pair is None:
                continue
            name = child.get("name") or pair.get("name")
            value = pair.get("value")
            if name is not None and value is not None:
                yield Pair(name, value, child, conditional)


def merged(sets: Iterable[etree._Element], references: References, *below: Pairs) -> Pairs:
    """The values that hold: of *sets*, then of *below*. One under a rule only where no other has the name."""
    plain: dict[str, Pair] = {}
    under_rule: dict[str, Pair] = {}
    for pair in every_pair(sets, references):
        (under_rule if pair.conditional else plain).setdefault(pair.name, pair)
    for lower in below:
        for name, pair in lower.items():
            (under_rule if pair.conditional else plain).setdefault(name, pair)
    return {**under_rule, **plain}


def value(pairs: Pairs, *names: str) -> str | None:
    """The value of the first of *names* that has one; None for one under a rule, since it may not hold."""
    for name in names:
        pair = pairs.get(name)
        if pair is not None and not pair.conditional:
            return pair.value
    return None
