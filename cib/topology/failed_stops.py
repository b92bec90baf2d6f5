"""Leave a failed stop to the sentinels, where they can retry it and evict its node."""

from __future__ import annotations

from dataclasses import replace

from quorate.cib.formats.duration import milliseconds
from quorate.cib.generate.model import Clone, GeneratedGroup, GeneratedOperation, GeneratedPrimitive, Resource
from quorate.cib.pacemaker.agent_metadata import QUORATE_PROVIDER
from quorate.cib.topology.model import SENTINEL, Placement, Topology
from quorate.cib.topology.placement import Nodes, allowed_nodes
from quorate.cib.topology.resources import ADDRESS_AGENT
from quorate.lib.system.cib import LONGEST_RETRIED_STOP, RETRY_STOP

_MIN_SENTINELS = 3


def with_retried_stops(resource: Resource, placement: Placement, topology: Topology) -> Resource:
    """Return *resource* with stops that block instead of fencing, if each of its nodes can be evicted."""
    if not (topology.cuts_off_sick_nodes and topology.fencing_enabled) or "on-fail" in dict(
        topology.operation_defaults
    ):
        return resource
    nodes: Nodes = (*topology.nodes, *topology.remotes)
    sentinel = next(service for service in topology.services if service.name == SENTINEL)
    watched = {node.name for node in allowed_nodes(sentinel.placement, topology.nodes)}
    if len(watched) < _MIN_SENTINELS or any(node.name not in watched for node in allowed_nodes(placement, nodes)):
        return resource
    if isinstance(resource, Clone):
        return replace(resource, child=_child(resource.child))
    return _child(resource)


def _child(resource: GeneratedPrimitive | GeneratedGroup) -> GeneratedPrimitive | GeneratedGroup:
    if isinstance(resource, GeneratedGroup):
        return replace(resource, primitives=tuple(map(_primitive, resource.primitives)))
    return _primitive(resource)


def _primitive(primitive: GeneratedPrimitive) -> GeneratedPrimitive:
    operations = tuple(map(_operation, primitive.operations))
    # A retry trusts a probe. Another agent's probe may miss what its stop has left behind.
    has_safe_probe = primitive.provider == QUORATE_PROVIDER or primitive.agent == ADDRESS_AGENT
    if operations == primitive.operations or not has_safe_probe:
        return primitive
    return replace(primitive, operations=operations, meta=tuple(sorted([*primitive.meta, (RETRY_STOP, "true")])))


def _operation(operation: GeneratedOperation) -> GeneratedOperation:
    is_long = (milliseconds(operation.timeout) or 0) > 1000 * LONGEST_RETRIED_STOP
    if operation.name != "stop" or "on-fail" in dict(operation.attributes) or is_long:
        return operation
    return replace(operation, attributes=tuple(sorted([*operation.attributes, ("on-fail", "block")])))
