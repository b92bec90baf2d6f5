"""The list of checks. To add one, declare a ``Check``, and list it here and in docs/guides/troubleshooting.md."""

from __future__ import annotations

from quorate.admin.node.doctor import (
    agents,
    certificates,
    client,
    clock,
    configuration,
    disks,
    galera,
    keys,
    network,
    packages,
    queues,
    sriov,
    units,
    updates,
)

CHECKS = (
    packages.PACKAGES,
    disks.DISKS,
    configuration.CONFIGURATION,
    units.UNITS,
    units.LIMITS,
    updates.UPDATES,
    agents.AGENTS,
    galera.GALERA,
    queues.QUEUES,
    network.NAMES,
    network.PORTS,
    clock.CLOCK,
    keys.KEYS,
    certificates.CERTIFICATES,
    client.CLIENT,
    sriov.SRIOV,
)
