"""Find the resources that have nowhere else to run, by simulating the loss of their node in Pacemaker's scheduler.

The result therefore respects everything that Pacemaker does: bans, rules, fail counts, colocations, orders, standby and
utilization.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from xml.etree import ElementTree

from quorate.lib.cluster import crm_mon
from quorate.lib.cluster.crm_mon import ClusterStatus, Instance
from quorate.lib.errors import Failed
from quorate.lib.system.host import Result

ADVICE = "see its constraints with `crm_resource --stack --resource {resource}`, and let it run on a second node"
# crm_mon prints the result, because the XML of crm_simulate 3.0.0 ends after an injected event. crm_simulate's exit
# code is ignored, because it also fails if only a part of the transition is blocked.
_SIMULATE = """directory=$(mktemp -d) || exit; trap 'rm -r "$directory"' EXIT
timeout "$1" crm_simulate --live-check --simulate --node-down="$2" --save-output="$directory/cib.xml" >/dev/null
CIB_file=$directory/cib.xml crm_mon -1 --inactive --output-as=xml
"""


def find(run: Callable[[Sequence[str]], Result], timeout: float) -> dict[str, str]:
    """Map the id of each resource that would not run without its present node to a sentence with the known causes.

    Only managed resources with one instance on a full cluster node count, except for fence devices, bundles and
    connections to remote nodes. *run* executes a command as root on a cluster node: crm_mon once, and crm_simulate
    for at most *timeout* seconds for each node that has such a resource. Nothing is changed. Raises Failed.
    """
    answer = run(crm_mon.COMMAND)
    if answer.rc:
        raise Failed(f"crm_mon failed: {answer.summary()}")
    status = crm_mon.parse(answer.out)
    root = ElementTree.fromstring(answer.out)
    singletons = _singletons(status, root)
    stranded = {}
    for node in sorted({instance.node for instance in singletons}):
        survivors = _active_after(run(["sh", "-c", _SIMULATE, "sh", f"{max(timeout, 0.1):.1f}", node]), node)
        for instance in singletons:
            if instance.node == node and instance.resource not in survivors:
                causes = "; ".join(_obstacles(instance, status, root))
                stranded[instance.resource] = f"{instance.resource} has nowhere else to run if {node} fails: {causes}"
    return stranded


def _singletons(status: ClusterStatus, root: ElementTree.Element) -> list[Instance]:
    members = {node.name: node for node in status.nodes if not node.remote}
    if not status.quorate or len(members) < 2:
        return []
    counts = Counter(instance.resource for instance in status.instances)
    bundled = {element.get("id") for element in root.iterfind("resources/bundle//resource")}
    return [
        instance
        for instance in status.instances
        if counts[instance.resource] == 1
        and instance.resource not in bundled
        and instance.node in members
        and instance.role in crm_mon.ACTIVE_ROLES
        and instance.managed
        and not (instance.disabled or instance.orphaned)
        and not instance.agent.startswith(("stonith:", "ocf:pacemaker:remote"))
    ]


def _active_after(simulation: Result, lost: str) -> set[str]:
    status = None if simulation.rc else crm_mon.parse(simulation.out)
    if status is None or any(node.name == lost and node.online for node in status.nodes):
        cause = simulation.err.strip()[-300:] or "it did not finish in time"
        raise Failed(f"crm_simulate cannot simulate the loss of {lost}: {cause}")
    return {instance.resource for instance in status.instances if instance.node not in ("", lost)}


def _obstacles(instance: Instance, status: ClusterStatus, root: ElementTree.Element) -> Iterator[str]:
    """Yield why each other node cannot run the resource, as far as crm_mon shows. The scheduler gives no reasons."""
    family = {instance.resource, instance.clone}
    for group in root.iter("group"):
        if instance.resource in (members := {member.get("id", "") for member in group}):
            family |= {group.get("id", ""), *members}
    bans = {ban.get("node"): ban.get("id") for ban in root.iterfind("bans/ban") if ban.get("resource") in family}
    failed = {count.node for count in status.fail_counts if count.resource in family and count.count >= count.threshold}
    for node in status.nodes:
        if node.remote or node.name == instance.node:
            continue
        if node.name in bans:
            yield f"the constraint {bans[node.name]} bans it from {node.name}"
        elif node.name in failed:
            yield f"its fail count on {node.name} has reached migration-threshold"
        elif not node.online:
            yield f"{node.name} is offline"
        elif node.standby or node.maintenance:
            yield f"{node.name} is in {'standby' if node.standby else 'maintenance'}"
        else:
            yield f"the scheduler would not start it on {node.name}"
