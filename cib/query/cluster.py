"""The entry point of the query layer: :func:`read_cib` returns a read-only :class:`CibView`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property

from lxml import etree

from quorate.cib.formats.duration import milliseconds
from quorate.cib.query import constraints, fencing
from quorate.cib.query.constraints import Edge, LocationConstraint
from quorate.cib.query.fencing import Device, Level
from quorate.cib.query.nvpairs import Pair, Pairs, Resolver, value
from quorate.cib.query.properties import with_common_names
from quorate.cib.query.resources import (
    ParentResource,
    Primitive,
    ResourceKind,
    ResourceReader,
    TopLevelResource,
    container_option,
)
from quorate.cib.query.values import boolean, number


@dataclass(frozen=True)
class CibNode:
    """An entry of the nodes section, with its permanent attributes."""

    name: str
    id: str
    element: etree._Element
    remote: bool
    attributes: Pairs
    utilization: Pairs


@dataclass(frozen=True)
class CibView:
    """A read-only view of a CIB. Tuples are in document order and include elements with duplicate ids."""

    root: etree._Element
    configuration: etree._Element
    resolver: Resolver
    properties: Pairs
    rsc_defaults: Pairs
    op_defaults: Pairs
    nodes: tuple[CibNode, ...]
    primitives: tuple[Primitive, ...]
    containers: tuple[ParentResource, ...]
    locations: tuple[LocationConstraint, ...]
    orders: tuple[Edge, ...]
    colocations: tuple[Edge, ...]
    levels: tuple[Level, ...]

    @cached_property
    def members(self) -> tuple[str, ...]:
        """The names of the full cluster nodes, which have quorum votes."""
        voters = [node.name for node in self.nodes if not node.remote and node.element.get("type") != "ping"]
        return tuple(name for name in voters if name not in self.remotes)

    @cached_property
    def remotes(self) -> Mapping[str, Primitive]:
        """The primitives that define remote and guest nodes, by node name."""
        by_node: dict[str, Primitive] = {}
        for primitive in self.primitives:
            if primitive.agent == "ocf:pacemaker:remote":
                by_node[primitive.id] = primitive
            guest = value(primitive.meta, "remote-node")
            if guest:
                by_node[guest] = primitive
        return by_node

    @cached_property
    def node_names(self) -> frozenset[str]:
        """Every node name that a constraint may refer to, including bundle nodes."""
        names = {node.name for node in self.nodes} | set(self.remotes)
        names.update(self.node_states)
        for container in self.containers:
            if container.kind == ResourceKind.BUNDLE:
                names.update(f"{container.id}-{replica}" for replica in range(replicas(container)))
        return frozenset(names)

    @cached_property
    def hosts(self) -> tuple[str, ...]:
        """The names of all cluster, remote and guest nodes."""
        return tuple(dict.fromkeys([node.name for node in self.nodes] + list(self.remotes)))

    @cached_property
    def node_by_name(self) -> Mapping[str, CibNode]:
        """The entries of the nodes section by name."""
        return {node.name: node for node in self.nodes}

    @cached_property
    def node_states(self) -> Mapping[str, etree._Element]:
        """The ``node_state`` elements of the status section by node name."""
        return {state.get("uname", ""): state for state in self.root.iterfind("status/node_state")}

    def transient_attributes(self, node: str) -> Pairs:
        """Return the attributes of *node* from the status section."""
        state = self.node_states.get(node)
        sets = () if state is None else state.iterfind("transient_attributes/instance_attributes")
        return self.resolver.effective(sets)

    def node_attributes(self, node: str) -> Pairs:
        """Return all attributes of *node*. Permanent attributes take precedence over transient ones."""
        entry = self.node_by_name.get(node)
        return self.resolver.effective((), entry.attributes if entry else {}, self.transient_attributes(node))

    @cached_property
    def by_id(self) -> Mapping[str, Primitive]:
        """The primitives by id. If an id is duplicated, the first one wins."""
        primitives: dict[str, Primitive] = {}
        for primitive in self.primitives:
            primitives.setdefault(primitive.id, primitive)
        return primitives

    @cached_property
    def container_by_id(self) -> Mapping[str, ParentResource]:
        """Groups, clones and bundles by id."""
        containers: dict[str, ParentResource] = {}
        for container in self.containers:
            containers.setdefault(container.id, container)
        return containers

    @cached_property
    def resources(self) -> Mapping[str, Primitive | ParentResource]:
        """All resources by id."""
        return {**self.container_by_id, **self.by_id}

    @cached_property
    def top_level(self) -> Mapping[str, TopLevelResource]:
        """The resources without a parent by id, in document order."""
        ids = [element.get("id", "") for element in self.configuration.iterfind("resources/*")]
        return {
            name: TopLevelResource.of(self.resources[name], list(self.primitives_of(name)))
            for name in ids
            if name in self.resources
        }

    @cached_property
    def tags(self) -> Mapping[str, tuple[str, ...]]:
        """The ids that each tag refers to."""
        return {
            tag.get("id", ""): tuple(reference.get("id", "") for reference in tag.iterfind("obj_ref"))
            for tag in self.configuration.iterfind("tags/tag")
        }

    @cached_property
    def _collections(self) -> Mapping[str, Sequence[str]]:
        templates: dict[str, list[str]] = {}
        for primitive in self.primitives:
            if primitive.template:
                templates.setdefault(primitive.template, []).append(primitive.id)
        return {**templates, **self.tags}

    def expand(self, name: str) -> Sequence[str]:
        """Return the resources that *name* stands for in a constraint: those of a tag or template, or else itself."""
        return self._collections.get(name, (name,))

    def is_promotable(self, resource: str) -> bool:
        """Return whether *resource* is, or is part of, a promotable clone or bundle."""
        clone = self.clone_of(resource)
        return clone is not None and clone.promotable

    @cached_property
    def resource_ids(self) -> frozenset[str]:
        """Every id that a constraint may name: resources, templates, tags."""
        others = self.configuration.xpath("resources/template/@id | tags/tag/@id")
        assert isinstance(others, list)
        return frozenset([*self.by_id, *self.container_by_id, *map(str, others)])

    @cached_property
    def devices(self) -> tuple[Device, ...]:
        """The fencing devices."""
        return tuple(fencing.device(primitive) for primitive in self.primitives if primitive.is_fence_device)

    @cached_property
    def services(self) -> tuple[Primitive, ...]:
        """The primitives that are not fencing devices."""
        return tuple(primitive for primitive in self.primitives if not primitive.is_fence_device)

    @cached_property
    def fencing_enabled(self) -> bool:
        """The effective value of ``stonith-enabled``, true by default."""
        return boolean(value(self.properties, "stonith-enabled", "stonith_enabled")) is not False

    @cached_property
    def watchdog(self) -> bool:
        """Whether watchdog self-fencing (sbd) is configured."""
        timeout = value(self.properties, "stonith-watchdog-timeout")
        return timeout is not None and (timeout.strip().startswith("-") or bool(milliseconds(timeout)))

    @property
    def has_fencing_method(self) -> bool:
        """Whether a fencing device or watchdog self-fencing is configured."""
        return self.watchdog or bool(self.devices)

    @cached_property
    def unfenceable_members(self) -> list[str]:
        """The cluster nodes that neither a device nor the watchdog can fence."""
        if self.watchdog:
            return []
        return fencing.nodes_without_device(self.members, (device.hosts for device in self.devices))

    @property
    def no_quorum_policy(self) -> str:
        """The effective ``no-quorum-policy``."""
        return value(self.properties, "no-quorum-policy") or "stop"

    def meta(self, resource: str, name: str) -> Pair | None:
        """Return the effective meta attribute *name*, or None if it is unset or *resource* is not configured."""
        return self.resources[resource].meta.get(name) if resource in self.resources else None

    def lineage(self, resource: str) -> tuple[str, ...]:
        """Return the id *resource* followed by the ids of its parents, innermost first."""
        if resource in self.by_id:
            return (resource, *self.by_id[resource].containers)
        container = self.container_by_id.get(resource)
        return (resource, container.parent) if container and container.parent else (resource,)

    def top_level_id(self, resource: str) -> str:
        """Return the id of the outermost parent of *resource*, or *resource* itself if it has none."""
        return self.lineage(resource)[-1]

    def constraint_names(self, resource: str) -> set[str]:
        """Return the ids through which a constraint can apply to *resource*: itself, its parents, tags and template."""
        names = set(self.lineage(resource))
        return names.union(*(self._collections_by_member.get(name, ()) for name in names))

    @cached_property
    def _collections_by_member(self) -> Mapping[str, Sequence[str]]:
        collections: dict[str, list[str]] = {}
        for collection, members in self._collections.items():
            for member in members:
                collections.setdefault(member, []).append(collection)
        return collections

    @cached_property
    def location_indexes(self) -> Mapping[str | None, Sequence[int]]:
        """The positions of the constraints in *locations*, by resource id.

        Constraints with a pattern have the key None.
        """
        indexes: dict[str | None, list[int]] = {}
        for index, location in enumerate(self.locations):
            for name in location.resources:
                indexes.setdefault(name, []).append(index)
            if location.pattern is not None:
                indexes.setdefault(None, []).append(index)
        return indexes

    def clone_of(self, resource: str) -> ParentResource | None:
        """Return the clone or bundle that is or contains *resource*."""
        containers = (self.container_by_id.get(name) for name in self.lineage(resource))
        return next(
            (
                container
                for container in containers
                if container and container.kind in (ResourceKind.CLONE, ResourceKind.BUNDLE)
            ),
            None,
        )

    def primitive_ids(self, name: str) -> tuple[str, ...]:
        """Return the ids of the primitives in the resource or tag *name*."""
        return tuple(primitive.id for resource in self.expand(name) for primitive in self.primitives_of(resource))

    def primitives_of(self, resource: str) -> Iterator[Primitive]:
        """Yield the primitives in *resource*, or *resource* itself if it is a primitive."""
        if resource in self.by_id:
            yield self.by_id[resource]
        elif resource in self.container_by_id:
            for name in self.container_by_id[resource].members:
                if name in self.by_id:
                    yield self.by_id[name]


def replicas(bundle: ParentResource) -> int:
    """Return the number of replicas of *bundle*. If it contains a primitive, each replica is also a node."""
    given = number(container_option(bundle.element, "replicas"))
    promoted = number(container_option(bundle.element, "promoted-max", "masters"))
    return max(1, min(10_000, given or promoted or 1))


def read_cib(root: etree._Element, now: datetime | None = None) -> CibView:
    """Return a view of the ``<cib>`` element *root*, which is not modified and need not be valid.

    If *now* is given, the rules of nvpair sets are evaluated at that time; see :class:`Resolver`.
    """
    configuration = next(root.iterfind("configuration"), etree.Element("configuration"))
    resolver = Resolver(configuration, now)

    def sets(path: str) -> Pairs:
        return resolver.effective(configuration.iterfind(path))

    rsc_defaults = sets("rsc_defaults/meta_attributes")
    op_defaults = sets("op_defaults/meta_attributes")
    reader = ResourceReader(configuration, resolver, rsc_defaults, op_defaults)
    return CibView(
        root=root,
        configuration=configuration,
        resolver=resolver,
        properties=with_common_names(sets("crm_config/cluster_property_set")),
        rsc_defaults=rsc_defaults,
        op_defaults=op_defaults,
        nodes=tuple(_nodes(configuration, resolver)),
        primitives=tuple(reader.primitives),
        containers=tuple(reader.containers),
        locations=tuple(constraints.locations(configuration)),
        orders=tuple(constraints.orders(configuration)),
        colocations=tuple(constraints.colocations(configuration)),
        levels=tuple(fencing.levels(configuration)),
    )


def _nodes(configuration: etree._Element, resolver: Resolver) -> Iterator[CibNode]:
    for element in configuration.iterfind("nodes/node"):
        yield CibNode(
            name=element.get("uname", ""),
            id=element.get("id", ""),
            element=element,
            remote=element.get("type") == "remote",
            attributes=resolver.effective(element.iterfind("instance_attributes")),
            utilization=resolver.effective(element.iterfind("utilization")),
        )
