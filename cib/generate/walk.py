"""The one way through a CIB: which parts it has, in which order. A form (XML, crmsh, pcs) says how each is written."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Protocol, TypeVar

from lxml import etree

from quorate.cib.generate.model import (
    Alert,
    Cib,
    Clone,
    ClusterNode,
    Colocation,
    Constraint,
    Defaults,
    Group,
    Level,
    Location,
    Order,
    Pairs,
    Primitive,
    Tag,
)
from quorate.cib.safe_xml import parse_xml

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)

NODES = "nodes"
RESOURCES = "resources"
CONSTRAINTS = "constraints"
TAGS = "tags"
LEVELS = "fencing-topology"
ALERTS = "alerts"
PROPERTIES = "crm_config"
RESOURCE_DEFAULTS = "rsc_defaults"
OPERATION_DEFAULTS = "op_defaults"


class Form(Protocol[T_co]):
    """How each part of a CIB is written."""

    def node(self, node: ClusterNode) -> T_co: ...
    def primitive(self, primitive: Primitive) -> T_co: ...
    def group(self, group: Group) -> T_co: ...
    def clone(self, clone: Clone) -> T_co: ...
    def order(self, order: Order) -> T_co: ...
    def colocation(self, colocation: Colocation) -> T_co: ...
    def location(self, location: Location) -> T_co: ...
    def tag(self, tag: Tag) -> T_co: ...
    def levels(self, levels: tuple[Level, ...]) -> T_co: ...
    def alert(self, alert: Alert) -> T_co: ...
    def properties(self, pairs: Pairs) -> T_co: ...
    def defaults(self, section: str, defaults: Defaults) -> T_co: ...
    def raw(self, section: str, element: etree._Element) -> T_co: ...


def walk(cib: Cib, form: Form[T]) -> Iterator[tuple[str, T]]:
    """Every part of *cib* in *form*, each with the section that it belongs to."""
    for node in cib.nodes:
        yield NODES, form.node(node)
    for resource in cib.resources:
        match resource:
            case Primitive():
                yield RESOURCES, form.primitive(resource)
            case Group():
                yield RESOURCES, form.group(resource)
            case Clone():
                yield RESOURCES, form.clone(resource)
    for xml in cib.extra_resources:
        yield RESOURCES, form.raw(RESOURCES, parse_xml(xml, remove_blank_text=True))
    for constraint in cib.constraints:
        yield CONSTRAINTS, _constraint(constraint, form)
    for xml in cib.extra_constraints:
        yield CONSTRAINTS, form.raw(CONSTRAINTS, parse_xml(xml, remove_blank_text=True))
    for tag in cib.tags:
        yield TAGS, form.tag(tag)
    if cib.levels:
        yield LEVELS, form.levels(cib.levels)
    for alert in cib.alerts:
        yield ALERTS, form.alert(alert)
    if cib.properties:
        yield PROPERTIES, form.properties(cib.properties)
    for section, sets in ((RESOURCE_DEFAULTS, cib.resource_defaults), (OPERATION_DEFAULTS, cib.operation_defaults)):
        for defaults in sets:
            yield section, form.defaults(section, defaults)


def _constraint(constraint: Constraint, form: Form[T]) -> T:
    match constraint:
        case Order():
            return form.order(constraint)
        case Colocation():
            return form.colocation(constraint)
        case Location():
            return form.location(constraint)
