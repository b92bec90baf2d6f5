"""What the brokers cost: CPU and memory of the virtual machine that each one is, from ``/proc`` on its node."""

from __future__ import annotations

import itertools
import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.cluster.lab import Lab

_PATIENCE = 10.0
# The broker is the largest: a rabbitmqctl that runs just then is a beam.smp too.
_SCRIPT = """
import json, os
tick, page, found = os.sysconf("SC_CLK_TCK"), os.sysconf("SC_PAGE_SIZE"), []
for pid in os.listdir("/proc"):
    if pid.isdigit():
        try:
            with open(f"/proc/{pid}/stat") as file:
                head, _, tail = file.read().rpartition(")")
        except OSError:
            continue
        fields = tail.split()
        if head.endswith("(beam.smp"):
            found.append((int(fields[21]) * page, int(pid), (int(fields[11]) + int(fields[12])) / tick))
print(json.dumps(max(found, default=None)))
"""


@dataclass(frozen=True)
class Sample:
    """The broker of *node* at a moment: its *pid*, the CPU seconds it has used, and its memory (RSS) in bytes."""

    node: str
    at: float
    pid: int
    cpu: float
    rss: int


@dataclass(frozen=True)
class Usage:
    """The broker of *node* in one phase: *cpu* is a share of one core, memory in bytes. *new*: it was replaced."""

    node: str
    phase: str
    seconds: float
    cpu: float
    rss: int
    peak: int
    new: bool


def sample(lab: Lab, node: str, at: float) -> Sample | None:
    """The broker of *node*; None when there is none, or the node does not tell."""
    try:
        told = lab.exec(node, ["/usr/bin/python3", "-I", "-S", "-"], stdin=_SCRIPT, timeout=_PATIENCE)
    except Failed:
        return None
    return parse(node, at, told.out)


def parse(node: str, at: float, text: str) -> Sample | None:
    """The :class:`Sample` in what the node printed."""
    try:
        found = json.loads(text)
        return None if found is None else Sample(node, at, int(found[1]), float(found[2]), int(found[0]))
    except (ValueError, TypeError, IndexError):
        return None


def usage(phase: str, samples: Sequence[Sample]) -> tuple[Usage, ...]:
    """The figures of each node in one *phase*, of which *samples* are (in their order)."""
    found = []
    for node in dict.fromkeys(one.node for one in samples):
        mine = [one for one in samples if one.node == node]
        seconds = mine[-1].at - mine[0].at
        # A broker that was replaced has used all of its own, and the one before what is known of it.
        used = 0.0
        for earlier, later in itertools.pairwise(mine):
            used += later.cpu - (earlier.cpu if later.pid == earlier.pid else 0.0)
        found.append(
            Usage(
                node,
                phase,
                seconds,
                used / seconds if seconds > 0 else 0.0,
                mine[-1].rss,
                max(one.rss for one in mine),
                mine[-1].pid != mine[0].pid,
            )
        )
    return tuple(found)
