"""The scenario group ``harmless``: no member may be stopped, and no node evicted. The clients have no time limit."""

from __future__ import annotations

from quorate.lab.audits.restriction import Restriction
from quorate.lab.chaos.scenario import CLIENTS, LIGHT, Scenario
from quorate.lab.faults.base import Fault
from quorate.lab.faults.composed.aliases import SLOW_NODES, STOPPED_SENTINEL
from quorate.lab.faults.harmless import BusyHost, HangDuringStandby, Stalls
from quorate.lab.faults.incidents import SLOW_SST
from quorate.lab.faults.operations import RollingRestart
from quorate.lab.faults.unready import LONG_ALTER

_RECOVERY = 300.0


def _scenario(fault: Fault, *, hold: float = 0.0, restarts: str = "", allows_stops: bool = False) -> Scenario:
    return Scenario(
        f"harmless-{fault.name}",
        fault.description,
        fault,
        workloads=CLIENTS,
        profiles=LIGHT,
        hold=hold,
        recovery=_RECOVERY,
        restriction=Restriction(restarts=restarts, allows_stops=allows_stops),
    )


HARMLESS = (
    _scenario(Stalls()),
    _scenario(STOPPED_SENTINEL, hold=30, restarts="sentinel"),
    _scenario(LONG_ALTER, hold=30),
    _scenario(SLOW_NODES, hold=45),
    _scenario(SLOW_SST, hold=45, restarts="galera"),
    _scenario(HangDuringStandby(), hold=20, allows_stops=True),
    _scenario(RollingRestart(), restarts="*"),
    _scenario(BusyHost(), hold=600),
)
