"""Validate mandatory orders between interleaved clones, where an instance waits for one on the same node."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from quorate.cib.formats.yaml_source import Entry
from quorate.cib.generate.model import OrderKind
from quorate.cib.topology.model import Resource, Service
from quorate.cib.topology.placement import Nodes, allowed_nodes


def check_interleaved_orders(
    items: Mapping[str, Entry], nodes: Nodes, services: tuple[Service, ...], resources: tuple[Resource, ...]
) -> None:
    """Raise Problem if a clone is placed on a node where a clone that it must start after cannot run."""
    clones = {service.name: service.placement for service in services}
    clones |= {resource.name: resource.placement for resource in resources if resource.clone is not None}
    for section, name, first in _mandatory_orders(services, resources):
        entry = items[section].items.get(name) if section in items else None
        if entry is None or first not in clones:
            continue
        first_nodes = {node.name for node in allowed_nodes(clones[first], nodes)}
        blocked = [node.name for node in allowed_nodes(clones[name], nodes) if node.name not in first_nodes]
        if blocked:
            raise entry.place.problem(
                f"{name} would never start on {', '.join(blocked)}: it must start after {first}, "
                "which does not run there (change 'on', or set 'ordering: optional')"
            )


def _mandatory_orders(services: tuple[Service, ...], resources: tuple[Resource, ...]) -> Iterator[tuple[str, str, str]]:
    """Yield (topology section, dependent, prerequisite) for each mandatory order of an interleaved clone."""
    for service in services:
        if service.ordering == OrderKind.MANDATORY:
            yield from (("services", service.name, first) for first in service.after)
    for resource in resources:
        if resource.ordering == OrderKind.MANDATORY and ("interleave", "true") in (resource.clone or ()):
            yield from (("resources", resource.name, first) for first, _ in resource.after)
