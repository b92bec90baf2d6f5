"""Reduce a configuration to a canonical form, so that equivalent configurations compare equal.

Templates and ``id-ref`` are resolved. The form ignores:

- the order of attributes, nvpair sets, resources and constraints (but not of group members or sequential sets);
- the ids of nvpair sets, nvpairs, operations, rules and constraints;
- epochs, status and the properties that Pacemaker maintains;
- explicit default values and alternative spellings such as ``1min`` for ``60s``.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from lxml import etree

from quorate.cib.canonical import text, values
from quorate.cib.canonical.key import Section, SettingKey, SettingKind
from quorate.cib.formats.safe_xml import parse_xml
from quorate.cib.query.nvpairs import Resolver
from quorate.lib.errors import Problem

_RESOURCES = ("primitive", "group", "clone", "master", "bundle")


@dataclass(frozen=True)
class CanonicalConfig:
    """A configuration as a flat map of settings. Only *settings* is compared.

    *constraint_ids* holds the original ids for display. *source* is the ``<configuration>`` that was read.
    """

    settings: Mapping[SettingKey, str]
    constraint_ids: Mapping[SettingKey, str] = field(default_factory=dict, compare=False)
    source: etree._Element | None = field(default=None, compare=False, repr=False)


def normalize(cib: str | bytes | etree._Element) -> CanonicalConfig:
    """Return the canonical form of a CIB or its ``<configuration>``. Raises Problem for any other input."""
    section = configuration(cib)
    return _Reader(section).read()


def configuration(cib: str | bytes | etree._Element) -> etree._Element:
    """Return the ``<configuration>`` element of *cib*, which may be *cib* itself. Raises Problem if there is none."""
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
    """Collects the settings of one configuration."""

    def __init__(self, section: etree._Element) -> None:
        self.section = section
        self.settings: dict[SettingKey, str] = {}
        self.constraint_ids: dict[SettingKey, str] = {}
        self.resolver = Resolver(section)
        self.defaults = _set_names(section.find("rsc_defaults"), "meta_attributes", self)
        self.operation_defaults = _set_names(section.find("op_defaults"), "meta_attributes", self)

    def read(self) -> CanonicalConfig:
        """Read all sections and return the canonical form."""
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
        return CanonicalConfig(self.settings, self.constraint_ids, self.section)

    # -- sections ----------------------------------------------------------------------------------------------

    def _properties(self, section: etree._Element) -> None:
        for condition, name, value in self.pairs(section, "cluster_property_set"):
            value = values.canonical_value(name, value)
            managed = name in values.PACEMAKER_MANAGED_PROPERTIES
            if not managed and (condition or values.PROPERTY_DEFAULTS.get(name) != value):
                self.put(SettingKey(Section.PROPERTY, name), value, condition)

    def _nodes(self, section: etree._Element) -> None:
        for node in section.iterfind("node"):
            key = SettingKey(Section.NODE, node.get("uname", node.get("id", "")))
            kind = node.get("type", "member")
            self.settings[key] = "member" if kind == "normal" else kind
            for condition, name, value in self.pairs(node, "instance_attributes"):
                self.put(key.child(SettingKind.ATTRIBUTE, name), value, condition)
            for condition, name, value in self.pairs(node, "utilization"):
                self.put(key.child(SettingKind.UTILIZATION, name), value, condition)

    def _resources(self, section: etree._Element) -> None:
        known = [child for child in text.children(section) if child.tag in _RESOURCES]
        for child in known:
            self._resource(child, self.defaults, promotable=False)
        self._other("resources", [c for c in text.children(section) if c not in known and c.tag != "template"])

    def _constraints(self, section: etree._Element) -> None:
        for child in text.children(section):
            key = self._unique_key(SettingKey(Section.CONSTRAINT, text.constraint(child, self.resolver.follow)))
            self.settings[key] = ""
            self.constraint_ids[key] = child.get("id", "")

    def _resource_defaults(self, section: etree._Element) -> None:
        for condition, name, value in self.pairs(section, "meta_attributes"):
            name = values.LEGACY_META_NAMES.get(name, name)
            self.put(SettingKey(Section.RESOURCE_DEFAULT, name), values.canonical_value(name, value), condition)

    def _operation_defaults(self, section: etree._Element) -> None:
        for condition, name, value in self.pairs(section, "meta_attributes"):
            self.put(SettingKey(Section.OPERATION_DEFAULT, name), values.canonical_value(name, value), condition)

    def _levels(self, section: etree._Element) -> None:
        for level in section.iterfind("fencing-level"):
            attribute = level.get("target-attribute")
            value = level.get("target-value")
            pattern = level.get("target-pattern")
            target = level.get("target") or (f"/{pattern}/" if pattern else f"{attribute}={value}")
            devices = ",".join(device.strip() for device in level.get("devices", "").split(","))
            self.settings[self._unique_key(SettingKey(Section.FENCING_LEVEL, target, name=level.get("index", "")))] = (
                devices
            )

    def _tags(self, section: etree._Element) -> None:
        for tag in section.iterfind("tag"):
            members = sorted(reference.get("id", "") for reference in tag.iterfind("obj_ref"))
            self.settings[SettingKey(Section.TAG, tag.get("id", ""))] = " ".join(members)

    def _alerts(self, section: etree._Element) -> None:
        for alert in section.iterfind("alert"):
            key = SettingKey(Section.ALERT, alert.get("id", ""))
            self.settings[key] = alert.get("path", "")
            self._alert_details(alert, key)
            for recipient in alert.iterfind("recipient"):
                recipient_key = self._unique_key(key.child(SettingKind.RECIPIENT, recipient.get("value", "")))
                self.settings[recipient_key] = ""
                self._alert_details(recipient, recipient_key)

    def _alert_details(self, element: etree._Element, key: SettingKey) -> None:
        for part, tag in ((SettingKind.PARAMETER, "instance_attributes"), (SettingKind.META, "meta_attributes")):
            for condition, name, value in self.pairs(element, tag):
                self.put(key.child(part, name), value, condition)
        for select in element.iterfind("select"):
            self.settings[key.child(SettingKind.SELECT)] = text.generic(select, self.resolver.follow)

    def _acls(self, section: etree._Element) -> None:
        for child in text.children(section):
            # Keep the order, because the first matching permission applies. A role reference is identified by its id.
            inner = [
                text.generic(entry, self.resolver.follow, include_ids=entry.tag == "role")
                for entry in text.children(child)
            ]
            key = self._unique_key(
                SettingKey(
                    Section.ACL, str(child.tag).removeprefix("acl_"), name=child.get("name", child.get("id", ""))
                )
            )
            self.settings[key] = "; ".join(inner)

    def _other(self, section: str, elements: Iterable[etree._Element]) -> None:
        for element in elements:
            if len(element) or element.attrib:
                content = text.generic(element, self.resolver.follow, include_ids=True)
                self.settings[self._unique_key(SettingKey(Section.OTHER, section, name=content))] = ""

    # -- resources ---------------------------------------------------------------------------------------------

    def _resource(self, element: etree._Element, inherited: frozenset[str], promotable: bool) -> None:
        key = SettingKey(Section.RESOURCE, element.get("id", ""))
        self.settings[key] = _kind(element, self)
        members = [child for child in text.children(element) if child.tag in _RESOURCES]
        if element.tag == "group":
            self.settings[key.child(SettingKind.MEMBERS)] = " ".join(child.get("id", "") for child in members)
        elif members:
            self.settings[key.child(SettingKind.OF)] = " ".join(child.get("id", "") for child in members)
        if element.get("description"):
            self.settings[key.child(SettingKind.DESCRIPTION)] = element.get("description", "")
        owners = self.resolver.with_template(element)
        if element.tag == "master":
            self.settings[key.child(SettingKind.META, "promotable")] = "true"
        meta_names = {"promotable"} if element.tag == "master" else set()
        promotable = promotable or element.tag == "master" or _is_promotable_bundle(element)
        for condition, name, value in self.pairs_of(owners, "meta_attributes"):
            name = values.LEGACY_META_NAMES.get(name, name)
            value = values.canonical_value(name, value)
            meta_names.add(name)
            promotable = promotable or (name, value) == ("promotable", "true")
            if condition or name in inherited or values.META_DEFAULTS.get(name) != value:
                self.put(key.child(SettingKind.META, name), value, condition)
        for part, tag in ((SettingKind.PARAMETER, "instance_attributes"), (SettingKind.UTILIZATION, "utilization")):
            for condition, name, value in self.pairs_of(owners, tag):
                self.put(key.child(part, name), value, condition)
        self._operations(key, owners, promotable)
        if element.tag == "bundle":
            details = [child for child in text.children(element) if child.tag not in (*_RESOURCES, "meta_attributes")]
            for child in details:
                self.settings[
                    self._unique_key(key.child(SettingKind.BUNDLE, text.generic(child, self.resolver.follow)))
                ] = ""
        for child in members:
            self._resource(child, inherited | meta_names, promotable)

    def _operations(self, key: SettingKey, owners: tuple[etree._Element, ...], promotable: bool) -> None:
        seen: set[str] = set()
        for owner in owners:
            identities: list[str] = []
            for container in owner.iterfind("operations"):
                for operation in self.resolver.follow(container).iterfind("op"):
                    identity = _operation_key(operation, promotable)
                    if identity not in seen:  # The primitive's operation overrides the template's.
                        identities.append(identity)
                        self._operation(key, identity, operation)
            seen.update(identities)

    def _operation(self, resource: SettingKey, identity: str, operation: etree._Element) -> None:
        # The op element's XML attributes take precedence over its meta attributes.
        meta = {name: value for condition, name, value in self.pairs(operation, "meta_attributes") if not condition}
        options = {**meta, **{str(name): str(value) for name, value in operation.items()}}
        settings: dict[SettingKey, str] = {}
        key = self._unique_key(resource.child(SettingKind.OPERATION, identity))
        for name, value in options.items():
            value = values.canonical_value(name, value)
            default = values.OPERATION_DEFAULTS.get(name) == value and name not in self.operation_defaults
            if name not in ("id", "name", "interval", "role", "description") and not default:
                settings[replace(key, option=(name,))] = value
        for condition, name, value in self.pairs(operation, "instance_attributes"):
            settings[replace(key.child(SettingKind.PARAMETER, name), condition=condition)] = value
        if settings or " " in identity:  # Omit a non-recurring operation without a role or settings.
            self.settings[key] = ""
            self.settings.update(settings)

    # -- attribute sets ----------------------------------------------------------------------------------------

    def pairs(self, owner: etree._Element, tag: str) -> Iterator[tuple[str, str, str]]:
        """Yield (condition, name, value) from the *tag* nvpair sets of *owner*. The condition may be empty."""
        return self.pairs_of((owner,), tag)

    def pairs_of(self, owners: tuple[etree._Element, ...], tag: str) -> Iterator[tuple[str, str, str]]:
        """Like :meth:`pairs`, for the combined sets of a primitive and its template."""
        effective: dict[tuple[str, str], str] = {}
        sets = [self.resolver.follow(child) for owner in owners for child in owner.iterfind(tag)]
        conditional = any(child.find("rule") is not None for child in sets)
        for attribute_set in self.resolver.by_precedence(sets):
            condition = _condition(attribute_set, conditional, self)
            for pair in self.resolver.pairs([attribute_set]):
                effective.setdefault((condition, pair.name), pair.value)
        # "#default" overrides other sets and restores the default, so it is equivalent to no value.
        yield from ((condition, name, value) for (condition, name), value in effective.items() if value != "#default")

    def put(self, key: SettingKey, value: str, condition: str) -> None:
        """Record a setting that applies under *condition*, or always if *condition* is empty."""
        self.settings[replace(key, condition=condition) if condition else key] = value

    def _unique_key(self, key: SettingKey) -> SettingKey:
        """Return *key*, with a numeric suffix if it is already in use, so that duplicates are preserved."""
        number = 1
        candidate = key
        while candidate in self.settings:
            number += 1
            if key.name is None:
                candidate = replace(key, subject=f"{key.subject} #{number}")
            else:
                candidate = replace(key, name=f"{key.name} #{number}")
        return candidate


def _condition(element: etree._Element, has_rules: bool, reader: _Reader) -> str:
    rules = " and ".join(sorted(text.rule(rule, reader.resolver.follow) for rule in element.iterfind("rule")))
    score = values.score(element.get("score", "0"))
    # A set's score matters only if some set has a rule. Otherwise precedence has already been resolved.
    return " ".join(part for part in (rules, f"score {score}" if has_rules and score != "0" else "") if part)


def _set_names(section: etree._Element | None, tag: str, reader: _Reader) -> frozenset[str]:
    return frozenset() if section is None else frozenset(name for _, name, _ in reader.pairs(section, tag))


def _operation_key(operation: etree._Element, promotable: bool) -> str:
    """Return the identity of an operation, such as ``start``, ``monitor 10s`` or ``monitor 10s Promoted``."""
    interval = values.canonical_value("interval", operation.get("interval", "0"))
    role = values.canonical_value("role", operation.get("role", ""))
    if role == "Started" and not promotable:
        # Started is the default role, except in a promotable clone, where an operation with the role Started never
        # runs.
        role = ""
    parts = (operation.get("name", ""), "" if interval == "0s" else interval, role)
    return " ".join(part for part in parts if part)


def _is_promotable_bundle(element: etree._Element) -> bool:
    """Whether *element* is a bundle whose replicas can be promoted."""
    promoted_max = element.xpath("string(*/@promoted-max | */@masters)") if element.tag == "bundle" else ""
    return str(promoted_max).strip() not in ("", "0")


def _kind(element: etree._Element, reader: _Reader) -> str:
    if element.tag == "master":
        return "clone"
    if element.tag != "primitive":
        return str(element.tag)
    source = reader.resolver.with_template(element)[-1]
    parts = (source.get("class"), source.get("provider"), source.get("type"))
    return ":".join(part for part in parts if part)
