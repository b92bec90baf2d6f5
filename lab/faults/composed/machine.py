"""Effects on a node's machine as a whole, and on the limits of its kernel."""

from __future__ import annotations

import random
from contextlib import AbstractContextManager

from quorate.lab.faults.composed.effect import ALL_LINKS, Effect, EffectAction, Guarded, Hit
from quorate.lab.faults.power import PowerAction, PowerFault
from quorate.lab.faults.selection import NodesAt
from quorate.lab.guard.cgroups import FreezeMachine, LimitTasks
from quorate.lab.guard.network import ReservePorts

EVERYTHING = "everything"
"""The value of ``occupies`` for an effect on the whole machine. Such an effect hides every other effect."""

_FREEZE = Guarded(lambda hit: FreezeMachine())
_NO_TASKS = Guarded(lambda hit: LimitTasks())
_NO_PORTS = Guarded(lambda hit: ReservePorts())


def _pull_plug(hit: Hit) -> AbstractContextManager[object]:
    node = NodesAt(hit.cluster.nodes.index(hit.node) + 1)
    return PowerFault(PowerAction.PULL_PLUG, node).inject(hit.cluster, random.Random(0))


MACHINE = (
    Effect(
        name=f"{EffectAction.STOP}-machine",
        clause="the whole machine pauses",
        occupies=frozenset({EVERYTHING}),
        hold=_FREEZE.hold,
        unavailable_reason=_FREEZE.unavailable_reason,
        disturbs_corosync=ALL_LINKS,
    ),
    Effect(
        name=f"{EffectAction.REMOVE}-machine",
        clause="the plug is pulled",
        occupies=frozenset({EVERYTHING}),
        hold=_pull_plug,
        can_pulse=False,
        disturbs_corosync=ALL_LINKS,
    ),
)
KERNEL = (
    Effect(
        name=f"{EffectAction.LIMIT}-tasks",
        clause="no process or thread can start",
        occupies=frozenset({"tasks"}),
        hold=_NO_TASKS.hold,
        unavailable_reason=_NO_TASKS.unavailable_reason,
    ),
    Effect(
        name=f"{EffectAction.LIMIT}-ports",
        clause="no ephemeral port is free",
        occupies=frozenset({"ports"}),
        hold=_NO_PORTS.hold,
        unavailable_reason=_NO_PORTS.unavailable_reason,
    ),
)
