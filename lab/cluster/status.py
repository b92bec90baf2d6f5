"""Collect the data that ``quorate lab status`` shows."""

from __future__ import annotations

from dataclasses import asdict, dataclass
from typing import Any

from quorate.lab.cluster.crm_mon import Health
from quorate.lab.cluster.database import describe_servers
from quorate.lab.cluster.health import health_problems
from quorate.lab.cluster.lab import Lab
from quorate.lib.errors import Failed


@dataclass(frozen=True)
class NodeStatus:
    """A node's address, power state ("on" or "off") and cluster membership."""

    name: str
    address: str
    power: str
    online: bool


@dataclass(frozen=True)
class LabStatus:
    """A lab's status. *resources* pairs each resource with its nodes, and *database* describes each node's server."""

    name: str
    healthy: bool
    nodes: tuple[NodeStatus, ...]
    problems: tuple[str, ...]
    resources: tuple[tuple[str, tuple[str, ...]], ...]
    failures: tuple[str, ...]
    database: dict[str, str]

    def as_json(self) -> dict[str, Any]:
        """Return the status as JSON-serializable values."""
        return {**asdict(self), "resources": {name: list(nodes) for name, nodes in self.resources}}


def status(lab: Lab) -> LabStatus:
    """Query the current status of *lab*. It is healthy only if every instance also answers a client."""
    health: Health | None
    try:
        health = lab.health()
        problems = health.health_problems(lab.nodes, lab.clones()) or health_problems(lab)
    except Failed as failure:
        health, problems = None, (str(failure),)
    running = lab.running()
    online = {state.name for state in health.nodes if state.online} if health else set()
    active: dict[str, list[str]] = {}
    for each in health.instances if health else ():
        nodes = active.setdefault(each.resource, [])
        if each.node and each.healthy:
            nodes.append(each.node)
    return LabStatus(
        name=lab.name,
        healthy=not problems,
        nodes=tuple(
            NodeStatus(node, lab.address(node), "on" if node in running else "off", node in online)
            for node in lab.nodes
        ),
        problems=problems,
        resources=tuple((name, tuple(sorted(nodes))) for name, nodes in active.items()),
        failures=tuple(str(failure) for failure in health.failures) if health else (),
        database=describe_servers(lab) if health else {},
    )
