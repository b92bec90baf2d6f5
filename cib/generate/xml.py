"""Render a CIB as XML for ``crm configure load xml`` and ``cibadmin``. The output is deterministic."""

from __future__ import annotations

from lxml import etree

from quorate.cib.generate import walk
from quorate.cib.generate.model import (
    Alert,
    Calendar,
    Cib,
    Clone,
    ClusterNode,
    Colocation,
    Condition,
    Defaults,
    Expression,
    ForOperation,
    ForResource,
    Group,
    Level,
    Location,
    Operation,
    Order,
    Pairs,
    Period,
    Primitive,
    Rule,
    Tag,
)

SCHEMA = "pacemaker-3.7"
"""The oldest schema with the roles Promoted and Unpromoted. Pacemaker 2.1.5 and 3.0 both support it."""

BOOTSTRAP_OPTIONS = "cib-bootstrap-options"
"""The property set that Pacemaker itself writes to. Generated properties use it too, to avoid competing sets."""

_REQUIRED_SECTIONS = (walk.PROPERTIES, walk.NODES, walk.RESOURCES, walk.CONSTRAINTS)
_SECTIONS = (
    *_REQUIRED_SECTIONS,
    walk.TAGS,
    walk.LEVELS,
    walk.RESOURCE_DEFAULTS,
    walk.OPERATION_DEFAULTS,
    walk.ALERTS,
)


def render_cib(cib: Cib) -> str:
    """Return the complete ``<cib>`` document."""
    return _serialize(new_cib(configuration(cib)))


def new_cib(configuration: etree._Element) -> etree._Element:
    """Wrap a ``<configuration>`` element in a ``<cib>`` with an empty status section."""
    root = etree.Element("cib", {"validate-with": SCHEMA, "admin_epoch": "0", "epoch": "1", "num_updates": "0"})
    root.append(configuration)
    etree.SubElement(root, "status")
    return root


def render_configuration(cib: Cib) -> str:
    """Return only the ``<configuration>`` section."""
    return _serialize(configuration(cib))


def render_section(cib: Cib, section: str) -> str:
    """Return one section, such as ``resources``, for ``cibadmin --scope``."""
    element = configuration(cib).find(section)
    return _serialize(etree.Element(section) if element is None else element)


def raw_alert(alert: Alert) -> etree._Element:
    """Return the ``<alert>`` element, for output formats that have no syntax for alert filters."""
    return _XmlRenderer().alert(alert)


def _serialize(element: etree._Element) -> str:
    etree.indent(element)
    return etree.tostring(element, encoding="unicode", with_tail=False) + "\n"


def configuration(cib: Cib) -> etree._Element:
    """Build the ``<configuration>`` element."""
    root = etree.Element("configuration")
    sections = {name: etree.Element(name) for name in _SECTIONS}
    for name, element in walk.walk(cib, _XmlRenderer()):
        if name == walk.LEVELS:
            sections[name] = element
        else:
            sections[name].append(element)
    root.extend(element for name, element in sections.items() if name in _REQUIRED_SECTIONS or len(element))
    return root


