"""Add the implied addresses to each service's ``packet_filter_sources``."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from quorate.agents.common.filtered import PACKET_FILTER_SOURCES
from quorate.cib.generate.model import GeneratedPrimitive, Pairs
from quorate.cib.pacemaker.agent_metadata import QUORATE_PROVIDER
from quorate.cib.topology.model import Service, Topology
from quorate.cib.topology.placement import Nodes, allowed_nodes

_SOURCES = PACKET_FILTER_SOURCES.name


def with_filter_sources(topology: Topology) -> Topology:
    """Return *topology* with the ``packet_filter_sources`` that it implies.

    A node that reaches Galera from a further address also uses that address for the other services, so Galera's value
    is the default for those services. The cache also admits every node that may run one of its clients.
    """
    galera = next((service for service in topology.services if service.name == "galera"), None)
    default = dict(galera.parameters).get(_SOURCES, "") if galera else ""
    nodes: Nodes = (*topology.nodes, *topology.remotes)
    placed = [node for service in topology.services for node in allowed_nodes(service.placement, nodes)]
    clients = [node.address or node.name for node in (*topology.nodes, *placed)]

    def complete_service(service: Service) -> Service:
        if PACKET_FILTER_SOURCES not in service.agent.parameters:
            return service
        return replace(service, parameters=_with_sources(service.parameters, (), default))

    def complete_cache(primitive: GeneratedPrimitive) -> GeneratedPrimitive:
        if (primitive.provider, primitive.type) != (QUORATE_PROVIDER, "memcached"):
            return primitive
        return replace(primitive, parameters=_with_sources(primitive.parameters, clients, default))

    return replace(
        topology,
        services=tuple(map(complete_service, topology.services)),
        resources=tuple(
            replace(resource, primitives=tuple(map(complete_cache, resource.primitives)))
            for resource in topology.resources
        ),
    )


def _with_sources(parameters: Pairs, required: Iterable[str], default: str) -> Pairs:
    values = dict(parameters)
    sources = dict.fromkeys([*required, *values.get(_SOURCES, default).split()])
    if sources and values.get("packet_filter") == "true":
        values[_SOURCES] = " ".join(sources)
    return tuple(values.items())
