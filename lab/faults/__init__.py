"""The faults that can be injected into a cluster, and their registry."""

from __future__ import annotations

from quorate.lab.faults.base import Fault
from quorate.lab.faults.composed.aliases import SERVICE_FAULTS, service_fault
from quorate.lab.faults.daemons import KillDaemon
from quorate.lab.faults.firewall import COROSYNC, Port
from quorate.lab.faults.network import Loss, Partition
from quorate.lab.faults.operations import Ban, Maintenance, Move, Refresh, Restart, RollingRestart, Standby
from quorate.lab.faults.partitions import BRIDGE, HALVES, INBOUND, ISOLATE, OUTBOUND, TOTAL
from quorate.lab.faults.power import PowerAction, PowerFault
from quorate.lab.faults.process import Signal, SignalName
from quorate.lab.faults.roles import Role
from quorate.lab.faults.selection import ALL_NODES, NodesAt, RandomNodes
from quorate.lab.faults.unready import READ_LOCK, READ_ONLY
from quorate.lab.services import SERVICES
from quorate.lib.errors import Problem

_ERLANG_DISTRIBUTION = Port("tcp", 25672)
_GALERA_REPLICATION = Port("tcp", 4567)
_STAGGER = 4.0
"""Seconds between nodes in a staggered fault: longer than failure detection, shorter than fencing."""

FAULTS: tuple[Fault, ...] = (
    *(Signal(signal, service.name) for service in SERVICES for signal in SignalName),
    Signal(SignalName.KILL, "rabbitmq", RandomNodes(2)),
    Signal(SignalName.KILL, "rabbitmq", ALL_NODES),
    Signal(SignalName.KILL, "galera", RandomNodes(2)),
    Signal(SignalName.KILL, "galera", ALL_NODES),
    Signal(SignalName.KILL, "ndb-data", RandomNodes(2)),
    Signal(SignalName.KILL, "ndb-data", ALL_NODES),
    PowerFault(PowerAction.PULL_PLUG),
    PowerFault(PowerAction.PULL_PLUG, NodesAt(Role.HOLDER)),
    PowerFault(PowerAction.POWER_OFF),
    PowerFault(PowerAction.POWER_OFF, RandomNodes(2)),
    PowerFault(PowerAction.POWER_OFF, ALL_NODES),
    PowerFault(PowerAction.POWER_OFF, ALL_NODES, apart=_STAGGER),
    # This fault exists only for all nodes. A surviving node would fence and start a node while its disks are being
    # remounted.
    PowerFault(PowerAction.POWER_LOSS, ALL_NODES),
    PowerFault(PowerAction.PAUSE),
    PowerFault(PowerAction.PAUSE, RandomNodes(2)),
    PowerFault(PowerAction.PAUSE, ALL_NODES),
    PowerFault(PowerAction.PAUSE, ALL_NODES, apart=_STAGGER),
    PowerFault(PowerAction.RESET),
    PowerFault(PowerAction.RESET, RandomNodes(2)),
    PowerFault(PowerAction.RESET, ALL_NODES),
    PowerFault(PowerAction.RESET, ALL_NODES, apart=_STAGGER),
    PowerFault(PowerAction.REBOOT),
    PowerFault(PowerAction.REBOOT, RandomNodes(2)),
    PowerFault(PowerAction.REBOOT, ALL_NODES),
    PowerFault(PowerAction.REBOOT, ALL_NODES, apart=_STAGGER),
    Partition(ISOLATE),
    Partition(HALVES, dc_first=True),
    Partition(INBOUND),
    Partition(OUTBOUND),
    Partition(BRIDGE),
    Partition(TOTAL),
    Partition(ISOLATE, _ERLANG_DISTRIBUTION),
    Partition(BRIDGE, _ERLANG_DISTRIBUTION),
    Partition(ISOLATE, _GALERA_REPLICATION),
    Partition(BRIDGE, _GALERA_REPLICATION),
    Partition(ISOLATE, COROSYNC),
    Loss(0.1),
    *map(service_fault, SERVICE_FAULTS),
    READ_LOCK,
    READ_ONLY,
    KillDaemon("corosync"),
    KillDaemon("pacemakerd"),
    KillDaemon("pacemaker-based"),
    KillDaemon("pacemaker-fenced"),
    KillDaemon("pacemaker-execd"),
    KillDaemon("pacemaker-attrd"),
    KillDaemon("pacemaker-schedulerd", dc=True),
    KillDaemon("pacemaker-controld"),
    RollingRestart(),
    Standby(NodesAt(Role.HOLDER)),
    Move("galera"),
    Ban("rabbitmq"),
    Refresh("galera"),
    Maintenance(),
    Restart("rabbitmq"),
    Restart("galera"),
)


def find(name: str) -> Fault:
    """Return the fault called *name*. Raises Problem if there is none."""
    for fault in FAULTS:
        if fault.name == name:
            return fault
    raise Problem(f"there is no fault {name!r}: `quorate chaos list` shows them")