class _XmlRenderer:
    """Renders each CIB object as an XML element."""

    def node(self, node: ClusterNode) -> etree._Element:
        element = etree.Element("node", {"id": node.id, "uname": node.name})
        if node.remote:
            element.set("type", "remote")
        # Use the same set ids as crm_attribute, so that attributes set later are added to these sets.
        _append_nvset(element, "instance_attributes", f"nodes-{node.id}", node.attributes)
        _append_nvset(element, "utilization", f"nodes-{node.id}-utilization", node.utilization)
        return element

    def primitive(self, primitive: Primitive) -> etree._Element:
        attributes = {"id": primitive.id, "class": primitive.standard}
        if primitive.provider:
            attributes["provider"] = primitive.provider
        attributes["type"] = primitive.type
        element = etree.Element("primitive", attributes)
        _append_nvset(element, "instance_attributes", f"{primitive.id}-instance_attributes", primitive.parameters)
        _append_nvset(element, "meta_attributes", f"{primitive.id}-meta_attributes", primitive.meta)
        _append_nvset(element, "utilization", f"{primitive.id}-utilization", primitive.utilization)
        operations = etree.SubElement(element, "operations")
        for operation in primitive.operations:
            _append_operation(operations, primitive.id, operation)
        return element

    def group(self, group: Group) -> etree._Element:
        element = etree.Element("group", {"id": group.id})
        _append_nvset(element, "meta_attributes", f"{group.id}-meta_attributes", group.meta)
        element.extend(self.primitive(primitive) for primitive in group.primitives)
        return element

    def clone(self, clone: Clone) -> etree._Element:
        element = etree.Element("clone", {"id": clone.id})
        _append_nvset(element, "meta_attributes", f"{clone.id}-meta_attributes", clone.meta)
        child = clone.child
        element.append(self.group(child) if isinstance(child, Group) else self.primitive(child))
        return element

    def order(self, order: Order) -> etree._Element:
        attributes = {"id": order.id, "kind": order.kind, "first": order.first, "then": order.then}
        if order.first_action:
            attributes["first-action"] = order.first_action
        if order.then_action:
            attributes["then-action"] = order.then_action
        if not order.symmetrical:
            attributes["symmetrical"] = "false"
        return etree.Element("rsc_order", attributes)

    def colocation(self, colocation: Colocation) -> etree._Element:
        attributes = {
            "id": colocation.id,
            "score": colocation.score,
            "rsc": colocation.resource,
            "with-rsc": colocation.with_resource,
        }
        if colocation.with_role:
            attributes["with-rsc-role"] = colocation.with_role
        return etree.Element("rsc_colocation", attributes)

    def location(self, location: Location) -> etree._Element:
        attributes = {"id": location.id, "rsc": location.resource}
        if location.discovery:
            attributes["resource-discovery"] = location.discovery
        element = etree.Element("rsc_location", attributes)
        if location.rule is None:
            element.set("node", location.node)
            element.set("score", location.score)
        else:
            element.append(_rule(f"{location.id}-rule", location.rule))
        return element

    def tag(self, tag: Tag) -> etree._Element:
        element = etree.Element("tag", {"id": tag.id})
        for resource in tag.resources:
            etree.SubElement(element, "obj_ref", {"id": resource})
        return element

    def levels(self, levels: tuple[Level, ...]) -> etree._Element:
        element = etree.Element(walk.LEVELS)
        for number, level in enumerate(levels):
            # Use the ids that crmsh would generate.
            attributes = {"id": f"fencing-{number - 1}" if number else "fencing"}
            if level.kind == "attribute":
                attributes |= {"target-attribute": level.attribute, "target-value": level.target}
            else:
                attributes["target" if level.kind == "node" else "target-pattern"] = level.target
            attributes |= {"index": str(level.index), "devices": ",".join(level.devices)}
            etree.SubElement(element, "fencing-level", attributes)
        return element

    def alert(self, alert: Alert) -> etree._Element:
        element = etree.Element("alert", {"id": alert.id, "path": alert.path})
        _append_nvset(element, "instance_attributes", f"{alert.id}-instance_attributes", alert.parameters)
        _append_nvset(element, "meta_attributes", f"{alert.id}-meta_attributes", alert.meta)
        if alert.select:
            select = etree.SubElement(element, "select")
            for kind in alert.select:
                selector = etree.SubElement(select, f"select_{kind}")
                for number, name in enumerate(alert.attributes if kind == "attributes" else ()):
                    etree.SubElement(selector, "attribute", {"id": f"{alert.id}-{number}", "name": name})
        for number, recipient in enumerate(alert.recipients, start=1):
            identifier = f"{alert.id}-recipient-{number}"
            child = etree.SubElement(element, "recipient", {"id": identifier, "value": recipient.value})
            _append_nvset(child, "instance_attributes", f"{identifier}-instance_attributes", recipient.attributes)
        return element

    def properties(self, pairs: Pairs) -> etree._Element:
        return _nvset("cluster_property_set", BOOTSTRAP_OPTIONS, pairs)

    def defaults(self, section: str, defaults: Defaults) -> etree._Element:
        element = _nvset("meta_attributes", defaults.id, defaults.pairs)
        if defaults.score:
            element.set("score", defaults.score)
        if defaults.rule is not None:
            element.insert(0, _rule(f"{defaults.id}-rule", defaults.rule))
        return element

    def raw(self, section: str, element: etree._Element) -> etree._Element:
        return element


def _append_nvset(parent: etree._Element, tag: str, identifier: str, pairs: Pairs) -> None:
    if pairs:
        _nvset(tag, identifier, pairs, parent)


def _nvset(tag: str, identifier: str, pairs: Pairs, parent: etree._Element | None = None) -> etree._Element:
    # etree.Element() creates a document, out of which append() would have to move the element.
    attributes = {"id": identifier}
    element = etree.Element(tag, attributes) if parent is None else etree.SubElement(parent, tag, attributes)
    for name, value in pairs:
        etree.SubElement(element, "nvpair", {"id": f"{identifier}-{name}", "name": name, "value": value})
    return element


def _append_operation(parent: etree._Element, owner: str, operation: Operation) -> None:
    identifier = f"{owner}-{operation.name}-{operation.interval}"
    element = etree.SubElement(
        parent,
        "op",
        {
            "id": identifier,
            "name": operation.name,
            "interval": operation.interval,
            "timeout": operation.timeout,
            **dict(operation.attributes),
        },
    )
    _append_nvset(element, "instance_attributes", f"{identifier}-instance_attributes", operation.parameters)


def _rule(identifier: str, rule: Rule) -> etree._Element:
    element = etree.Element("rule", {"id": identifier})
    if rule.any:
        element.set("boolean-op", "or")
    element.set("score", rule.score or "INFINITY")
    for number, condition in enumerate(rule.conditions):
        suffix = f"-{number - 1}" if number else ""
        element.append(_condition(f"{identifier}-expression{suffix}", condition))
    return element


def _condition(identifier: str, condition: Condition) -> etree._Element:
    match condition:
        case Expression(attribute, operation, value):
            pairs = {"id": identifier, "attribute": attribute, "operation": operation}
            return etree.Element("expression", pairs | ({"value": value} if value else {}))
        case ForResource(standard, provider, type_):
            attributes = {"class": standard, "provider": provider, "type": type_}
            return etree.Element("rsc_expression", {"id": identifier} | {k: v for k, v in attributes.items() if v})
        case ForOperation(name, interval):
            attributes = {"id": identifier, "name": name} | ({"interval": interval} if interval else {})
            return etree.Element("op_expression", attributes)
        case Calendar(spec):
            element = etree.Element("date_expression", {"id": identifier, "operation": "date_spec"})
            etree.SubElement(element, "date_spec", {"id": f"{identifier}-spec", **dict(spec)})
            return element
        case Period(start, end):
            operation = "in_range" if start and end else "gt" if start else "lt"
            attributes = {"id": identifier, "operation": operation, "start": start, "end": end}
            return etree.Element("date_expression", {k: v for k, v in attributes.items() if v})
