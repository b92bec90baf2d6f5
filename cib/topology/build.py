"""Convert a topology to the CIB model: nodes, properties, resources and constraints."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.agents.sentinel.act.node_attributes import STANDS_IN, UNREACHABLE
from quorate.cib.generate.model import (
    Cib,
    Clone,
    ClusterNode,
    Constraint,
    Expression,
    GeneratedColocation,
    GeneratedGroup,
    GeneratedLocation,
    GeneratedPrimitive,
    GeneratedRule,
    Order,
    OrderKind,
    Pairs,
)
from quorate.cib.generate.model import Resource as CibResource
from quorate.cib.pacemaker import options
from quorate.cib.pacemaker.agent_metadata import QUORATE_PROVIDER
from quorate.cib.topology.carrier import carrier_location
from quorate.cib.topology.failed_stops import with_retried_stops
from quorate.cib.topology.model import FencingDevice, Remote, Resource, Service, Topology
from quorate.cib.topology.packet_filter import with_filter_sources
from quorate.cib.topology.placement import Nodes, locations, node_attributes, restricted_node_count


def build(topology: Topology) -> Cib:
    """Return the CIB model for *topology*. The result is deterministic."""
    topology = with_filter_sources(topology)
    nodes: Nodes = (*topology.nodes, *topology.remotes)
    placed = [
        *((_clone(service, topology.has_sentinel, nodes), service.placement) for service in topology.services),
        *((_resource(resource, nodes), resource.placement) for resource in topology.resources),
    ]
    return Cib(
        nodes=tuple(_nodes(topology)),
        properties=_properties(topology),
        resource_defaults=_resource_defaults(topology),
        operation_defaults=topology.operation_defaults,
        resources=(
            *(_device(device) for device in topology.fencing),
            *(_remote(remote) for remote in topology.remotes),
            *(with_retried_stops(resource, placement, topology) for resource, placement in placed),
        ),
        constraints=tuple(_constraints(topology, nodes)),
        levels=topology.levels,
        extra_resources=tuple(item.xml for item in topology.extra if item.section == "resources"),
        extra_constraints=tuple(item.xml for item in topology.extra if item.section == "constraints"),
    )


_REACHABLE = GeneratedRule((Expression(UNREACHABLE.pattern, "not_defined"),), "10000")
"""This score outweighs an address's stickiness and preferred node.

Unlike a negative score, this score never stops an address.
"""
_STAND_IN_SCORE = "5000"
"""This score also outweighs stickiness and the preferred node.

