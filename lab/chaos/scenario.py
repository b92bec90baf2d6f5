"""A scenario is a record: what is loaded, what breaks, for how long, and what is expected of it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from quorate.cib.topology.model import Topology
from quorate.lab.checkers.base import VALID
from quorate.lab.faults.base import Fault
from quorate.lab.workloads.base import LoadProfile

ALL_WORKLOADS = ("keystone", "nova-api", "dashboard", "queue-mirrored", "queue-quorum", "sql-set", "sql-bank")
MIRRORED = "queue-mirrored"
"""The workload that needs mirrored queues."""


@dataclass(frozen=True)
class Scenario:
    """One experiment. The same seed chooses the same nodes.

    *hold*: seconds for which the fault lasts; one that is over at once (a kill) has none.
    *recovery*: seconds from the end of the fault in which the cluster has to be whole again.
    *expect*: the verdict that this scenario should have; any other is reported as a failure.
    *paces*: where a workload should go at another pace than its own.
    """

    name: str
    description: str
    fault: Fault
    workloads: tuple[str, ...] = ALL_WORKLOADS
    hold: float = 0.0
    recovery: float = 180.0
    expect: str = VALID
    paces: Mapping[str, LoadProfile] = field(default_factory=dict)


def adapt_to_topology(scenario: Scenario, topology: Topology) -> Scenario:
    """*scenario* without the load on mirrored queues where *topology* says that nothing mirrors them."""
    unmirrored = any(("mirror", "none") in service.parameters for service in topology.services)
    if not unmirrored or MIRRORED not in scenario.workloads:
        return scenario
    return replace(scenario, workloads=tuple(name for name in scenario.workloads if name != MIRRORED))
