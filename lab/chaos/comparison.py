"""The scenario group ``comparison``: faults that suit any set of agents, judged by what the clients see.

The SQL clients use HAProxy and the queue is mirrored, as for the services on Debian 12. Every fault of one node
hits the same target with any agents: the node that has the active database server, the virtual IPs and the queue's
leader. With other agents, the RPC clients have oslo.messaging's defaults.
"""

from __future__ import annotations

from quorate.lab import faults
from quorate.lab.chaos.scenario import MIRRORED, Scenario, failover
from quorate.lab.chaos.sick import SLOW_LIMIT
from quorate.lab.faults.base import Fault
from quorate.lab.faults.composed.aliases import service_fault, sickness
from quorate.lab.faults.power import PowerAction, PowerFault
from quorate.lab.faults.process import Signal, SignalName
from quorate.lab.faults.roles import Role
from quorate.lab.faults.selection import NodesAt
from quorate.lab.faults.unready import READ_LOCK

_WRITER_NODE = NodesAt(Role.WRITER)
_SLOW_NODE = sickness("slow-node", Role.WRITER)
_EVERYTHING = ("sql-set", MIRRORED, "nova-api")
"""The workloads for a total outage.

The list omits ``sql-proxy``, whose clients represent services on the nodes and would also lose their power.
"""


def _scenario(
    name: str, fault: Fault, workloads: tuple[str, ...] = (), *, hold: float = 0, audit: bool = False
) -> Scenario:
    return Scenario(
        name=f"compare-{name}",
        description=fault.description,
        fault=fault,
        workloads=workloads,
        hold=hold,
        recovery=300.0,
        audit=audit,
        gathers_roles=True,
    )


COMPARISON = (
    # This scenario has audits, so it first repairs the damage from the total outage of the previous round.
    failover(_scenario("database-crash", Signal(SignalName.KILL, "galera", _WRITER_NODE), audit=True)),
    failover(_scenario("locking-backup", READ_LOCK, hold=45)),
    failover(_scenario("hung-disk", service_fault("hung-disk-galera", Role.WRITER), hold=45)),
    failover(_scenario("broker-crash", Signal(SignalName.KILL, "rabbitmq", _WRITER_NODE), (MIRRORED,))),
    failover(_scenario("power-off", PowerFault(PowerAction.POWER_OFF, _WRITER_NODE), (MIRRORED,), hold=60)),
    failover(_scenario("hung-node", sickness("hung-node", Role.HOLDER), hold=60)),
    failover(_scenario("slow-node", _SLOW_NODE, hold=60), limit=SLOW_LIMIT),
    failover(_scenario("public-cable", sickness("public-cable", Role.HOLDER), hold=45)),
    # Only a scenario with audits restores a lost AMQP user. Without that user, lost messages could not be counted.
    _scenario("total-outage", faults.find("power-off-on-all"), _EVERYTHING, hold=5, audit=True),
)
