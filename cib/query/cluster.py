"""Everything that rules and reports ask of a CIB, read once: :func:`read_cib`."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property

from lxml import etree

from quorate.cib.duration import milliseconds
from quorate.cib.query import constraints, fencing
from quorate.cib.query.constraints import Edge, Location
from quorate.cib.query.fencing import Device, Level
from quorate.cib.query.nvpairs import Pairs, References, merged, value
from quorate.cib.query.resources import Container, Primitive, ResourceReader, container_option
from quorate.cib.query.values import boolean, number


@dataclass(frozen=True)
class Node:
    """A member of the cluster, or a remote node that has an entry of its own."""

    name: str
    id: str
    element: etree._Element
    remote: bool
    attributes: Pairs
    utilization: Pairs


@dataclass(frozen=True)
class CibView:
    """What a CIB says. Lists keep the CIB's order, and duplicates of an id are all in them."""

    root: etree._Element
    configuration: etree._Element
    references: References
    properties: Pairs
    rsc_defaults: Pairs
    op_defaults: Pairs
    nodes: tuple[Node, ...]
    primitives: tuple[Primitive, ...]
    containers: tuple[Container, ...]
    locations: tuple[Location, ...]
    orders: tuple[Edge, ...]
    colocations: tuple[Edge, ...]
    levels: tuple[Level, ...]

    @cached_property
    def schema(self) -> tuple[int, int] | None:
        """The version that ``validate-with`` names; None for none, ``pacemaker-next`` and what is no version."""
        match = re.fullmatch(r"pacemaker-(\d+)\.(\d+)", self.root.get("validate-with", ""))
        return None if match is None else (int(match[1]), int(match[2]))

    @cached_property
    def members(self) -> tuple[str, ...]:
        """The names of the cluster's own nodes (neither remote nor guest)."""
        return tuple(node.name for node in self.nodes if not node.remote and node.name not in self.remotes)

    @cached_property
    def remotes(self) -> Mapping[str, Primitive]:
        """The remote, guest and bundle nodes that resources make, by name (a bundle's: its primitive)."""
        found: dict[str, Primitive] = {}
        for primitive in self.primitives:
            if primitive.agent == "ocf:pacemaker:remote":
                found[primitive.id] = primitive
            guest = value(primitive.meta, "remote-node")
            if guest:
                found[guest] = primitive
        return found

    @cached_property
    def node_names(self) -> frozenset[str]:
        """Every name that a constraint may call a node."""
        names = {node.name for node in self.nodes} | set(self.remotes)
        names.update(state.get("uname", "") for state in self.root.iterfind("status/node_state"))
        for container in self.containers:
            if container.kind == "bundle":
                names.update(f"{container.id}-{replica}" for replica in range(replicas(container)))
        return frozenset(names)

    @cached_property
    def hosts(self) -> tuple[str, ...]:
        """The names of all the nodes that can run resources: members, remote and guest nodes."""
        return tuple(dict.fromkeys([node.name for node in self.nodes] + list(self.remotes)))

    @cached_property
    def by_id(self) -> Mapping[str, Primitive]:
        """The primitives by id (the first of each)."""
        found: dict[str, Primitive] = {}
        for primitive in self.primitives:
            found.setdefault(primitive.id, primitive)
        return found

    @cached_property
    def container_by_id(self) -> Mapping[str, Container]:
        """Groups, clones and bundles by id."""
        found: dict[str, Container] = {}
        for container in self.containers:
            found.setdefault(container.id, container)
        return found

    @cached_property
    def resource_ids(self) -> frozenset[str]:
        """Every id that a constraint may name: resources, templates, tags."""
        others = self.configuration.xpath("resources/template/@id | tags/tag/@id")
        assert isinstance(others, list)
        return frozenset([*self.by_id, *self.container_by_id, *map(str, others)])

    @cached_property
    def devices(self) -> tuple[Device, ...]:
        """The fencing devices."""
        return tuple(fencing.device(primitive) for primitive in self.primitives if primitive.fences)

    @cached_property
    def services(self) -> tuple[Primitive, ...]:
        """The primitives that are not fencing devices."""
        return tuple(primitive for primitive in self.primitives if not primitive.fences)

    @cached_property
    def fencing_enabled(self) -> bool:
        """Whether Pacemaker fences at all; it does unless it is told not to."""
        return boolean(value(self.properties, "stonith-enabled", "stonith_enabled")) is not False

    @cached_property
    def watchdog(self) -> bool:
        """Whether nodes are fenced by their own watchdog (sbd)."""
        timeout = value(self.properties, "stonith-watchdog-timeout")
        return timeout is not None and (timeout.strip().startswith("-") or bool(milliseconds(timeout)))

    def clone_of(self, resource: str) -> Container | None:
        """The clone or bundle that *resource* is, or is in."""
        own = self.container_by_id.get(resource)
        if own is not None and own.kind in ("clone", "bundle"):
            return own
        parent = own.parent if own is not None else None
        primitive = self.by_id.get(resource)
        above = primitive.containers if primitive is not None else ((parent,) if parent else ())
        for name in above:
            container = self.container_by_id[name]
            if container.kind in ("clone", "bundle"):
                return container
        return None

    def primitives_of(self, resource: str) -> Iterator[Primitive]:
        """The primitives that *resource* is or has in it."""
        if resource in self.by_id:
            yield self.by_id[resource]
        elif resource in self.container_by_id:
            for name in self.container_by_id[resource].members:
                if name in self.by_id:
                    yield self.by_id[name]


def replicas(bundle: Container) -> int:
    """How many replicas a bundle has; each is a node too when it holds a primitive."""
    given = number(container_option(bundle.element, "replicas"))
    promoted = number(container_option(bundle.element, "promoted-max", "masters"))
    return max(1, min(10_000, given or promoted or 1))


def read_cib(root: etree._Element) -> CibView:
    """The facts of the whole ``<cib>`` *root*, which must have a configuration. The CIB is not changed."""
    configuration = root.find("configuration")
    assert configuration is not None
    references = References(configuration)

    def sets(path: str) -> Pairs:
        return merged(configuration.iterfind(path), references)

    rsc, op = sets("rsc_defaults/meta_attributes"), sets("op_defaults/meta_attributes")
    reader = ResourceReader(configuration, references, rsc, op)
    return CibView(
        root=root,
        configuration=configuration,
        references=references,
        properties=sets("crm_config/cluster_property_set"),
        rsc_defaults=rsc,
        op_defaults=op,
        nodes=tuple(_nodes(configuration, references)),
        primitives=tuple(reader.primitives),
        containers=tuple(reader.containers),
        locations=tuple(constraints.locations(configuration)),
        orders=tuple(constraints.orders(configuration)),
        colocations=tuple(constraints.colocations(configuration)),
        levels=tuple(fencing.levels(configuration)),
    )


def _nodes(configuration: etree._Element, references: References) -> Iterator[Node]:
    for element in configuration.iterfind("nodes/node"):
        yield Node(
            name=element.get("uname", ""),
            id=element.get("id", ""),
            element=element,
            remote=element.get("type") == "remote",
            attributes=merged(element.iterfind("instance_attributes"), references),
            utilization=merged(element.iterfind("utilization"), references),
        )
