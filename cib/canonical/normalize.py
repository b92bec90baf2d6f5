"""What a CIB's configuration means: the one place where two of them are judged alike or not.

Left out is what changes nothing: the order of attributes, sets, resources and constraints; the ids of attribute sets,
nvpairs, operations, rules and constraints; counters and status; Pacemaker's own properties, and our agents' marks;
defaults that are written out; several spellings of one value; who names an attribute set how. Templates and ``id-ref``
are resolved. Kept is what means something, the order of a group's members and of an ordered set among it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from lxml import etree

from quorate.cib.canonical import text, values
from quorate.cib.query.nvpairs import Resolver
from quorate.cib.safe_xml import parse_xml
from quorate.lib.errors import Problem

Place = tuple[str, ...]
"""Where a fact stands: ``("resource", "galera", "parameter", "peers")``. A conditional one ends with its rule."""

_RESOURCES = ("primitive", "group", "clone", "master", "bundle")


@dataclass(frozen=True)
class Meaning:
    """A configuration as facts. Equal when both configurations mean the same.

    *names* are the ids of what means the same under any id (constraints), for people.
    *source* is the ``<configuration>`` that the facts were read from.
    """

    facts: Mapping[Place, str]
    names: Mapping[Place, str] = field(default_factory=dict, compare=False)
    source: etree._Element | None = field(default=None, compare=False, repr=False)


def normalize(cib: str | bytes | etree._Element) -> Meaning:
    """The meaning of *cib*: a whole one, or the ``<configuration>`` alone. Raises Problem when it is neither."""
    section = configuration(cib)
    return _Reader(section).read()


def configuration(cib: str | bytes | etree._Element) -> etree._Element:
    """The ``<configuration>`` of *cib* (itself, if it is one). Raises Problem when there is none."""
    if isinstance(cib, (str, bytes)):
        try:
            cib = parse_xml(cib, remove_comments=True)
        except etree.XMLSyntaxError as error:
            raise Problem(f"not well-formed XML: {error.msg}") from None
    section = cib if cib.tag == "configuration" else cib.find("configuration")
    if section is None:
        raise Problem(f"<{cib.tag!s}> is not a CIB: it has no <configuration>")
    return section


class _Reader:
    """Collects the facts of one configuration."""

    def __init__(self, section: etree._Element) -> None:
        self.section = section
        self.facts: dict[Place, str] = {}
        self.names: dict[Place, str] = {}
        self.resolver = Resolver(section)
        self.defaults = _set_names(section.find("rsc_defaults"), "meta_attributes", self)
        self.operation_defaults = _set_names(section.find("op_defaults"), "meta_attributes", self)

    def read(self) -> Meaning:
        """All sections."""
        readers = {
            "crm_config": self._properties,
            "nodes": self._nodes,
            "resources": self._resources,
            "constraints": self._constraints,
            "rsc_defaults": self._resource_defaults,
            "op_defaults": self._operation_defaults,
            "fencing-topology": self._levels,
            "tags": self._tags,
            "alerts": self._alerts,
            "acls": self._acls,
        }
        for section in text.children(self.section):
            reader = readers.get(str(section.tag))
            if reader is not None:
                reader(section)
            else:
                self._other(str(section.tag), [section])
        return Meaning(self.facts, self.names, self.section)

    # -- sections ----------------------------------------------------------------------------------------------

    def _properties(self, section: etree._Element) -> None:
        for condition, name, value in self.pairs(section, "cluster_property_set"):
            value = values.spelled(name, value)
            own = name in values.OWN_PROPERTIES
            if not own and (condition or values.PROPERTIES.get(name) != value):
                self.put(("property", name), value, condition)

    def _nodes(self, section: etree._Element) -> None:
        for node in section.iterfind("node"):
            place: Place = ("node", node.get("uname", node.get("id", "")))
            kind = node.get("type", "member")
            self.facts[place] = "member" if kind == "normal" else kind
            for condition, name, value in self.pairs(node, "instance_attributes"):
                if values.is_mark(name):
                    continue
                self.put((*place, "attribute", name), value, condition)
            for condition, name, value in self.pairs(node, "utilization"):
                self.put((*place, "utilization", name), value, condition)

    def _resources(self, section: etree._Element) -> None:
        known = [child for child in text.children(section) if child.tag in _RESOURCES]
        for child in known:
            self._resource(child, self.defaults, promotable=False)
        self._other("resources", [c for c in text.children(section) if c not in known and c.tag != "template"])

    def _constraints(self, section: etree._Element) -> None:
        for child in text.children(section):
            place = self._once(("constraint", text.constraint(child, self.resolver.follow)))
            self.facts[place] = ""
            self.names[place] = child.get("id", "")

    def _resource_defaults(self, section: etree._Element) -> None:
        for condition, name, value in self.pairs(section, "meta_attributes"):
            name = values.RENAMED.get(name, name)
            self.put(("resource default", name), values.spelled(name, value), condition)

    def _operation_defaults(self, section: etree._Element) -> None:
        for condition, name, value in self.pairs(section, "meta_attributes"):
            self.put(("operation default", name), values.spelled(name, value), condition)

    def _levels(self, section: etree._Element) -> None:
        for level in section.iterfind("fencing-level"):
            attribute, value = level.get("target-attribute"), level.get("target-value")
            pattern = level.get("target-pattern")
            target = level.get("target") or (f"/{pattern}/" if pattern else f"{attribute}={value}")
            devices = ",".join(device.strip() for device in level.get("devices", "").split(","))
            self.facts[self._once(("fencing level", target, level.get("index", "")))] = devices

    def _tags(self, section: etree._Element) -> None:
        for tag in section.iterfind("tag"):
            members = sorted(each.get("id", "") for each in tag.iterfind("obj_ref"))
            self.facts[("tag", tag.get("id", ""))] = " ".join(members)

    def _alerts(self, section: etree._Element) -> None:
        for alert in section.iterfind("alert"):
            place: Place = ("alert", alert.get("id", ""))
            self.facts[place] = alert.get("path", "")
            self._alert_details(alert, place)
            for recipient in alert.iterfind("recipient"):
                to = self._once((*place, "recipient", recipient.get("value", "")))
                self.facts[to] = ""
                self._alert_details(recipient, to)

    def _alert_details(self, element: etree._Element, place: Place) -> None:
        for kind, tag in (("parameter", "instance_attributes"), ("meta", "meta_attributes")):
            for condition, name, value in self.pairs(element, tag):
                self.put((*place, kind, name), value, condition)
        for select in element.iterfind("select"):
            self.facts[(*place, "select")] = text.plain(select, self.resolver.follow)

    def _acls(self, section: etree._Element) -> None:
        for child in text.children(section):
            # The first permission that fits decides: their order means something. A role is known by its id.
            inner = [text.plain(each, self.resolver.follow, named=each.tag == "role") for each in text.children(child)]
            place = self._once(("acl", str(child.tag).removeprefix("acl_"), child.get("name", child.get("id", ""))))
            self.facts[place] = "; ".join(inner)

    def _other(self, section: str, elements: Iterable[etree._Element]) -> None:
        for element in elements:
            if len(element) or element.attrib:
                self.facts[self._once(("other", section, text.plain(element, self.resolver.follow, named=True)))] = ""

    # -- resources ---------------------------------------------------------------------------------------------

    def _resource(self, element: etree._Element, inherited: frozenset[str], promotable: bool) -> None:
        place: Place = ("resource", element.get("id", ""))
        self.facts[place] = _kind(element, self)
        members = [child for child in text.children(element) if child.tag in _RESOURCES]
        if element.tag == "group":
            self.facts[(*place, "members")] = " ".join(child.get("id", "") for child in members)
        elif members:
            self.facts[(*place, "of")] = " ".join(child.get("id", "") for child in members)
        if element.get("description"):
            self.facts[(*place, "description")] = element.get("description", "")
        holders = self.resolver.with_template(element)
        if element.tag == "master":
            self.facts[(*place, "meta", "promotable")] = "true"
        named = {"promotable"} if element.tag == "master" else set()
        promotable = promotable or element.tag == "master" or _replicas_have_roles(element)
        for condition, name, value in self.pairs_of(holders, "meta_attributes"):
            name = values.RENAMED.get(name, name)
            value = values.spelled(name, value)
            named.add(name)
            promotable = promotable or (name, value) == ("promotable", "true")
            if condition or name in inherited or values.META.get(name) != value:
                self.put((*place, "meta", name), value, condition)
        for kind, tag in (("parameter", "instance_attributes"), ("utilization", "utilization")):
            for condition, name, value in self.pairs_of(holders, tag):
                self.put((*place, kind, name), value, condition)
        self._operations(place, holders, promotable)
        if element.tag == "bundle":
            details = [child for child in text.children(element) if child.tag not in (*_RESOURCES, "meta_attributes")]
            for child in details:
                self.facts[self._once((*place, "bundle", text.plain(child, self.resolver.follow)))] = ""
        for child in members:
            self._resource(child, inherited | named, promotable)

    def _operations(self, place: Place, holders: tuple[etree._Element, ...], promotable: bool) -> None:
        seen: set[str] = set()
        for holder in holders:
            found: list[str] = []
            for container in holder.iterfind("operations"):
                for operation in self.resolver.follow(container).iterfind("op"):
                    key = _operation_key(operation, promotable)
                    if key not in seen:  # the primitive's own hides the template's
                        found.append(key)
                        self._operation((*place, "operation", key), operation)
            seen.update(found)

    def _operation(self, place: Place, operation: etree._Element) -> None:
        # What is given as meta attributes of an operation stands for attributes that are not there.
        meta = {name: value for condition, name, value in self.pairs(operation, "meta_attributes") if not condition}
        given = {**meta, **{str(name): str(value) for name, value in operation.items()}}
        facts: dict[Place, str] = {}
        for name, value in given.items():
            value = values.spelled(name, value)
            default = values.OPERATION.get(name) == value and name not in self.operation_defaults
            if name not in ("id", "name", "interval", "role", "description") and not default:
                facts[(*place, name)] = value
        for condition, name, value in self.pairs(operation, "instance_attributes"):
            facts[_where((*place, "parameter", name), condition)] = value
        if facts or " " in place[-1]:  # one without an interval that says nothing is none
            place = self._once(place)
            self.facts[place] = ""
            self.facts.update({(*place, *fact[len(place) :]): value for fact, value in facts.items()})

    # -- attribute sets ----------------------------------------------------------------------------------------

    def pairs(self, holder: etree._Element, tag: str) -> Iterator[tuple[str, str, str]]:
        """The attributes in the sets *tag* of *holder*: (condition or empty, name, value)."""
        return self.pairs_of((holder,), tag)

    def pairs_of(self, holders: tuple[etree._Element, ...], tag: str) -> Iterator[tuple[str, str, str]]:
        """The same for a primitive and its template."""
        won: dict[tuple[str, str], str] = {}
        sets = [self.resolver.follow(child) for holder in holders for child in holder.iterfind(tag)]
        conditional = any(child.find("rule") is not None for child in sets)
        for each in self.resolver.by_precedence(sets):
            condition = _condition(each, conditional, self)
            for pair in self.resolver.pairs([each]):
                won.setdefault((condition, pair.name), pair.value)
        # '#default' only hides what others would have set.
        yield from ((condition, name, value) for (condition, name), value in won.items() if value != "#default")

    def put(self, place: Place, value: str, condition: str) -> None:
        """Add one attribute."""
        self.facts[_where(place, condition)] = value

    def _once(self, place: Place) -> Place:
        """*place*, or the next free one beside it: what stands twice counts twice."""
        number, free = 1, place
        while free in self.facts:
            number += 1
            free = (*place[:-1], f"{place[-1]} #{number}")
        return free


def _where(place: Place, condition: str) -> Place:
    return (*place, f"when {condition}") if condition else place


def _condition(element: etree._Element, mixed: bool, reader: _Reader) -> str:
    rules = " and ".join(sorted(text.rule(rule, reader.resolver.follow) for rule in element.iterfind("rule")))
    score = values.score(element.get("score", "0"))
    # Beside sets with rules the score decides which of them wins; otherwise it has done its work by now.
    return " ".join(part for part in (rules, f"score {score}" if mixed and score != "0" else "") if part)


def _set_names(section: etree._Element | None, tag: str, reader: _Reader) -> frozenset[str]:
    return frozenset() if section is None else frozenset(name for _, name, _ in reader.pairs(section, tag))


def _operation_key(operation: etree._Element, promotable: bool) -> str:
    """``start``, or ``monitor 10s``, or ``monitor 10s Promoted``."""
    interval = values.spelled("interval", operation.get("interval", "0"))
    role = values.spelled("role", operation.get("role", ""))
    if role == "Started" and not promotable:
        # Instances with roles are promoted or not: what is for Started is never run there.
        role = ""
    parts = (operation.get("name", ""), "" if interval == "0s" else interval, role)
    return " ".join(part for part in parts if part)


def _replicas_have_roles(element: etree._Element) -> bool:
    """Whether *element* is a bundle whose replicas can be promoted."""
    most = element.xpath("string(*/@promoted-max | */@masters)") if element.tag == "bundle" else ""
    return str(most).strip() not in ("", "0")


def _kind(element: etree._Element, reader: _Reader) -> str:
    if element.tag == "master":
        return "clone"
    if element.tag != "primitive":
        return str(element.tag)
    source = reader.resolver.with_template(element)[-1]
    parts = (source.get("class"), source.get("provider"), source.get("type"))
    return ":".join(part for part in parts if part)