It is too low to keep an address on an unreachable node.
"""


def _nodes(topology: Topology) -> Iterator[ClusterNode]:
    for index, node in enumerate(topology.nodes, start=1):
        yield ClusterNode(str(index), node.name, attributes=node_attributes(node))
    for remote in topology.remotes:
        attributes = node_attributes(remote)
        # The connection resource defines a remote node. A <node> entry is only needed to hold attributes.
        if attributes:
            yield ClusterNode(remote.name, remote.name, remote=True, attributes=attributes)


def _constraints(topology: Topology, nodes: Nodes) -> Iterator[Constraint]:
    top_ids = {service.name: service.clone_id for service in topology.services}
    top_ids |= {resource.name: resource.top_id for resource in topology.resources}
    by_name = {service.name: service for service in topology.services}
    addresses = {address for _, address in topology.frontend.addresses}
    for device in topology.fencing:
        if device.avoids:
            yield GeneratedLocation(f"{device.name}-not-on-{device.avoids}", device.name, device.avoids, "-INFINITY")
    for service in topology.services:
        yield from locations(service.clone_id, service.placement, nodes)
        for name in service.after:
            yield Order(
                f"{by_name[name].id}-then-{service.id}",
                kind=service.ordering,
                first=top_ids[name],
                then=service.clone_id,
            )
    for resource in topology.resources:
        top = resource.top_id
        yield from locations(top, resource.placement, nodes)
        address = dict(resource.primitives[0].parameters).get("ip", "")
        if address in addresses:
            yield carrier_location(top, address)
        if address in addresses and topology.has_sentinel:
            yield GeneratedLocation(f"{top}-on-reachable-node", top, rule=_REACHABLE)
            rule = GeneratedRule((Expression(STANDS_IN.name(address), "defined"),), _STAND_IN_SCORE)
            yield GeneratedLocation(f"{top}-on-stand-in", top, rule=rule)
        yield from _resource_orders(resource, top_ids)
        for name, role in resource.colocated_with:
            yield GeneratedColocation(
                id=f"{resource.name}-with-{name}",
                score="INFINITY",
                resource=top,
                with_resource=top_ids[name],
                with_role=role,
            )


def _resource_orders(resource: Resource, top_ids: dict[str, str]) -> Iterator[Order]:
    top = resource.top_id
    kind = resource.ordering
    for name, role in resource.after:
        identifier = f"{name}-then-{resource.name}"
        if resource.fails_back:
            # If only the address's start waited for the service, the address would stop on its current node at once,
            # and run nowhere in the meantime. The orders are asymmetrical, because their inverses would form a loop
            # when an instance restarts.
            yield Order(
                identifier,
                kind=kind,
                first=top_ids[name],
                then=top,
                first_action="start",
                then_action="start",
                symmetrical=False,
            )
            yield Order(
                f"{identifier}-stop",
                kind=kind,
                first=top_ids[name],
                then=top,
                first_action="start",
                then_action="stop",
                symmetrical=False,
            )
        elif resource.alias_of:
            yield from _alias_orders(resource, name, top_ids[name])
        elif resource.starts_at_once:
            # A start order would wait for an instance that is due to start on any node, and that start waits for
            # fencing.
            identifier = f"{resource.name}-stops-before-{name}"
            yield Order(
                identifier,
                kind=kind,
                first=top,
                then=top_ids[name],
                first_action="stop",
                then_action="stop",
                symmetrical=False,
            )
        elif role:
            yield Order(
                identifier, kind=kind, first=top_ids[name], then=top, first_action="promote", then_action="start"
            )
        else:
            yield Order(identifier, kind=kind, first=top_ids[name], then=top)
    for name in resource.waits_for:
        yield Order(
            f"{name}-then-{resource.name}",
            kind=OrderKind.OPTIONAL,
            first=top_ids[name],
            then=top,
            first_action="start",
            then_action="start",
            symmetrical=False,
        )
    for name in resource.before:
        yield Order(f"{resource.name}-then-{name}", kind=kind, first=top, then=top_ids[name])


def _alias_orders(alias: Resource, server: str, clone: str) -> Iterator[Order]:
    """Order *alias* after the *clone* of *server*, without making the order of their stops mandatory.

    On a node without quorum, a mandatory order blocks the server's stop once the alias has stopped there. The server's
    stop then waits for the alias on the lost nodes, which cannot be fenced (Pacemaker 2.1.5).
    """
    top = alias.top_id
    yield Order(
        f"{server}-then-{alias.name}",
        kind=OrderKind.MANDATORY,
        first=clone,
        then=top,
        first_action="start",
        then_action="start",
        symmetrical=False,
    )
    yield Order(
        f"{alias.name}-stops-before-{server}",
        kind=OrderKind.OPTIONAL,
        first=top,
        then=clone,
        first_action="stop",
        then_action="stop",
        symmetrical=False,
    )
    # This order and its inverse restart the alias when the server restarts. Neither order delays a stop.
    yield Order(
        f"{alias.name}-restarts-with-{server}",
        kind=OrderKind.MANDATORY,
        first=clone,
        then=top,
        first_action="stop",
        then_action="start",
    )


def _resource_defaults(topology: Topology) -> Pairs:
    defaults = options.SENTINEL_RESOURCE_DEFAULTS if topology.has_sentinel else options.RESOURCE_DEFAULTS
    return options.merge(defaults, topology.resource_defaults)


def _properties(topology: Topology) -> Pairs:
    properties = {
        **dict(topology.options),
        # Pacemaker sets the name only when a DC is elected. A replaced CIB would have no name until the next election.
        "cluster-name": topology.name,
        "stonith-enabled": "true" if topology.fencing_enabled else "false",
    }
    return tuple(sorted(properties.items()))


def _device(device: FencingDevice) -> GeneratedPrimitive:
    return GeneratedPrimitive(
        id=device.name,
        standard="stonith",
        provider="",
        type=device.agent,
        parameters=tuple(sorted([*device.parameters, ("pcmk_host_list", " ".join(device.nodes))])),
        meta=device.meta,
        operations=device.operations,
    )


def _remote(remote: Remote) -> GeneratedPrimitive:
    # Without the server parameter, Pacemaker uses the resource id as the host name.
    server = (("server", remote.address),) if remote.address else ()
    return GeneratedPrimitive(
        id=remote.name,
        standard="ocf",
        provider="pacemaker",
        type="remote",
        parameters=tuple(sorted([*remote.parameters, *server])),
        meta=remote.meta,
        operations=remote.operations,
    )


def _clone(service: Service, has_sentinel: bool, nodes: Nodes) -> Clone:
    primitive = GeneratedPrimitive(
        id=service.id,
        standard="ocf",
        provider=QUORATE_PROVIDER,
        type=service.agent.ocf_type(),
        parameters=service.parameters,
        operations=service.sentinel_operations if has_sentinel else service.operations,
    )
    # With interleave, an instance depends only on the other clone's instance on the same node. Otherwise restarting one
    # Galera instance could restart Keystone on every node.
    meta = {"interleave": "true"}
    if service.notify and has_sentinel:
        # Notifications help only with the sentinel: peers notice a failure long before a recurring monitor does.
        meta["notify"] = "true"
    meta |= _clone_max(restricted_node_count(service.placement, nodes))
    return Clone(service.clone_id, primitive, options.merge(meta, service.meta))


def _clone_max(nodes: int | None) -> dict[str, str]:
    return {} if nodes is None else {"clone-max": str(nodes)}


def _resource(resource: Resource, nodes: Nodes) -> CibResource:
    child = (
        GeneratedGroup(resource.name, resource.primitives, resource.meta)
        if resource.grouped
        else resource.primitives[0]
    )
    if resource.clone is None:
        return child
    meta = _clone_max(restricted_node_count(resource.placement, nodes))
    return Clone(resource.top_id, child, options.merge(meta, resource.clone))
