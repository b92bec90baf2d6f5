"""Set values in the nvpair sets of a configuration, leaving the other values and all ids as they are."""

from __future__ import annotations

import copy
import itertools
from collections.abc import Collection

from lxml import etree

from quorate.cib.canonical.values import canonical_value
from quorate.cib.query.nvpairs import Resolver


class Editor:
    """Edits one ``<configuration>`` element in place."""

    def __init__(self, configuration: etree._Element) -> None:
        self._resolver = Resolver(configuration)
        self._ids = set(configuration.xpath(".//@id"))

    def values(self, owner: etree._Element, tag: str) -> dict[str, str]:
        """Return the effective values of the *tag* sets of *owner*, by name."""
        return {name: pair.value for name, pair in self._resolver.effective(owner.iterfind(tag)).items()}

    def set(self, owner: etree._Element, tag: str, name: str, value: str, set_id: str = "") -> None:
        """Make *value* the effective value of *name* in the *tag* sets of *owner*.

        A new nvpair goes into the first set without a rule. If there is no such set, a set is created, preferably with
        the id *set_id*.
        """
        sets = self._resolver.by_precedence(owner.iterfind(tag))
        current = self._resolver.effective(sets).get(name)
        if current is not None and not current.conditional:
            if canonical_value(name, current.value) == canonical_value(name, value):
                return
            if "value" in current.element.attrib and current.element.getparent() in sets:
                current.element.set("value", value)
                return
        # A value that comes from an id-ref is shared with other objects, so it is overridden instead of changed.
        overriding = current is not None and not current.conditional
        target = None if overriding else next(filter(_is_plain, sets), None)
        if target is None:
            target = etree.Element(tag, id=self.unused_id(set_id or f"{owner.get('id')}-{tag}"))
            if overriding:
                target.set("score", "INFINITY")
            owner.insert(0 if overriding else len(owner), target)
        etree.SubElement(target, "nvpair", id=self.unused_id(f"{target.get('id')}-{name}"), name=name, value=value)

    def merge(self, owner: etree._Element, source: etree._Element, tag: str, skip: Collection[str] = ()) -> None:
        """Give *owner* the values in the *tag* sets of *source*, except the names in *skip*.

        A set with a rule or a reference is copied as a whole, and replaces the set with the same id.
        """
        done = set(skip)
        for nvset in self._resolver.by_precedence(source.iterfind(tag)):
            if not _is_plain(nvset):
                put(owner, nvset)
                continue
            for pair in self._resolver.pairs([nvset]):
                if pair.name not in done:
                    done.add(pair.name)
                    self.set(owner, tag, pair.name, pair.value, nvset.get("id", ""))

    def unused_id(self, wanted: str) -> str:
        """Reserve and return *wanted*, with a numeric suffix if that id is in use."""
        wanted = "".join(character if character.isalnum() or character in "_-" else "." for character in wanted)
        candidates = itertools.chain([wanted], (f"{wanted}-{number}" for number in itertools.count()))
        identifier = next(candidate for candidate in candidates if candidate not in self._ids)
        self._ids.add(identifier)
        return identifier


def unset(owner: etree._Element, tag: str, names: Collection[str]) -> None:
    """Remove *names* from the *tag* sets of *owner*. Also remove each set that becomes empty."""
    for nvset in owner.findall(tag):
        for pair in nvset.findall("nvpair"):
            if pair.get("name") in names:
                nvset.remove(pair)
                if not len(nvset):
                    owner.remove(nvset)


def put(parent: etree._Element, element: etree._Element) -> None:
    """Append a copy of *element* to *parent*, or let it replace the child with the same ``id`` or ``id-ref``."""
    for child in parent.iterchildren(etree.Element):
        if all(child.get(name) == element.get(name) for name in ("id", "id-ref")):
            parent.replace(child, copy.deepcopy(element))
            return
    parent.append(copy.deepcopy(element))


def _is_plain(nvset: etree._Element) -> bool:
    return nvset.get("id-ref") is None and nvset.find("rule") is None
