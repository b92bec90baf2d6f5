"""What a CIB says, asked by name: effective meta attributes, properties, attributes of nodes, constraints, failures.

Every answer carries the id of the element that says it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime

from lxml import etree

from quorate.cib import duration
from quorate.cib.query.values import as_score
from quorate.cib.scheduler.synthetic_status import is_true
from quorate.cib.why.rules import holds

RESOURCES = ("primitive", "group", "clone", "master", "bundle")


@dataclass(frozen=True)
class Value:
    """A value, the *id* of the nvpair that gives it, and the id of what *holds* that: a resource, a node, a section."""

    value: str
    id: str
    holds: str

    @property
    def true(self) -> bool:
        return is_true(self.value)

    @property
    def milliseconds(self) -> int | None:
        return duration.milliseconds(self.value)


class Facts:
    """The questions, about one CIB (*root*, only read) at the moment *now*."""

    def __init__(self, root: etree._Element, now: datetime) -> None:
        self.root = root
        self.now = now
        found = root.find("configuration/resources")
        self.resources: Mapping[str, etree._Element] = {
            each.get("id", ""): each for each in (found.iter(*RESOURCES) if found is not None else ())
        }
        self.nodes: Mapping[str, etree._Element] = {
            each.get("uname", ""): each for each in root.iterfind("configuration/nodes/node")
        }
        self.states: Mapping[str, etree._Element] = {
            each.get("uname", ""): each for each in root.iterfind("status/node_state")
        }
        self._attributes: dict[str, dict[str, Value]] = {}

    # -- resources ---------------------------------------------------------------------------------------

    def chain(self, id: str) -> tuple[etree._Element, ...]:
        """The resource *id* and what is around it, innermost first."""
        element = self.resources.get(id)
        if element is None:
            return ()
        return (element, *(each for each in element.iterancestors() if each.tag in RESOURCES))

    def names(self, id: str) -> tuple[str, ...]:
        """The ids by which a constraint can mean the resource *id*: its own and those around it, and their tags."""
        found = [each.get("id", "") for each in self.chain(id)]
        for tag in self.root.iterfind("configuration/tags/tag"):
            if any(ref.get("id") in found for ref in tag.iterfind("obj_ref")):
                found.append(tag.get("id", ""))
        return tuple(found)

    def primitives(self, id: str) -> tuple[str, ...]:
        """The ids of the primitives in the resource (or tag) *id*."""
        element = self.resources.get(id)
        if element is not None:
            return tuple(each.get("id", "") for each in element.iter("primitive"))
        for tag in self.root.iterfind("configuration/tags/tag"):
            if tag.get("id") == id:
                return tuple(one for ref in tag.iterfind("obj_ref") for one in self.primitives(ref.get("id", "")))
        return ()

    def template(self, element: etree._Element) -> etree._Element | None:
        name = element.get("template")
        found = self.root.find("configuration/resources") if name else None
        return None if found is None else next((t for t in found.iter("template") if t.get("id") == name), None)

    def agent(self, id: str) -> str:
        """``class:provider:type`` of the primitive *id*."""
        element = self.resources[id]
        holder = element if element.get("type") else self.template(element)
        if holder is None:
            return ""
        return ":".join(part for part in (holder.get("class"), holder.get("provider"), holder.get("type")) if part)

    def meta(self, id: str, name: str) -> Value | None:
        """The meta attribute *name* that the resource *id* ends up with: its own, its owners', the defaults'."""
        for element in self.chain(id):
            for holder in (element, self.template(element)):
                if holder is not None and (found := self._pair(holder, "meta_attributes", name)):
                    return found
        defaults = self.root.find("configuration/rsc_defaults")
        return None if defaults is None else self._pair(defaults, "meta_attributes", name, "rsc_defaults")

    def own_meta(self, id: str, name: str) -> Value | None:
        """The same, given by the element *id* itself."""
        element = self.resources.get(id)
        return None if element is None else self._pair(element, "meta_attributes", name)

    def utilization(self, element: etree._Element) -> dict[str, int]:
        """What a primitive needs, or a node has, by name."""
        found: dict[str, int] = {}
        for holder in (element, self.template(element)):
            for pair in holder.iterfind("utilization/nvpair") if holder is not None else ():
                text = pair.get("value", "")
                found.setdefault(pair.get("name", ""), int(text) if text.isdecimal() else 0)
        return found

    def operation(self, id: str, name: str, interval: int | None = None) -> etree._Element | None:
        """The ``op`` element of the primitive *id*."""
        element = self.resources[id]
        for holder in (element, self.template(element)):
            for op in holder.iterfind("operations/op") if holder is not None else ():
                same = interval is None or (duration.milliseconds(op.get("interval", "0")) or 0) == interval
                if op.get("name") == name and same:
                    return op
        return None

    # -- properties and nodes ----------------------------------------------------------------------------

    def option(self, name: str) -> Value | None:
        """The cluster property *name*."""
        section = self.root.find("configuration/crm_config")
        return None if section is None else self._pair(section, "cluster_property_set", name, "crm_config")

    def attribute(self, node: str, name: str) -> Value | None:
        """The attribute *name* of *node*: a permanent one goes before one until its reboot."""
        return self.attributes(node).get(name)

    def attributes(self, node: str) -> dict[str, Value]:
        """All attributes of *node*; *holds* is ``forever`` or ``reboot``."""
        if node not in self._attributes:
            found: dict[str, Value] = {}
            for element, path, lifetime in (
                (self.nodes.get(node), "instance_attributes", "forever"),
                (self.states.get(node), "transient_attributes/instance_attributes", "reboot"),
            ):
                for pair in element.iterfind(f"{path}/nvpair") if element is not None else ():
                    name = pair.get("name", "")
                    found.setdefault(name, Value(pair.get("value", ""), pair.get("id", ""), lifetime))
            self._attributes[node] = found
        return self._attributes[node]

    def told(self, node: str) -> dict[str, str]:
        """The attributes of *node* as a rule sees them."""
        kind = self.nodes[node].get("type", "member") if node in self.nodes else "remote"
        return {
            **{name: value.value for name, value in self.attributes(node).items()},
            "#uname": node,
            "#id": self.nodes[node].get("id", "") if node in self.nodes else node,
            "#kind": "cluster" if kind == "member" else kind,
        }

    def _pair(self, element: etree._Element, sets: str, name: str, holder: str = "") -> Value | None:
        ordered = sorted(self._sets(element, sets), key=lambda each: -as_score(each.get("score")))
        for each in ordered:
            rule = each.find("rule")
            if rule is not None and not holds(rule, {}, self.now):
                continue
            for pair in each.iterfind("nvpair"):
                if pair.get("name") == name:
                    return Value(pair.get("value", ""), pair.get("id", ""), holder or element.get("id", ""))
        return None

    def _sets(self, element: etree._Element, sets: str) -> Iterator[etree._Element]:
        """The sets of pairs of *element*, those that it refers to in their place."""
        for each in element.iterfind(sets):
            wanted = each.get("id-ref")
            found = each if wanted is None else next((e for e in self.root.iter(sets) if e.get("id") == wanted), None)
            if found is not None:
                yield found
