"""Draw composed faults and harmless events from a seed.

A kind of object is drawn first and an effect second, so that the many kinds of packets do not crowd out the disks.
The draws depend only on the seed and on which effects the cluster supports. A longer series extends a shorter series.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import cache
from itertools import islice

from quorate.lab.faults.composed import processes
from quorate.lab.faults.composed.disks import DISKS
from quorate.lab.faults.composed.effect import Effect
from quorate.lab.faults.composed.fault import ComposedFault
from quorate.lab.faults.composed.internals import INTERNALS
from quorate.lab.faults.composed.machine import KERNEL
from quorate.lab.faults.composed.names import parse
from quorate.lab.faults.composed.network import LINKS, PACKETS
from quorate.lab.faults.composed.part import LASTING, FaultPart, Rhythm
from quorate.lab.faults.composed.vocabulary import WHOLE_NODE
from quorate.lab.faults.roles import Role
from quorate.lab.faults.selection import NodesAt
from quorate.lib.errors import Problem

MAX_COUNT = 200
_PAIR_SHARE = 0.3
_HARMLESS_PAIR_SHARE = 0.5
_PULSE_SHARE = 0.3
_PULSES = (Rhythm(1, 3), Rhythm(3, 6), Rhythm(2, 10), Rhythm(8, 15))
_GROUP_COUNTS = (1, 1, 2, 3)
_SECOND_EVENT_DELAYS = (0, 2, 10)
_ATTEMPTS_PER_FAULT = 100

_HARMLESS = (
    ("run-delete",),
    ("run-alter",),
    ("run-backup",),
    ("stop-machine-1s", "stop-machine-2.5s", "stop-machine-4s", "stop-machine-5s"),
    ("drop-pings-25pct", "drop-pings-60pct", "drop-pings"),
    # With quorum queues, no client waits for this disk. Durable mirrored queues confirm a message after it is written.
    ("stop-broker-disk-5s", "stop-broker-disk-10s"),
    ("run-database-rejoin", "run-broker-rejoin"),
    ("stop-sentinel", "stop-sentinel-10s"),
    ("starve-node-20pct-on-all", "starve-node-30pct-on-all"),
    ("run-slow-check",),
)
"""The kinds of harmless events, each with its variants."""

IsAvailable = Callable[[Effect], bool]


def faults(seed: int, count: int, is_available: IsAvailable) -> list[ComposedFault]:
    """Return *count* different faults of one controller. Raises Problem if the cluster supports too few."""
    return _distinct(_fault, seed, count, is_available)


def harmless_events(seed: int, count: int, is_available: IsAvailable) -> list[ComposedFault]:
    """Return *count* different harmless events, alone and in pairs. Raises like :func:`faults`."""
    return _distinct(_harmless_event, seed, count, is_available)


def _distinct(
    draw: Callable[[random.Random], Sequence[FaultPart]], seed: int, count: int, is_available: IsAvailable
) -> list[ComposedFault]:
    rng = random.Random(seed)
    is_available = cache(is_available)

    def candidates() -> Iterator[ComposedFault]:
        seen = set()
        for _ in range(count * _ATTEMPTS_PER_FAULT):
            first, *second = parts = tuple(draw(rng))
            # Two roles can be on the same node, so also check parts that have different roles.
            if parts in seen or any(first.hides(part) for part in second):
                continue
            seen.add(parts)
            if all(is_available(part.effect) for part in parts):
                yield ComposedFault(parts)

    drawn = list(islice(candidates(), count))
    if len(drawn) < count:
        raise Problem(f"this lab supports only {len(drawn)} of {count} drawn faults: run as root on Docker's host")
    return drawn


def _fault(rng: random.Random) -> list[FaultPart]:
    which = NodesAt(rng.choice(list(Role)))
    parts = []
    for _ in range(2 if rng.random() < _PAIR_SHARE else 1):
        effect = rng.choice(_effects_of_one_kind(rng))
        severity = rng.choice(effect.scale.drawn) if effect.scale else 0.0
        is_pulsed = effect.can_pulse and rng.random() < _PULSE_SHARE
        parts.append(FaultPart(effect, severity, rng.choice(_PULSES) if is_pulsed else LASTING, which))
    if any(part.effect.needs_clients for part in parts):
        return [replace(part, which=NodesAt(Role.HOLDER)) for part in parts]
    return parts


def _effects_of_one_kind(rng: random.Random) -> Sequence[Effect]:
    chosen = rng.sample(list(processes.GROUPS), rng.choice(_GROUP_COUNTS))
    on_processes = list(processes.effects_on([name for name in processes.GROUPS if name in chosen]))
    if all(processes.GROUPS[name].is_idle for name in chosen):
        # An idle process may request no memory, and the OOM killer would then never act.
        on_processes = [effect for effect in on_processes if not effect.name.endswith("-memory")]
    kinds_and_weights = (
        (WHOLE_NODE, 2),
        (on_processes, 5),
        (DISKS, 2),
        (LINKS, 3),
        (PACKETS, 5),
        (KERNEL, 1),
        (INTERNALS, 1),
    )
    kinds, weights = zip(*kinds_and_weights, strict=True)
    kind: Sequence[Effect] = rng.choices(kinds, weights)[0]
    return kind


def _harmless_event(rng: random.Random) -> list[FaultPart]:
    parts: list[FaultPart] = []
    for variants in rng.sample(_HARMLESS, 2 if rng.random() < _HARMLESS_PAIR_SHARE else 1):
        (part,) = parse(rng.choice(variants)).parts
        if part.which.is_one_node:
            part = replace(part, which=NodesAt(rng.choice(list(Role))))
        if parts:
            part = replace(part, rhythm=replace(part.rhythm, delay=rng.choice(_SECOND_EVENT_DELAYS)))
        parts.append(part)
    return parts
