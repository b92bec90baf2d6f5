"""Traversal of the CIB model, shared by the XML and pcs renderers."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Protocol, TypeVar

from lxml import etree

from quorate.cib.formats.safe_xml import parse_xml
from quorate.cib.generate.model import (
    Cib,
    Clone,
    ClusterNode,
    Constraint,
    GeneratedColocation,
    GeneratedGroup,
    GeneratedLevel,
    GeneratedLocation,
    GeneratedPrimitive,
    Order,
    Pairs,
    Resource,
)

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)

NODES = "nodes"
RESOURCES = "resources"
CONSTRAINTS = "constraints"
LEVELS = "fencing-topology"
PROPERTIES = "crm_config"
RESOURCE_DEFAULTS = "rsc_defaults"
OPERATION_DEFAULTS = "op_defaults"


class Renderer(Protocol[T_co]):
    """Converts each type of CIB object to one output format."""

    def node(self, node: ClusterNode) -> T_co: ...
    def primitive(self, primitive: GeneratedPrimitive) -> T_co: ...
    def group(self, group: GeneratedGroup) -> T_co: ...
    def clone(self, clone: Clone) -> T_co: ...
    def order(self, order: Order) -> T_co: ...
    def colocation(self, colocation: GeneratedColocation) -> T_co: ...
    def location(self, location: GeneratedLocation) -> T_co: ...
    def levels(self, levels: tuple[GeneratedLevel, ...]) -> T_co: ...
    def properties(self, pairs: Pairs) -> T_co: ...
    def defaults(self, section: str, identifier: str, pairs: Pairs) -> T_co: ...
    def raw(self, section: str, element: etree._Element) -> T_co: ...


def walk(cib: Cib, renderer: Renderer[T]) -> Iterator[tuple[str, T]]:
    """Yield (CIB section name, rendered object) for every object in *cib*."""
    for node in cib.nodes:
        yield NODES, renderer.node(node)
    for resource in cib.resources:
        yield RESOURCES, _resource(resource, renderer)
    for xml in cib.extra_resources:
        yield RESOURCES, renderer.raw(RESOURCES, parse_xml(xml, remove_blank_text=True))
    for constraint in cib.constraints:
        yield CONSTRAINTS, _constraint(constraint, renderer)
    for xml in cib.extra_constraints:
        yield CONSTRAINTS, renderer.raw(CONSTRAINTS, parse_xml(xml, remove_blank_text=True))
    if cib.levels:
        yield LEVELS, renderer.levels(cib.levels)
    if cib.properties:
        yield PROPERTIES, renderer.properties(cib.properties)
    if cib.resource_defaults:
        yield RESOURCE_DEFAULTS, renderer.defaults(RESOURCE_DEFAULTS, "rsc-options", cib.resource_defaults)
    if cib.operation_defaults:
        yield OPERATION_DEFAULTS, renderer.defaults(OPERATION_DEFAULTS, "op-options", cib.operation_defaults)


def _resource(resource: Resource, renderer: Renderer[T]) -> T:
    match resource:
        case GeneratedPrimitive():
            return renderer.primitive(resource)
        case GeneratedGroup():
            return renderer.group(resource)
        case Clone():
            return renderer.clone(resource)


def _constraint(constraint: Constraint, renderer: Renderer[T]) -> T:
    match constraint:
        case Order():
            return renderer.order(constraint)
        case GeneratedColocation():
            return renderer.colocation(constraint)
        case GeneratedLocation():
            return renderer.location(constraint)
