"""Damage a node's state files, and wait until it has rejoined."""

from __future__ import annotations

import random
import re
import time

from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from quorate.lab.faults.incidents import ScriptedIncident
from quorate.lib.errors import Failed

COPIES = ("find", "/var/lib", "-maxdepth", "3", "-name", "*.set-aside-*", "-prune")


def advised_rebuild(lab: Lab, resource: str, node: str) -> list[str]:
    """Return the rebuild command that an exit reason in ``crm_mon`` names for *node*, or nothing."""
    match = re.search(rf"quorate-recover {resource} --rebuild {node}\b", lab.exec(node, ["crm_mon", "-1"]).out)
    return match[0].split() if match else []


def remove_copies(lab: Lab, node: str) -> None:
    """Delete the data that rebuilds have set aside on *node*. Other tests expect that there is none."""
    lab.exec(node, [*COPIES, "-exec", "rm", "-rf", "{}", "+"])


def restore_galera(lab: Lab) -> None:
    """Clear Galera's bans and failures. If a failed test has left nodes that cannot join, rebuild them."""
    lab.exec("n1", ["crm_resource", "--clear", "--resource", "galera-clone"])
    lab.cleanup()
    try:
        health.wait_serving(lab, 120)
    except Failed:
        recover = ["quorate-recover", "galera", "--yes", "--timeout", "120"]
        # This succeeds only if a server is running afterwards, so the last copy of the data is never deleted.
        lab.exec("n1", recover, timeout=200)
        for node in lab.nodes:
            # Without --node, Pacemaker 2.1.5 prints the values of all nodes.
            query = ["attrd_updater", "--query", "--name", "quorate-galera", "--node", node]
            if "run:" not in lab.exec(node, query, check=False).out:
                lab.exec(node, [*recover, "--rebuild", node, "--no-copy", "--without-majority"], timeout=400)
        health.wait_serving(lab)
        raise
    finally:
        for node in lab.nodes:
            remove_copies(lab, node)


def assert_rejoins(lab: Lab, fault: ScriptedIncident, timeout: float = 150) -> None:
    """Inject *fault*, run the rebuild command if an exit reason names it, and print how long the recovery took.

    The service must not restart on any other node.
    """
    node = lab.nodes[fault.position - 1]

    def peers() -> list[str]:
        return [lab.exec(each, ["cat", f"/run/quorate/{fault.service}.pid"]).out for each in lab.nodes if each != node]

    before = peers()
    began = time.monotonic()
    with fault.inject(lab, random.Random(0)):
        while not (command := advised_rebuild(lab, fault.service, node)) and health.health_problems(lab):
            assert time.monotonic() - began < timeout, "the node has neither rejoined nor named the rebuild command"
            time.sleep(1)
        if command:
            print(lab.exec(node, ["crm_mon", "-1", "--exclude=all", "--include=failures"]).out)
            lab.exec(node, [*command, "--yes", "--timeout", f"{timeout:.0f}"], timeout=3 * timeout)
        health.wait_serving(lab, timeout)
    copies = lab.exec(node, COPIES).out.split()
    assert copies or not command
    print(f"{fault.name}: {'rebuilt' if command else 'healed'} after {time.monotonic() - began:.0f} s; kept: {copies}")
    lab.exec(node, ["rm", "-rf", *copies])
    assert peers() == before
    # Failures would add up to the migration-threshold.
    lab.exec(node, ["quorate-recover", fault.service, "--cleanup", "--node", node], timeout=200)
