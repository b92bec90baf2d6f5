"""Mandatory orders between clones: with ``interleave`` an instance waits for the other clone's on its own node."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from quorate.cib.topology.model import Resource, Service
from quorate.cib.topology.placement import Nodes, matching
from quorate.cib.yaml_source import Entry


def refuse_unpaired(
    items: Mapping[str, Entry], nodes: Nodes, services: tuple[Service, ...], resources: tuple[Resource, ...]
) -> None:
    """Raise Problem for a clone that would wait for ever, for an instance on a node where there is none."""
    clones = {each.name: each.placement for each in services}
    clones |= {each.name: each.placement for each in resources if each.clone is not None}
    for section, name, leader in _paired(services, resources):
        entry = items[section].items.get(name) if section in items else None
        if entry is None or leader not in clones:
            continue
        there = {node.name for node in matching(clones[leader], nodes)}
        alone = [node.name for node in matching(clones[name], nodes) if node.name not in there]
        if alone:
            raise entry.place.problem(
                f"{name} would never start on {', '.join(alone)}: it must start after {leader}, "
                "which does not run there (say 'ordering: optional')"
            )


def _paired(services: tuple[Service, ...], resources: tuple[Resource, ...]) -> Iterator[tuple[str, str, str]]:
    """Section, name and leader of each mandatory order of an interleaved clone."""
    for service in services:
        if service.ordering == "Mandatory":
            yield from (("services", service.name, leader) for leader in service.after)
    for resource in resources:
        if resource.ordering == "Mandatory" and ("interleave", "true") in (resource.clone or ()):
            yield from (("resources", resource.name, leader) for leader, _ in resource.after)
