"""Damage a node's state files, and wait until it has rejoined."""

from __future__ import annotations

import random
import time

from quorate.lab.cluster import health
from quorate.lab.cluster.lab import Lab
from quorate.lab.faults.incidents import Incident

COPIES = ("find", "/var/lib", "-maxdepth", "3", "-name", "*.damaged-*", "-o", "-name", "*.set-aside-*")


def assert_rejoins(lab: Lab, fault: Incident, timeout: float = 150) -> None:
    """Inject *fault*, and print how long the recovery took. The service must not restart on any other node."""
    node = lab.nodes[fault.position - 1]

    def peers() -> list[str]:
        return [lab.exec(each, ["cat", f"/run/quorate/{fault.service}.pid"]).out for each in lab.nodes if each != node]

    before, began = peers(), time.monotonic()
    with fault.inject(lab, random.Random(0)):
        health.wait_serving(lab, timeout)
    copies = lab.exec(node, COPIES).out.split()
    print(f"{fault.name}: rejoined after {time.monotonic() - began:.0f} s; kept: {copies}")
    lab.exec(node, ["rm", "-rf", *copies])
    assert peers() == before
    # Failures would add up to the migration-threshold.
    lab.exec(node, ["crm_resource", "--cleanup", "--resource", fault.service, "--node", node])
