"""All effects, by their kind of object."""

from __future__ import annotations

import re

from quorate.lab.faults.composed import processes
from quorate.lab.faults.composed.disks import DISKS
from quorate.lab.faults.composed.effect import Effect
from quorate.lab.faults.composed.internals import INTERNALS
from quorate.lab.faults.composed.machine import KERNEL, MACHINE
from quorate.lab.faults.composed.network import LINKS, PACKETS, effects_on_port
from quorate.lab.faults.composed.routine import ROUTINE
from quorate.lab.faults.roles import TITLES

WHOLE_NODE = (*MACHINE, *processes.effects_on_node())
ONE_GROUP = tuple(effect for name in processes.GROUPS for effect in processes.effects_on([name]))
EFFECTS = {
    effect.name: effect for effect in (*WHOLE_NODE, *ONE_GROUP, *DISKS, *LINKS, *PACKETS, *KERNEL, *INTERNALS, *ROUTINE)
}
"""Every predefined effect.

Effects on several groups of processes, or on a port, are created from the fault's name instead.
"""


def find_effect(name: str) -> Effect | None:
    """Return the effect called *name*, or None."""
    if match := re.search(r"[a-z]+(\.[a-z]+)+", name):
        groups = match[0].split(".")
        if set(groups) <= processes.GROUPS.keys() and len(set(groups)) == len(groups):
            return next((effect for effect in processes.effects_on(groups) if effect.name == name), None)
    return EFFECTS.get(name) or next((effect for effect in effects_on_port(name) if effect.name == name), None)


def listing() -> dict[str, list[tuple[str, str]]]:
    """Return the lines of ``quorate chaos list effects`` by their headings."""
    kinds = {
        "The whole node": WHOLE_NODE,
        "Processes (join several with dots, as in stop-sentinel.pacemaker)": ONE_GROUP,
        "Disks": DISKS,
        "Interfaces": LINKS,
        "Packets (or of any one port, as in drop-public-tcp5000-in and drop-service-udp53)": PACKETS,
        "Limits of the kernel": KERNEL,
        "Inside a service": INTERNALS,
        "Routine work": ROUTINE,
    }
    return {
        "A name is EFFECT[-SEVERITY][-RHYTHM][-on-ROLE], and + joins up to three": [
            ("-3s", "one pulse of 3 s; without a rhythm, the effect lasts"),
            ("-3s-every-6s", "a pulse of 3 s in every 6 s"),
            ("-after-10s", "begins 10 s into the scenario"),
            *((f"-on-{role}", f"on {title}") for role, title in TITLES.items()),
            ("-on-2, -on-all", "on the second node, or on all nodes"),
        ],
        **{heading: [_line(effect) for effect in effects] for heading, effects in kinds.items()},
    }


def _line(effect: Effect) -> tuple[str, str]:
    if effect.scale is None:
        return effect.name, effect.clause
    default = effect.scale.default
    return f"{effect.name}-{default:g}{effect.scale.unit}", effect.clause.format(severity=default)
