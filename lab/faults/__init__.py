"""The faults that can be injected into a cluster, and their registry."""

from __future__ import annotations

from quorate.lab.faults.base import Fault
from quorate.lab.faults.daemons import KillDaemon
from quorate.lab.faults.disk import DiskFull, HungDisk, SlowDisk
from quorate.lab.faults.firewall import COROSYNC, Port
from quorate.lab.faults.helpers import ALL
from quorate.lab.faults.memory import OomKill
from quorate.lab.faults.network import Loss, Partition
from quorate.lab.faults.operations import Ban, Maintenance, Move, Refresh, Restart, RollingRestart, Standby
from quorate.lab.faults.partitions import BRIDGE, HALVES, INBOUND, ISOLATE, OUTBOUND, TOTAL
from quorate.lab.faults.power import PowerFault
from quorate.lab.faults.process import Signal
from quorate.lab.faults.roles import Role
from quorate.lab.faults.unready import READ_LOCK, READ_ONLY
from quorate.lab.services import SERVICES
from quorate.lib.errors import Problem

_ERLANG_DISTRIBUTION = Port("tcp", 25672)
_GALERA_REPLICATION = Port("tcp", 4567)
_STAGGER = 4.0
"""Seconds between nodes in a staggered fault: longer than failure detection, shorter than fencing."""

FAULTS: tuple[Fault, ...] = (
    *(Signal(signal, service.name) for service in SERVICES for signal in ("KILL", "TERM", "STOP")),
    Signal("KILL", "rabbitmq", 2),
    Signal("KILL", "rabbitmq", ALL),
    Signal("KILL", "galera", 2),
    Signal("KILL", "galera", ALL),
    Signal("KILL", "ndb-data", 2),
    Signal("KILL", "ndb-data", ALL),
    PowerFault("pull-plug"),
    PowerFault("pull-plug", (Role.HOLDER,)),
    PowerFault("power-off"),
    PowerFault("power-off", 2),
    PowerFault("power-off", ALL),
    PowerFault("power-off", ALL, _STAGGER),
    # Only for all nodes: survivors would fence and start a node while its disks are being mounted again.
    PowerFault("power-loss", ALL),
    PowerFault("pause"),
    PowerFault("pause", 2),
    PowerFault("pause", ALL),
    PowerFault("pause", ALL, _STAGGER),
    PowerFault("reset"),
    PowerFault("reset", 2),
    PowerFault("reset", ALL),
    PowerFault("reset", ALL, _STAGGER),
    PowerFault("reboot"),
    PowerFault("reboot", 2),
    PowerFault("reboot", ALL),
    PowerFault("reboot", ALL, _STAGGER),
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
    DiskFull("rabbitmq"),
    DiskFull("galera"),
    *(kind(name) for kind in (HungDisk, SlowDisk, OomKill) for name in ("rabbitmq", "galera")),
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
    Standby((Role.HOLDER,)),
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
