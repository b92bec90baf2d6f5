"""Render a CIB as XML for ``crm configure load xml`` and ``cibadmin``. The output is deterministic."""

from __future__ import annotations

from lxml import etree

from quorate.cib.generate import walk
from quorate.cib.generate.model import (
    Cib,
    Clone,
    ClusterNode,
    Expression,
    GeneratedColocation,
    GeneratedGroup,
    GeneratedLevel,
    GeneratedLocation,
    GeneratedOperation,
    GeneratedPrimitive,
    GeneratedRule,
    Order,
    Pairs,
    TargetKind,
)

SCHEMA = "pacemaker-3.7"
"""The oldest schema with the roles Promoted and Unpromoted. Pacemaker 2.1.5 and 3.0 both support it."""

BOOTSTRAP_OPTIONS = "cib-bootstrap-options"
"""The property set that Pacemaker itself writes to. Generated properties use it too, to avoid competing sets."""

_REQUIRED_SECTIONS = (walk.PROPERTIES, walk.NODES, walk.RESOURCES, walk.CONSTRAINTS)
_SECTIONS = (*_REQUIRED_SECTIONS, walk.LEVELS, walk.RESOURCE_DEFAULTS, walk.OPERATION_DEFAULTS)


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
        # Use the same set id as crm_attribute, so that attributes set later are added to this set.
        _append_nvset(element, "instance_attributes", f"nodes-{node.id}", node.attributes)
        return element

    def primitive(self, primitive: GeneratedPrimitive) -> etree._Element:
        attributes = {"id": primitive.id, "class": primitive.standard}
        if primitive.provider:
            attributes["provider"] = primitive.provider
        attributes["type"] = primitive.type
        element = etree.Element("primitive", attributes)
        _append_nvset(element, "instance_attributes", f"{primitive.id}-instance_attributes", primitive.parameters)
        _append_nvset(element, "meta_attributes", f"{primitive.id}-meta_attributes", primitive.meta)
        operations = etree.SubElement(element, "operations")
        for operation in primitive.operations:
            _append_operation(operations, primitive.id, operation)
        return element

    def group(self, group: GeneratedGroup) -> etree._Element:
        element = etree.Element("group", {"id": group.id})
        _append_nvset(element, "meta_attributes", f"{group.id}-meta_attributes", group.meta)
        element.extend(self.primitive(primitive) for primitive in group.primitives)
        return element

    def clone(self, clone: Clone) -> etree._Element:
        element = etree.Element("clone", {"id": clone.id})
        _append_nvset(element, "meta_attributes", f"{clone.id}-meta_attributes", clone.meta)
        child = clone.child
        element.append(self.group(child) if isinstance(child, GeneratedGroup) else self.primitive(child))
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

    def colocation(self, colocation: GeneratedColocation) -> etree._Element:
        attributes = {
            "id": colocation.id,
            "score": colocation.score,
            "rsc": colocation.resource,
            "with-rsc": colocation.with_resource,
        }
        if colocation.with_role:
            attributes["with-rsc-role"] = colocation.with_role
        return etree.Element("rsc_colocation", attributes)

    def location(self, location: GeneratedLocation) -> etree._Element:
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

    def levels(self, levels: tuple[GeneratedLevel, ...]) -> etree._Element:
        element = etree.Element(walk.LEVELS)
        for number, level in enumerate(levels):
            # Use the ids that crmsh would generate.
            attributes = {"id": f"fencing-{number - 1}" if number else "fencing"}
            if level.kind == TargetKind.ATTRIBUTE:
                attributes |= {"target-attribute": level.attribute, "target-value": level.target}
            else:
                attributes["target" if level.kind == TargetKind.NODE else "target-pattern"] = level.target
            attributes |= {"index": str(level.index), "devices": ",".join(level.devices)}
            etree.SubElement(element, "fencing-level", attributes)
        return element

    def properties(self, pairs: Pairs) -> etree._Element:
        return _nvset("cluster_property_set", BOOTSTRAP_OPTIONS, pairs)

    def defaults(self, section: str, identifier: str, pairs: Pairs) -> etree._Element:
        return _nvset("meta_attributes", identifier, pairs)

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


def _append_operation(parent: etree._Element, owner: str, operation: GeneratedOperation) -> None:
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


def _rule(identifier: str, rule: GeneratedRule) -> etree._Element:
    element = etree.Element("rule", {"id": identifier})
    if rule.any:
        element.set("boolean-op", "or")
    element.set("score", rule.score)
    for number, condition in enumerate(rule.conditions):
        suffix = f"-{number - 1}" if number else ""
        element.append(_expression(f"{identifier}-expression{suffix}", condition))
    return element


def _expression(identifier: str, expression: Expression) -> etree._Element:
    attributes = {"id": identifier, "attribute": expression.attribute, "operation": expression.operation}
    if expression.value:
        attributes["value"] = expression.value
    return etree.Element("expression", attributes)
