"""Select the faults' target nodes. Roles move with every fault, so they are looked up before each scenario."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from quorate.lab.chaos.scenario import Scenario
from quorate.lab.chaos.suite import TargetSelector
from quorate.lab.drill.cluster import DATABASES, RealCluster
from quorate.lab.faults import partitions
from quorate.lab.faults.network import Partition
from quorate.lab.faults.power import PowerFault
from quorate.lab.faults.process import Signal
from quorate.lab.faults.selection import ONE_RANDOM_NODE, NodesAt
from quorate.lab.report.formatting import listed
from quorate.lib.errors import Failed

_DATABASE = "database"
_DC = "dc"


def holders(cluster: RealCluster) -> dict[str, str]:
    """Map each role to the node that has it now. A role is ``address-RESOURCE``, ``database`` or ``dc``.

    Raises Failed.
    """
    status = cluster.health()
    roles = {
        f"address-{instance.resource}": instance.node
        for instance in status.instances
        if instance.resource in cluster.floating_addresses and instance.node in cluster.nodes
    }
    if cluster.services.keys() & DATABASES:
        roles[_DATABASE] = cluster.writer()
    return roles | {_DC: status.dc}


class Targets(TargetSelector):
    """Aims each of *scenarios* at a role instead of a random node, if the role matters. Raises Failed.

    Attributes:
        scenarios: The plan. The plan repeats a power fault for each role, named like ``power-off-dc``.
    """

    def __init__(self, cluster: RealCluster, scenarios: Sequence[Scenario]) -> None:
        super().__init__()
        self._cluster = cluster
        self._initial_holders = holders(cluster)
        self._roles: dict[str, str] = {}
        self.scenarios: list[Scenario] = []
        for scenario in scenarios:
            self.scenarios.extend(self._assign(scenario))

    def _assign(self, scenario: Scenario) -> Iterator[Scenario]:
        fault = scenario.fault
        if isinstance(fault, PowerFault) and fault.which == ONE_RANDOM_NODE:
            for role in self._initial_holders:
                self._roles[f"{scenario.name}-{role}"] = role
                yield replace(scenario, name=f"{scenario.name}-{role}")
            return
        if isinstance(fault, Signal) and fault.which == ONE_RANDOM_NODE and fault.service in DATABASES:
            self._roles[scenario.name] = _DATABASE
        elif isinstance(fault, Partition) and fault.shape in partitions.ONE_NODE and not fault.spares_corosync:
            self._roles[scenario.name] = next(iter(self._initial_holders))
        yield scenario

    def describe(self, scenario: Scenario) -> str:
        """Return the line of the plan for one of :attr:`scenarios`."""
        if role := self._roles.get(scenario.name):
            return f"{scenario.description}. Target: {self._title(role)}, now {self._initial_holders[role]}"
        return scenario.description

    def with_target(self, scenario: Scenario) -> Scenario:
        role = self._roles.get(scenario.name)
        fault = scenario.fault
        if role is None:
            return scenario
        now = holders(self._cluster)
        node = now.get(role, "")
        if node not in self._cluster.nodes:
            raise Failed(f"no further fault is injected, because no node is {self._title(role)}")
        held = [other for other in now if now[other] == node]
        if isinstance(fault, PowerFault):
            self.covered.update(scenario.name.removesuffix(role) + other for other in held if other != role)
        if isinstance(fault, Partition):
            fault = replace(fault, first=node)
        elif isinstance(fault, PowerFault | Signal):
            fault = replace(fault, which=NodesAt(self._cluster.nodes.index(node) + 1))
        titles = listed([self._title(other) for other in held])
        return replace(scenario, fault=fault, description=f"{scenario.description}. Target: {node}, {titles}")

    def _title(self, role: str) -> str:
        fixed = {_DATABASE: "the active database server", _DC: "the DC"}
        return fixed.get(role) or f"the holder of {self._cluster.floating_addresses[role.removeprefix('address-')]}"
