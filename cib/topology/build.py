"""From a topology to a CIB: the decisions about clones, orders and properties, and nothing about syntax."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.cib import options
from quorate.cib.generate.model import (
    Cib,
    Clone,
    ClusterNode,
    Colocation,
    Constraint,
    Defaults,
    Group,
    Location,
    Order,
    Pairs,
    Primitive,
)
from quorate.cib.generate.model import Resource as CibResource
from quorate.cib.generate.walk import OPERATION_DEFAULTS, RESOURCE_DEFAULTS
from quorate.cib.topology.model import FencingDevice, Part, Remote, Resource, Service, Topology
from quorate.cib.topology.placement import Nodes, chosen, locations, node_attributes

PROVIDER = "quorate"


def build(topology: Topology) -> Cib:
    """The CIB of *topology*. The same topology gives the same value."""
    nodes: Nodes = (*topology.nodes, *topology.remotes)
    ruled = {section: tuple(each for where, each in topology.defaults if where == section) for section in _DEFAULTS}
    return Cib(
        nodes=tuple(_nodes(topology)),
        properties=_properties(topology),
        resource_defaults=(
            Defaults("rsc-options", _resource_defaults(topology)),
            *ruled[RESOURCE_DEFAULTS],
        ),
        operation_defaults=(
            *([Defaults("op-options", topology.operation_defaults)] if topology.operation_defaults else ()),
            *ruled[OPERATION_DEFAULTS],
        ),
        resources=(
            *(_device(device) for device in topology.fencing),
            *(_remote(remote) for remote in topology.remotes),
            *(_clone(service, topology.watched, nodes) for service in topology.services),
            *(_resource(resource, nodes) for resource in topology.resources),
        ),
        constraints=tuple(_constraints(topology, nodes)),
        levels=topology.levels,
        tags=topology.tags,
        alerts=topology.alerts,
        extra_resources=tuple(item.xml for item in topology.extra if item.section == "resources"),
        extra_constraints=tuple(item.xml for item in topology.extra if item.section == "constraints"),
    )


_DEFAULTS = (RESOURCE_DEFAULTS, OPERATION_DEFAULTS)


def _nodes(topology: Topology) -> Iterator[ClusterNode]:
    for index, node in enumerate(topology.nodes, start=1):
        yield ClusterNode(str(index), node.name, False, node_attributes(node), node.utilization)
    for remote in topology.remotes:
        attributes = node_attributes(remote)
        # A remote node is known by its resource; its own entry only holds what is said of it.
        if attributes or remote.utilization:
            yield ClusterNode(remote.name, remote.name, True, attributes, remote.utilization)


def _constraints(topology: Topology, nodes: Nodes) -> Iterator[Constraint]:
    tops = {service.name: service.clone_id for service in topology.services}
    tops |= {resource.name: resource.top_id for resource in topology.resources}
    by_name = {service.name: service for service in topology.services}
    for device in topology.fencing:
        if device.avoids:
            yield Location(f"{device.name}-not-on-{device.avoids}", device.name, device.avoids, "-INFINITY")
    for service in topology.services:
        yield from locations(service.clone_id, service.placement, nodes)
        for name in service.after:
            yield Order(f"{by_name[name].id}-then-{service.id}", service.ordering, tops[name], service.clone_id)
    for resource in topology.resources:
        top = resource.top_id
        yield from locations(top, resource.placement, nodes)
        for name, role in resource.after:
            actions = ("promote", "start") if role else ("", "")
            yield Order(f"{name}-then-{resource.name}", resource.ordering, tops[name], top, *actions)
        for name, role in resource.beside:
            yield Colocation(f"{resource.name}-with-{name}", "INFINITY", top, tops[name], role)


def _resource_defaults(topology: Topology) -> Pairs:
    chosen = options.WATCHED_RESOURCE_DEFAULTS if topology.watched else options.RESOURCE_DEFAULTS
    return options.merge(chosen, topology.resource_defaults)


def _properties(topology: Topology) -> Pairs:
    properties = {
        **dict(topology.options),
        # Pacemaker writes this one itself, but only when a DC takes over: a load that replaces everything would
        # lose it until then.
        "cluster-name": topology.name,
        "stonith-enabled": "true" if topology.fenced else "false",
    }
    return tuple(sorted(properties.items()))


def _device(device: FencingDevice) -> Primitive:
    return Primitive(
        id=device.name,
        standard="stonith",
        provider="",
        type=device.agent,
        parameters=tuple(sorted([*device.parameters, ("pcmk_host_list", " ".join(device.nodes))])),
        meta=device.meta,
        operations=device.operations,
    )


def _remote(remote: Remote) -> Primitive:
    # Without an address pacemaker takes the resource's name for one.
    server = (("server", remote.address),) if remote.address else ()
    return Primitive(
        id=remote.name,
        standard="ocf",
        provider="pacemaker",
        type="remote",
        parameters=tuple(sorted([*remote.parameters, *server])),
        meta=remote.meta,
        operations=remote.operations,
    )


def _clone(service: Service, watched: bool, nodes: Nodes) -> Clone:
    primitive = Primitive(
        id=service.id,
        standard="ocf",
        provider=PROVIDER,
        type=service.name,
        parameters=service.parameters,
        operations=service.watched_operations if watched else service.operations,
        utilization=service.utilization,
    )
    # Interleaved: an instance waits for, and follows, only the other service's instance on its own node. Without
    # it the restart of one galera could restart every keystone of the cluster.
    meta = {"interleave": "true"}
    if service.notify and watched:
        # By polling, a failure is found when the other instances have long noticed it themselves.
        meta["notify"] = "true"
    meta |= _count(chosen(service.placement, nodes))
    return Clone(service.clone_id, primitive, options.merge(meta, service.meta))


def _count(nodes: int | None) -> dict[str, str]:
    return {} if nodes is None else {"clone-max": str(nodes)}


def _resource(resource: Resource, nodes: Nodes) -> CibResource:
    parts = tuple(_part(part) for part in resource.parts)
    child = Group(resource.name, parts, resource.meta) if resource.grouped else parts[0]
    if resource.clone is None:
        return child
    meta = _count(chosen(resource.placement, nodes))
    return Clone(resource.top_id, child, options.merge(meta, resource.clone))


def _part(part: Part) -> Primitive:
    standard, provider, type_ = part.agent
    return Primitive(part.id, standard, provider, type_, part.parameters, part.meta, part.operations, part.utilization)
