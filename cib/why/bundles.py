"""Present bundles like clones. Constraints and operators name the hosts, but the scheduler reports bundle nodes."""

from __future__ import annotations

from dataclasses import replace

from quorate.cib.query.cluster import CibView, replicas
from quorate.cib.query.resources import Container, base_id
from quorate.cib.scheduler.result import Simulation


def replica_ids(bundle: Container) -> list[tuple[str, str]]:
    """Return the ids that Pacemaker gives to the (container resource, bundle node) of each replica."""
    runtime = next((tag for tag in ("podman", "rkt") if bundle.element.find(tag) is not None), "docker")
    return [(f"{bundle.id}-{runtime}-{number}", f"{bundle.id}-{number}") for number in range(replicas(bundle))]


def on_hosts(cib: CibView, state: Simulation) -> Simulation:
    """Return *state* with the instances and allocation scores of bundled primitives given per host.

    A bundle without a primitive gets an instance under its own id for each container.
    """
    content = {
        container: (*bundle.members, bundle.id)[0]
        for bundle in cib.containers
        if bundle.kind == "bundle"
        for container, _ in replica_ids(bundle)
    }
    bundled = set(content.values())
    active = {replace(each, node=state.host(each.node)) if each.resource in bundled else each for each in state.active}
    active |= {replace(each, resource=each.owner) for each in state.active if content.get(each.resource) == each.owner}
    guests = {node.name for node in state.nodes if node.container in content}
    scores = tuple(
        replace(each, resource=content.get(each.resource, each.resource))
        for each in state.scores
        if base_id(each.resource) not in bundled and each.node not in guests
    )
    return replace(state, active=frozenset(active), scores=scores)
