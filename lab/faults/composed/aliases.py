"""The composed faults that the manual knows by another name."""

from __future__ import annotations

from dataclasses import replace

from quorate.lab.faults.composed.fault import ComposedFault
from quorate.lab.faults.composed.names import parse

SICKNESSES = {
    "public-cable": "stop-public-link",
    "public-port": "drop-public-link",
    "service-cable": "stop-service-link",
    "service-port": "drop-service-link",
    "hung-node": "stop-node",
    # A mild fault can do more harm than a severe fault, because no check recognises the mild fault as a failure.
    "slow-node-mild": "starve-node-20pct",
    "slow-node": "starve-node-5pct",
    "slow-node-severe": "starve-node-1pct",
    "slow-database-mild": "starve-database-2pct",
    "slow-database": "starve-database-0.5pct",
    "slow-database-severe": "starve-database-0.1pct",
    "slow-broker-mild": "starve-broker-2pct",
    "slow-broker": "starve-broker-0.3pct",
    "slow-broker-severe": "starve-broker-0.1pct",
    "disk-alarm": "limit-disk-threshold",
    "memory-alarm": "limit-memory-threshold",
    "locked-table": "stop-applier",
}
"""The aliases that are followed by a role, as in ``NAME-on-ROLE``."""
SERVICE_FAULTS = {
    "disk-full-rabbitmq": "limit-broker-disk",
    "disk-full-galera": "limit-database-disk",
    "hung-disk-rabbitmq": "stop-broker-disk",
    "hung-disk-galera": "stop-database-disk",
    "slow-disk-rabbitmq": "starve-broker-disk-10iops",
    "slow-disk-galera": "starve-database-disk-10iops",
    "oom-kill-rabbitmq": "limit-broker-memory",
    "oom-kill-galera": "limit-database-memory",
}
"""The aliases that end with the name of a service."""
SLOW_NODES = replace(parse("starve-node-20pct-on-all"), alias="slow-nodes")
STOPPED_SENTINEL = replace(parse("stop-sentinel-on-writer"), alias="stopped-sentinel")


def sickness(name: str, role: str) -> ComposedFault:
    """Return the fault ``NAME-on-ROLE``, where *name* is a key of :data:`SICKNESSES`."""
    return replace(parse(f"{SICKNESSES[name]}-on-{role}"), alias=f"{name}-on-{role}")


def service_fault(name: str, role: str = "any") -> ComposedFault:
    """Return the fault *name*, which is a key of :data:`SERVICE_FAULTS`, for the node that has *role*."""
    return replace(parse(f"{SERVICE_FAULTS[name]}-on-{role}"), alias=name, service=name.rpartition("-")[2])
