"""What the nodes of a cluster with one database report to ``quorate-status``."""

from __future__ import annotations

from quorate.admin.node.status.observation import Check, Readiness

NODES = ("n1", "n2", "n3")
SYNCED = Check(running=True, answers=True, replication="Synced, Primary of 3", peers=dict.fromkeys(NODES, True))
READY = {node: {"db": Readiness("ready")} for node in NODES}
DEAD = Check(running=False, answers=False, problem="The service is not running")


def crm_mon(started: tuple[str, ...] = NODES, *, offline: str = "", quorum: bool = True, failure: str = "") -> str:
    nodes = "".join(f'<node name="{name}" online="{str(name != offline).lower()}"/>' for name in NODES)
    resource = '<resource id="db" resource_agent="ocf:quorate:galera" role="{}">{}</resource>'
    instances = "".join(
        resource.format("Started", f'<node name="{name}"/>') if name in started else resource.format("Stopped", "")
        for name in NODES
    )
    failures = f'<failure op_key="db_start_0" node="n3" exitcode="1" exitreason="{failure}"/>' if failure else ""
    return (
        f'<r><summary><current_dc present="true" name="n1" with_quorum="{str(quorum).lower()}"/></summary>'
        f'<nodes>{nodes}</nodes><resources><clone id="db-clone">{instances}</clone></resources>'
        f"<failures>{failures}</failures></r>"
    )
